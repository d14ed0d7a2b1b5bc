"""What operators do by hand to the directories of a stopped node (docs/reference/data-directories.md).

Each row of the tables below makes one change, after a clean stop and after kill -9, and says what
the next start must do: serve a range of offsets, take the partition offline, or refuse to start.
Where a message names a remedy, the row applies it and checks the result.
"""

import fcntl
import functools
import os
import shutil
import socket
import subprocess
import tempfile
from collections import namedtuple

import pytest

from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently

pytestmark = pytest.mark.light

PATIENCE = 30
TOPIC_CONFIG = {"segment.bytes": str(1 << 20)}
PROPERTIES = {"log.segment.delete.delay.ms": 0}
OLDER, END = 7, 11  # the log end offsets of the two runs; segments begin at 0, 3, 6 and 9
STATE_FILES = ["fluxmq-clean-state", "recovery-point-offset-checkpoint",
               "replication-offset-checkpoint", "log-start-offset-checkpoint"]


@functools.cache
def batch():
    """Three of these fill a segment."""
    return wire.encode_batch([(None, bytes(300_000), [])])


def produce(broker, count):
    with broker.connect() as conn:
        return [wire.produce(conn, "t", 0, batch()).base_offset for _ in range(count)]


def offsets(broker):
    """-> (log start offset, log end offset), or None while the partition is not served"""
    with broker.connect() as conn:
        found = [wire.list_offsets(conn, [("t", [(0, which)])])["t", 0]
                 for which in (wire.EARLIEST, wire.LATEST)]
    return None if any(error for error, _, _ in found) else (found[0][2], found[1][2])


def wait_served(broker):
    return patiently(lambda: offsets(broker), PATIENCE)


def read(broker, start, end):
    """-> the offsets that a consumer gets"""
    got = []
    with broker.connect() as conn:
        while start < end:
            (answer,) = wire.fetch(conn, [("t", [(0, start)])])
            batches = wire.split_batches(answer.records)
            if not batches:
                break
            got += [b.base_offset for b in batches]
            start = got[-1] + 1
    return got


def create_topic(broker):
    with broker.connect() as conn:
        wire.create_topics(conn, [wire.Topic("t", configs=TOPIC_CONFIG)])
    wait_served(broker)


def delete_topic(broker):
    with broker.connect() as conn:
        wire.delete_topics(conn, ["t"])


def tool(broker, *words):
    """-> the exit code of a subcommand that is given all log directories"""
    return subprocess.run([broker.binary, *words, *broker.log_dirs], capture_output=True,
                          timeout=PATIENCE, check=False).returncode


