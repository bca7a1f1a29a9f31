"""Reads tables of databases, and files."""
