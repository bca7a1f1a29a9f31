"""The front door for the commands. It loads no kind of study, and no large library.

Reports of models need those, and have a door of their own: `compute.studies.model_folder`.
"""

from compute.studies.options import DeclaredOption, Flag, spell_flag
from compute.studies.registry import KINDS, Kind
from compute.studies.reports.blocks import TextTable
from compute.studies.result import ResultTable
from compute.studies.rules import LEVELS_MAX, PERMISSIONS, DisclosureRules
from compute.studies.unsupported import refuse_unsupported
from compute.studies.wording import describe_request
