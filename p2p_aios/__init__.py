"""AIOS: the control, memory, input and output units of the whitepaper's Table 1.

Scripts and notebooks begin with `jobs` and `study`. From the bottom up:

1. What all use: `errors`, `units`, `scales`, `params`, `crypto`, `codec`, `documents`, `system`,
   `progress` and `lazy_dataclass`.
2. The chain's rules: `types`, `trie`, `vm`, `ledger`, `consensus`, `mempool` and `sync`.
3. Disk and peers: `store` and `network`.
4. Services: `tables`, `storage`, `pump`, `provenance`, `bitcoin`, `rpc` and `explorer`.
5. The client `sdk`, the `node`, and `solo`, a chain in one process.
6. For people: the commands in `cli`, and `frames`, which stands behind `jobs`.
"""

from p2p_aios.system.clashes import warn_of_clash

__version__ = "0.16.0"

warn_of_clash()
