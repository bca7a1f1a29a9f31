"""Agreement on blocks: the Simplex protocol with weighted votes, without I/O.

Read in this order: `simplex` (the protocol), `events` (what goes in and out), `committee`, and the
state: `instance`, `view`, `candidates`. Then the life of a view: `reception`, `proposing`,
`proposals`, `voting` with `evidence`, `finality`. Time is in `pacing` and `timing`, and what is
missing in `fetching` and `inquiries`. After a restart come `records`, `recover`, `memory` and
`listening`.
"""
