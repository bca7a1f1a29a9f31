"""The config.json of a tiny model of each architecture, with every feature that it can have."""

from tests.compute.pretrained import tiny

BASE = tiny.LLAMA | {
    "hidden_size": 64,
    "intermediate_size": 96,
    "max_position_embeddings": 512,
    "pad_token_id": None,
    "bos_token_id": tiny.START,
    "rms_norm_eps": 1e-5,
}
YARN = {"rope_type": "yarn", "factor": 4.0, "original_max_position_embeddings": 128}
EXPERTS = {"num_experts": 6, "num_experts_per_tok": 3, "moe_intermediate_size": 32}
GEMMA = BASE | {"head_dim": 32, "query_pre_attn_scalar": 32, "sliding_window": 21}
KINDS = ["sliding_attention", "full_attention"]
GEMMA4 = GEMMA | {
    "model_type": "gemma4_text",
    "num_hidden_layers": 4,
    "layer_types": 2 * KINDS,
    "global_head_dim": 64,
    "pad_token_id": 0,
    "final_logit_softcapping": 5.0,
    "num_kv_shared_layers": 0,
    "hidden_size_per_layer_input": 0,
    "vocab_size_per_layer_input": 258,
}
QWEN35 = BASE | {
    "model_type": "qwen3_5_text",
    "num_hidden_layers": 4,
    "head_dim": 32,
    "linear_conv_kernel_dim": 4,
    "linear_key_head_dim": 32,
    "linear_value_head_dim": 32,
    "linear_num_key_heads": 2,
    "linear_num_value_heads": 6,
    "rope_parameters": {
        "rope_type": "default",
        "rope_theta": 1e7,
        "partial_rotary_factor": 0.25,
        "mrope_section": [2, 1, 1],
    },
}
CONFIGS = {
    "linear": BASE | {"rope_scaling": {"rope_type": "linear", "factor": 4.0}},
    "yarn": BASE | {"model_type": "qwen3", "head_dim": 32, "rope_scaling": YARN},
    "smollm3": BASE | {"model_type": "smollm3", "num_hidden_layers": 4},
    "granitemoe": BASE
    | {
        "model_type": "granitemoe",
        "intermediate_size": 32,
        "num_local_experts": 6,
        "num_experts_per_tok": 3,
        "embedding_multiplier": 12.0,
        "residual_multiplier": 0.22,
        "attention_multiplier": 0.125,
        "logits_scaling": 6.0,
    },
    "qwen3moe": BASE
    | EXPERTS
    | {"model_type": "qwen3_moe", "norm_topk_prob": True, "head_dim": 32},
    "phi3": BASE | {"model_type": "phi3", "original_max_position_embeddings": 512},
    "phi3-window": BASE | {"model_type": "phi3", "sliding_window": 21},
    "phi3-longrope": BASE
    | {
        "model_type": "phi3",
        "max_position_embeddings": 4096,
        "original_max_position_embeddings": 512,
        "partial_rotary_factor": 0.75,
        "rope_scaling": {
            "type": "longrope",
            "short_factor": [1.0, 1.1, 1.3, 1.7, 2.0, 3.0],
            "long_factor": [1.0, 2.0, 4.0, 8.0, 16.0, 32.0],
        },
    },
    "gemma2": GEMMA
    | {"model_type": "gemma2", "attn_logit_softcapping": 2.0, "final_logit_softcapping": 5.0},
    "gemma3": GEMMA
    | {
        "model_type": "gemma3_text",
        "num_hidden_layers": 6,
        "rope_scaling": {"rope_type": "linear", "factor": 8.0},
    },
    "gemma4-small": GEMMA4
    | {"num_kv_shared_layers": 2, "use_double_wide_mlp": True, "hidden_size_per_layer_input": 32},
    "gemma4-experts": GEMMA4
    | {
        "attention_k_eq_v": True,
        "num_global_key_value_heads": 1,
        "enable_moe_block": True,
        "num_experts": 6,
        "top_k_experts": 3,
        "moe_intermediate_size": 32,
    },
    "glm4": BASE | {"model_type": "glm4", "head_dim": 32},
    "qwen3vl": BASE
    | {
        "model_type": "qwen3_vl_text",
        "head_dim": 32,
        "rope_parameters": {"rope_type": "default", "rope_theta": 5e6, "mrope_section": [6, 5, 5]},
    },
    "qwen35": QWEN35,
    "qwen35moe": QWEN35
    | EXPERTS
    | {"model_type": "qwen3_5_moe_text", "shared_expert_intermediate_size": 64},
}
