"""Aggregation: the updates of a round become one, with the same bytes on every machine.

All rules calculate in integers, with a fixed number of steps. Read in this order: `aggregate` (the
entrance), `blend` (what the rules have in common), `weights`; the rules `centered`, `trimmed`,
`meamed`, `krum` and `geometric`; the preparations `clipping`, `bucketing` and `mixing`, which give
`prepared` rows. They build on `combination`, `ranking`, `distances` and `content`. `majority`
wraps a rule if one seat has most of the weight.

These rules of the literature are left out:

- MDA (minimum diameter averaging) and SMEA (smallest maximum eigenvalue averaging) compare all
  groups of n - f updates. There are 5·10^20 of them for 100 updates and 20 hostile ones.
- CAF (covariance bound agnostic filter) needs the main direction in which the updates differ. No
  fixed number of steps finds it for all inputs.
- MoNNA compares all updates with that of one participant that is trusted. On a chain, there is
  none.
"""
