"""The front door for answering questions. It loads no tokenizer."""

from compute.answers.decisions import ODD_VALUES_SCHEMA, DecideSkill, list_odd_values
from compute.answers.engine import (
    WRITING,
    Engine,
    EngineStep,
    kind_of,
    require_skill,
    schemas_of,
    skills_of,
)
from compute.answers.openai_chat import (
    CHAT_PARAMETERS,
    SAMPLING,
    STEERING,
    chat_arguments,
    chat_completion,
    check_parameters,
    completion_logprobs,
    read_chat,
    read_message,
    read_sampling,
    unsupported,
    usage_of,
)
from compute.answers.opening import open_blobs
from compute.answers.pictures import UPLOAD, PictureSkill, check_disputable, pixel_arguments
from compute.answers.receipts import AnswerReceipt
from compute.answers.selection import FieldSelection
from compute.answers.skills import FIRST_RULE
from compute.answers.versions import find_addition, oldest_question
