"""A neural network by federated averaging.

Read `options`, `settings`, `inputs`, `planned`, `network`, `stages`, `start`, `rounds`,
`algorithm`, `report` and `unfinished`, in this order.
"""
