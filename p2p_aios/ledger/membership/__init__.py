"""Closed networks: who may validate and contribute, and how validators decide it."""
