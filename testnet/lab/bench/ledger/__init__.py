"""Benchmarks in one process: execution, tries, rewards, and what growth costs."""
