"""What an app prints stays within its bound. A script stands in for its Python and for Flower."""

from dataclasses import replace

from p2p_aios.system.disk import LOG_BYTES_MAX
from tests.compute.flower.apps import install, write_app


def ask(folder, commands, check=lambda: None):
    """Run shell commands in the app's folder, and then reply as `host` does."""
    python = folder / "python"
    python.write_text(f'#!/bin/sh\n{commands}\necho "{{}}" > "$4/draft"\nmv "$4/draft" "$4/reply"')
    python.chmod(0o700)
    app = replace(install(write_app(folder / "app")), python=python)
    return app.ask({"run_config": {}}, folder, folder / "app-output", check)


def test_the_output_of_earlier_turns_moves_aside(tmp_path):
    (tmp_path / "app-output").write_bytes(bytes(LOG_BYTES_MAX + 1))
    ask(tmp_path, "echo new")
    assert (tmp_path / "app-output").read_text() == "new\n"
    assert (tmp_path / "app-output.1").stat().st_size == LOG_BYTES_MAX


def test_the_output_of_a_running_app_moves_aside_and_stays_private(tmp_path):
    seen = []

    def let_it_end():
        """A whole turn of the watch lies between the first check that sees it, and the third."""
        seen.append((tmp_path / "printed").exists())
        if seen.count(True) == 3:
            (tmp_path / "end").touch()

    flood = f"head -c {LOG_BYTES_MAX + 1} /dev/zero; touch ../printed"
    ask(tmp_path, f"{flood}; until [ -e ../end ]; do sleep 0.05; done; echo last", let_it_end)
    assert (tmp_path / "app-output").read_text() == "last\n"
    aside = (tmp_path / "app-output.1").stat()
    assert (aside.st_size, aside.st_mode & 0o777) == (LOG_BYTES_MAX, 0o600)
