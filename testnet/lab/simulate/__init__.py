"""Simulates networks of validators, to test the consensus core.

A simulated network is called a world. It has virtual time, an unreliable network, crashes, and
dishonest validators (villains). Everything in it follows from a seed.

Read in this order: `conditions`, `world`, `validator` with its `application` and `surroundings`,
`invariants`, the villains in `liars` and `couriers`, and `figures`.
"""
