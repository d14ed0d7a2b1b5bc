"""The HTTP listener: its routes, and that no client keeps a health probe waiting."""

import http.client
import os
import select
import socket

from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire

CONNECTIONS_MAX = 64
SCRAPE = b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n"


def ask(b, path, method="GET", body=None):
    c = http.client.HTTPConnection(b.host, b.metrics_port, timeout=30)
    try:
        c.request(method, path, body)
        r = c.getresponse()
        return r.status, r.read()
    finally:
        c.close()


def connect(b):
    return socket.create_connection((b.host, b.metrics_port), timeout=30)


def routes(b):
    check(ask(b, "/live") == (200, b"live\n"), "/live answers")
    check(ask(b, "/ready?verbose") == (200, b"ready\n"), "/ready answers and ignores a query")
    check(b"\nfluxmq_connections_accepted_total " in ask(b, "/metrics")[1], "/metrics has metrics")
    check(ask(b, "/other")[0] == 404, "another path is not found")
    check(ask(b, "/live", "POST", b"x" * 100)[0] == 405, "POST is refused")
    with connect(b) as s, s.makefile("rb") as f:
        s.sendall(b"HEAD /live HTTP/1.1\r\nHost: a\r\n\r\n"
                  b"GET /ready HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        text = f.read()
    check(text.count(b"HTTP/1.1 200") == 2 and b"live\n" not in text and text.endswith(b"ready\n"),
          "HEAD has no body, and the connection serves the next request", text)


def probe_among(b, what, first_bytes):
    """The newest connection is still open when the probe has been answered. So the probe did not
    wait for the idle timeout."""
    crowd = []
    for _ in range(5 * CONNECTIONS_MAX):
        crowd.append(connect(b))
        crowd[-1].sendall(first_bytes)
    answer = ask(b, "/live")
    closed = select.select(crowd, [], [], 0)[0]
    check(answer[0] == 200 and crowd[-1] not in closed, f"/live answers beside {what}", answer)
    check(len(crowd) - len(closed) <= CONNECTIONS_MAX, f"at most {CONNECTIONS_MAX} of them stay open",
          len(crowd) - len(closed))
    for s in crowd:
        s.close()


def is_disconnected(b, first_bytes, endless):
    """True if the node ends the connection before it has taken 256 MiB."""
    with connect(b) as s:
        try:
            s.sendall(first_bytes)
            for _ in range((256 << 20) // len(endless)):
                s.sendall(endless)
        except ConnectionError:
            return True
    return False


def many_groups(b):
    """60 groups with 200 offsets each. The long names make a scrape of about 11 MB."""
    topic = "t" * 249
    with b.connect() as conn:
        wire.create_topics(conn, [wire.Topic(topic, 200)])
        wire.produce(conn, topic, 7, wire.encode_batch([(None, b"v", [])] * 3))
        for g in range(60):
            errors = group_wire.commit(conn, f"{g:0250}", {(topic, p): 0 for p in range(200)})
            assert not any(errors.values()), errors
    lines = ask(b, "/metrics")[1].decode().splitlines()
    sums = [line for line in lines if line.startswith("fluxmq_consumergroup_lag_sum{")]
    check(len(sums) == 60 and all(line.endswith(" 3") for line in sums), "every group has its sum", len(sums))
    check(sum(line.startswith("kafka_consumergroup_lag{") for line in lines) == 10000
          and 'fluxmq_group_metric_series_omitted{per="partition"} 2000' in lines
          and 'fluxmq_group_metric_series_omitted{per="group"} 0' in lines,
          "the scrape says how many series the limit left out")
    check(b.log_since_start().count("2000 of 12000 series are left out") == 1, "the log says so once")


def unread_scrapes(b):
    before = len(os.listdir(f"/proc/{b.pid}/fd"))
    crowd = []
    for _ in range(30):
        crowd.append(connect(b))
        crowd[-1].sendall(SCRAPE)
        crowd[-1].recv(1)
    kept = len(os.listdir(f"/proc/{b.pid}/fd")) - before
    check(kept < 25, "the node does not keep every large scrape that is not read", kept)
    for s in crowd:
        s.close()


def test_routes_and_rude_clients(fluxmq):
    with Broker(fluxmq=fluxmq) as b:
        b.start()
        routes(b)
        probe_among(b, "idle connections", b"")
        probe_among(b, "half-sent requests", b"GET /live HTTP/1.1\r\nHos")
        check(is_disconnected(b, b"GET /", b"a" * 65536), "an endless path is refused")
        check(is_disconnected(b, b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n", b"0" * 65536),
              "an endless chunk header is refused")
        check(is_disconnected(b, b"", SCRAPE * 2000), "a client that never reads is disconnected")
        many_groups(b)
        unread_scrapes(b)
        check(ask(b, "/live")[0] == 200, "/live still answers")
        with connect(b):
            check(b.stop() == 0, "the node stops cleanly with a connection open")
