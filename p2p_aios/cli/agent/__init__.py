"""`aios agent`, and `aios verify answer`."""
