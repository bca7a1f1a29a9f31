"""Turns a contributor's rows into an update, within the limits that the owner has set."""
