"""The style that our figures share, and their files. Equal figures give equal files."""

from io import BytesIO
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from matplotlib.figure import Figure

INK: Final = "#1a1a1a"
STYLE: Final = {
    "font.size": 9.5,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.labelcolor": INK,
    "svg.fonttype": "none",
    "svg.hashsalt": "aios",
}
"""For `matplotlib.rc_context`."""


def encode_figure(figure: "Figure", file_format: str, dpi: int = 160, **options: Any) -> bytes:
    """A `png`, `svg` or `pdf` file without a date. options: for `Figure.savefig`."""
    output = BytesIO()
    metadata = {"svg": {"Date": None}, "pdf": {"CreationDate": None}}.get(file_format)
    figure.savefig(output, format=file_format, dpi=dpi, metadata=metadata, **options)
    return output.getvalue()
