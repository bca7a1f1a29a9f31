"""A Flower app as a study, built of `compute.flower`.

`settings` notes what the ServerApp would send, and `calls` hands that to each site's ClientApp.
`strategy` takes the place of Flower's FedAvg, with the arithmetic of `means`.
"""