class Site:
    """The directories of one node, and the changes that an operator makes to them."""

    def __init__(self, broker, other_file_system):
        self.broker, self.other_file_system = broker, other_file_system
        self.data = next(d for d in broker.log_dirs if os.path.exists(d + "/t-0"))
        self.partition = self.data + "/t-0"
        self.away, self.older = broker.dir + "/away", broker.dir + "/older"
        self.spare = broker.dir + "/spare"  # not in log.dirs at first

    def segment(self, base):
        return "%s/%020d.log" % (self.partition, base)

    def keep_older_copy(self):
        shutil.copytree(self.data, self.older)

    def link(self, path):
        shutil.move(path, self.away)
        os.symlink(self.away, path)

    def link_partition(self):
        self.link(self.partition)

    def link_to_other_file_system(self):
        self.away = self.other_file_system + "/away"
        self.link(self.partition)

    def link_segments(self):
        os.mkdir(self.away)
        for base in (0, 9):
            os.symlink(shutil.move(self.segment(base), self.away), self.segment(base))

    def link_log_dir(self):
        self.link(self.data)

    def link_metadata_log(self):
        self.link(self.data + "/fluxmq-raft")

    def unmount(self):
        os.rename(self.away, self.away + ".unmounted")

    def mount(self):
        os.rename(self.away + ".unmounted", self.away)

    def dangling_partition_link(self):
        self.link_partition()
        self.unmount()

    def dangling_segment_links(self):
        self.link_segments()
        self.unmount()

    def dangling_log_dir_link(self):
        self.link_log_dir()
        self.unmount()
        self.broker.properties["log.dirs"] = self.broker.log_dirs.pop()  # Broker would create it

    def dangling_metadata_log_link(self):
        self.link_metadata_log()
        self.unmount()

    def file_in_place_of_partition(self):
        os.rename(self.partition, self.away)
        with open(self.partition, "w"):
            pass

    def put_partition_back(self):
        os.remove(self.partition)
        os.rename(self.away, self.partition)

    def directory_in_place_of_segment(self):
        os.rename(self.segment(0), self.away)
        os.mkdir(self.segment(0))

    def put_segment_back(self):
        os.rmdir(self.segment(0))
        os.rename(self.away, self.segment(0))

    def unreadable_partition(self):
        os.chmod(self.partition, 0)
        if os.geteuid() == 0:  # root reads anything unless it gives that up
            self.broker.wrapper = ["setpriv", "--bounding-set", "-dac_override,-dac_read_search"]

    def make_readable(self):
        os.chmod(self.partition, 0o755)

    def delete_partition(self):
        shutil.rmtree(self.partition)

    def rename_partition(self):
        os.rename(self.partition, self.data + "/old-t-0")

    def delete_files(self, wanted):
        for name in filter(wanted, os.listdir(self.partition)):
            os.remove(os.path.join(self.partition, name))

    def delete_oldest_segment(self):
        self.delete_files(lambda name: name.startswith("%020d." % 0))

    def delete_middle_segment(self):
        self.delete_files(lambda name: name.startswith("%020d." % 3))

    def delete_newest_segment(self):
        self.delete_files(lambda name: name.startswith("%020d." % 9))

    def delete_all_segments(self):
        self.delete_files(lambda name: name.startswith("0"))

    def delete_indexes(self):
        self.delete_files(lambda name: name.endswith(("index", ".snapshot", "-checkpoint")))

    def delete_checkpoints(self):
        for name in STATE_FILES[1:]:
            os.remove(os.path.join(self.data, name))

    def delete_partition_metadata(self):
        os.rename(self.partition + "/partition.metadata", self.away)

    def restore_partition_metadata(self):
        os.rename(self.away, self.partition + "/partition.metadata")

    def copy_of_an_earlier_topic(self):
        with open(self.partition + "/partition.metadata", "w") as f:
            f.write("version: 0\ntopic_id: AQIDBAUGBwgJCgsMDQ4PEA")

    def restore_older_copy(self):
        self.delete_partition()
        shutil.copytree(self.older + "/t-0", self.partition)

    def restore_older_copy_without_checkpoints(self):
        self.restore_older_copy()
        self.delete_checkpoints()

    def newer_than_the_state_files(self):
        for name in STATE_FILES:
            shutil.copy(os.path.join(self.older, name), self.data)

    def add_backup_copies(self):
        for name in ("t-0.bak", "old-t-0", "t-00"):
            shutil.copytree(self.older + "/t-0", os.path.join(self.data, name))
        os.mkdir(self.data + "/lost+found", 0o700)

    def append_empty_log_dir(self):
        self.broker.log_dirs.append(self.spare)

    def prepend_empty_log_dir(self):
        self.broker.log_dirs.insert(0, self.spare)

    def set_metadata_log_dir(self):
        self.broker.properties["metadata.log.dir"] = self.data

    def move_to_other_log_dir(self):
        os.mkdir(self.spare)
        self.append_empty_log_dir()
        self.broker.start().stop()  # a log directory that is in use
        shutil.move(self.partition, self.spare)

    def move_to_new_log_dir(self):
        os.mkdir(self.spare)
        self.append_empty_log_dir()
        shutil.move(self.partition, self.spare)

    def copy_to_other_log_dir(self):
        self.append_empty_log_dir()
        self.broker.start().stop()
        shutil.copytree(self.partition, self.spare + "/t-0")
        with open(self.spare + "/recovery-point-offset-checkpoint", "w") as f:
            f.write("0\n1\nt 0 %d\n" % END)  # as guides for Kafka advise

    def list_log_dir_twice(self):
        os.symlink(self.data, self.spare)
        self.append_empty_log_dir()

    def list_copy_of_log_dir(self):
        shutil.copytree(self.data, self.spare)
        self.append_empty_log_dir()

    def drop_last_log_dir(self):
        self.broker.log_dirs.pop()

    def repair(self):
        tool(self.broker, "repair", "--yes")


