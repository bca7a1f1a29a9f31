"""Runs Flower apps without importing Flower.

`project` reads an app's folder, and `child` starts the script `host` in the app's own environment.
`hosted` is what that does there, and `array_files` carry the weights.
`compute.studies.kinds.flower.algorithm` makes a study of that.
"""
