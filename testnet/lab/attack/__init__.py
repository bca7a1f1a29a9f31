"""`aios attack`: hostile contributors in learning tasks, and what becomes of model and pay."""
