"""The front door for opening pretrained models."""

from compute.pretrained.bases import (
    OnStep,
    accept_bases,
    find_base,
    find_coder,
    find_opened,
    named_bases,
    open_base,
    quietly,
)
from compute.pretrained.config import PREPROCESSOR, read_settings, write_config
from compute.pretrained.embedding import embedding_rule
from compute.pretrained.files import Pretrained, open_pretrained
from compute.pretrained.template import ChatMessage
from compute.pretrained.text import ROLES, TextCoder
from compute.pretrained.weights import open_tensors
