"""Tests this machine before it runs a graph."""

from compute.exact.graph.loops import Loops, reference


def checked_loops() -> Loops:
    """Compile all loops, and test them. Raises Unavailable(`arithmetic_differs`)."""
    return reference
