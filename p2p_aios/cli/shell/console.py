"""The console for tables, trees and bars of rich. As with `system.terminal`, text stays text.

rich takes long to import: import this module where it is used.
"""

from collections.abc import Iterable
from typing import Any

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment
from rich.text import Text

from p2p_aios.system.terminal import join_lines


class TextConsole(Console):
    """Obeys neither markup such as `[red]` nor escape codes. For a style, use `rich.text.Text`.

    It cannot tell whose a line break is: `escape` a name before it becomes part of a text.
    """

    def __init__(self, *, stderr: bool = False, width: int | None = None) -> None:
        super().__init__(stderr=stderr, width=width, markup=False, emoji=False, highlight=False)

    def render_str(self, text: str, **options: Any) -> Text:
        # Before it is measured: a cell that grows later is cut.
        return super().render_str(_escape_lines(text), **options)

    def render(
        self, renderable: RenderableType, options: ConsoleOptions | None = None
    ) -> Iterable[Segment]:
        for segment in super().render(renderable, options):
            if segment.control:
                yield segment
            else:
                yield Segment(_escape_lines(segment.text), segment.style)


def _escape_lines(text: str) -> str:
    return join_lines(*text.split("\n"))
