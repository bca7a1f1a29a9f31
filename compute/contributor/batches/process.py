"""The former place of these names."""

from compute.contributor.pool.process import BatchConsent, JoinedMachine  # noqa: F401
