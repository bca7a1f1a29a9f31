"""A linear head on a frozen ViT or DINOv2, which a study has fitted: recipe and outputs."""
