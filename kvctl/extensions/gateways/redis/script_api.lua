-- The environment of a Redis script. This chunk returns the functions `compile` and `run`, which
-- return an encoded reply, or raise an error if nothing may be committed.
--
-- Source: redis.io, Redis Lua API reference.

local instructions_max, calls_max, is_local, out_of_memory, digest_of, format_number, decode_json =
  ...
local DEPTH_MAX, GARBAGE_KIB_MAX = 1000, 4096

-- The state of the running script.
local execute, client_protocol, script_protocol, calls, random_state, abort_reason

-- Aborts: unlike an ordinary error, an abort cannot be caught by the script.

local function abort(reason)
  abort_reason = abort_reason or reason
  error(abort_reason, 0)
end

local function unsupported(feature)
  abort(feature .. " is not supported")
end

local function unless_aborted(ok, ...)
  if abort_reason or (not ok and ... == "not enough memory") then abort(out_of_memory) end
  return ok, ...
end

local function call_python(callback, ...)
  local ok, result = pcall(callback, ...)
  if not ok then abort(out_of_memory) end
  return result
end

-- Conversion between replies and Lua values.

local function decode(data, offset)
  local kind, text, rest = data:match("^(.)(.-)\r\n()", offset)
  if kind == "+" then return {ok = text}, rest end
  if kind == "-" then return {err = text}, rest end
  if kind == "_" then return nil, rest end
  local number = tonumber(text)
  if kind == ":" then return number, rest end
  if kind == "," then return {double = number}, rest end
  if number < 0 then return false, rest end
  if kind == "$" then return data:sub(rest, rest + number - 1), rest + number + 2 end
  local items = {}
  if kind == "%" then
    for _ = 1, number do
      local key
      key, rest = decode(data, rest)
      items[key], rest = decode(data, rest)
    end
    return {map = items}, rest
  end
  if kind == "~" then
    for _ = 1, number do
      local member
      member, rest = decode(data, rest)
      items[member] = true
    end
    return {set = items}, rest
  end
  for index = 1, number do items[index], rest = decode(data, rest) end
  return items, rest
end

local function line(kind, text)
  return kind .. text:gsub("[\r\n]", " ") .. "\r\n"
end

local function string_field(value, name)
  return type(value) == "table" and type(rawget(value, name)) == "string" and value[name]
end

local function encode(value, depth)
  local is_resp3 = client_protocol == 3
  if type(value) == "string" then return "$" .. #value .. "\r\n" .. value .. "\r\n" end
  if type(value) == "number" then return (":%d\r\n"):format(value) end
  if type(value) == "boolean" and script_protocol == 3 then
    if is_resp3 then return line("#", value and "t" or "f") end
    return line(":", value and "1" or "0")
  end
  if value == true then return ":1\r\n" end
  if type(value) ~= "table" then return is_resp3 and "_\r\n" or "$-1\r\n" end
  if string_field(value, "err") then return line("-", value.err) end
  if string_field(value, "ok") then return line("+", value.ok) end
  if depth > DEPTH_MAX then abort("its reply is nested too deeply") end
  if type(rawget(value, "double")) == "number" then
    local text = call_python(format_number, value.double)
    return is_resp3 and line(",", text) or encode(text)
  end
  for _, kind in ipairs({"big_number", "verbatim_string"}) do
    if rawget(value, kind) then unsupported("the reply type '" .. kind .. "'") end
  end
  local kind, parts = "*", {}
  local function add(item) parts[#parts + 1] = encode(item, depth + 1) end
  if type(rawget(value, "map")) == "table" then
    for key, item in pairs(value.map) do
      add(key)
      add(item)
    end
    if is_resp3 then return "%" .. #parts / 2 .. "\r\n" .. table.concat(parts) end
  elseif type(rawget(value, "set")) == "table" then
    for key in pairs(value.set) do add(key) end
    if is_resp3 then kind = "~" end
  else
    for _, item in ipairs(value) do add(item) end
  end
  return kind .. #parts .. "\r\n" .. table.concat(parts)
end

-- The `redis` library.

local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_REPLICA = 2, REPL_SLAVE = 2, REPL_ALL = 3,
}

-- Convert a number as a cast to a C `int` does on x86-64, which keeps the low 32 bits.
local function to_int(number)
  if not (math.abs(number) < 2^63) then return 0 end
  return (math.modf(number) % 2^32 + 2^31) % 2^32 - 2^31
end

local function expect(condition, problem)
  if not condition then error({err = "ERR " .. problem}) end
end

local function number_argument(number)
  if number == 0 then return "0" end
  if number % 1 == 0 and math.abs(number) <= 2^62 then return ("%.0f"):format(number) end
  return call_python(format_number, number)
end