# What a start must do. `says` is part of its log; `then` is what the start after `remedy` must do.
Serves = namedtuple("Serves", "start end says", defaults=[0, END, ""])
Offline = namedtuple("Offline", "says remedy then", defaults=[Serves()])
Refuses = namedtuple("Refuses", "says remedy then", defaults=[Serves()])
# `killed`: where kill -9 differs from a clean stop. `verify`: its exit code after a clean stop.
Row = namedtuple("Row", "change stopped killed verify", defaults=[None, 0])

EMPTY = Serves(0, 0, "t-0 is in none of log.dirs")
NO_DIRECTORY = "Expected a readable directory"
REPAIR = "fluxmq repair"

ONE_NODE = [
    Row(Site.link_partition, Serves()),
    Row(Site.link_to_other_file_system, Serves()),
    Row(Site.link_segments, Serves()),
    Row(Site.link_log_dir, Serves()),
    Row(Site.link_metadata_log, Serves()),
    Row(Site.dangling_partition_link, Offline(NO_DIRECTORY, Site.mount), verify=1),
    Row(Site.dangling_partition_link, Offline(NO_DIRECTORY, lambda s: os.remove(s.partition), EMPTY),
        verify=1),
    Row(Site.dangling_segment_links, Offline("0.log: cannot be opened", Site.mount), verify=1),
    Row(Site.dangling_log_dir_link, Refuses("target is missing", Site.mount), verify=None),
    Row(Site.dangling_metadata_log_link, Refuses("target is missing", Site.mount), verify=1),
    Row(Site.file_in_place_of_partition, Offline(NO_DIRECTORY, Site.put_partition_back), verify=1),
    Row(Site.directory_in_place_of_segment, Offline("Is a directory", Site.put_segment_back),
        verify=1),
    Row(Site.unreadable_partition, Offline("Permission denied", Site.make_readable), verify=None),
    Row(Site.delete_partition, EMPTY, verify=1),
    Row(Site.rename_partition, EMPTY, verify=1),
    Row(Site.delete_oldest_segment, Serves(3, END, "log start offset 3"), verify=1),
    Row(Site.delete_middle_segment, Offline(REPAIR, Site.repair, Serves(0, 3)), verify=1),
    Row(Site.delete_newest_segment, Offline(REPAIR, Site.repair, Serves(0, 9)),
        Serves(0, 9, "t-0 ends at offset 9"), verify=1),
    Row(Site.delete_all_segments, Offline(REPAIR, Site.repair, Serves(0, 0)), verify=1),
    Row(Site.delete_indexes, Serves(), verify=1),
    Row(Site.delete_checkpoints, Serves(), verify=1),
    Row(Site.restore_older_copy, Offline(REPAIR, Site.repair, Serves(0, OLDER)),
        Serves(0, OLDER, "t-0 ends at offset 7"), verify=1),
    Row(Site.restore_older_copy_without_checkpoints, Offline(REPAIR, Site.repair, Serves(0, OLDER)),
        Serves(0, OLDER, "t-0 ends at offset 7"), verify=1),
    Row(Site.delete_partition_metadata, Offline("restore that file", Site.restore_partition_metadata),
        verify=1),
    Row(Site.copy_of_an_earlier_topic, EMPTY, verify=1),
    Row(Site.newer_than_the_state_files, Serves(), verify=1),
    Row(Site.add_backup_copies, Serves(says="t-0.bak is ignored"), verify=1),
    Row(Site.move_to_other_log_dir, Serves(), verify=1),
    Row(Site.move_to_new_log_dir, Serves(), verify=1),
    Row(Site.copy_to_other_log_dir, Offline("move one of the two", Site.delete_partition), verify=1),
    Row(Site.append_empty_log_dir, Serves(says="spare: new log directory"), verify=None),
    Row(Site.prepend_empty_log_dir, Refuses("set metadata.log.dir=", Site.set_metadata_log_dir),
        verify=None),
    Row(Site.list_log_dir_twice, Refuses("are the same directory", Site.drop_last_log_dir),
        verify=None),
    Row(Site.list_copy_of_log_dir, Refuses("the same directory.id", Site.drop_last_log_dir),
        verify=1),
]


