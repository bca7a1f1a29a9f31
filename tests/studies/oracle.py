"""The values that R gives on the pooled rows, stored so that the tests need no R.

AIOS_WRITE_VECTORS=1 calculates them again. That needs R with jsonlite, survival, lme4, metafor,
sandwich, cmprsk, dplyr, forcats and lubridate, which Debian has as r-cran-NAME.
"""

import hashlib
import json
import os
import shutil
import subprocess

import pandas as pd

from tests.studies.local import VECTORS

_PROGRAM = """
d <- read.csv(file("stdin"), na.strings = "", stringsAsFactors = TRUE)
value <- local({%s})
cat(jsonlite::toJSON(value, digits = I(15), auto_unbox = TRUE, na = "null"))
"""


def from_r(name, code, frames):
    """The value of R's `code`, in which `d` has the rows of all frames, and the column `site`."""
    path, digest = VECTORS / "r" / f"{name}.json", hashlib.sha256(code.encode()).hexdigest()[:16]
    if os.environ.get("AIOS_WRITE_VECTORS") and shutil.which("Rscript"):
        pooled = pd.concat(frame.assign(site=f"site-{n}") for n, frame in enumerate(frames))
        printed = subprocess.check_output(
            ["Rscript", "-e", 'eval(parse(text = Sys.getenv("PROGRAM")))'],
            input=pooled.to_csv(index=False).encode(),
            env={**os.environ, "PROGRAM": _PROGRAM % code},
        )
        path.parent.mkdir(exist_ok=True)
        path.write_text(json.dumps({"code": digest, "value": json.loads(printed)}) + "\n")
    stored = json.loads(path.read_text())
    assert stored["code"] == digest, "the R code has changed: set AIOS_WRITE_VECTORS=1"
    return stored["value"]
