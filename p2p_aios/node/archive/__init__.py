"""Finished epochs outside a node: in a folder, or on the storage network (whitepaper §5.3).

Read `index` first. `parts` has the files with the blocks, `packing` makes them from a chain store,
and `publishing` puts them on the storage network. Nobody has to trust an archive:
`node.chain.replay` checks every block of it, beginning with the genesis. `whole_chain` does that
for the folder of a node, and `api` has what the commands use.
"""
