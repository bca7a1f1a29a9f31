"""Version 3 of `learning`. It has the actions of version 2, whose rules look at
`LearningTask.version`. A masked round counts against a privacy budget at its masked update.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.learning.chapter_2 import LEARNING_2

LEARNING_3: Final = replace(LEARNING_2, version=3, schema=3)
