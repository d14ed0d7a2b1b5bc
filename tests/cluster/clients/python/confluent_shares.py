"""The commands share_* of tests/cluster/README.md, for confluent-kafka."""
import confluent_kafka as ck

COMMIT_SECONDS_MAX = 30


class Shares:
    def __init__(self, connection):
        """connection(bootstrap) returns the settings with which a client connects."""
        self.connection, self.sharing, self.held = connection, None, []

    def share_open(self, bootstrap, group, topic, mode):
        self.sharing = ck.ShareConsumer({**self.connection(bootstrap), "group.id": group,
                                         "share.acknowledgement.mode": mode, "fetch.wait.max.ms": 100})
        self.sharing.subscribe([topic])

    def share_poll(self):
        self.held = list(self.sharing.poll(0.2))
        for m in self.held:
            if m.error():
                raise ck.KafkaException(m.error())
        return {"records": [[m.partition(), m.offset(), m.value().decode(), m.delivery_count()] for m in self.held]}

    def share_acknowledge(self, types):
        for m, name in zip(self.held, types, strict=True):
            self.sharing.acknowledge(m, ck.AcknowledgeType[name.upper()])
        for error in self.sharing.commit_sync(COMMIT_SECONDS_MAX).values():
            if error is not None:
                raise error

    def share_close(self):
        self.sharing.close()
