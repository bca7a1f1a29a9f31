"""JSON-RPC 2.0: methods, their dispatch and errors, and the OpenRPC description."""
