"""Pretrained models: `model` opens safetensors, `gguf` a GGUF file, and `pixels` embeds images."""
