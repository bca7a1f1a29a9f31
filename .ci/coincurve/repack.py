"""A build backend that makes coincurve's own wheel for Python 3.13 fit Python 3.14.

libp2p pins coincurve 21.0.0, which has no wheel for 3.14, and whose source does not build with
today's cffi (coincurve issue 219). Its binary uses only Python's stable ABI, so it runs unchanged.
Only the copy of cffi inside the wheel is tied to 3.13, and the package cffi takes its place.

Delete this folder when libp2p accepts a coincurve that has wheels for our Python.
"""

import subprocess
import sys
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory

from wheel.wheelfile import WheelFile

PROJECT = tomllib.loads(Path(__file__).with_name("pyproject.toml").read_text())["project"]
CFFI_ALIAS = b"import sys\n\nimport _cffi_backend\n\nsys.modules[__name__] = _cffi_backend\n"


def build_wheel(
    wheel_directory: str, config_settings: object = None, metadata_directory: object = None
) -> str:
    del config_settings, metadata_directory  # Installers may pass them by name (PEP 517).
    with TemporaryDirectory() as folder:
        original = _download(Path(folder))
        repacked = Path(wheel_directory, original.name.replace("cp313-cp313", "cp313-abi3"))
        with WheelFile(original) as source, WheelFile(repacked, "w") as target:
            for name in source.namelist():
                if name != source.record_path and not name.endswith("/"):
                    target.writestr(*_adapt(name, source.read(name)))
    return repacked.name


def _download(folder: Path) -> Path:
    pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--dest", str(folder)]
    wanted = ["--python-version=3.13", "--only-binary=:all:", f"coincurve=={PROJECT['version']}"]
    subprocess.run([*pip, *wanted], check=True)
    (wheel,) = folder.glob("*.whl")
    return wheel


def _adapt(name: str, content: bytes) -> tuple[str, bytes]:
    if name.startswith("coincurve/_libsecp256k1."):
        return "coincurve/_libsecp256k1.abi3.so", content
    if name.startswith("coincurve/_cffi_backend."):
        return "coincurve/_cffi_backend.py", CFFI_ALIAS
    if name.endswith(".dist-info/WHEEL"):
        return name, content.replace(b"cp313-cp313", b"cp313-abi3")
    if name.endswith(".dist-info/METADATA"):
        needs = "".join(f"\nRequires-Dist: {need}" for need in PROJECT["dependencies"])
        return name, content.replace(
            b"\nRequires-Python:", f"{needs}\nRequires-Python:".encode(), 1
        )
    return name, content
