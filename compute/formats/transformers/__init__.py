"""The pretrained models of Hugging Face: `model` opens one, and `pixels` embeds images."""
