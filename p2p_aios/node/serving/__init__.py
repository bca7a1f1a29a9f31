"""Runs the RPC in a separate process.

A single valid message can keep a Python interpreter busy for tens of milliseconds. If the RPC ran
in the process that votes, hostile clients could delay votes. So the node starts a child process
that serves HTTP and WebSocket. The child reads the final chain from disk. For everything else
(`p2p_aios.rpc.chain.running`), it sends requests to the node over a socket (`messages`).

- `process` starts the child with its `settings`, and keeps it running.
- `child_link` is the node's end of the socket.
- `node_link` is the child's end. `sharing` combines its questions, and `running` answers them.
- `__main__` is the program of the child.
"""
