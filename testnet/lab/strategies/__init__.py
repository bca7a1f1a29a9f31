"""Attacks on learning rounds, and a simulation that shows what they earn."""
