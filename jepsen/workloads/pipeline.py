"""A producer with many sends in flight, so that faults meet full batches and pipelined requests."""

from jepsen.clients import settings
from jepsen.clients.agents import ClientError
from jepsen.workloads.load import KEYS, Actor
from jepsen.workloads.processes import SEND

IN_FLIGHT = 200
RECORDS_IN_A_BATCH = 25  # so that a partition gets several batches at once


class Pipeline(Actor):
    """Each send in flight belongs to a process of its own, because a process has one open operation at most."""

    share = 50.0

    def open(self) -> None:
        self.processes = [next(self.load.processes) for _ in range(IN_FLIGHT)]
        self.call("open_producer", settings.producer(self.context, self.library)
                  | {"linger.ms": 5, "batch.num.messages": RECORDS_IN_A_BATCH})

    def run(self) -> None:
        self.interval_s *= IN_FLIGHT  # the run's rate counts operations, and one step makes many
        super().run()

    def step(self) -> None:
        sends = [(process, self.rng.randrange(len(KEYS)), next(self.load.values)) for process in self.processes]
        for process, key, value in sends:
            self.recorder.invoke(process, "send", [[SEND, key, value]])
        try:
            outcomes = self.call("send_all", [[*KEYS[key], str(value)] for _, key, value in sends])
        except ClientError as e:
            outcomes = [str(e)] * len(sends)
        for (process, key, value), outcome in zip(sends, outcomes, strict=True):
            if isinstance(outcome, str):
                self.recorder.complete(process, "info", [[SEND, key, value]], error=outcome)
            else:
                self.recorder.complete(process, "ok", [[SEND, key, [outcome, value]]])
        if any(isinstance(outcome, str) for outcome in outcomes):
            raise ClientError("A send has failed.")
