"""A node's interface for programs: JSON-RPC 2.0 over HTTP and WebSocket, and blobs over HTTP.

Follow a call: `server` accepts it, `http` reads it, and `app` routes it, or `websocket` with its
`topics`. `jsonrpc` finds one of the `methods`, which asks `chain` or `accounts`. Blobs go through
`transfer`, and the items of studies through `rounds`. `hosting` puts all this and `metrics`
together, within `config` and `client_limits`.
"""
