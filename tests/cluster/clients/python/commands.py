"""What the Python clients share: the loop over commands, and record lines.

A command is one JSON line on stdin, {"do": NAME, ...arguments}; the answer is one JSON line on
stdout, with "error" when it failed. tests/cluster/README.md lists the commands.
"""
import json
import os
import ssl
import sys
import time
import traceback

READ_SECONDS_MAX = 20


def security():
    """The content of the file that MATRIX_SECURITY names (see secure_test.py), or nothing."""
    if "MATRIX_SECURITY" not in os.environ:
        return {}
    with open(os.environ["MATRIX_SECURITY"], encoding="utf-8") as f:
        return json.load(f)


def connection(bootstrap, token_provider):
    """The options with which kafka-python and aiokafka connect."""
    s = security()
    if not s:
        return {"bootstrap_servers": bootstrap}
    context = ssl.create_default_context(cafile=s["authority"])
    if "identity" in s:
        context.load_cert_chain(s["identity"])
    options = {"bootstrap_servers": bootstrap, "security_protocol": "SSL", "ssl_context": context}
    if "mechanism" in s:
        options.update(security_protocol="SASL_SSL", sasl_mechanism=s["mechanism"], sasl_plain_username=s["user"],
                       sasl_plain_password=s["password"], sasl_oauth_token_provider=token_provider())
    return options


def unhex(text):
    return None if text is None else bytes.fromhex(text)


def load(path):
    """Yields (line, key, value, headers) of each record to send; `line` becomes its note."""
    with open(path, encoding="utf-8") as f:
        for text in f:
            line = json.loads(text)
            yield (line, unhex(line["key"]), unhex(line["value"]),
                   [(name, unhex(value)) for name, value in line["headers"]])


def save(path, lines):
    with open(path, "w", encoding="utf-8") as f:
        f.writelines(json.dumps(line) + "\n" for line in lines)


def record_line(partition, offset, timestamp, append_time, key, value, headers):
    def tohex(b):
        return None if b is None else bytes(b).hex()
    return {"partition": partition, "offset": offset, "timestamp": timestamp,
            "timestamp_type": "append" if append_time else "create",
            "key": tohex(key), "value": tohex(value),
            "headers": [[name, tohex(v)] for name, v in headers or ()]}


class Progress:
    """Follows a read from `starts` to `ends` (lists by partition) and says when it is over."""

    def __init__(self, starts, ends):
        self.lines, self.ends = [], ends
        self.missing = {p for p, (start, end) in enumerate(zip(starts, ends)) if start < end}
        self.deadline = time.monotonic() + READ_SECONDS_MAX

    def more(self):
        if self.missing and time.monotonic() > self.deadline:
            raise TimeoutError(f"partitions {self.missing} are not at their end after "
                               f"{READ_SECONDS_MAX} s and {len(self.lines)} records")
        return bool(self.missing)

    def add(self, line):
        self.lines.append(line)
        if line["offset"] + 1 >= self.ends[line["partition"]]:
            self.missing.discard(line["partition"])


class Following:
    """What a consumer has read under the command `follow`, noted as it happens."""

    POLL_MS = 50
    FETCH_WAIT_MS = 100

    def __init__(self, out, until):
        self.out, self.until, self.positions = open(out, "w", encoding="utf-8"), until, {}

    def goes_on(self):
        self.out.flush()
        return not os.path.exists(self.until)

    def record(self, topic, line):
        self.out.write(json.dumps({"topic": topic, **line}) + "\n")

    def position(self, topic, partition, position):
        if self.positions.get((topic, partition)) != position:
            self.positions[topic, partition] = position
            self.record(topic, {"partition": partition, "position": position})


def isolation(committed):
    return "read_committed" if committed else "read_uncommitted"


class Membership:
    """What a member of a group did, noted as it happens, and what it has yet to commit."""

    BATCH = 50  # records between two commits

    def __init__(self, out, until, ahead=0):
        self.out, self.until, self.ahead = open(out, "w", encoding="utf-8"), until, ahead
        self.assigned, self.pending = [], {}

    def note(self, kind, rows):
        self.out.write(json.dumps({kind: rows}) + "\n")
        self.out.flush()

    def stays(self, assignment):
        """Between two batches: notes a new assignment; False when it is time to leave, which waits
        for a commit that a rebalance has refused."""
        assigned = sorted([tp.topic, tp.partition] for tp in assignment)
        if assigned != self.assigned:
            self.assigned = assigned
            self.note("assigned", assigned)
        return bool(self.pending) or not os.path.exists(self.until)

    def process(self, messages):
        """Takes (topic, partition, offset, key) of each."""
        rows = [[t, p, o, None if key is None else key.hex()] for t, p, o, key in messages]
        if rows:
            self.note("processed", rows)
        for topic, partition, offset, _ in rows:
            self.pending[topic, partition] = offset + 1 + self.ahead

    def committed(self, offsets):
        self.note("committed", [[*tp, offset] for tp, offset in offsets.items()])
        self.pending = {tp: o for tp, o in self.pending.items() if offsets.get(tp) != o}


def take(count, poll):
    """The first `count` of the (partition, offset, value) that calls of poll() return."""
    taken, deadline = [], time.monotonic() + READ_SECONDS_MAX
    while len(taken) < count:
        if time.monotonic() > deadline:
            raise TimeoutError(f"only {len(taken)} records after {READ_SECONDS_MAX} s")
        taken += poll()
    return taken[:count]


def texts(taken):
    return {"records": [[partition, value.decode()] for partition, _, value in taken]}


def next_offsets(taken):
    return {partition: offset + 1 for partition, offset, _ in taken}.items()


def serve(client, error_name, run=lambda answer: answer):
    """Answers commands by the client's methods of their names; `run` awaits what they return."""
    for text in sys.stdin:
        command = json.loads(text)
        try:
            answer = run(getattr(client, command.pop("do"))(**command)) or {}
        except Exception as error:  # whatever a client raises is an answer, not our end
            traceback.print_exc()
            answer = {"error": error_name(error) or f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)
