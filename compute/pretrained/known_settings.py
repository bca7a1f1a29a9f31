"""The keys that a model's files of settings may have. Any other key refuses the model.

A key is listed if AIOS follows it, if a request decides in its place, or if it changes no result
in transformers and sentence-transformers. Only new work is refused: workers, validators and checks
of stored work calculate what an id names, so that all releases agree on it.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from compute.exact.transformer.architecture import unsupported
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed

Settings = Mapping[str, Any]
_ABSENT: Final[tuple[object, ...]] = (None, {}, [])


@dataclass(frozen=True, slots=True)
class KnownKeys:
    """The keys of one JSON object. A key whose value is null or empty counts as absent."""

    patterns: str
    """Regular expressions between blanks, for the keys that may have any value."""
    idle_values: Mapping[str, tuple[object, ...]] = field(default_factory=dict)
    """Further keys, each with the only values that it may have."""
    parts: Mapping[str, "KnownKeys | None"] = field(default_factory=dict)
    """The keys of inner objects. None: such an object has the keys of the outer one."""

    def check(self, settings: Settings, file: str) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        if keys := [*self._list_others(settings)]:
            raise unfollowed(file, *keys)

    def _list_others(self, settings: Settings, depth_max: int = 4) -> Iterator[str]:
        known = re.compile("|".join(self.patterns.split()))
        for key, value in settings.items():
            if key in self.parts and isinstance(value, dict) and depth_max:
                others = (self.parts[key] or self)._list_others(value, depth_max - 1)
                yield from (f"{key}.{other}" for other in others)
            elif not (known.fullmatch(key) or value in (*_ABSENT, *self.idle_values.get(key, ()))):
                yield key


def unfollowed(file: str, *keys: str) -> Invalid:
    """Make the error for settings that AIOS does not follow."""
    return unsupported(
        f"AIOS does not follow {listed(keys)} of {file}; if you can do without that, remove it "
        "in a copy of the model's folder"
    )


_OF_REQUESTS: Final = """
    do_sample max_length max_new_tokens max_time min_p num_return_sequences temperature top_k top_p
    (frequency|presence|repetition)_penalty
"""
"""Defaults for what each request states itself."""
_OF_BEAMS: Final = "diversity_penalty early_stopping length_penalty"
"""They have no effect on a single beam."""
_OF_SPEED: Final = """
    use_cache use_mtp cache_(config|implementation) max_cache_len low_memory prefill_chunk_size
    (compile|continuous_batching)_config disable_compile (num_)?assistant_.* is_assistant
    prompt_lookup_num_tokens max_matching_ngram_size target_lookbehind speculation_type
"""
_OF_RECORDS: Final = """
    _.* transformers_version output_(attentions|hidden_states|logits|scores) return_dict.*
"""
_WRITING_IDLE: Final[Mapping[str, tuple[object, ...]]] = {
    **dict.fromkeys(("min_length", "min_new_tokens", "epsilon_cutoff", "eta_cutoff"), (0,)),
    **dict.fromkeys(("no_repeat_ngram_size", "encoder_no_repeat_ngram_size"), (0,)),
    **dict.fromkeys(("num_beams", "num_beam_groups", "typical_p", "guidance_scale"), (1,)),
    "encoder_repetition_penalty": (1,),
    "penalty_alpha": (0,),
    "token_healing": (False,),
}
GENERATION: Final = KnownKeys(
    f"""
    suppress_tokens (bos|eos|pad|decoder_start)_token_id remove_invalid_values renormalize_logits
    trust_remote_code {_OF_REQUESTS} {_OF_BEAMS} {_OF_SPEED} {_OF_RECORDS}
    """,
    _WRITING_IDLE,
)
"""generation_config.json."""

_OF_ARCHITECTURES: Final = """
    model_type architectures auto_map is_causal is_decoder transformers_weights tokenizer_class
    vocab_size(_per_layer_input)? (original_)?max_position_embeddings type_vocab_size
    num_(hidden_layers|attention_heads|(global_)?key_value_heads|kv_shared_layers)
    hidden_(size(_per_layer_input)?|act|activation|dim) (global_)?head_dim dim n_heads n_layers
    activation (moe_|expert_|shared_expert_)?intermediate_size (layer|rms)_norm_eps
    (attention|mlp|qkv)_bias tie_word_embeddings position_embedding_type
    relative_attention_num_buckets layer_types (use_)?sliding_window sliding_window_(pattern|size)
    max_window_layers full_attention_interval no_rope_(layers|layer_interval)
    rope_(theta|local_base_freq) partial_rotary_factor query_pre_attn_scalar attention_k_eq_v
    (attn|final)_logit_softcapping use_bidirectional_attention use_double_wide_mlp per_layer_config
    (attention|embedding|residual)_multiplier logits_scaling
    num_(local_)?experts num_experts_per_tok top_k_experts enable_moe_block norm_topk_prob
    decoder_sparse_step mlp_only_layers linear_(conv_kernel_dim|(key|value)_head_dim)
    linear_num_(key|value)_heads image_size patch_size num_channels mlp_ratio use_swiglu_ffn
    id2label num_labels problem_type sbert_ce_default_activation_function sentence_transformers
"""
_OF_POSITIONS: Final = """
    rope_type type factor (low|high)_freq_factor (short|long|attention)_factor beta_(fast|slow)
    truncate mscale(_all_dim)? mrope_(section|interleaved)
"""
_OF_TRAINING: Final = """
    .*drop(out|_path).* .*_pdrop initializer_range layerscale_value sinusoidal_pos_embds
    gradient_checkpointing pretraining_tp output_router_logits router_aux_loss_coef use_mask_token
    finetuning_task task_specific_params mtp_.* encoder_stride
