"""Fine-tuning of a pretrained transformer with LoRA.

Read in this order: `recipe` (what is trained), `scoring` (exact, without torch), `training` (with
torch, transformers and peft), `family`.
"""
