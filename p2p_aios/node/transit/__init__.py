"""Passes the encrypted blobs of confidential parts between the nodes of buyer and worker.

- `parts` reads from the chain which blobs are needed, and which nodes have or want them.
- `holding` decides for how long this node holds a blob.
- `service` takes uploads and fetches blobs, for the RPC and for the node's own duties.
- `demands` remembers how the workers' nodes have answered demands.
- `links` connects to the other nodes, and `places` limits its transfers. A chain in one process
  does without both.
"""
