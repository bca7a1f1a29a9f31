"""The buyer of confidential work: it encrypts each part for one worker, checks it, and pays.

docs/concepts/confidential-jobs.md has the protocol. `terms` is what the user chooses, and
`advice` what the command and Python say about that.

The life of one order, whatever it is a part of:

1. `book`: what is known of each order. It is on disk before anything follows from it.
2. `draw`: which worker gets it.
3. `desk`: uploads and sends it, follows it, and fetches its output.
4. `settling`: pays for it, demands its output, or accuses its worker.

A whole job: `secrecy` keeps its key and its readers from run to run. `plan` finds its workers.
`results` decides which outputs count, and `parts` joins these steps.

For a batch, `batch` prices and encrypts the parts, `checking` finds wrong results, and `summary`
says what they have come to.

A training is a job that gets a further part with each accepted state. `course` keeps these parts,
`states` checks them, `trials` orders them, and `training` quotes and runs the whole.
"""
