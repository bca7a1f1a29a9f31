"""Runs ReadStat on a file of SPSS, Stata or SAS, in a child process with limited memory and time.

The library is written in C, and allocates what a file claims to need. So it never runs in the
process that holds a site's keys. The child reads the file from its standard input. It writes one
line of JSON that describes the variables, and then the values of each: doubles, or a line of JSON.
"""

import json
import os
import sys
from typing import Any, Final

import numpy as np

from p2p_aios.system.sandbox.inside import ProcessLimits, limit_process

MEMORY_BYTES_MAX: Final = 4 << 30
START_S: Final = 10
BYTES_PER_S: Final = 1 << 14
"""For so many bytes of the file, the child gets one more second of processor time."""
WRONG_ENCODING: Final = 3
"""An exit status."""


def _convert(function: str, encoding: str) -> None:
    import pyreadstat

    limit_process(ProcessLimits(MEMORY_BYTES_MAX, START_S + os.fstat(0).st_size // BYTES_PER_S))
    # The library knows only some formats of dates, and takes 25 hours for one o'clock.
    options = {} if function == "read_sas7bcat" else {"disable_datetime_conversion": True}
    try:
        columns, about = getattr(pyreadstat, function)(
            sys.stdin.buffer, encoding=encoding or None, output_format="dict", **options
        )
    except UnicodeError:
        sys.exit(WRONG_ENCODING)
    except pyreadstat.ReadstatError as error:
        sys.exit(WRONG_ENCODING if "encoding" in str(error) or "character set" in str(error) else 1)
    variables = [
        {
            "name": name or "",
            "storage": about.readstat_variable_types[name],
            "width": about.variable_storage_width[name],
            "display": about.original_variable_types[name] or "",
            "label_set": about.variable_to_label.get(name, ""),
            "rows": len(values),
        }
        for name, values in columns.items()
    ]
    labels = {name: list(pairs.items()) for name, pairs in about.value_labels.items()}
    _write_line({"variables": variables, "labels": labels})
    for variable, values in zip(variables, columns.values(), strict=True):
        if variable["storage"] == "string":
            _write_line([value or None for value in values])
        else:
            sys.stdout.buffer.write(np.array(values, np.float64).tobytes())


def _write_line(content: Any) -> None:
    sys.stdout.buffer.write(json.dumps(content).encode() + b"\n")


if __name__ == "__main__":
    _convert(*sys.argv[1:])
