"""A whole task of batches: the lowest and the highest number in the vector of each text."""

from compute.batch.api import NumberColumns, TableTask, float_result
from compute.engines import TaskEntry
from p2p_aios.types.answers import Skill

TASK = TaskEntry(f"{__name__}:ExtremesTask", Skill.EMBED, "Find the extremes of each vector.")


class ExtremesTask(TableTask):
    def read(self, path, options, notes):
        return self.open_input(path, options, notes).read_text()

    def calculate(self, rows):
        results = []
        for output in self.ask(rows):
            vector = output["embedding"]
            results.append(float_result([min(vector), max(vector)], output.get("is_cut", False)))
        return results

    def columns(self, _options):
        return NumberColumns("lowest", "highest")
