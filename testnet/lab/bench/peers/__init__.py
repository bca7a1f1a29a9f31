"""Programs that do the same learning with Flower and with pfl, for `aios bench learning`.

They run in environments of their own, where AIOS is not installed. So they import nothing of it.
"""
