"""A neural network by federated averaging.

Read `options`, `settings`, `inputs`, `planned`, `network`, `algorithm` and `report`, in this order.
"""
