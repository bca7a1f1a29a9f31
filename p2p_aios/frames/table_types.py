"""The kinds of table that `p2p_aios.jobs` takes, for type checkers. `tables` reads them.

Each kind is known by one member that the other kinds lack, and not by its class. For a user without
pandas or its stubs, `pandas.DataFrame` means `Any`, and every table would count as one of pandas.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from p2p_aios.frames.access import GivenPath


class PandasRows(Protocol):
    """A DataFrame or Series of pandas."""

    @property
    def iat(self) -> Any: ...


class PolarsRows(Protocol):
    """A DataFrame, LazyFrame or Series of Polars."""

    def fill_nan(self, *args: Any, **kwargs: Any) -> Any: ...


class RayRows(Protocol):
    """A Dataset of Ray."""

    def streaming_split(self, *args: Any, **kwargs: Any) -> Any: ...


class ArrayRows(Protocol):
    """An array of NumPy or Arrow."""

    def __array__(self) -> Any: ...


class StreamRows(Protocol):
    """A table of Arrow, or of a library that hands its tables to Arrow."""

    def __arrow_c_stream__(self) -> Any: ...


OtherRows = GivenPath | Sequence[Any] | Mapping[Any, Any] | ArrayRows | StreamRows
"""The rows whose result is a table of Arrow."""
Rows = PandasRows | PolarsRows | RayRows | OtherRows
"""The rows of any kind."""