function redis.pcall(...)
  local words, count = {...}, select("#", ...)
  if count == 0 then
    return {err = "ERR Please specify at least one argument for this redis lib call"}
  end
  for index = 1, count do
    if type(words[index]) == "number" then
      words[index] = number_argument(words[index])
    elseif type(words[index]) ~= "string" then
      return {err = "ERR Lua redis lib command arguments must be strings or integers"}
    end
  end
  calls = calls + 1
  if calls > calls_max then abort("it exceeded the limit of " .. calls_max .. " commands") end
  local reply = call_python(execute, script_protocol, unpack(words))
  return (decode(reply or abort("a command failed"), 1))
end

function redis.call(...)
  local reply = redis.pcall(...)
  if string_field(reply, "err") then error(reply) end
  return reply
end

local function argument_error(...)
  if select("#", ...) ~= 1 or type(...) ~= "string" then
    return {err = "ERR wrong number or type of arguments"}
  end
end

function redis.error_reply(...)
  if argument_error(...) then return argument_error(...) end
  local text = (...):gsub("^-", "")
  return {err = text:find(" ") and text or "ERR " .. text}
end

function redis.status_reply(...) return argument_error(...) or {ok = ...} end
function redis.replicate_commands() return true end

function redis.sha1hex(...)
  expect(select("#", ...) == 1, "wrong number of arguments")
  local has_text = type(...) == "string" or type(...) == "number"
  return call_python(digest_of, has_text and tostring(...) or "")
end

function redis.log(level, ...)
  expect(select("#", ...) > 0, "redis.log() requires two arguments or more.")
  expect(tonumber(level), "First argument must be a number (log level).")
  level = tonumber(level)
  expect(level > redis.LOG_DEBUG - 1 and level < redis.LOG_WARNING + 1, "Invalid debug level.")
end

-- The flags have no effect, because the cluster replicates every write.
function redis.set_repl(...)
  expect(select("#", ...) == 1, "redis.set_repl() requires one argument.")
  local flags = to_int(tonumber(...) or 0)
  expect(
    flags >= redis.REPL_NONE and flags <= redis.REPL_ALL,
    "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."
  )
end

function redis.setresp(...)
  expect(select("#", ...) == 1, "redis.setresp() requires one argument.")
  local version = to_int(tonumber(...) or 0)
  expect(version == 2 or version == 3, "RESP version must be 2 or 3.")
  script_protocol = version
end

-- The `cjson` library.

local cjson = {null = newproxy()}
local ESCAPES = {["\b"] = "b", ["\t"] = "t", ["\n"] = "n", ["\f"] = "f", ["\r"] = "r"}

local function escape(char)
  return "\\" .. (ESCAPES[char] or char:match('["\\/]') or ("u%04x"):format(char:byte()))
end

-- Return the highest index of a table whose keys are all positive integers, and otherwise 0.
local function array_length(value)
  local length, count = 0, 0
  for key in pairs(value) do
    if type(key) ~= "number" or key < 1 or key % 1 ~= 0 then return 0 end
    length, count = math.max(length, key), count + 1
  end
  if length > 10 and length > 2 * count then
    error("Cannot serialise table: excessively sparse array", 0)
  end
  return length
end

