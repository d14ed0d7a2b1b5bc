"""One FluxmqCluster in a rig: its resource, its pods and claims, its clients, and the faults that it can get."""

import subprocess

from tests.cluster.containers.clients import PARTITIONS, Clients
from tests.cluster.operator.names import CLUSTER_LABEL, NODE_LABEL, node_id
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.load.noted import NotedLoad
from tests.support.harness.wire import kafka as wire

RESOURCE = "fluxmqclusters"
LOAD_INTERVAL_MS = 500  # for each partition
# The producer outlasts an outage of any length.
PATIENT_PRODUCER = ["message.timeout.ms=0", "request.timeout.ms=10000", "socket.timeout.ms=15000",
                    "retry.backoff.ms=500", "socket.connection.setup.timeout.ms=10000"]


def pool(name="a", **fields):
    return {"name": name, "firstId": 0, "replicas": 3, "voters": 3, "storage": {"size": "1Gi"}, **fields}


def default_spec():
    """TLS and SASL are on by default."""
    return {"image": "fluxmq:test", "minReadySeconds": 2, "pools": [pool()]}


def is_ready(pod):
    return "deletionTimestamp" not in pod["metadata"] and any(
        (c["type"], c["status"]) == ("Ready", "True") for c in pod["status"].get("conditions", []))


