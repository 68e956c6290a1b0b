"""Finds a node that answers, without waiting for one that is silent."""

import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from queue import Empty, SimpleQueue
from threading import Thread

from ._connections import Node
from ._jobs import Job

_HEAD_START = 0.15
_STOP_CHECK = 0.05  # `Job.stop` cannot end a wait for the queue.
_log = logging.getLogger("conclave_client")


def first_to_answer(nodes: Sequence[Node], ask: Callable[[Node, Job], None], seconds: float, job: Job) -> Node:
    """Returns the first node for which `ask` returns. Raises the error of `nodes[0]` if there is none.

    Each node has a head start over the next, which ends early if a node fails.
    """
    results: SimpleQueue[tuple[Node, Exception | None]] = SimpleQueue()
    failures: dict[Node, Exception] = {}
    questions: list[Job] = []

    def run(node: Node, question: Job) -> None:
        try:
            ask(node, question)
        except Exception as error:  # noqa: BLE001 - raised by the waiting thread
            results.put((node, error))
        else:
            results.put((node, None))

    next_start = time.monotonic()
    deadline = next_start + seconds
    try:
        while len(failures) < len(nodes) and (now := time.monotonic()) < deadline:
            job.pause()
            if now >= next_start:
                node, question = nodes[len(questions)], Job("")
                questions.append(question)
                next_start = now + _HEAD_START if len(questions) < len(nodes) else deadline
                try:
                    Thread(target=run, args=[node, question], name="conclave", daemon=True).start()
                except RuntimeError:
                    return nodes[0]  # An interpreter that is ending starts no threads.
            with suppress(Empty):
                node, failure = results.get(timeout=min(next_start - now, deadline - now, _STOP_CHECK))
                if failure is None:
                    for position, other in enumerate(nodes):
                        if other in failures or position < nodes.index(node):
                            _log.info("%s: %s", other.url, failures.get(other, "no answer in time"))
                    return node
                failures[node] = failure
                if len(questions) < len(nodes):
                    next_start = now
    finally:
        for question in questions:
            question.stop()
    raise failures.get(nodes[0], TimeoutError("timed out"))
