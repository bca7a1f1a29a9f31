"""JSON-RPC 2.0: methods, their dispatch and errors, and the OpenRPC description.

Read in this order: `registry`, `dispatch`, `faults`, `openrpc` with `jsonschema`.
"""