class Cluster:
    load_interval_ms, producer_options = LOAD_INTERVAL_MS, PATIENT_PRODUCER

    def __init__(self, rig, name):
        self.rig, self.kubelet, self.name, self.selector = rig, rig.kubelet, name, f"{CLUSTER_LABEL}={name}"

    # ---- the resource ----

    def spec(self):
        return self.rig.get(RESOURCE, self.name)["spec"]

    def status(self):
        return self.rig.get(RESOURCE, self.name).get("status", {})

    def conditions(self):
        return self.rig.conditions(RESOURCE, self.name)

    def patch(self, **spec):
        """A merge patch of the spec. Raises ApiError if the API server refuses it."""
        self.rig.say(f"changing {self.name}: {spec}")
        self.rig.patch(RESOURCE, self.name, {"spec": spec})

    def patch_pool(self, name="a", **fields):
        self.patch(pools=[{**old, **fields} if old["name"] == name else old for old in self.spec()["pools"]])

    def delete(self):
        self.rig.delete(RESOURCE, self.name)
        self.rig.wait(lambda: not (self.rig.get(RESOURCE, self.name) or self.pods()), f"{self.name}'s pods are gone")

    def wait_condition(self, kind, status="True", words=""):
        return self.rig.wait_condition(RESOURCE, self.name, kind, status, words)

    def is_settled(self):
        """The operator says that it has finished, and exactly the wanted pods are ready."""
        said = {kind: found["status"] for kind, found in self.conditions().items()}
        if not said.items() >= {"Available": "True", "Progressing": "False", "Blocked": "False"}.items():
            return False
        pods, wanted = self.pods(), {p["firstId"] + i for p in self.spec()["pools"] for i in range(p["replicas"])}
        return pods.keys() == wanted and all(map(is_ready, pods.values()))

    def wait_settled(self):
        self.rig.wait(self.is_settled, f"{self.name} is settled")
        return self

    # ---- pods and claims, by node id ----

    def pods(self):
        return {node_id(model): model for model in self.rig.list("pods", f"{self.selector},{NODE_LABEL}")}

    def uids(self):
        return {i: model["metadata"]["uid"] for i, model in self.pods().items()}

    def ready(self):
        return {i for i, model in self.pods().items() if is_ready(model)}

    def claims(self):
        return {node_id(model): model for model in self.rig.list("persistentvolumeclaims", self.selector)}

    def claim_uids(self):
        return {i: model["metadata"]["uid"] for i, model in self.claims().items()}

    def owns(self, pod):
        return pod.is_server and pod.model["metadata"].get("labels", {}).get(CLUSTER_LABEL) == self.name

    def pod(self, node):
        """The kubelet's latest Pod of that node, or None. It has get(), kill() and container.execute()."""
        return {node_id(pod.model): pod for pod in list(self.kubelet.history.values()) if self.owns(pod)}.get(node)

    def disrupted(self):
        """The ids of the nodes that the operator has evicted, deleted or scaled away, in order."""
        return [node_id(pod.model) for pod in self.rig.operator.disruptions.pods if self.owns(pod)]

    # ---- clients ----

    def clients(self, bootstrap=None):
        """They log in as admin. bootstrap: (host, port) pairs"""
        spec, authority, password = self.spec(), None, None
        if spec["tls"]["enabled"]:
            authority = self.rig.directory / f"{self.name}-ca.crt"
            authority.write_text(self.rig.secret(spec["tls"].get("existingSecret") or f"{self.name}-tls")["ca.crt"])
        if spec["sasl"]["enabled"]:
            password = self.rig.secret(f"{self.name}-credentials")["admin-password"]
        return Clients(bootstrap or [(f"{self.name}.{self.rig.namespace}.svc.cluster.local", 9092)],
                       lambda node: self.pod(node).volumes["data"] / "data", authority, password)

    def command(self, *words):
        """Runs `fluxmq` in the pod of node 0, and returns its output."""
        done = self.pod(0).container.execute("fluxmq", *words, "--command-config=/etc/fluxmq/secrets/admin.properties")
        assert done.returncode == 0, done
        return done.stdout

    def create_topic(self, name, replicas):
        self.clients().ask(lambda conn: wire.create_topics(conn, [wire.Topic(name, replicas=replicas)]))

    def produce(self, topic, count, size):
        """Spreads the records over the partitions, and returns whether all were acknowledged."""
        options = [*self.clients().options, "message.timeout.ms=15000", "sticky.partitioning.linger.ms=0"]
        return subprocess.run(
            ["kcat", "-P", "-t", topic, "-b", f"{self.name}-brokers.{self.rig.namespace}.svc.cluster.local:9092",
             *(f"-X{option}" for option in options)],
            input=(b"x" * size + b"\n") * count, capture_output=True, timeout=4 * PATIENCE, check=False).returncode == 0

    def start_load(self, topic="load", replication_factor=3, clients=None):
        """Creates the topic, and produces to it with acks=all until check_load()."""
        clients = clients or self.clients()
        clients.ask(lambda conn: wire.create_topics(conn, [wire.Topic(topic, PARTITIONS, None, replication_factor)]))
        load = NotedLoad(self.rig.tools, "librdkafka", clients, topic, PARTITIONS, self.load_interval_ms,
                         clients.options + self.producer_options)
        self.rig.loads.append(load)
        load.wait_ready(3 * PATIENCE)
        return load

    def check_load(self, load):
        """Ends the load, and finds each acknowledged record on each replica. All replicas must be able to catch up."""
        self.clients().check_load(load)
        self.rig.loads.remove(load)

    # ---- faults ----

    def evict(self, node, dry_run=False):
        """Asks as `kubectl drain` does. Returns the HTTP status, which is 429 if the disruption budget refuses."""
        pod = self.pod(node)
        return self.rig.plane.request("POST", f"{pod.path}/eviction{'?dryRun=All' * dry_run}", {
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}})[0]

    def block_replication(self, node, blocked=True):
        """The node's latest pod serves but cannot fetch. For its next pod, call this in `kubelet.before_start`."""
        subprocess.run([*self.kubelet.network.bridge.wrapper(self.pod(node).number), "ip", "rule",
                        "add" if blocked else "del", "ipproto", "tcp", "dport", "9091-9092", "unreachable"],
                       check=True)

    def keep_down(self, node):
        """Kills the node. Until bring_up(), neither this pod nor a later one starts it."""
        self.kubelet.kept_down.add(self.pod(node).name)
        self.pod(node).kill()

    def bring_up(self, node):
        self.kubelet.kept_down.remove(self.pod(node).name)

    def lose_volumes(self, *nodes):
        """Kills the nodes. Their claims stay bound, but no pod can mount them. Returns the names of the volumes."""
        volumes = {self.claims()[node]["spec"]["volumeName"] for node in nodes}
        self.kubelet.storage.lost |= volumes
        self.rig.wait(lambda: not any(self.pod(node).volumes and not self.pod(node).has_ended for node in nodes),
                      f"the nodes {nodes} have lost their volumes")
        return volumes

    def restore_volumes(self, volumes):
        self.kubelet.storage.lost -= volumes

    def wipe_volumes(self, *nodes):
        """Kills the nodes. The same pods start again, from their init containers, and find their volumes empty."""
        volumes = self.lose_volumes(*nodes)
        for volume in volumes:
            self.kubelet.storage.erase(volume)
        self.restore_volumes(volumes)
