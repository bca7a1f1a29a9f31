"""Where the answers of the RPC come from: the chain on disk, and the running node.

Read in this order: `backend` and `running` (the two interfaces), `stored`, then what it uses:
`projection`, `history`, `submissions`. Subscriptions follow the `feed` of `finalized` blocks.
`reading` and `fetches` count what a client costs.
"""
