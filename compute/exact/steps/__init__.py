"""Runs all layers of a network in one compiled call, whose threads share its tasks.

A kernel for one token takes microseconds: less than Python needs to call it, or a thread to wake
up. So a network runs once on a `Recorder` in place of a tape, which gives a `Program`: a table of
operations that serves any number of rows. It has the bits of the tape.

Read in this order: `table` (what compiled code gets), `recording`, `program`, `team` (how threads
share it), and the tasks in `rows`, `products`, `attention`, `experts` and `recurrence`. `tuning`
finds the layout of quantized weights that suits this machine.
"""

from typing import Final

STEP_ROWS: Final = 192
"""More rows take several steps, so the states stay small."""
