"""FluxmqTopic and FluxmqUser on a real cluster. The CLI makes changes by hand, and shows what the cluster has."""

import json
import subprocess
import uuid

import pytest

from tests.cluster.containers.control_plane import ApiError
from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.cluster.operator.names import API_VERSION
from tests.support.harness import stock_tools
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wire import kafka as wire

pytestmark = SCENARIO

RESYNC_SECONDS = 60
ALL_OPERATIONS = ["All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction", "DescribeConfigs",
                  "AlterConfigs", "IdempotentWrite"]


def run(*command, stdin=""):
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=3 * PATIENCE, check=False)


class Admin:
    def __init__(self, fluxmq, cluster):
        self.fluxmq, self.clients = fluxmq, cluster.clients()

    def __call__(self, line):
        """Asks the broker that the operator asks, because another one may not have a change yet."""
        host, port = self.clients.nodes[self.clients.ask(wire.describe_quorum).leader].address
        options = [word for option in self.clients.options for word in ("-X", option)]
        done = run(self.fluxmq, *line.split(), "--json", "--bootstrap", f"{host}:{port}", *options)
        assert done.returncode == 0, (line, done.stderr)
        return json.loads(done.stdout)

    def topics(self):
        return {row["topic"]: row for row in self("topic list")}

    def config(self, topic):
        return {row["key"]: row["value"] for row in self(f"config describe --topic {topic}") if row["overridden"]}

    def acls(self, user):
        return {(row["resource_name"], row["operation"]) for row in self(f"acl list --principal {user}")["acls"]}

    def quotas(self, user):
        return {row["key"]: row["value"] for row in self("quota list") if row["user"] == user}

    def users(self):
        return {row["user"] for row in self("user list")}


class Resource:
    def __init__(self, rig, name, **spec):
        self.rig, self.name, kind = rig, name, f"Fluxmq{type(self).__name__}"
        self.key = (f"{kind.lower()}s", name)
        rig.create(kind, name, {"cluster": "main", **spec})

    def patch(self, **spec):
        self.rig.patch(*self.key, {"spec": spec})
        return self

    def touch(self):
        """Starts a pass now."""
        self.rig.patch(*self.key, {"metadata": {"annotations": {"touched": str(uuid.uuid4())}}})
        return self

    def reports(self, words, status="False"):
        self.rig.wait_condition(*self.key, "Ready", status, words)
        return self

    def ready(self):
        return self.reports("Reconciled", "True")

    def delete(self):
        self.rig.delete(*self.key)
        self.gone()

    def gone(self):
        self.rig.wait(lambda: not self.rig.get(*self.key), f"the resource {self.name} is gone")


class Topic(Resource):
    pass


class User(Resource):
    def mount(self):
        """Returns a new directory with the Secret's files."""
        directory = self.rig.directory / f"secret-{uuid.uuid4()}"
        directory.mkdir()
        for name, text in self.rig.secret(f"{self.name}-user").items():
            (directory / name).write_text(text.replace("/etc/fluxmq/user/", f"{directory}/"))
        return directory


def kcat(mounted, *words, stdin=""):
    return run("kcat", "-F", mounted / "librdkafka.properties", *words, stdin=stdin)


def logs_in(mounted):
    return kcat(mounted, "-L", "-m", "15").returncode == 0


def rule(name, *operations, resource="Topic", **more):
    return {"resource": resource, "name": name, "operations": operations, **more}


def create_secret(rig, name, password, annotations=None):
    rig.plane.call("POST", rig.path("secrets"),
                   {"metadata": {"name": name, "annotations": annotations}, "stringData": {"password": password}})


def check_refused(words, action, *arguments, **spec):
    with pytest.raises(ApiError, match=words):
        action(*arguments, **spec)


def form(rig, **spec):
    """Other scenarios kill the operator while a cluster forms. Here it is also killed after its Kafka requests."""
    kills = rig.operator.kills_after_writes
    rig.operator.kill_after_each_write(False)
    cluster = rig.cluster(**spec).wait_settled()
    rig.operator.kill_after_each_write(kills, also_before=True)
    return cluster


# ---- topics ----

def edit_topic(rig, admin):
    topic = Topic(rig, "orders", partitions=2, config={"retention.ms": "-1", "segment.ms": "+3600000"}).ready()
    check(rig.get(*topic.key)["status"]["topicId"] == admin.topics()["orders"]["id"], "the status has the topic's id")
    admin("config set --topic orders max.message.bytes=5000")
    topic.patch(partitions=3, config={"segment.ms": None}).ready()
    kept = {"retention.ms": "-1", "max.message.bytes": "5000"}
    check(admin.config("orders") == kept, "only the operator's key is removed", admin.config("orders"))
    check(admin.topics()["orders"]["partition_count"] == 3, "the topic has grown")
    check_refused("partitions cannot be lowered", topic.patch, partitions=2)
    for value in ("1000", None):
        topic.patch(config={"retention.ms": value}).reports("DataLossNotAllowed")
    check(admin.config("orders") == kept, "the retention is neither shortened nor removed without consent")
    topic.patch(allowDataLoss=["retention.ms"]).ready()
    check("retention.ms" not in admin.config("orders"), "with consent, it is removed")
    topic.delete()
    check("orders" in admin.topics(), "by default, the topic outlives its resource")