def expect(site, outcome):
    """Starts the node. -> what is wrong, or None"""
    broker = site.broker
    try:
        broker.start(timeout=PATIENCE)
        if isinstance(outcome, Refuses):
            return "it started"
    except NotReady:
        if not isinstance(outcome, Refuses) or broker.ended() not in (1, 2):
            return "it did not start"
    if outcome.says not in broker.log_since_start():
        return "its log does not say %r" % outcome.says
    if isinstance(outcome, Serves):
        found = wait_served(broker)
        if found != (outcome.start, outcome.end):
            return "it serves offsets %d to %d" % found
        if produce(broker, 1) != [outcome.end]:
            return "the next record got another offset"
        got = read(broker, outcome.start, outcome.end + 1)
        return None if got == list(range(outcome.start, outcome.end + 1)) else "it returned %s" % got
    if isinstance(outcome, Offline):
        with broker.connect() as conn:
            if offsets(broker) or not wire.produce(conn, "t", 0, batch(), check=False).error:
                return "the partition is served"
    broker.stop()
    outcome.remedy(site)
    return expect(site, outcome.then)


def prepare(broker, other_file_system, killed):
    """Two runs write the records; a copy of the log directory is kept in between. -> Site"""
    create_topic(broker.start())
    produce(broker, OLDER)
    broker.stop()
    site = Site(broker, other_file_system)
    site.keep_older_copy()
    wait_served(broker.start())
    produce(broker, END - OLDER)
    (broker.kill if killed else broker.stop)()
    return site


@pytest.mark.parametrize("row", ONE_NODE, ids=lambda row: row.change.__name__)
def test_one_node(fluxmq, row):
    for killed in (False, True):
        check(*try_row(fluxmq, row, killed))


def try_row(fluxmq, row, killed):
    """-> the arguments of check()"""
    with Broker(fluxmq=fluxmq, properties=dict(PROPERTIES)) as broker, \
            tempfile.TemporaryDirectory(dir="/dev/shm") as other_file_system:
        site = prepare(broker, other_file_system, killed)
        row.change(site)
        wrong = None
        if not killed and row.verify is not None and tool(broker, "verify") != row.verify:
            wrong = "fluxmq verify does not exit with %d" % row.verify
        try:
            wrong = wrong or expect(site, (killed and row.killed) or row.stopped)
        except (NotReady, wire.KafkaError) as e:
            wrong = str(e)
        return (wrong is None, title(row.change, killed), "%s\n%s" % (wrong, broker.log_since_start()))


def title(change, killed):
    return "%s, after %s" % (change.__name__.replace("_", " "),
                             "kill -9" if killed else "a clean stop")


@pytest.mark.parametrize("keep_ms", [0, 1000])
def test_deleted_topic(fluxmq, keep_ms):
    """Deleting a topic frees the records behind a link, and nothing else that lies there."""
    with Broker(fluxmq=fluxmq, properties={**PROPERTIES, "log.deleted.retention.ms": keep_ms}) as broker:
        site = prepare(broker, None, killed=False)
        site.link_partition()
        os.mkdir(site.away + "/lost+found")
        with open(site.away + "/notes.txt", "w"):
            pass
        delete_topic(broker.start())

        def link_is_gone():
            """the link is removed"""
            return not [name for name in os.listdir(site.data) if name.startswith("t-0")]
        patiently(link_is_gone, PATIENCE)
        left = sorted(os.listdir(site.away))
        check(left == ["lost+found", "notes.txt"], "a linked partition is deleted with its topic", left)


