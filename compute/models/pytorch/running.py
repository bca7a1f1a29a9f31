"""Imports and runs the code that a task names, if the owner of the machine allows it."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from importlib import import_module
from pkgutil import resolve_name
from typing import Any, Final

from compute.models import permission
from p2p_aios.errors import AiosError, Invalid

_TURN: Final = threading.RLock()


def import_extra(name: str = "torch", extra: str = "torch") -> Any:
    """torch, or another package of an extra. Raises Invalid(`torch_missing`)."""
    try:
        return import_module(name)
    except ImportError:
        raise Invalid(
            "torch_missing",
            f"the package {name} is not installed here; install aios with the extra `{extra}`",
        ) from None


def import_allowed(path: str) -> Any:
    """Nothing else imports a task's code. Raises Invalid: `module_not_allowed`, `module_broken`."""
    permission.check_allowed(path)
    with running(path):
        return resolve_name(path)


def create_module(path: str) -> Any:
    """Raises Invalid: `module_not_allowed`, `torch_missing`, `module_broken`."""
    permission.check_allowed(path)
    torch = import_extra()
    with running(path):
        module = import_allowed(path)()
    if not isinstance(module, torch.nn.Module):
        raise Invalid("module_broken", f"{path} does not create a PyTorch module")
    return module


@contextmanager
def running(path: str) -> Iterator[None]:
    """A failure of this code becomes `module_broken`. Its text can show rows, so it is left out."""
    try:
        yield
    except AiosError:
        raise
    except (Exception, SystemExit) as fault:
        raise Invalid("module_broken", f"{path} failed: {type(fault).__name__}") from fault


@contextmanager
def seeded(seed: bytes = b"") -> Iterator[None]:
    """Inside, the random numbers of torch follow from the seed.

    All threads share its generator, so they take turns.
    """
    torch = import_extra()
    with _TURN, torch.random.fork_rng(devices=[]):
        torch.manual_seed(int.from_bytes(sha256(seed).digest()[:8], "big"))
        yield


def open_device(name: str) -> Any:
    """The `torch.device`. Raises Invalid: `torch_missing`, `device_missing`."""
    torch = import_extra()
    try:
        device = torch.device(name)
        torch.ones(1, device=device).cpu()
    except (RuntimeError, AssertionError, ImportError) as fault:
        raise Invalid(
            "device_missing", f"PyTorch cannot use the device {name!r} on this machine"
        ) from fault
    return device
