"""Fences programs that parse the files of strangers: a hole in a parser opens nothing else."""
