"""`aios testnet demo --govern`: the DAO and its gate decide which model is used."""