def test_moved_start_offset(fluxmq):
    with Broker(fluxmq=fluxmq) as broker:
        site = prepare(broker, None, killed=False)
        wait_served(broker.start())
        with broker.connect() as conn:
            wire.delete_records(conn, [("t", [(0, 4)])])
        broker.stop()
        site.move_to_other_log_dir()
        wrong = expect(site, Serves(4))
        check(wrong is None, "deleted records stay deleted when a partition is moved", wrong)


def test_advice(fluxmq):
    """What the log, `status` and `repair` say about a partition that was copied or moved."""
    def run(*args):
        return subprocess.run([broker.binary, *args], capture_output=True, text=True, check=False)

    def status_of_offline():
        """status reports the offline partition"""
        out = run("status", "--bootstrap", broker.bootstrap).stdout
        return "t-0: no leader" in out and out

    with Broker(fluxmq=fluxmq) as broker:
        site = prepare(broker, None, killed=False)
        broker.start()
        with broker.connect() as conn:
            wire.create_topics(conn, [wire.Topic("stays")])
        patiently(lambda: os.path.exists(site.data + "/stays-0"), PATIENCE)
        broker.stop()
        site.copy_to_other_log_dir()
        broker.start()
        out = patiently(status_of_offline, PATIENCE)
        check("move one" in out and "repair" not in out, "status does not advise repair", out)
        broker.stop()
        done = run("repair", site.data, site.spare)
        check(done.returncode == 1 and "move one" in done.stdout and
              "nothing to repair" not in done.stdout, "repair reports both copies", done)
        shutil.rmtree(site.spare + "/t-0")
        wait_served(broker.start())
        broker.stop()
        shutil.move(site.partition, site.spare)
        log = broker.start().log_since_start()
        check("t-0 is no longer in %s, and was found in %s" % (site.data, site.spare) in log and
              "leave the ISR" in log and "missing" not in log, "a move is logged as a move", log)
        broker.stop()
        shutil.move(site.spare + "/t-0", site.data)
        wait_served(broker.start())
        broker.stop()
        shutil.move(site.data + "/stays-0", site.spare)
        site.delete_partition()
        log = broker.start().log_since_start()
        check("t-0 existed when the node stopped" in log, "a deletion beside a move warns", log)


def test_removed_log_dir(fluxmq):
    """The only replica waits for its log directory, and has its records when that is back."""
    def put_back(site):
        broker.log_dirs = [site.data, site.spare]

    with Broker(fluxmq=fluxmq) as broker:
        broker.properties["metadata.log.dir"] = broker.dir + "/metadata"
        site = prepare(broker, None, killed=False)
        broker.log_dirs = [site.spare]
        in_two = Offline("move one of the two", lambda s: shutil.rmtree(s.spare + "/t-0"))
        wrong = expect(site, Offline(EMPTY.says, put_back, in_two))
        check(wrong is None, "a log directory is removed from log.dirs and put back",
              "%s\n%s" % (wrong, broker.log_since_start()))


def await_first_leader(c):
    """Returns the offsets of node 1, once it leads."""
    def leads():
        c.ask(wire.elect_preferred_leaders)
        return c.leader("t", by=1) == 1 and offsets(c.nodes[1])

    return patiently(leads, PATIENCE, what="node 1 leads")


def test_three_nodes(fluxmq):
    """After each change node 1 catches up, and then leads with every acknowledged record."""
    def copy_from_other_replica(site):
        site.delete_partition()
        shutil.copytree(c.nodes[2].log_dirs[0] + "/t-0", site.partition)

    def restore_older_copy_and_repair(site):
        site.restore_older_copy()
        site.repair()

    def write():
        """the new leader takes a record"""
        leader = c.leader("t", by=2)
        return leader > 1 and offsets(c.nodes[leader]) and produce(c.nodes[leader], 1)

    with Cluster(fluxmq=fluxmq) as c:
        c.start()
        c.create("t", configs=TOPIC_CONFIG, replicas=[[1, 2, 3]])
        await_first_leader(c)
        end = produce(c.nodes[1], OLDER)[-1] + 1
        site = Site(c.nodes[1], None)
        site.keep_older_copy()
        for change in (Site.delete_partition, copy_from_other_replica, Site.rename_partition,
                       restore_older_copy_and_repair, Site.delete_indexes):
            for killed in (False, True):
                (c.kill if killed else c.stop)(1)
                end = patiently(write, PATIENCE)[-1] + 1
                change(site)
                c.start([1])
                c.wait_in_sync()
                found = await_first_leader(c)
                check(found == (0, end) and read(c.nodes[1], 0, end) == list(range(end)),
                      "three nodes: " + title(change, killed), found)


