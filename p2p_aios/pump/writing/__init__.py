"""Writes datasets into databases and files."""
