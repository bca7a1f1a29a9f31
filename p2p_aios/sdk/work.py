"""Holds only aliases. What was here is part of `sdk.client.Client`."""

from p2p_aios import aliases

aliases.attach(globals())
