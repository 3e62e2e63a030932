"""A gateway that serves the cluster over HTTP, built on aiohttp and `kvctl.AsyncClient`.

The path of a `PUT /kv/{key}` request:

1. `acceptor` accepts the connection, and `server` enforces the limits on connections and stalled
   clients. `overflow` responds on the connections that exceed the limit.
2. `access` rejects requests from web pages, and requests without the token.
3. `routes` selects the operation, and `inputs` parses its key, query parameters and body.
   `preconditions` handles `If-Match` and `If-None-Match`.
4. `routes` calls the client, and `responses` turns the result or error into a response.

`health` polls the nodes for `GET /health`, and `openapi` describes the API. The settings are in
`kvctl.gateway.http_settings`, which does not need aiohttp, an optional dependency.
"""
