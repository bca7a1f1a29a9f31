"""`aios learn`: learning tasks, their rounds, and the blobs that they name."""
