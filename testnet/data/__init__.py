"""Data sets for experiments, and functions that divide them among contributors."""
