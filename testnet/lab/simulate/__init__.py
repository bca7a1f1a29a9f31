"""Simulates networks of validators, to test the consensus core.

A simulated network is called a world. It has virtual time, an unreliable network, crashes, and
dishonest validators (villains). Everything in it follows from a seed.
"""
