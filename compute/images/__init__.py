"""From image files to pixels. Decoders disagree, so this happens only at the edge, never in a
calculation that others repeat.

`folders` finds the files, and `classes` checks the folders that label them. `decoding` reads a
file in one of the `formats`, with `tiff` and `samples` for what Pillow would get wrong, and `depth`
maps more than 8 bits to 8.
`upload` decodes the file of a stranger in a sandbox.
"""
