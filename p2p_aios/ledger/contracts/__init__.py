"""Contracts (paper §4, rule 2). `p2p_aios.vm` runs their code.

`chapter` has the rules. `running` follows the calls of one transaction, which share a `context`.
`host` is what a contract can do, and `readings` what it can learn of other chapters. These ask
contracts through `policies`.
"""
