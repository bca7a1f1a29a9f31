"""A contributor or examiner that needs only the RPC of a node: no operator runs code for it.

It does for itself what a node does for the contributors in its cluster. Read in this order:
`running` (the process), `contact` (which node is asked), `watch` (what is due, with proofs),
`performing` (does it), `place` (the registration). `own_cluster` calculates on the owner's Ray.
`errands` lets other work, such as `compute.contributor.studies`, use the same node.
`confidential` delivers encrypted parts, and `unpaid_parts` keeps their outputs at the node.
"""
