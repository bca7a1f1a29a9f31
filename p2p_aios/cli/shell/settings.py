"""Holds only aliases. What was here is in `system.settings`."""

from p2p_aios.system.settings import (
    Profile,
    Settings,
    choose_profile,
    read_settings,
    remove_profile,
    write_profile,
)

__all__ = [
    "Profile",
    "Settings",
    "choose_profile",
    "read_settings",
    "remove_profile",
    "write_profile",
]
