"""The one reader of tables in files, for the pump, for training and for predictions.

`reader` is the entrance. `options`, `names`, `formats` and `dataset` load without pyarrow.
"""
