"""Chooses the figures of a group's curve that may be shown together.

Each figure tells running counts: an estimate roughly tells the events so far, and a line with
counts tells all moves. A figure is shown only if none of its counts differs by a small number from
one that is told already. So the order of choosing is the order of importance: the times that were
asked for, the total of events, the numbers under the axis, the other lines, and at last the steps.
"""

from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from itertools import pairwise
from math import ceil
from operator import attrgetter
from typing import Final

from compute.studies.descriptive.suppression import is_small
from compute.studies.kinds.survival.estimators import CurveLine
from compute.studies.kinds.survival.moves import Moves

_STEPS_IN_INTERVAL: Final = 10
"""The plot's grid is so much finer than that of the table."""
_TIME: Final = attrgetter("time")


@dataclass(frozen=True, slots=True)
class CurveGrid:
    """The times that all groups share, each in order and above 0."""

    asked: Sequence[float]
    rounds: Sequence[float]
    """The multiples of a round interval."""
    ticks: Sequence[float]
    """Those of `rounds` that stand on the axis."""
    tolerance: float
    """The largest gap within a tie."""
    has_exact_steps: bool
    """Whether the plot has every event, without rounding."""

    def line_at(self, curve: Sequence[CurveLine], time: float) -> CurveLine:
        return replace(curve[bisect_right(curve, time + self.tolerance, key=_TIME) - 1], time=time)


