"""Version 3 of `learning`. It has the actions of version 2, whose rules look at
`LearningTask.version`.

- A masked round counts against a privacy budget at its masked update (`budgets`).
- The panel (`compute.verify.judge`) reads features of version 2, caps a seat with most of the
  weight, and keeps the base of a task with a guarantee unless the first round beats it.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.learning.chapter_2 import LEARNING_2

LEARNING_3: Final = replace(LEARNING_2, version=3, schema=3)
