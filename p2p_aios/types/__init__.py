"""Data that nodes send and store: genesis, transactions, blocks, votes, receipts, events.

Programs import these modules, so none of them moves. By subject:

- the chain: `genesis`, `transaction`, `action`, `block`, `receipt`, `event`, `activation`;
- consensus: `committee`, `vote`, `message`, `registry`;
- coins and rewards: `money`, `contribution`, `oracle`;
- learning: `model`, `learning`, `learning_events`, `aggregation`, `protection`, `rows`, `workload`,
  `model_records`, `pretrained`, `blob_checks`, `privacy`, `masking`, `shared_noise`;
- studies: `studies`, `rounds`;
- compute jobs: `compute`, `audit`, `batches`, `trainings`;
- storage and data: `storage`, `possession`, `grants`, `datasets`, `cardchecks`;
- between nodes: `request`;
- from a node to its gateway and contributors: `gateway`, `learning_work`, `job_work`;
- from a node to its clients: `views`, `notices`, `history`, `proof`, `retention`.
"""
