"""What the tasks of AIOS that give texts to an encoder share: their versions."""

from compute.batch.task import TableTask


class EncoderTask(TableTask):
    """Its versions are those of answers. Version 4 reads `[SEP]` in a text as that token."""

    @property
    def answers(self) -> int:
        return self.version
