"""Stores blobs by their CIDs on the disk of a node (paper §5.3, memory unit).

Read `blobs` first: it keeps `blob_files` for as long as `pins` and `retention` say. `columns` holds
what a provider stores for others. `objects` turns the files of users into encrypted fragments.
`rounds` holds what the sites of a study send during a round.
"""
