"""Inverse probability of treatment weights, and the balance that they achieve."""
