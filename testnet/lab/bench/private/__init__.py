"""`aios bench private`: what masks and a guarantee cost, and what they withstand.

`parts` runs them all: `protocol` (the cryptography of a round), `live` (rounds on a testnet),
`audit`, and `accuracy`, `hostile` and `uneven` (natural sites), which train with `simulation`.
"""
