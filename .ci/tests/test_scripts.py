"""Runs .ci/full and .ci/quick in a small repository, whose checks are stand-ins."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

STAGES = ["run", "dependent-crate", "lab"]


class Repository:
    def __init__(self, root):
        self.root = root
        shutil.copytree(Path(__file__).parents[1], root / ".ci")
        self.write(".gitignore", "/target\n")
        self.write("Cargo.toml", 'members = [\n    "cli",\n    "kit",\n    "kit/sim",\n]\n')
        for directory, name in [("cli", "highwater"), ("kit", "kit"), ("kit/sim", "kit-sim")]:
            self.write(f"{directory}/Cargo.toml", f'name = "{name}"\n[[bin]]\nname = "other"\n')
        for stage in STAGES:
            self.stand_in(f".ci/{stage}", stage)
        self.stand_in("target/bin/cargo", "cargo-$1")
        self.write("target/bin/rustc", '#!/bin/bash\n. .ci/common.sh\necho "rustc $LINT_RUST x"\n')
        self.git("init")
        self.commit()

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def stand_in(self, path, name):
        """A program that logs its call, and fails if the variable FAIL names it."""
        is_probe = 'case "$*" in *version) exit 0 ;; esac'
        script = f'{is_probe}\necho {name} $* >>target/calls\n[ "$FAIL" != {name} ]'
        self.write(path, f"#!/bin/sh\n{script}\n")

    def git(self, *arguments):
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost", *arguments]
        return subprocess.check_output(command, cwd=self.root, text=True).strip()

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--message=change")
        return self.git("rev-parse", "--short=8", "HEAD")

    def run(self, *command, **variables):
        self.write("target/calls", "")
        environment = {"PATH": f"{self.root}/target/bin:{os.environ['PATH']}", **variables}
        result = subprocess.run(
            command, cwd=self.root, env=environment, text=True, capture_output=True, check=False
        )
        self.calls = (self.root / "target/calls").read_text().splitlines()
        return result


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def table(result):
    rows = [line.split() for line in result.stdout.partition("STAGE")[2].splitlines()[1:]]
    return {stage: (outcome, " ".join(tested)) for stage, outcome, _, *tested in rows}


def test_full_continues_after_a_failure_and_resumes(repository):
    commit = repository.git("rev-parse", "--short=8", "HEAD")
    result = repository.run(".ci/full", *STAGES, FAIL="dependent-crate")
    assert (result.returncode, repository.calls) == (1, STAGES)
    assert "failed: dependent-crate;" in result.stderr
    assert table(result)["dependent-crate"] == ("failed", commit)
    assert table(result)["lab"] == ("passed", commit)
    assert table(result)["kafka"] == ("not-run", "-")

    result = repository.run(".ci/full", "--resume", *STAGES)
    assert (result.returncode, repository.calls) == (0, ["dependent-crate"])
    assert [table(result)[stage] for stage in STAGES] == [("passed", commit)] * 3


def test_a_stage_fails_at_its_first_failing_command(repository):
    script = repository.root / ".ci/full"
    script.write_text(script.read_text().replace("lab) .ci/lab ;;", "lab) .ci/lab; .ci/run ;;"))
    result = repository.run(".ci/full", "lab", FAIL="lab")
    assert (table(result)["lab"][0], repository.calls) == ("failed", ["lab"])


def test_resume_repeats_what_passed_with_other_source_or_settings(repository):
    def is_repeated(**variables):
        assert repository.run(".ci/full", "--resume", "lab", **variables).returncode == 0
        return repository.calls == ["lab"]

    assert is_repeated(EXPLORE_ARGS="one part") and not is_repeated(EXPLORE_ARGS="one part")
    assert is_repeated() and not is_repeated()
    for text in ["new", "changed"]:
        repository.write("cli/new.rs", text)
        assert is_repeated() and not is_repeated()
    repository.commit()
    assert is_repeated() and not is_repeated()
    repository.write(".ci/lab", "#!/bin/sh\necho lab >>target/calls\necho edit >>cli/new.rs\n")
    assert is_repeated() and is_repeated()


def test_a_result_names_each_variable_that_changes_what_was_covered(repository):
    script = (repository.root / ".ci/full").read_text()
    without_effect = {"CARGO_TARGET_DIR", "REFKAFKA_JVM"}
    of_stages = set(re.findall(r"\$\{([A-Z_]+):-", script)) - without_effect
    assert "KNOWN_BUGS_ARGS" in of_stages
    of_tests = ["COMPARE", "KAFKA_STORIES", "PROPTEST_CASES", "WHAT_IF_CLUSTERS"]
    of_tests += [f"HIGHWATER_{name}" for name in ["ELEMENTS", "PORTABLE_IO", "UPDATE_TRANSCRIPTS"]]
    settings = dict.fromkeys([*of_stages, *of_tests], "1")
    result = repository.run(".ci/full", "lab", HIGHWATER_CONTROL_TOKEN="secret", **settings)
    _, *recorded = table(result)["lab"][1].split()
    assert set(recorded) == {f"{name}=1" for name in settings}


def test_quick_tests_the_crates_that_changed(repository):
    def tested(*arguments):
        result = repository.run(".ci/quick", *arguments)
        assert result.returncode == 0, result.stderr
        (call,) = [call for call in repository.calls if call.startswith("cargo-nextest")]
        crates = result.stdout.partition("the tests of: ")[2].partition("(")[0].split()
        assert all(f"package(={crate})" in call for crate in crates)
        return crates

    first = repository.git("rev-parse", "HEAD")
    repository.write("kit/sim/src/a file.rs", "")
    repository.write("notes.txt", "")
    assert tested() == ["tidy", "kit-sim"]
    repository.commit()
    assert tested() == ["tidy", "kit-sim"]
    repository.write("cli/src/main.rs", "")
    assert tested() == ["tidy", "highwater"]
    assert tested(first) == ["tidy", "highwater", "kit-sim"]
    assert "'typo' is not a commit" in repository.run(".ci/quick", "typo").stderr


@pytest.mark.parametrize("tool", ["fmt", "clippy", "nextest"])
def test_quick_fails_if_one_check_does(repository, tool):
    result = repository.run(".ci/quick", "HEAD", FAIL=f"cargo-{tool}")
    assert result.returncode == 1 and "passed" not in result.stdout
