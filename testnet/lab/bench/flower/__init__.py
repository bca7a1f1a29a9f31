"""Training in rounds: beside Flower's own deployment, under faults, and beside pooled rows."""
