"""A site: the part of a standalone contributor that answers studies.

Read in this order: `consent` (what the owner allows), `opening` and `site` (its offer, and which
studies are open), `attending` (one study, through a node), `part` (what it answers) with `journal`,
`entries` and `holdings`, and `asking` (what its owner reads). The rounds of a training:
`attending_rounds`, `rounds` and `leaving`. Its rows: `snapshot` with `source`, `cells` and
`chunks`, `identifiers` and `used_rows`.
"""
