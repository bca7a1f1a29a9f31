"""`aios testnet`."""
