"""A client of the sandbox's service, which writes all the time and remembers what was acknowledged."""

import contextlib
import http.client
import itertools
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

from sandbox import EXPECTED_ERRORS, NotYet

PAUSE_SECONDS = 0.5
# The sandbox's zone is private, so the alias is read through the API. That allows five calls a second to an account.
LOOKUP_SECONDS = 5


def fetch(host: str, path: str, timeout: float = 3) -> str | None:
    """Returns the body of a successful answer."""
    try:
        with urllib.request.urlopen(f"http://{host}/{path}", timeout=timeout) as response:
            return str(response.read().decode())
    except (OSError, http.client.HTTPException):
        return None


class Writer:
    """A row is a number."""

    def __init__(self, look_up: Callable[[], str]) -> None:
        self.look_up = look_up
        # The time and the load balancer of each acknowledgement, by row.
        self.acknowledged: dict[int, tuple[float, str]] = {}
        self.stopped = threading.Event()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        threading.Thread(target=self.write, daemon=True).start()
        try:
            yield
        finally:
            self.stopped.set()

    def write(self) -> None:
        row, host, look_up_at = 0, "", 0.0
        while not self.stopped.wait(PAUSE_SECONDS):
            if time.monotonic() >= look_up_at:
                with contextlib.suppress(*EXPECTED_ERRORS):
                    host, look_up_at = self.look_up(), time.monotonic() + LOOKUP_SECONDS
            row += 1
            if host and fetch(host, f"write/{row}") is not None:
                self.acknowledged[row] = (time.monotonic(), host)

    def check_writes_to(self, host: str, since: float) -> None:
        if not any(at > since and by == host for at, by in list(self.acknowledged.values())):
            raise NotYet(f"{host} has acknowledged no write yet")

    def longest_pause(self, since: float) -> float:
        times = [since, *(at for at, _ in list(self.acknowledged.values()) if at > since)]
        return max((later - earlier for earlier, later in itertools.pairwise(times)), default=0)

    def take_missing(self, host: str) -> list[float]:
        """Returns the time of each acknowledged row that the database behind `host` lacks, and forgets those rows."""
        expected = set(self.acknowledged.copy())
        rows = fetch(host, "rows", timeout=30)
        if rows is None:
            raise NotYet(f"{host} does not list its rows")
        return sorted(self.acknowledged.pop(row)[0] for row in expected - set(map(int, rows.split())))
