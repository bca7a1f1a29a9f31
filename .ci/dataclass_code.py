"""Keeps the compiled methods of dataclasses, as Python keeps the code of modules in .pyc files.

`dataclasses` writes each method as text, and compiles it in every process. For the hundreds of
records of AIOS, this takes a third of a program's start, and the tests start hundreds of
programs. The same text gives the same code, so nothing else changes.

Run as a script, this file installs itself into the environment of its interpreter.
"""

import dataclasses
import marshal
import os

KEPT = "dataclass_code.marshal"
PROGRAMS = ("p2p_aios.node.run", "p2p_aios.rpc.hosting", "compute.contributor.worker")
PROGRAMS += ("compute.cluster.requests", "compute.sdk.learning", "testnet.train")


def use(codes: dict[str, bytes], *, is_growing: bool = False) -> None:
    def run(text: str, *namespaces: dict) -> None:
        if is_growing:
            codes[text] = marshal.dumps(compile(text, "<string>", "exec"))
        exec(marshal.loads(codes[text]) if text in codes else text, *namespaces)

    dataclasses.exec = run


def install() -> None:
    import shutil
    import sysconfig
    from importlib import import_module
    from pathlib import Path

    codes: dict[str, bytes] = {}
    use(codes, is_growing=True)
    for name in PROGRAMS:
        import_module(name)
    packages = Path(sysconfig.get_path("purelib"))
    (packages / KEPT).write_bytes(marshal.dumps(codes))
    shutil.copy(__file__, packages)
    (packages / "dataclass_code.pth").write_text("import dataclass_code\n")


if __name__ == "__main__":
    install()
else:
    with open(os.path.join(os.path.dirname(__file__), KEPT), "rb") as file:
        use(marshal.loads(file.read()))
