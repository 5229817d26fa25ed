"""The steps that docker/prebuild takes, with stand-ins for the compiler and the training."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

PROGRAMS = {
    "bin/rustc": 'if [ "$2" = host-tuple ]; then echo host; else echo "$PWD/sysroot/lib"; fi',
    "bin/cargo": """
        case $* in
            *profile-generate*) step=instrument folder=host/$3 ;;
            *profile-use*) step=optimize folder=host/$3 ;;
            *) step=plain folder=$3 ;;
        esac
        echo $step >>steps
        mkdir -p target/$folder
        echo $step "$(cat source)" >target/$folder/highwater
    """,
    "bin/install": 'cp "$4" "$5"',
    "sysroot/bin/llvm-profdata": "",
    "tools/release/train": 'echo train >>steps; [ ! -e broken ] && touch "$3"',
}


class PrebuildTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in PROGRAMS.items():
            path = self.root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"#!/bin/sh\n{text}\n")
            path.chmod(0o755)
        (self.root / "sysroot/lib").mkdir()
        (self.root / "docker").mkdir()
        shutil.copy(Path(__file__).parents[2] / "docker/prebuild", self.root / "docker")
        (self.root / "source").write_text("first")

    def prebuild(self, status: int = 0, *args: str, **variables: str) -> tuple[list[str], str]:
        """Returns the steps and the messages."""
        steps = self.root / "steps"
        steps.write_text("")
        done = subprocess.run(
            [self.root / "docker/prebuild", *args],
            env={"PATH": f"{self.root}/bin:{os.environ['PATH']}", **variables},
            capture_output=True,
            text=True,
            check=False,
        )
        self.assertEqual(done.returncode, status, done.stderr)
        return steps.read_text().split(), done.stderr

    def packaged(self) -> str:
        return (self.root / "target/docker/highwater").read_text().strip()

    def test_the_profile_is_kept_until_the_binary_or_the_training_changes(self) -> None:
        self.assertEqual(self.prebuild()[0], ["instrument", "train", "optimize"])
        self.assertEqual(self.packaged(), "optimize first")
        self.assertEqual(self.prebuild()[0], ["instrument", "optimize"])
        for changed in ["source", "tools/release/train"]:
            with (self.root / changed).open("a") as file:
                file.write("# changed")
            self.assertIn("train", self.prebuild()[0], changed)

    def test_a_failed_training_is_repeated_and_packages_nothing(self) -> None:
        self.prebuild()
        (self.root / "source").write_text("second")
        (self.root / "broken").touch()
        for _ in range(2):
            self.assertEqual(self.prebuild(1)[0], ["instrument", "train"])
        self.assertEqual(self.packaged(), "optimize first")

    def test_a_build_without_a_profile_says_why_and_fails_if_one_is_required(self) -> None:
        def check(reason: str, **variables: str) -> None:
            steps, messages = self.prebuild(0, **variables)
            self.assertEqual((steps, self.packaged()), (["plain"], "plain first"))
            self.assertIn(reason, messages)
            steps, messages = self.prebuild(1, PGO="yes", **variables)
            self.assertEqual(steps, [])
            self.assertIn(reason, messages)

        check("unset RUSTFLAGS", RUSTFLAGS="")
        check("PROFILE is release", PROFILE="release")
        (self.root / "sysroot/bin/llvm-profdata").unlink()
        check("rustup component add llvm-tools")

    def test_pgo_is_yes_or_no(self) -> None:
        self.assertEqual(self.prebuild(PGO="no")[0], ["plain"])
        self.assertIn("PGO must be yes or no, not '1'", self.prebuild(1, PGO="1")[1])

    def test_an_option_or_a_second_argument_builds_nothing(self) -> None:
        for args in [["--help"], ["one", "two"]]:
            steps, messages = self.prebuild(1, *args)
            self.assertEqual(steps, [])
            self.assertIn("usage:", messages)
