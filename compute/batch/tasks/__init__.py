"""The tasks of AIOS, each in a module. Other code reaches them only through `compute.engines`."""
