"""The script that runs in the environment of a Flower app. Its work is in `hosted`.

    python -I host.py FOLDER

FOLDER has `order`, a JSON object, and the app's files in `code`. The answer is the file `reply`,
which is complete once it ends with a line break.
"""

import json
import pkgutil
import sys
import traceback
from pathlib import Path
from types import ModuleType
from typing import Any, Final

ACTIONS: Final = {
    "plan": "plans:plan_rounds",
    "turn": "client:take_turn",
    "evaluate": "server:evaluate_result",
}


def main(folder: Path) -> None:
    order = json.loads((folder / "order").read_bytes())
    answer, action = _load_hosted("answers:HostAnswer", ACTIONS[order["action"]])
    sys.path[:0] = [str(folder / "code"), str(folder / "code" / "src")]
    with (folder / "reply").open("w") as file:  # After a rehearsal, no file can be made.
        try:
            reply = action(folder, order)
        except answer as given:
            (reply,) = given.args
        except (Exception, SystemExit) as fault:  # noqa: BLE001  # boundary: the app's own code
            reply = {"error": type(fault).__name__, "doing": order.get("doing", "loading")}
            reply["details"] = traceback.format_exc()
        file.write(json.dumps(reply) + "\n")


def _load_hosted(*references: str) -> list[Any]:
    """Import from `hosted` by its path, and leave no trace: the app may have a `compute` too."""
    for name, path in (("compute", []), ("compute.flower", [str(Path(__file__).parent)])):
        sys.modules[name] = ModuleType(name)
        sys.modules[name].__path__ = path
    found = [pkgutil.resolve_name(f"compute.flower.hosted.{it}") for it in references]
    for name in [name for name in sys.modules if name.partition(".")[0] == "compute"]:
        del sys.modules[name]
    return found


if __name__ == "__main__":
    main(Path(sys.argv[1]))
