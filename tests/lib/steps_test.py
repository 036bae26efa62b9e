"""The queue and the totals of tests/run.sh, and the workflow's list of its steps."""

import re
import subprocess

import pytest

from cluster import REPOSITORY


@pytest.fixture
def run(tmp_path):
    """Returns a function that runs steps, and returns the exit status and the lines of the output."""
    def run_steps(steps, settings=""):
        script = f'set -u; . tests/lib/setup.sh; . tests/lib/steps.sh; LOGS=$0\n{settings}\nbegin_run\n{steps}\nend_run'
        done = subprocess.run(["bash", "-c", script, tmp_path], cwd=REPOSITORY, capture_output=True, text=True, timeout=120)
        assert done.stderr == "", done.stderr
        return done.returncode, done.stdout.splitlines()
    return run_steps


def test_only_tests_count_as_passed(run):
    code, lines = run("""
        step a full tests '' echo '=== 12 passed, 2 skipped in 0.1s ==='
        step b full repeats '' echo '12 passed, 0 failed, 1 skipped'
        step c full seeds '' echo '600 passed, 0 failed'
        step d full checks '' true
        step e full tests '' echo 'not checked: no compiler'
        step f release tests '' false""")
    assert (code, lines[-1]) == (0, "12 passed, 0 failed"), lines
    assert lines[-2].endswith("12 repeats, 600 seeds, 1 checks, 4 skipped"), lines


@pytest.mark.parametrize("command, failed", [
    ("echo '== 2 failed, 3 errors in 1s =='; exit 1", 5),
    ("echo '4 passed, 0 failed'; exit 1", 1),
    ("echo '4 passed, 2 failed'", 2),
    ("echo 'not checked: no compiler'; exit 1", 1),
    ("exit 5", 1)])
def test_any_failure_fails_the_run(run, command, failed):
    code, lines = run(f"step a full repeats '' sh -c \"{command}\"")
    assert (code, lines[-1]) == (1, f"0 passed, {failed} failed"), lines


def test_a_slow_step_does_not_block_the_queue(run):
    code, lines = run("""
        mkfifo "$LOGS/pipe"
        step first full tests '' cat "$LOGS/pipe"
        for name in a b c d; do step $name full tests '' true; done
        step last full tests '' tee "$LOGS/pipe" """)
    assert (code, lines[-1]) == (0, "6 passed, 0 failed"), lines


def test_resume_repeats_only_failed_steps(run):
    run("step a full tests '' true; step b full tests '' false")
    code, lines = run("step a full tests '' false; step b full tests '' true", "is_resumed=yes")
    assert (code, lines[-1]) == (0, "2 passed, 0 failed"), lines


def steps_of(level):
    listing = subprocess.check_output([REPOSITORY / "tests/run.sh", f"--{level}", "--list"], text=True)
    return re.findall(rf"^(\S+) +{level} ", listing, re.MULTILINE)


def workflow_job(name):
    return re.search(rf"^  {name}:\n(    .*\n)+", (REPOSITORY / ".github/workflows/tests.yml").read_text(), re.MULTILINE)[0]


@pytest.mark.parametrize("level, repeated", [
    ("release", ["process", "sim", "tidy"]),  # .ci/run has fewer tests, seeds and sources
    ("long", ["sim", "thread", "unit"])])  # with more seeds and more groups
def test_the_workflow_has_a_job_for_each_step(level, repeated):
    jobs = re.search(r"step: \[(.*)\]", workflow_job(level))[1].split(", ")
    assert jobs == sorted(steps_of(level) + repeated)


def test_the_jobs_of_each_change_have_all_steps_of_ci():
    job = workflow_job("ci")
    assert "- --full\n" in job
    assert sorted(re.findall(r"--only (\S+)", job)) == sorted(steps_of("ci"))