"""
_OF_OTHER_PARTS: Final = """
    (vision|audio)_.* mm_tokens_per_image language_model_only pooler_.* add_cross_attention
    apply_layernorm reshape_hidden_states out_(features|indices) stage_names
"""
"""Of towers, poolers and backbones, which AIOS does not run."""
_OF_PROGRAMS: Final = r"""
    (torch_|mamba_ssm_)?dtype (?!forced_).*_token_(ids?|index) label2id (model_)?name(_or_path)?
    attn_implementation chunk_size_feed_forward output_past torchscript use_bfloat16 tf_legacy_loss
    tie_weights_ tie_encoder_decoder directionality is_llama_config transformers\.js_config
    unsloth_.*
"""
CONFIG: Final = KnownKeys(
    f"""
    {GENERATION.patterns} {_OF_ARCHITECTURES} {_OF_POSITIONS} {_OF_TRAINING} {_OF_OTHER_PARTS}
    {_OF_PROGRAMS}
    """,
    {
        **_WRITING_IDLE,
        **dict.fromkeys(("is_encoder_decoder", "rope_interleaved", "use_mrope"), (False,)),
        **dict.fromkeys(("full_attn_mod", "interpolate_factor"), (1,)),
        **dict.fromkeys(("attn_output_gate", "use_qk_norm"), (True,)),
        "lm_head_bias": (False,),
        "output_gate_type": ("swish",),
    },
    dict.fromkeys(
        ("text_config", "rope_scaling", "rope_parameters", "full_attention", "sliding_attention")
    ),
)
"""config.json. Older ones also have the keys of generation_config.json."""

TOKENIZER_CONFIG: Final = KnownKeys(
    """
    .*_token added_tokens_decoder (additional|extra|model_specific)_special_tokens chat_template
    tokenizer_class model_max_length max_len model_input_names split_special_tokens do_lower_case
    strip_accents tokenize_chinese_chars add_prefix_space legacy (padding|truncation)_side
    pad_to_multiple_of pad_token_type_id

    _.* backend clean_up_tokenization_spaces do_basic_tokenize errors fast from_slow init_inputs
    is_local keep_accents local_files_only max_length name_or_path never_split pretokenize_regex
    processor_class remove_space response_(schema|template) sp_model_kwargs
    spaces_between_special_tokens stride trim_offsets truncation_strategy use_default_system_prompt
    use_fast vocab_size .*_file unsloth_.* return_(attention_mask|token_type_ids) trust_remote_code
    """,
    {"fix_mistral_regex": (False,)},
)
"""tokenizer_config.json. Beside a tokenizer.json, the second group changes no token."""

GGUF_TOKENIZER: Final = KnownKeys(
    """
    model pre tokens token_type(_count)? scores merges suppress_tokens .*_token_ids? add_.*_token
    add_space_prefix remove_extra_whitespaces precompiled_charsmap
    """
)
"""The keys `tokenizer.ggml.…`. In llama.cpp, the last two count only for other tokenizers."""

PREPROCESSOR: Final = KnownKeys(
    """
    do_(rescale|normalize|convert_rgb) rescale_factor image_(mean|std)
    (image_processor|feature_extractor)_type _.* processor_class (input_)?data_format return_tensors
    do_(resize|center_crop) (crop_)?size resample default_to_square use_square_size
    """,
    {"do_pad": (False,)},
)
"""preprocessor_config.json of an image encoder. Of its last line, a job that embeds follows the
crop. The job states the side itself, and a trained head has its own feature."""

_FOR_TOKENIZER: Final = KnownKeys("model_max_length trust_remote_code", {"use_fast": (True,)})
_FOR_MODEL: Final = KnownKeys("(torch_)?dtype attn_implementation use_cache trust_remote_code")
_OF_TEXT: Final = KnownKeys(
    "", {"method": ("forward",), "method_output_name": ("last_hidden_state", "logits")}
)
SENTENCE_CONFIG: Final = KnownKeys(
    "max_seq_length do_lower_case processing_kwargs unpad_inputs backend trust_remote_code",
    {
        "transformer_task": ("feature-extraction", "sequence-classification"),
        "module_output_name": ("token_embeddings", "scores"),
    },
    {
        **dict.fromkeys(("processor_kwargs", "tokenizer_args"), _FOR_TOKENIZER),
        **dict.fromkeys(("model_kwargs", "model_args", "config_kwargs", "config_args"), _FOR_MODEL),
        "modality_config": KnownKeys("", parts={"text": _OF_TEXT}),
    },
)
"""sentence_bert_config.json, and its older names."""

SENTENCE_MODEL: Final = KnownKeys(
    """
    __version__ requirements prompts default_prompt_name similarity_fn_name activation_fn
    keep_in_fp32_modules
    """,
    {"model_type": ("SentenceTransformer", "CrossEncoder")},
)
"""config_sentence_transformers.json."""

MODULE: Final = KnownKeys("idx name path type")
"""An entry of modules.json."""
POOLING: Final = KnownKeys(
    "(word_)?embedding_dimension pooling_mode(_.*)?", {"include_prompt": (True,)}
)
LAST_TOKEN_POOLING: Final = replace(POOLING, idle_values={"include_prompt": (True, False)})
"""The last token is the same, whether a prompt counts or not."""
NORMALIZE: Final = KnownKeys(
    "", dict.fromkeys(("module_input_name", "module_output_name"), ("sentence_embedding",))
)
