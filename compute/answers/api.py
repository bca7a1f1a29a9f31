"""The front door for answering questions. It loads no tokenizer."""

from compute.answers import tools
from compute.answers.decisions import (
    ODD_VALUES_SCHEMA,
    DecideSkill,
    class_fields,
    describe_classes,
    list_odd_values,
)
from compute.answers.engine import (
    WRITING,
    Engine,
    EngineStep,
    kind_of,
    load_weights,
    require_skill,
    schemas_of,
    skills_of,
)
from compute.answers.formats import (
    ModelUse,
    OpenedModel,
    cannot,
    check_model_file,
    load_spec,
    open_instead,
    open_model,
    recognize_format,
)
from compute.answers.json_schemas import read_schema
from compute.answers.model_ids import (
    AGENT_FORMAT,
    agent_model,
    claimed_base,
    find_claimed,
    is_transformer,
    load_brought,
    open_claimed,
    open_with_id,
    unknown_format,
)
from compute.answers.narrowings import Narrowing, describe_narrowings
from compute.answers.openai_chat import (
    CHAT_PARAMETERS,
    SAMPLING,
    STEERING,
    THINKING_PARAMETERS,
    chat_arguments,
    chat_completion,
    check_parameters,
    completion_logprobs,
    read_chat,
    read_chat_options,
    read_message,
    read_sampling,
    schema_argument,
    thought_items,
    unsupported,
    usage_of,
    usual_message,
    with_usual_messages,
)
from compute.answers.openai_tools import (
    call_items,
    has_only_calls,
    is_function,
    match_results,
    tools_remark,
)
from compute.answers.opening import open_blobs
from compute.answers.pictures import (
    UPLOAD,
    PictureSkill,
    check_disputable,
    picture_schema,
    pixel_arguments,
)
from compute.answers.rankings import rank, read_top
from compute.answers.receipts import AnswerReceipt
from compute.answers.samplers import SAMPLERS, read_samplers
from compute.answers.selection import FieldSelection
from compute.answers.skills import FIRST_RULE
from compute.answers.steps import (
    DEFAULT_OPTIONS,
    DEPTH_HEADER,
    DEPTH_KEY,
    DEPTH_MAX,
    OFFERING,
    STEPS_MAX,
    ToolStep,
    asked_input,
    compare_answer,
    find_breaks,
    has_results,
    question_for,
    read_depth,
    read_steps,
    result_of,
    without_offer,
)
from compute.answers.thinking import (
    BUDGET,
    SWITCH,
    THINKING,
    THOUGHT,
    THOUGHT_TOKENS,
    read_thinking,
    split_thought,
    without_thinking,
)
from compute.answers.tools import CALLS_MAX
