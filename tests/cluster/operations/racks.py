"""Up to five nodes in three racks, and the commands that move their replicas."""

import json
import subprocess

from tests.support.harness.checks import check
from tests.support.harness.wait import patiently
from tests.support.harness.wire.schema import call

RACKS = {1: "a", 2: "b", 3: "c", 4: "a", 5: "b"}
TOPIC = "orders"
TOPIC_TYPE, BROKER_TYPE = 2, 4
# One Fetch then gets one batch, and the throttle of 1 byte a second allows one Fetch in an hour.
SLOW = {"replica.fetch.max.bytes": 1, "replica.fetch.response.max.bytes": 1, "replication.quota.window.num": 3600}


class Site:
    def __init__(self, binary, cluster):
        self.binary, self.c = binary, cluster
        self.node = 3  # it is never stopped; every request goes here first, so each sees the changes before it

    def words(self, *words):
        return [self.binary, *map(str, words), "--bootstrap", self.c.nodes[self.node].bootstrap]

    def run(self, *words):
        return subprocess.run(self.words(*words), stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=self.c.patience * 3, check=False)

    def succeeds(self, what, *words):
        done = self.run(*words, "--json")
        check(done.returncode == 0, what, done.stderr)
        return json.loads(done.stdout)

    def refuses(self, code, text, *words):
        done = self.run(*words)
        check(done.returncode == code and text in done.stderr, f"{' '.join(map(str, words))}: {text}", done)
        return done

    def call(self, api, version, request, node=None):
        return self.c.ask(lambda conn: call(conn, api, version, request), ids=[node or self.node])

    def partitions(self):
        return list(self.c.partitions(by=self.node).values())

    def moving(self):
        listed = self.call("ListPartitionReassignments", 0, {"Topics": None})
        return [p["PartitionIndex"] for t in listed["Topics"] for p in t["Partitions"]]

    def set_config(self, kind, name, key, value):
        resource = {"ResourceType": kind, "ResourceName": str(name), "Configs": [{"Name": key, "Value": value}]}
        (result,) = self.call("IncrementalAlterConfigs", 1, {"Resources": [resource]})["Responses"]
        assert result["ErrorCode"] == 0, result

    def throttles(self):
        found = {}
        for kind, name in [(TOPIC_TYPE, TOPIC), *((BROKER_TYPE, i) for i in self.registered(fenced=False))]:
            resource = {"ResourceType": kind, "ResourceName": str(name), "ConfigurationKeys": None}
            (result,) = self.call("DescribeConfigs", 4, {"Resources": [resource]},
                                  name if kind == BROKER_TYPE else None)["Results"]
            found.update({(name, c["Name"]): c["Value"] for c in result["Configs"]
                          if "replication.throttled" in c["Name"] and c["ConfigSource"] in (1, 2)})
        return found

    def registered(self, fenced=True):
        listed = self.call("DescribeCluster", 2, {"IncludeFencedBrokers": fenced})
        return sorted(b["BrokerId"] for b in listed["Brokers"])

    def wait_up(self, wanted):
        def agreed():
            """the expected nodes are up"""
            listed = json.loads(self.run("node", "list", "--json").stdout)["nodes"]
            return [n["node"] for n in listed if n["up"]] == wanted
        patiently(agreed, self.c.patience, pause=0.1)

    def add(self, i):
        self.c.add(i).properties["broker.rack"] = RACKS[i]
        self.c.start([i])