class ShownCurve:
    """All choices for one group. The curve's first line is its origin."""

    def __init__(self, curve: Sequence[CurveLine], grid: CurveGrid, cell_min: int) -> None:
        self.curve, self._grid, self._cell_min = curve, grid, cell_min
        origin, total = curve[0].after, curve[-1].after
        self.digits = max(2, len(str(total.entered)) - 1)
        """Estimates without counts have so many decimals, since more would give the counts back."""
        self._told = defaultdict[str, list[int]](list, {name: [0] for name in _all_counts(Moves())})
        self._tell({"entered": total.entered})
        asked = [line for line in reversed([*self._space_asked()]) if self._tell_estimate(line)]
        self.has_events = self._tell(_counts_of_events(total))
        self.has_competing = self.has_events and self._tell(_all_counts(total))
        self.at_risk = {0.0: origin.at_risk if self._tell(_all_counts(origin)) else None}
        self.counted = {line.time for line in asked if self._tell(_all_counts(line.after))}
        ticks = [grid.line_at(curve, time) for time in grid.ticks]
        self._tell_at_risk([*asked, *ticks])
        rounds = [grid.line_at(curve, time) for time in grid.rounds]
        self.lines = asked[::-1] if grid.asked else self._choose_counted(rounds)
        if not grid.asked:
            self._fill_table(rounds, events_min=3 * cell_min)
        self.steps = self._choose_steps(rounds)
        if not grid.asked:
            self._fill_table(rounds, events_min=1)
        self._tell_at_risk(self.lines)

    def allows_quantile(self, line: CurveLine) -> bool:
        """A quantile is somebody's time. As a quartile, it needs enough rows on each side."""
        return self._cell_min == 1 or min(line.after.events, line.before.at_risk) > self._cell_min

    def _space_asked(self) -> Iterator[CurveLine]:
        """Leave out dense times without news: where their run ends, one event would show."""
        lines = [self._grid.line_at(self.curve, time) for time in self._grid.asked]
        left = 0
        for last, line in pairwise([self.curve[0], *lines]):
            is_apart = line.time - last.time + self._grid.tolerance >= self._grid.rounds[0]
            has_events = line.after.events > last.after.events
            has_exits = line.after.left - left >= self._cell_min
            if self._cell_min == 1 or is_apart or has_events or has_exits:
                left = line.after.left
                yield line

    def _choose_counted(self, rounds: Sequence[CurveLine]) -> list[CurveLine]:
        lines = [self.curve[0]]
        for line in rounds:
            has_exits = line.after.left > lines[-1].after.left
            if has_exits and self._is_reached(line) and self._tell(_all_counts(line.after)):
                self.counted.add(line.time)
                lines.append(line)
        return lines[1:]

    def _fill_table(self, rounds: Sequence[CurveLine], events_min: int) -> None:
        """Add lines without counts, each so many events away from all others."""
        for line in rounds:
            others = [0, *(other.after.events for other in self.lines)]
            is_apart = all(abs(line.after.events - events) >= events_min for events in others)
            if is_apart and self._tell_estimate(line):
                insort(self.lines, line, key=_TIME)

    def _choose_steps(self, rounds: Sequence[CurveLine]) -> list[CurveLine]:
        """The lines at which the plotted curve changes, and then the one at which it ends."""
        times = {line.time for line in [*self.lines, *rounds]}
        steps = [self.curve[0]]
        if self._grid.has_exact_steps:
            for line in self.curve:
                if (line.estimate, line.variance) != (steps[-1].estimate, steps[-1].variance):
                    steps.append(line)
        else:
            for time in sorted(times | {self._blur(line) for line in self.curve if line.events}):
                line = self._grid.line_at(self.curve, time)
                is_new = round(line.estimate, self.digits) != round(steps[-1].estimate, self.digits)
                if is_new and (time in self.counted or self._tell_estimate(line)):
                    steps.append(line)
        # A flat end follows only as far as the other tables go, or it would date the next event.
        ends = times if self._cell_min == 1 else {*self._grid.ticks, *map(_TIME, self.lines)}
        for time in sorted(ends, reverse=True):
            line = self._grid.line_at(self.curve, time)
            if time > steps[-1].time and self._tell_estimate(line):
                return [*steps[1:], line]
        return steps[1:]

    def _blur(self, line: CurveLine) -> float:
        """Round the time of an event up, unless enough share it and make a visible step."""
        if line.events >= max(self._cell_min, line.after.entered // 100):
            return line.time
        unit = Decimal(repr(self._grid.rounds[0])) / _STEPS_IN_INTERVAL
        return float(unit * max(1, ceil(Decimal(line.time - self._grid.tolerance) / unit)))

    def _is_reached(self, line: CurveLine) -> bool:
        is_last = is_small(line.survivors, self._cell_min)
        return line.before.at_risk >= self._cell_min and not is_last

    def _tell_estimate(self, line: CurveLine) -> bool:
        events = line.after.events
        return self._is_reached(line) and self._tell({"events": events, _run(line.before): events})

    def _tell_at_risk(self, lines: Sequence[CurveLine]) -> None:
        for line in lines:
            is_told = self._tell(_counts_at_risk(line.before))
            self.at_risk[line.time] = line.before.at_risk if is_told else None

    def _tell(self, counts: Mapping[str, int]) -> bool:
        """Note these running counts as told, unless subtraction would then give a small one."""
        for name, count in counts.items():
            place = bisect_left(self._told[name], count)
            neighbours = self._told[name][max(0, place - 1) : place + 1]
            if any(is_small(abs(count - told), self._cell_min) for told in neighbours):
                return False
        for name, count in counts.items():
            insort(self._told[name], count)
        return True


def _run(moves: Moves) -> str:
    """While only events change the number at risk, it counts them as an estimate does."""
    return f"events with {moves.at_risk + moves.events} kept"


def _counts_at_risk(moves: Moves) -> dict[str, int]:
    return {"at risk": moves.at_risk, _run(moves): moves.events}


def _counts_of_events(moves: Moves) -> dict[str, int]:
    """If a person's row ends and the next begins, "other exits" counts it, but "kept" does not."""
    kept = moves.at_risk + moves.events
    return {"events": moves.events, "other exits": moves.left - moves.events, "kept": kept}


def _all_counts(moves: Moves) -> dict[str, int]:
    return moves._asdict() | _counts_of_events(moves) | _counts_at_risk(moves)