def adopt_topic(rig, admin):
    """The topic `load` is being written, and must keep its records."""
    Topic(rig, "load", config={"retention.ms": "1"}, deletionPolicy="Delete").reports("DataLossNotAllowed").delete()
    older = Topic(rig, "older", topicName="load", deletionPolicy="Delete", adopt=True).ready()
    newer = Topic(rig, "newer", topicName="load", config={"segment.ms": "3600000"}).reports("Conflict")
    check(admin.config("load") == {}, "neither a refused adoption nor the newer resource changes the topic")
    older.delete()
    newer.ready()
    check(admin.config("load") == {"segment.ms": "3600000"}, "the newer resource takes the topic over")


def delete_topic(rig, admin):
    topic = Topic(rig, "brief", deletionPolicy="Delete").ready()
    admin("topic delete brief --yes")
    topic.touch().reports("TopicVanished")
    check("brief" not in admin.topics(), "a vanished topic is not created again")
    admin("topic create brief")
    topic.touch().reports("TopicReplaced").delete()
    check("brief" in admin.topics(), "another topic of the same name is not deleted")
    Topic(rig, "brief", deletionPolicy="Delete").reports("spec.adopt", "True").delete()
    check("brief" in admin.topics(), "nor is a topic that the resource has only found")
    for kind, spec in (("an adopted", {"adopt": True}), ("a created", {})):
        Topic(rig, "brief", deletionPolicy="Delete", **spec).ready().delete()
        check("brief" not in admin.topics(), f"the policy Delete deletes {kind} topic")


# ---- users ----

def use_secret(rig, user, jars, fluxmq):
    mounted = user.mount()
    rig.wait(lambda: kcat(mounted, "-P", "-t", "orders", stdin="hello\n").returncode == 0, "kcat produces")
    read = run(*stock_tools.java(jars), *stock_tools.TOOLS["console-consumer"],
               (mounted / "bootstrap.servers").read_text(), "--command-config", mounted / "client.properties",
               "--topic", "orders", "--group", "billing-1", "--from-beginning", "--max-messages", "1")
    check("hello" in read.stdout.split(), "Kafka's Java consumer reads the record in a group", read)
    listed = run(fluxmq, "topic", "list", "--names", "--command-config", mounted / "client.properties")
    check(listed.stdout.split() == ["orders"], "the CLI logs in, and sees only the user's topic", listed)


def change_password(rig, admin, user):
    old = user.mount()
    admin("user alter billing --password by-hand")
    user.touch()
    rig.wait(lambda: logs_in(old), "the Secret's password is restored")
    rig.delete("secrets", "billing-user")
    rig.wait(lambda: rig.get("secrets", "billing-user") and logs_in(user.mount()), "a new Secret works")
    rig.wait(lambda: "Authentication failed" in kcat(old, "-L").stderr, "the old password is refused")


def revoke(rig, admin, user):
    admin("acl create --allow-principal billing --operation Describe --topic other")
    admin("quota set --user billing request_percentage=90")
    user.patch(acls=[rule("orders", "Read")], quotas={"producerByteRate": None}).reports("not manage: 1", "True")
    check(admin.acls("billing") == {("orders", "Read"), ("other", "Describe")}, "only the operator's ACLs are removed")
    check(admin.quotas("billing") == {"consumer_byte_rate": 2e6, "request_percentage": 90}, "so are its quotas")
    rig.wait(lambda: "authorization failed" in kcat(user.mount(), "-P", "-t", "orders", stdin="no\n").stderr,
             "the user cannot produce")
    user.delete()
    left = admin.acls("billing"), admin.quotas("billing"), rig.get("secrets", "billing-user")
    check(left == ({("other", "Describe")}, {"request_percentage": 90}, None) and "billing" not in admin.users(),
          "deleting the resource removes what the operator has set, and nothing else", left)


@also_killed
@pytest.mark.kafka
def test_lifecycle(rig, fluxmq, kafka):
    cluster = form(rig)
    admin, load = Admin(fluxmq, cluster), cluster.start_load()
    edit_topic(rig, admin)
    adopt_topic(rig, admin)
    delete_topic(rig, admin)
    user = User(rig, "billing", quotas={"producerByteRate": 1_000_000, "consumerByteRate": 2_000_000}, acls=[
        rule("orders", "Read", "Write"), rule("billing-", "Read", resource="Group", patternType="Prefixed")]).ready()
    use_secret(rig, user, kafka, fluxmq)
    change_password(rig, admin, user)
    revoke(rig, admin, user)
    cluster.check_load(load)


