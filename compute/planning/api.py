"""The front door for wishes, tables and plans. It loads neither numpy nor the client."""

from compute.planning.masking import choose_masking, describe_masking, round_rows
from compute.planning.parts import encode_base, encode_shard, write_features, write_rows
from compute.planning.protection import USUAL_CLIP, ProtectionWish, describe_protection
from compute.planning.request import TaskRequest
from compute.planning.tables import (
    OnWarning,
    log,
    open_table,
    read_noted,
    refuse_overwriting,
    refuse_replacing,
    warn_of_text,
)
from compute.planning.task import TaskPlan, make_task
from compute.planning.tasktext import example_task, format_task
from compute.planning.wishes import CHATS, FLAGS, TaskWishes, wrong_wish
