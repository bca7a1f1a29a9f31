"""Imports Ray without what AIOS does not use, which is half of the start of a driver or worker.

- Ray imports pydantic, Starlette and Arrow, to pickle their objects in its own way. Without this,
  such objects are pickled in Python's way.
- It imports requests, for example to ask about TPUs. Here, that waits until Ray first uses it.

A lean raylet runs this file as a script, with the command line of Ray's worker as arguments. It
imports nothing of AIOS, because the driver decides from where its workers do that.
"""

import gc
import runpy
import sys
from importlib import import_module
from types import ModuleType
from typing import Any, Final

DEFERRED: Final = ("requests",)


class _DeferredModule(ModuleType):
    def __getattr__(self, name: str) -> Any:
        self.withdraw()
        return getattr(import_module(self.__name__), name)

    def withdraw(self) -> None:
        if sys.modules.get(self.__name__) is self:
            del sys.modules[self.__name__]


def import_ray() -> None:
    """Only for processes that belong to AIOS, before anything else imports Ray."""
    deferred = {name: _DeferredModule(name) for name in DEFERRED if name not in sys.modules}
    sys.modules.update(deferred)
    gc.disable()
    try:
        from ray.util import serialization_addons
    finally:
        gc.freeze()
        gc.enable()
        for module in deferred.values():
            module.withdraw()
    serialization_addons.apply = lambda _context: None


if __name__ == "__main__":
    import_ray()
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")