function cjson.encode(value)
  local kind = type(value)
  if value == nil or value == cjson.null then return "null" end
  if kind == "string" then return '"' .. value:gsub('[%c"\\/]', escape) .. '"' end
  if kind == "boolean" or (kind == "number" and value - value == 0) then return tostring(value) end
  if kind ~= "table" then error("Cannot serialise " .. kind, 0) end
  local parts = {}
  for index = 1, array_length(value) do parts[index] = cjson.encode(value[index]) end
  if #parts > 0 then return "[" .. table.concat(parts, ",") .. "]" end
  for key, item in pairs(value) do
    parts[#parts + 1] = cjson.encode(key .. "") .. ":" .. cjson.encode(item)
  end
  return "{" .. table.concat(parts, ",") .. "}"
end

function cjson.decode(text)
  if type(text) ~= "string" and type(text) ~= "number" then
    error("bad argument #1 to 'decode' (string expected, got " .. type(text) .. ")", 2)
  end
  local value = call_python(decode_json, tostring(text), cjson.null)
  if value == nil then error("invalid JSON", 2) end
  return value
end

-- Random numbers. As in Redis, the generator is POSIX `lrand48`, so a seed gives the same sequence.

local function lrand48()
  -- The state and the multiplier, 0x5DEECE66D, are split so that a double holds each product.
  local high, low = math.floor(random_state / 2^24), random_state % 2^24
  local middle = (high * 0xECE66D + low * 0x5DE) % 2^24
  random_state = (middle * 2^24 + low * 0xECE66D + 11) % 2^48
  return math.floor(random_state / 2^17)
end

local function int_argument(name, index, ...)
  local value = select(index, ...)
  if tonumber(value) then return to_int(tonumber(value)) end
  local kind = select("#", ...) < index and "no value" or type(value)
  error(("bad argument #%d to '%s' (number expected, got %s)"):format(index, name, kind), 3)
end

function math.randomseed(...)
  random_state = int_argument("randomseed", 1, ...) % 2^32 * 2^16 + 0x330E
end

function math.random(...)
  local count, fraction = select("#", ...), lrand48() % (2^31 - 1) / (2^31 - 1)
  if count == 0 then return fraction end
  if count > 2 then error("wrong number of arguments", 2) end
  local low = count == 2 and int_argument("random", 1, ...) or 1
  local high = int_argument("random", count, ...)
  if low > high then error("bad argument #" .. count .. " to 'random' (interval is empty)", 2) end
  return low + math.floor(fraction * (high - low + 1))
end

-- The globals. They are read-only, as in Redis, because all scripts share them.

local READ_ONLY = "Attempt to modify a readonly table"

local function read_only(fields)
  local function reject() error(READ_ONLY, 2) end
  return setmetatable({}, {__index = fields, __newindex = reject, __metatable = READ_ONLY})
end

local function partial_library(name, fields)
  local function reject(_, field) unsupported(name .. "." .. tostring(field)) end
  return read_only(setmetatable(fields, {__index = reject}))
end

local globals = {
  redis = partial_library("redis", redis), cjson = partial_library("cjson", cjson),
  math = read_only(math), string = read_only(string), table = read_only(table),
  assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs, next = next,
  pairs = pairs, rawequal = rawequal, rawget = rawget, select = select, setmetatable = setmetatable,
  tonumber = tonumber, tostring = tostring, type = type, unpack = unpack, _VERSION = _VERSION,
}
local UNSUPPORTED_GLOBALS = {
  bit = true, cmsgpack = true, collectgarbage = true, coroutine = true, gcinfo = true, load = true,
  loadstring = true, os = true, struct = true,
}
getmetatable("").__metatable = READ_ONLY
globals._G = read_only(globals)

if is_local then
  local function in_sandbox(loader)
    return function(...)
      local chunk, problem = loader(...)
      return chunk and setfenv(chunk, globals._G), problem
    end
  end
  globals.load, globals.loadstring = in_sandbox(load), in_sandbox(loadstring)
  globals.collectgarbage, globals.gcinfo = collectgarbage, gcinfo
  globals.coroutine, globals.os = read_only(coroutine), partial_library("os", {clock = os.clock})
end

function globals.rawset(target, key, value)
  if getmetatable(target) == READ_ONLY then error(READ_ONLY, 2) end
  return rawset(target, key, value)
end

local function with_error_text(ok, ...)
  if ok then return ok, ... end
  return ok, string_field(..., "err") or ...
end

function globals.pcall(...)
  return with_error_text(unless_aborted(pcall(...)))
end

function globals.xpcall(body, handler)
  return unless_aborted(xpcall(body, function(cause) return abort_reason or handler(cause) end))
end

setmetatable(globals, {__index = function(_, name)
  if UNSUPPORTED_GLOBALS[name] then unsupported("the Lua global '" .. name .. "'") end
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end})

-- Entry points.

local compiled = setmetatable({}, {__mode = "v"})

-- Return a script's function, or nil and an error reply.
local function load_script(source)
  if source:byte() == 27 then unsupported("Lua bytecode") end
  if source:find("^#!") then unsupported("a #! line") end
  local script, problem = compiled[source], nil
  if not script then script, problem = loadstring(source, "@user_script") end
  if not script then
    return nil, line("-", "ERR Error compiling script (new function): " .. problem)
  end
  compiled[source] = setfenv(script, globals._G)
  return script
end

local function compile(source)
  local _, problem = load_script(source)
  return problem or "+OK\r\n"
end

local function script_line()
  for level = 2, 20 do
    local frame = debug.getinfo(level, "Sl")
    if frame and frame.source == "@user_script" then return frame.currentline end
  end
  return "?" -- A tail call has replaced the script's frame.
end

local function on_instruction_limit()
  abort("it exceeded the limit of " .. instructions_max .. " Lua instructions")
end

local function run(source, keys, argv, ...)
  local script, problem = load_script(source)
  if not script then return problem end
  globals.KEYS, globals.ARGV = keys, argv
  calls = 0
  script_protocol = 2
  execute, client_protocol, random_state = ...

  local function describe(cause)
    local text = string_field(cause, "err") or "ERR " .. tostring(cause)
    local digest = redis.sha1hex(source)
    return {err = text .. " script: " .. digest .. ", on @user_script:" .. script_line() .. "."}
  end

  debug.sethook(on_instruction_limit, "", instructions_max)
  local ok, result = globals.xpcall(script, describe)
  if not ok and type(result) ~= "table" then result = describe(result) end
  local reply = encode(result, 1)
  debug.sethook()
  globals.KEYS, globals.ARGV, execute, result = false, false, nil, nil
  -- Lua 5.1 does not collect garbage when an allocation fails.
  if collectgarbage("count") > GARBAGE_KIB_MAX then collectgarbage() end
  return reply
end

return compile, run
