"""Agents: their `registry`, the `deposits` of their callers, and `disputes`."""
