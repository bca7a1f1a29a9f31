"""The learners that train by gradients in exact float32: `mlp` for tables, `lora` for texts.

They share `schedule` (what each step does, and with which rows), `adamw` (the optimizer) and `run`
(steps, checkpoints and the result). `lora_gradients` is the backward pass of a fine-tuning.
"""
