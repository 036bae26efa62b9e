"""Runs each script of this folder, and the README's tour, as a test."""

import pathlib
import shutil
import tempfile

import pytest

import transcript
from cluster import REPOSITORY, Cluster
from pages import page_transcript
from scratch import memory_directory
from settings import other_settings

HERE = pathlib.Path(__file__).resolve().parent
SCRIPTS = {str(path.relative_to(HERE).with_suffix("")): path.read_text() for path in sorted(HERE.rglob("*.test"))}
SCRIPTS["readme"] = page_transcript(REPOSITORY / "README.md")
REPEATS = [pytest.param(name, setting, id=f"{name}-{label}")
           for name, text in SCRIPTS.items() for label, setting in other_settings(name, text).items()]


def run_script(name, setting, options):
    directory = pathlib.Path(tempfile.mkdtemp(prefix="sql-test-", dir=memory_directory()))
    interpreter = transcript.Interpreter(directory, options.dqlite, setting)
    problem = ""
    try:
        interpreter.run(transcript.parse(SCRIPTS[name]))
    except transcript.Failed as failure:
        problem = str(failure)
    finally:
        interpreter.close()
        if options.keep and problem:
            problem += f"\ndirectory: {directory}"
        else:
            shutil.rmtree(directory, ignore_errors=True)

    if problem:
        pytest.fail(problem, pytrace=False)


@pytest.mark.parametrize("name", SCRIPTS)
def test_script(name, pytestconfig):
    run_script(name, Cluster, pytestconfig.option)


@pytest.mark.parametrize("name, setting", REPEATS)
def test_other_setting(name, setting, pytestconfig):
    run_script(name, setting, pytestconfig.option)
