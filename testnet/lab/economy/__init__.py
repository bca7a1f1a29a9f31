"""`aios econ`: what honest and dishonest participants earn on the same chain.

Read in this order: `strategies`, `market` (the chain), `owner` with its `orders`, `panel`, `trial`,
`figures`, `report`. `prices` calculates what reputation and influence cost.
"""
