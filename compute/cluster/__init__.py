"""A Ray cluster: its processes, and the gateway between it and a node.

Read in this order: `environment`; `raylet` and `head`, which run `ray_start` under `parent_watch`,
read `raylog` and end `leftovers`; `ports`, `admission` and `attaching`; `driver`. Then the
`gateway` and its `requests`, answered by `calls` with Ray or by `local` without, with `computing`
and `held_blobs`; `judges` chooses the machine, and `afresh` starts a new process there.
Commands use a cluster through `joining`: `pump_parts` and `scan_steps`.
"""
