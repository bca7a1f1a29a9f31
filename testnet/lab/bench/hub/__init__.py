"""`aios bench hub`. `answers` is the benchmark, and `chat` its part for a language model.

`load` sends the requests, and `bare` is the server with which the hub is compared.
"""
