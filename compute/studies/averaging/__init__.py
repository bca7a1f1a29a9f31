"""Federated averaging in a study: `rounds` for any flat vector, the rest for model families."""
