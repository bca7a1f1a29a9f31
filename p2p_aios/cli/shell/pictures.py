"""For commands that draw a picture into a file."""

from pathlib import Path
from typing import Final

import typer

FORMATS: Final = ("png", "svg", "pdf")


def picture_format(file: Path) -> str:
    """The format that the name of a file asks for: one of FORMATS. Raises BadParameter."""
    file_format = file.suffix.removeprefix(".").lower() or FORMATS[0]
    if file_format not in FORMATS:
        raise typer.BadParameter(f"the file must end in .png, .svg or .pdf, not {file.suffix}")
    return file_format
