"""What a running node or worker has on its disk."""

from contextlib import suppress
from pathlib import Path


def read_files(folder: Path) -> dict[Path, bytes]:
    """The contents of all files. Their program may delete one between the listing and the read."""
    files = {}
    for file in filter(Path.is_file, folder.rglob("*")):
        with suppress(FileNotFoundError):
            files[file] = file.read_bytes()
    return files


def files_with(content: bytes, folder: Path) -> list[Path]:
    return [file for file, whole in read_files(folder).items() if content in whole]
