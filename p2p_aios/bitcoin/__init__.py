"""Reads the files of Bitcoin Core, and adds up the bitcoin that has not moved for five years.

The token supply follows this sum (whitepaper §7, eq. 10).

Read in this order: `scan` (the steps), `chain` (which blocks count), `holdings` (which coins are
dormant), `steps` and `pool` (several processes). Coins come from `snapshot`, and blocks from `core`
or from `folder` with `blockfiles` and `undo`. Their bytes are parsed by `transactions`, `groups`,
`scripts`, `walking` and `integers`. A node runs `reporter` with an `order`.
"""