@pytest.mark.parametrize("killed", [False, True], ids=["stopped", "killed"])
@pytest.mark.parametrize("nodes, start", [([1], 0), ([1, 2], 0), ([1, 2, 3], 3)], ids=["one", "two", "all"])
def test_oldest_segment_of_a_cluster(fluxmq, nodes, start, killed):
    """The records stay as long as one replica has them (F19)."""
    with Cluster(fluxmq=fluxmq) as c:
        c.start()
        c.create("t", configs=TOPIC_CONFIG, replicas=[[1, 2, 3]])
        await_first_leader(c)
        end = produce(c.nodes[1], OLDER)[-1] + 1
        for i in nodes:
            (c.kill if killed else c.stop)(i)
            Site(c.nodes[i], None).delete_oldest_segment()
        c.start(nodes)
        c.wait_in_sync()
        assert await_first_leader(c) == (start, end)
        assert read(c.nodes[1], start, end) == list(range(start, end))


@pytest.mark.parametrize("killed", [False, True], ids=["stopped", "killed"])
def test_oldest_segment_and_a_second_restart(fluxmq, killed):
    """The node restarts again before it has reached a leader (F19)."""
    with Cluster(fluxmq=fluxmq) as c:
        c.start()
        c.create("t", configs=TOPIC_CONFIG, replicas=[[1, 2, 3]])
        await_first_leader(c)
        end = produce(c.nodes[1], OLDER)[-1] + 1
        for i in (1, 2, 3):
            c.stop(i)
        node = c.nodes[1]
        Site(node, None).delete_oldest_segment()
        node.start(wait=False)
        patiently(lambda: "or has lost segments" in node.log_since_start(), PATIENCE)
        (node.kill if killed else node.stop)()
        c.start()
        c.wait_in_sync()
        assert await_first_leader(c) == (0, end)
        assert read(node, 0, end) == list(range(end))
        patiently(lambda: "fluxmq-lost-start" not in os.listdir(node.log_dirs[0] + "/t-0"), PATIENCE)


def test_predecessor(fluxmq):
    """The test holds the lock and then the port, as a process does that has not finished exiting."""
    def waits_for(broker, text, held):
        def said():
            """the node waits or ends"""
            return text in broker.log_since_start() or broker.ended() is not None
        broker.start(wait=False)
        patiently(said, PATIENCE)
        held.close()
        try:
            broker.wait_ready(PATIENCE)
        except NotReady:
            return False
        return True

    with Broker(fluxmq=fluxmq) as broker:
        broker.start().kill()
        with open(broker.log_dirs[0] + "/.lock", "w") as lock:
            fcntl.lockf(lock, fcntl.LOCK_EX)
            check(waits_for(broker, "is held by another process", lock),
                  "a start waits for the lock", broker.log_tail())
        broker.kill()
        with socket.create_server((broker.host, broker.port)) as listener:
            check(waits_for(broker, "is in use", listener), "a start waits for its port",
                  broker.log_tail())


def test_messages(fluxmq):
    with Cluster(fluxmq=fluxmq) as c:
        c.start()
        log = c.nodes[1].log_since_start()
        check("new log directory" in log and "cleanly" not in log, "a first start says so", log)
        c.create("t", replicas=[[1, 2, 3]] * 12)
        c.stop(1)
        log = c.nodes[1].log_since_start()
        check("controlled shutdown: complete" in log, "a controlled shutdown says that it worked", log)
        c.start([1])
        patiently(lambda: "ready after" in c.nodes[1].log_since_start(), PATIENCE)
        log = c.nodes[1].log_since_start()
        check("1 topics, 12 partitions" in log and "0 topics" not in log and "not stopped" not in log,
              "a clean restart counts the topics that there are", log)
