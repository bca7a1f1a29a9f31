"""Where the answers of the RPC come from: the chain on disk, and the running node."""
