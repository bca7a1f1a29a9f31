"""A chain in one process: for tests, and for attacks on many rounds of learning."""
