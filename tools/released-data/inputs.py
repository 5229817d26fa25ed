"""Record input files, and the records that `highwater explore --input` makes of them."""

import subprocess
import sys
import tempfile
from pathlib import Path

from binary import archive

# The test passes each file as the input of the topic with its name.
FILES = {
    "array.json": '[\n  {"order": 1, "total": 1.10},\n  {"order": 2}\n]\n',
    "array-on-one-line.jsonl": '[{"order":1},{"order":2}]\n',
    "array-on-one-line.txt": '[{"order":1},{"order":2}]\n',
    "array-on-each-line.jsonl": '[{"order":1}]\n[{"order":2}]\n',
    "array-of-numbers.txt": "[1,2]\n",
    "records.jsonl": '{"key":"k","value":"v","headers":[]}\n'
    '{"key":{"hex":"ff"},"value":{"base64":"AAE="},"headers":[{"key":"h","value":null}]}\n'
    '{"partition":7,"offset":9,"key":"k","value":null}\n',
    "key-and-value.jsonl": '{"key":"k","value":"v"}\n',
    "record-with-more.jsonl": '{"key":"k","value":"v","headers":[],"order":1}\n',
    "lines.txt": "a\n\nb c\n",
    "commas.csv": 'order,note\no1,"a, b"\n',
    "semicolons.csv": "order;amount\no1;10,50\n",
    "declared.csv": "sep=;\norder;amount, EUR\no1;10,50\n",
    "tabs.tsv": "order\tamount\no1\t10\n",
}
# The failed check ends the search after its first run.
CHECK = 'cp -R "$HIGHWATER_OUTPUT" read; false'


def record(binary: Path, output: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        for file, text in FILES.items():
            (directory / file).write_text(text)
        search = [str(binary), "explore", "--jobs=1", f"--check={CHECK}"]
        search += [f"--input={file}={file}" for file in FILES]
        program = [str(binary), "topics", "--list", "--bootstrap-server={bootstrap}"]
        subprocess.run([*search, "--", *program], cwd=directory, check=False)
        if not (directory / "read").is_dir():
            sys.exit("the check did not run")
        (directory / "read").rename(directory / "released")
        archive(directory, output / "inputs.tar.gz")