# ---- deployment tools ----

def helm_waits(rig, kind, name, seconds, **spec):
    """Installs a chart with one resource, and returns the finished process."""
    chart = rig.directory / name
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": name, "version": "1.0.0"}))
    (chart / "templates/resource.yaml").write_text(json.dumps(
        {"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": {"cluster": "main", **spec}},
        indent=1))
    return rig.plane.run("helm", "install", name, chart, "-n", rig.namespace, "--wait", f"--timeout={seconds}s")


def deploy_with_helm(rig, admin):
    admin("topic create orders")
    done = helm_waits(rig, "FluxmqTopic", "orders", 4 * PATIENCE, partitions=2, config={"retention.ms": "3600000"})
    check(done.returncode == 0 and admin.config("orders"), "a topic without records gets its config", done.stderr)
    done = helm_waits(rig, "FluxmqUser", "admin", 5)
    check("not ready" in done.stderr, "helm fails for a refused resource", done.stderr)
    rig.wait_condition("fluxmqusers", "admin", "Stalled", words="ReservedName")
    rig.operator.stop()
    done = helm_waits(rig, "FluxmqTopic", "unseen", 5)
    check("not ready" in done.stderr, "and for one that no operator has seen", done.stderr)
    rig.operator.start()


def rename_user(rig, admin):
    old = User(rig, "app", acls=[rule("orders", "Read", "Write", "Delete")]).ready()
    mounted = old.mount()
    user = User(rig, "renamed", username="app", acls=[rule("orders", "Read", "Write")]).reports("Conflict")
    old.delete()
    user.ready()
    check(logs_in(mounted) and rig.secret("app-user") == rig.secret("renamed-user"), "both Secrets have the password")
    check(admin.acls("app") == {("orders", "Read"), ("orders", "Write")}, "the new resource's rights apply")
    user.delete()
    rig.wait(lambda: not rig.get("secrets", "app-user"), "the former Secret goes with the user")
    check("app" not in admin.users() and not admin.acls("app"), "the new resource deletes the user")


def lose_status(rig, admin):
    user = User(rig, "pruned", acls=[rule("orders", "Read", "Write")], quotas={"producerByteRate": 1000}).ready()
    rig.operator.stop()
    rig.patch(*user.key, {"metadata": {"finalizers": None}})
    user.delete()
    recorded = rig.get("secrets", "pruned-user")["metadata"]["annotations"]
    rig.patch("secrets", "pruned-user",
              {"metadata": {"annotations": {key: text.replace("Write", "Any") for key, text in recorded.items()}}})
    rig.operator.start()
    user = User(rig, "pruned", acls=[rule("orders", "Read")]).reports("InvalidAnnotation")
    rig.patch("secrets", "pruned-user", {"metadata": {"annotations": recorded}})
    user.ready()
    check(admin.acls("pruned") == {("orders", "Read")} and not admin.quotas("pruned"), "the removed rights are gone")


def test_deployments(rig, fluxmq):
    admin = Admin(fluxmq, form(rig, pools=[pool(replicas=1, voters=1)]))
    deploy_with_helm(rig, admin)
    rename_user(rig, admin)
    lose_status(rig, admin)


# ---- mistakes and unusual clusters ----

def invalid_resources(rig):
    check_refused("topicName may have only", Topic, rig, "bad", topicName="a b")
    check_refused("internal topics", Topic, rig, "bad", topicName="__consumer_offsets")
    check_refused("throttled", Topic, rig, "bad", config={"leader.replication.throttled.replicas": "*"})
    check_refused("username may have only", User, rig, "bad", username="*")
    check_refused("use patternType Prefixed", User, rig, "bad", acls=[rule("orders*", "Read")])
    check_refused("does not end in", User, rig, "bad", acls=[rule("*", "Read", patternType="Prefixed")])
    check_refused("host name never matches", User, rig, "bad", acls=[rule("orders", "Read", host="app")])
    check_refused("required for the others", User, rig, "bad", acls=[{"resource": "Topic", "operations": ["Read"]}])


def refused_topics(rig, admin, topic):
    check_refused("cannot be renamed", topic.patch, topicName="other")
    check_refused("cluster cannot be changed", topic.patch, cluster="other")
    admin("config set --cluster topic.policy.max.partitions=10")
    Topic(rig, "wide", partitions=11).reports("PolicyViolation")
    Topic(rig, "misspelt", config={"retension.ms": "1", "segmant.ms": "1"}).reports("retension.ms")
    topic.patch(partitions=11).reports("topic.policy.max.partitions=10")
    topic.patch(partitions=2, replicationFactor=2).reports("ReplicationFactorDiffers")
    admin(f"topic alter {topic.name} --replication-factor 2 --yes")
    topic.touch().ready()
    rig.wait(lambda: ("export", 0) in admin.clients.partitions(), "the brokers create the offset export")
    Topic(rig, "export").reports("InternalTopic")


