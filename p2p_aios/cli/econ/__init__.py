"""`aios econ`."""
