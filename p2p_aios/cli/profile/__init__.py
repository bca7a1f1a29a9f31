"""`aios profile`."""
