"""The clients' settings. Their timeouts are short, so that they retry during a fault and recover soon after it."""

from dataclasses import dataclass

from jepsen.clients.agents import JAVA, LIBRDKAFKA
from jepsen.runner.interface import Context

Settings = dict[str, str | int]

REQUEST_TIMEOUT_MS = 1500
DELIVERY_TIMEOUT_MS = 8000
TRANSACTION_TIMEOUT_MS = 5000
SESSION_TIMEOUT_MS = 3000
HEARTBEAT_INTERVAL_MS = 300
POLL_RECORDS_MAX = 50

# What the nodes must be set to for these timeouts.
NODE_SETTINGS = {name: str(value) for name, value in {
    "group.initial.rebalance.delay.ms": 0, "group.min.session.timeout.ms": SESSION_TIMEOUT_MS,
    "group.consumer.session.timeout.ms": SESSION_TIMEOUT_MS,
    "group.consumer.min.session.timeout.ms": SESSION_TIMEOUT_MS,
    "group.consumer.heartbeat.interval.ms": HEARTBEAT_INTERVAL_MS,
    "group.consumer.min.heartbeat.interval.ms": HEARTBEAT_INTERVAL_MS,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000}.items()}


@dataclass(frozen=True)
class Group:
    name: str
    protocol: str  # "classic" or "consumer"
    topic: str


def common(context: Context, library: str) -> Settings:
    settings: Settings = {
        "bootstrap.servers": context.cluster.bootstrap, "reconnect.backoff.ms": 50, "reconnect.backoff.max.ms": 500,
        "socket.connection.setup.timeout.ms": 2000, "enable.metrics.push": "false"}
    security = context.security
    if library == JAVA:
        settings |= {"request.timeout.ms": REQUEST_TIMEOUT_MS, "metadata.max.age.ms": 2000, "metric.reporters": "",
                     "socket.connection.setup.timeout.max.ms": 2000, "retry.backoff.max.ms": 300}
        if security:
            settings["security.protocol"] = "SSL"
            settings |= {name: str(value) for name, value in security.client.properties().items()}
    else:
        settings |= {"socket.timeout.ms": REQUEST_TIMEOUT_MS + 500, "topic.metadata.refresh.interval.ms": 2000,
                     "metadata.max.age.ms": 60000, "retry.backoff.max.ms": 300, "log_level": 4}
        if security:
            # All clients make their handshakes at once. On a busy machine, a short limit lets none of them finish.
            settings["socket.connection.setup.timeout.ms"] = 30000
            settings |= {"security.protocol": "SSL", "ssl.ca.location": str(security.authority.certificate),
                         "ssl.certificate.location": str(security.client.certificate),
                         "ssl.key.location": str(security.client.key)}
    return settings


def producer(context: Context, library: str, transactional_id: str | None = None) -> Settings:
    settings: Settings = {
        **common(context, library),
        "linger.ms": 0, "request.timeout.ms": REQUEST_TIMEOUT_MS, "delivery.timeout.ms": DELIVERY_TIMEOUT_MS,
        "acks": "all", "enable.idempotence": "true"}
    if library == JAVA:
        settings["max.block.ms"] = TRANSACTION_TIMEOUT_MS
    if transactional_id:
        settings |= {"transactional.id": transactional_id, "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS,
                     "delivery.timeout.ms": TRANSACTION_TIMEOUT_MS}
    elif context.acks != "all":  # without idempotence, a retry could store a record twice
        settings |= {"acks": context.acks, "enable.idempotence": "false", "retries": 0}
    return settings


def consumer(context: Context, library: str, group: Group | None = None) -> Settings:
    # A fetch waits for a few records, which costs less CPU than a response for each of them.
    settings: Settings = {
        **common(context, library),
        "isolation.level": "read_committed", "auto.offset.reset": "earliest", "enable.auto.commit": "false",
        "check.crcs": "true", "fetch.min.bytes": 1000}
    if library == LIBRDKAFKA:
        # librdkafka needs a group id even for a consumer that never uses its group.
        settings |= {"fetch.wait.max.ms": 100, "fetch.error.backoff.ms": 100, "group.id": "jepsen-unused"}
    else:
        settings |= {"fetch.max.wait.ms": 100, "max.poll.records": POLL_RECORDS_MAX, "default.api.timeout.ms": 5000}
    if group:
        settings |= {"group.id": group.name, "group.protocol": group.protocol, "max.poll.interval.ms": 20000}
    if group and group.protocol == "classic":
        assignor = "range" if library == LIBRDKAFKA else "org.apache.kafka.clients.consumer.RangeAssignor"
        settings |= {"session.timeout.ms": SESSION_TIMEOUT_MS, "heartbeat.interval.ms": HEARTBEAT_INTERVAL_MS,
                     "partition.assignment.strategy": assignor}
    return settings


def share_consumer(context: Context, library: str, group: str) -> Settings:
    return {**common(context, library), "group.id": group, "share.acknowledgement.mode": "explicit",
            "fetch.wait.max.ms" if library == LIBRDKAFKA else "fetch.max.wait.ms": 100}
