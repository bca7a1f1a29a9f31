"""The front door for opening pretrained models."""

from compute.pretrained.alternatives import FOR_CHATS, FOR_IMAGES, nearest_to
from compute.pretrained.bases import (
    OnStep,
    accept_bases,
    find_base,
    find_coder,
    find_copy,
    find_opened,
    is_local,
    named_bases,
    open_base,
    quietly,
    remote_name,
)
from compute.pretrained.brought.packing import name_in_outputs, pack_folder
from compute.pretrained.brought.unpacking import unpack_folder
from compute.pretrained.call_dialects import GEMMA_QUOTE, Dialect
from compute.pretrained.call_syntax import CallSyntax
from compute.pretrained.config import (
    FAMILIES,
    PREPROCESSOR,
    read_config,
    read_settings,
    write_config,
)
from compute.pretrained.embedding import (
    check_sentence_files,
    embedding_rule,
    find_sentence_settings,
    ignores_case,
    is_embedding_decoder,
    read_modules,
    read_processing,
    read_sentence_settings,
)
from compute.pretrained.files import open_pretrained, open_snapshot
from compute.pretrained.gguf.names import is_gguf_name
from compute.pretrained.hashes import FileHasher
from compute.pretrained.heads import (
    CROSS_ENCODER,
    check_old_length,
    class_named_in,
    has_one_output,
    scores_by_sigmoid,
)
from compute.pretrained.known_settings import TOKENIZER_CONFIG as TOKENIZER_KEYS
from compute.pretrained.known_settings import unfollowed
from compute.pretrained.model import CheckModel, FindFile, Pretrained, watching_loads
from compute.pretrained.pairs import EncodedPair
from compute.pretrained.room import check_memory, memory_bytes
from compute.pretrained.sharing import is_in_memory, load_shared
from compute.pretrained.template import ChatMessage
from compute.pretrained.text import ROLES, TextCoder
from compute.pretrained.thoughts import Thinking, ThoughtMarks, has_thought
from compute.pretrained.uses import (
    HEAD_UNUSED,
    check_chats,
    check_decoder,
    check_encoder,
    check_learns_texts,
    check_settings,
    check_trainable,
    check_use,
)
