"""A load that needs only the fluxmq binary: `fluxmq produce` and `fluxmq consume`."""

import signal
import subprocess
import threading

from tests.support.harness.load.checker import Checker, Item
from tests.support.harness.wait import patiently

TOPIC = "orders"
CHUNK, KEYS, PADDING = 200, 50, "." * 200
PATIENCE = 180


class Load:
    """One `fluxmq produce` after the other, each with the next numbers, and one `fluxmq consume` in a group.

    `day` has a `directory` for the consumer's output. Its words(user, command) returns a command line, and its
    attempt(user, command, text) runs one. The user shop writes, and the user billing reads in the group live.
    """

    def __init__(self, day):
        self.day, self.acknowledged, self.failures = day, 0, []
        self.stopping = threading.Event()
        self.output = day.directory / "consumed"
        with open(self.output, "w") as out:
            self.consumer = subprocess.Popen(day.words("billing", f"consume {TOPIC} --group live --from-beginning"),
                                             stdout=out)
        self.thread = threading.Thread(target=self._produce, daemon=True)
        self.thread.start()

    def _produce(self):
        while not self.stopping.wait(0.05) and not self.failures:
            numbers = range(self.acknowledged, self.acknowledged + CHUNK)
            done = self.day.attempt("shop", f"produce {TOPIC} --key-separator :",
                                    "".join(f"{n % KEYS}:{_value(n)}\n" for n in numbers))
            if done.returncode:
                self.failures.append(done.stderr)
            else:
                self.acknowledged += CHUNK

    def wait_for(self, chunks):
        goal = self.acknowledged + chunks * CHUNK
        patiently(lambda: self.acknowledged >= goal or self.failures, PATIENCE)

    def consumed(self):
        text = self.output.read_text()
        return set(numbers_in(text[:text.rfind("\n") + 1]))

    def end(self):
        self.stopping.set()
        self.thread.join()
        patiently(lambda: len(self.consumed()) >= self.acknowledged or self.consumer.poll() is not None, PATIENCE, 0.2)
        self.consumer.send_signal(signal.SIGINT)
        self.consumer.wait(PATIENCE)

    def anomalies(self, text, plant=False):
        """Checks what `fluxmq consume` prints for the whole topic. With `plant`, it expects one record too many."""
        wrong = []
        checker = Checker(TOPIC, wrong.append, first_sequence=0)
        for n in range(self.acknowledged + plant):
            checker.sent[_key(n)] = Item(digest=_value(n))
            checker.acknowledge(_key(n))
        checker.begin()
        for n, line in zip(numbers_in(text), text.splitlines(), strict=True):
            checker.read(_key(n), digest=line)
        checker.end()
        return wrong


def _key(number):
    """The records with the same Kafka key are one stream."""
    return number % KEYS, number // KEYS


def _value(number):
    return f"{number} {PADDING}"


def numbers_in(text):
    return [int(line.split()[0]) for line in text.splitlines()]
