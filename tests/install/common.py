"""What the scripts here share. Each takes the binary as its argument."""
import os
import pathlib
import subprocess
import sys
import tempfile
import time

BINARY = os.path.realpath(sys.argv[1])
PROJECT = pathlib.Path(__file__).resolve().parents[2]
_work = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
WORK = pathlib.Path(_work.name)


def run(*command, fails=False, given=""):
    done = subprocess.run(list(map(str, command)), input=given, capture_output=True, text=True, cwd=WORK)
    assert bool(done.returncode) == fails, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stderr if fails else done.stdout


def has(text, *parts):
    for part in parts:
        assert part in text, f"{part!r} is not in:\n{text}"


def until(check):
    end = time.monotonic() + 60
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() > end:
                raise
            time.sleep(0.5)
