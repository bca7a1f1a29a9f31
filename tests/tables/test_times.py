"""Durations and periods as plain values."""

import pandas as pd
import pyarrow as pa
import pytest

from p2p_aios.tables.times import PeriodType, plain_times, with_periods

FREQUENCIES = [
    "Y",
    "Y-MAR",
    "Q",
    "Q-FEB",
    "M",
    "2M",
    "W",
    "W-WED",
    "W-MON",
    "D",
    "h",
    "min",
    "s",
    "ms",
    "us",
    "ns",
]


@pytest.mark.parametrize("frequency", FREQUENCIES)
def test_periods_are_printed_as_by_pandas(frequency):
    moments = ("1969-12-28 23:59:58.1", "1970-01-01", "2024-02-29 13:05:07.123456789")
    periods = [pd.Period(moment, frequency) + step for moment in moments for step in range(-4, 5)]
    column = pa.chunked_array([pa.array(pd.Series([*periods, None]))])
    assert plain_times(column).to_pylist() == [*map(str, periods), None]


@pytest.mark.parametrize(
    ("frequency", "steps", "text"),
    [("A-DEC", 54, "2024"), ("T", 61, "1970-01-01 01:01"), ("B", 2, "1970-01-05")],
)
def test_periods_of_older_pandas_are_found_in_the_metadata(frequency, steps, text):
    settings = f'{{"freq": "{frequency}"}}'
    marks = {"ARROW:extension:name": "pandas.period", "ARROW:extension:metadata": settings}
    table = pa.table([[steps]], schema=pa.schema([pa.field("at", pa.int64(), metadata=marks)]))
    assert plain_times(with_periods(table)["at"]).to_pylist() == [text]


def test_periods_of_different_frequencies_have_different_types():
    months, days = PeriodType(b'{"freq": "M"}'), PeriodType(b'{"freq": "D"}')
    assert len({months, days, PeriodType(b'{"freq": "M"}')}) == 2


def test_a_duration_has_the_same_seconds_in_each_unit():
    milliseconds = pa.chunked_array([[1100, -1, None, 9_000_000_000_123]], pa.duration("ms"))
    for unit in ("ms", "us", "ns"):
        seconds = plain_times(milliseconds.cast(pa.duration(unit)))
        assert seconds.to_pylist() == [1.1, -0.001, None, 9_000_000_000.123]
