"""Two processes hand one lock back and forth for three seconds."""

import os
import time
from itertools import pairwise
from pathlib import Path

from checking import assert_succeeds, in_child
from conclave_client import Conclave

SECONDS = 3
# A waiter that sleeps between its requests reaches 8. A release build on a quick disk reaches over 100.
MIN_HANDOVERS_PER_SECOND = 25
cluster, end = Conclave(), time.monotonic() + SECONDS


def take_turns() -> None:
    with open("turns", "a", buffering=1) as turns:
        while time.monotonic() < end:
            with cluster.lead("checks/mutex"):
                turns.write(f"{os.getpid()}\n")


child = in_child(take_turns)
take_turns()
assert_succeeds(child)
rate = sum(one != other for one, other in pairwise(Path("turns").read_text().split())) / SECONDS
print(f"two Python processes hand a lock over {rate:.0f} times a second")
assert rate >= MIN_HANDOVERS_PER_SECOND, rate
