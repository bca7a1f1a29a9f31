"""The keys in the files of published decoders refuse none of them. Each list joins a family's."""

import pytest

from compute.pretrained.known_settings import CONFIG, GENERATION, TOKENIZER_CONFIG

OF_DECODERS = """
    architectures attention_bias attention_dropout eos_token_id hidden_act hidden_size
    initializer_range intermediate_size max_position_embeddings model_type num_attention_heads
    num_hidden_layers num_key_value_heads rms_norm_eps rope_theta tie_word_embeddings torch_dtype
    transformers_version use_cache vocab_size
"""
CONFIGS = {
    "Qwen2.5 to 3.6": (
        """
        bos_token_id decoder_sparse_step dtype full_attention_interval head_dim image_token_id
        language_model_only layer_types linear_conv_kernel_dim linear_key_head_dim
        linear_num_key_heads linear_num_value_heads linear_value_head_dim mamba_ssm_dtype
        max_window_layers moe_intermediate_size mrope_interleaved mrope_section
        mtp_num_hidden_layers mtp_use_dedicated_embeddings norm_topk_prob num_experts
        num_experts_per_tok output_router_logits partial_rotary_factor qkv_bias rope_type
        router_aux_loss_coef shared_expert_intermediate_size sliding_window use_sliding_window
        video_token_id vision_config vision_end_token_id vision_start_token_id
        """,
        {"attn_output_gate": True, "output_gate_type": "swish", "use_qk_norm": True},
    ),
    "Gemma 2 and 4": (
        """
        attention_k_eq_v attn_logit_softcapping audio_config audio_token_id boa_token_id
        boi_token_id bos_token_id cache_implementation dtype enable_moe_block eoa_token_id
        eoa_token_index eoi_token_id final_logit_softcapping global_head_dim head_dim
        hidden_activation hidden_size_per_layer_input image_token_id layer_types
        moe_intermediate_size num_experts num_global_key_value_heads num_kv_shared_layers
        pad_token_id partial_rotary_factor query_pre_attn_scalar rope_type sliding_window
        sliding_window_size top_k_experts use_bidirectional_attention use_double_wide_mlp
        video_token_id vision_config vision_soft_tokens_per_image vocab_size_per_layer_input
        """,
        {},
    ),
    "Phi-3.5 to Phi-4-mini": (
        """
        _name_or_path auto_map bos_token_id embd_pdrop long_factor mlp_bias
        original_max_position_embeddings pad_token_id partial_rotary_factor resid_pdrop
        short_factor sliding_window type
        """,
        {"full_attn_mod": 1, "interpolate_factor": 1, "lm_head_bias": False},
    ),
    "GLM-4-0414": ("head_dim pad_token_id partial_rotary_factor", {}),
}
"""The keys with any value, also those of inner objects; and the keys whose value matters."""
TOKENIZERS = {
    "Qwen": "add_prefix_space errors split_special_tokens",
    "Gemma": """
        add_eos_token audio_token backend boa_token boi_token bos_token eoa_token eoc_token
        eoi_token eot_token escape_token etc_token etd_token etr_token extra_special_tokens
        image_token mask_token padding_side processor_class response_schema soc_token sot_token
        spaces_between_special_tokens stc_token std_token str_token think_token unk_token
        use_default_system_prompt
    """,
    "Phi": """
        add_eos_token add_prefix_space bos_token legacy model_input_names padding_side unk_token
        use_default_system_prompt
    """,
    "saved with the options of a call": """
        return_attention_mask return_token_type_ids trust_remote_code
    """,
}
OF_TOKENIZERS = """
    add_bos_token added_tokens_decoder additional_special_tokens chat_template
    clean_up_tokenization_spaces eos_token model_max_length pad_token tokenizer_class
"""


def fill_in(keys: str) -> dict[str, object]:
    """A value that no list takes for absent or for idle."""
    return dict.fromkeys(keys.split(), "stated")


@pytest.mark.parametrize("family", CONFIGS)
def test_the_keys_of_a_config_are_known(family):
    keys, values = CONFIGS[family]
    settings = fill_in(f"{OF_DECODERS} {keys}") | values
    CONFIG.check(settings | {"text_config": settings}, "config.json")


@pytest.mark.parametrize("family", TOKENIZERS)
def test_the_keys_of_a_tokenizer_are_known(family):
    settings = fill_in(f"{OF_TOKENIZERS} {TOKENIZERS[family]}")
    TOKENIZER_CONFIG.check(settings, "tokenizer_config.json")


def test_the_keys_for_writing_of_qwen_and_gemma_are_known():
    keys = """
        bos_token_id do_sample eos_token_id pad_token_id repetition_penalty temperature top_k top_p
        transformers_version
    """
    GENERATION.check(fill_in(keys), "generation_config.json")
