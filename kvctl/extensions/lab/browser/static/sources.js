// Converts between URL fragments and the puzzles or scripts that they name.
//
//   #puzzle=old-value              built in; likewise #script=paxos
//   #puzzle=../course/hw1.lab      a file at a URL
//   #puzzle=hw1.lab&data=BASE64    a file inside the link

const FETCH_TIMEOUT_MS = 20_000;

function checkSize(binary, bytesMax) {
  if (binary.length > bytesMax) throw new Error(`the file is larger than ${bytesMax / 1024} KiB`);
  return binary;
}

async function readBase64(stream, bytesMax) {
  let binary = "";
  const write = (chunk) => {
    for (const byte of chunk) binary += String.fromCharCode(byte);
    checkSize(binary, bytesMax);
  };
  await stream.pipeTo(new WritableStream({ write }));
  return btoa(binary);
}

export async function fragmentForFile(kind, file, bytesMax) {
  const data = await readBase64(file.stream(), bytesMax);
  return new URLSearchParams({ [kind]: file.name, data }).toString();
}

export async function readSource(fragment, bytesMax) {
  const fields = new URLSearchParams(fragment);
  const kind = fields.has("puzzle") ? "puzzle" : "script";
  const name = fields.get(kind) ?? "";
  if (fields.has("data")) {
    return { kind, name, data: btoa(checkSize(decodeBase64(fields.get("data")), bytesMax)) };
  }
  if (!/[./]/.test(name)) return { kind, name };

  const url = new URL(name, location);
  const signal = AbortSignal.timeout(FETCH_TIMEOUT_MS);
  const response = await fetch(url, { cache: "no-cache", signal }).catch(() => {
    const error = new Error(`${url} is unreachable, or does not allow cross-origin requests`);
    throw Object.assign(error, { hint: "download the file, and open it here" });
  });
  if (!response.ok) throw new Error(`${url} returned HTTP ${response.status}`);
  const fileName = decodeURIComponent(url.pathname.split("/").pop());
  return { kind, name: fileName, data: await readBase64(response.body, bytesMax) };
}

function decodeBase64(text) {
  try {
    return atob(text);
  } catch {
    throw new Error("part of it is missing or corrupt");
  }
}
