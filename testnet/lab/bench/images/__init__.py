"""The parts of `aios bench images`."""