def refused_users(rig, admin):
    for name in ("admin", "boss"):
        User(rig, name).reports("ReservedName").delete()
    create_secret(rig, "shop-user", "of a database")
    User(rig, "shop").reports("ForeignSecret").delete()
    check(rig.secret("shop-user") == {"password": "of a database"}, "a foreign Secret is neither changed nor deleted")
    admin("user create legacy --password old=#;'secret")
    user = User(rig, "legacy", acls=[
        {"resource": "Cluster", "operations": ALL_OPERATIONS, "permission": "Deny", "host": "fd00:0::/8"},
        rule("a b", "Write", resource="TransactionalId", host="10.1.2.3")]).reports("UserExists")
    create_secret(rig, "legacy-user", "old=#;'secret", {"fluxmq.io/user": "main/legacy"})
    mounted = user.touch().ready().mount()
    check((mounted / "password").read_text() == "old=#;'secret", "an adopted user keeps its password")
    check(admin.acls("legacy") == {("a b", "Write"), *(("kafka-cluster", name) for name in ALL_OPERATIONS)},
          "each operation of the API is known to the cluster", admin.acls("legacy"))
    User(rig, "twin", username="legacy").reports("Conflict").delete()
    check("legacy" in admin.users(), "deleting the newer resource leaves the user")
    rig.wait(lambda: logs_in(mounted), "the adopted user logs in")
    return user


def settle_and_drift(rig, admin):
    def position():
        return admin.clients.ask(wire.describe_quorum).high_watermark

    # Each window has a pass of every resource. The brokers write too, as when they elect preferred leaders.
    for _ in range(3):
        before, writes = position(), rig.writes_during(RESYNC_SECONDS + 5)
        if not (entries := position() - before):
            break
    check(not writes and not entries, "neither ready nor refused resources cause writes", (writes, entries))
    admin("config delete --topic early segment.ms")
    admin("acl delete --principal legacy --cluster --yes")
    rig.wait(lambda: "segment.ms" in admin.config("early") and len(admin.acls("legacy")) > 1, "drift is corrected")


def mirror(rig, admin, fluxmq):
    source = Admin(fluxmq, form(rig, name="source", pools=[pool(replicas=1, voters=1)], tls={"enabled": False},
                                sasl={"enabled": False}))
    User(rig, "nobody", cluster="source").reports("SaslDisabled")
    Topic(rig, "original", cluster="source", topicName="copied").ready()
    topic = Topic(rig, "copied", adoptOnly=True, partitions=2).reports("TopicNotFound")
    admin(f"link create old --source {source.clients.bootstrap} --topics copied")
    rig.wait(lambda: "copied" in admin.topics(), "the link creates the mirror")
    topic.touch().reports("Mirror")
    admin("link promote old --yes")
    topic.touch().ready()
    check(admin.topics()["copied"]["partition_count"] == 2, "the resource takes effect after the promotion")


def delete_cluster(rig, cluster, topic, user):
    for node in cluster.pods():
        cluster.keep_down(node)
    for resource in (topic, user):
        rig.delete(*resource.key)
        resource.reports("RequestFailed", "Unknown")
    cluster.patch(paused=True)
    topic.reports("ClusterPaused", "Unknown")
    cluster.delete()
    topic.gone()
    user.gone()
    check(rig.get("secrets", "legacy-user"), "the user stays on the kept volumes, and so does its Secret")


def test_mistakes(rig, fluxmq):
    invalid_resources(rig)
    topic = Topic(rig, "early", deletionPolicy="Delete", config={
        "segment.ms": " +3600000", "preallocate": "FALSE", "min.cleanable.dirty.ratio": "0.50",
        "cleanup.policy": "delete, compact"}).reports("ClusterNotFound")
    cluster = form(rig, sasl={"superUsers": ["User:boss"]}, config={"offsets.export.topic": "export"})
    admin = Admin(fluxmq, cluster)
    refused_topics(rig, admin, topic.ready())
    user = refused_users(rig, admin)
    settle_and_drift(rig, admin)
    mirror(rig, admin, fluxmq)
    delete_cluster(rig, cluster, topic, user)
    Topic(rig, "last", cluster="source", deletionPolicy="Delete").ready()
    rig.plane.call("DELETE", f"/api/v1/namespaces/{rig.namespace}")
    rig.wait(lambda: not rig.list("fluxmqtopics") + rig.list("fluxmqusers"), "no finalizer holds the namespace")
