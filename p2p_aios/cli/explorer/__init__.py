"""`aios explorer`."""
