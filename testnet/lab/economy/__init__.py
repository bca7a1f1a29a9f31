"""`aios econ`: what honest and dishonest participants earn on the same chain."""
