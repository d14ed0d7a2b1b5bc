"""The source of a cluster link: its TLS and SASL, its faults, `link check`, and the copy of its schemas."""

import json
import socket
import struct
import subprocess
import time
import urllib.request
from types import SimpleNamespace

import pytest

from tests.support.harness.broker import free_ports
from tests.support.harness.certificates import Authority, replace
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import PATIENCE, QUICK_ROUNDS, Link, produce
from tests.support.harness.oauth_provider import Provider
from tests.support.harness.registry import Registry, RegistryError, basic
from tests.support.harness.scripted_broker import Raw, ScriptedBroker
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, groups, sasl, schema, txn

PASSWORD = "s3cr3t-of-the-source"
SCRAM = "SCRAM-SHA-512"
ID_GAP = 1_000_000


def target_of(fluxmq, directory, nodes=1, **properties):
    return Cluster(nodes, {**QUICK_ROUNDS, "link.config.dir": directory, **properties}, fluxmq=fluxmq, registry=True)


def write(path, settings):
    replace(path, "".join(f"{key}={value}\n" for key, value in settings.items()))


def login(mechanism, user="mirror", password=PASSWORD):
    return {"sasl.mechanism": mechanism, "sasl.jaas.config": sasl.jaas(mechanism, username=user, password=password)}


def wait_reason(link, text):
    return link.wait(lambda d: text in (d["reason"] or ""), f"the reason has '{text}'")


def wait_running(link):
    link.wait(lambda d: d["state"] == "running", "the link runs")


def check(target, *words):
    """Returns the exit code, the result, and {check: names} of its findings."""
    done = subprocess.run([target.nodes[1].binary, "link", "check", "--bootstrap", target.bootstrap, "--json",
                           "--timeout", f"{PATIENCE}s", *map(str, words)], capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    print(done.stdout)
    result, found = json.loads(done.stdout), {}
    for finding in result["findings"]:
        found.setdefault((finding["severity"], finding["check"]), []).extend(finding["names"])
    return done.returncode, result, found


# ---- TLS and SASL ----

def secure(source, ca, provider):
    """Adds the listeners LOGIN (SASL_SSL, with sessions of two seconds) and MUTUAL (SSL). Returns their addresses."""
    node = source.nodes[1]
    addresses = [f"127.0.0.1:{port}" for port in free_ports(2)]
    clients = f"PLAINTEXT://{node.bootstrap},LOGIN://{addresses[0]},MUTUAL://{addresses[1]}"
    prefix = "listener.name.login."
    source.properties.update({
        **ca.issue("/CN=source", hosts=["127.0.0.1"]).properties(), **provider.properties(),
        "listeners": f"{clients},CONTROLLER://127.0.0.1:{node.controller_port}", "advertised.listeners": clients,
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,LOGIN:SASL_SSL,MUTUAL:SSL",
        "listener.name.mutual.ssl.client.auth": "required", "connections.max.reauth.ms": 2000,
        prefix + "sasl.enabled.mechanisms": f"PLAIN,{SCRAM},OAUTHBEARER",
        prefix + "plain.sasl.jaas.config": sasl.jaas("PLAIN", user_mirror=PASSWORD),
        prefix + "scram-sha-512.sasl.jaas.config": sasl.jaas(SCRAM),
        prefix + "oauthbearer.sasl.jaas.config": sasl.jaas("OAUTHBEARER"),
        prefix + "oauthbearer.sasl.server.callback.handler.class":
            sasl.SECURITY + "oauthbearer.OAuthBearerValidatorCallbackHandler"})
    node.environment = {"JAVA_TOOL_OPTIONS": "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + provider.keys_url}
    return addresses


def reauthentications(node):
    name = "kafka_server_socket_server_metrics_successful_reauthentication_total"
    with urllib.request.urlopen(f"http://127.0.0.1:{node.metrics_port}/metrics") as response:
        return sum(float(line.split()[-1]) for line in response.read().decode().splitlines() if line.startswith(name))


def mirror_with(target, source, name):
    """Links the topic `name` by the file `name`."""
    source.create(name, replication_factor=1)
    produce(source, name, [b"first"])
    return Link(target, source, name).create("--source-config", name, "--topics", name)


def copy_over_tls_and_sasl(source, fluxmq, tmp_path):
    ca = Authority(tmp_path)
    trust = {"ssl.truststore.location": ca.certificate.name}  # relative to the file
    with Provider(tmp_path) as provider, source, target_of(fluxmq, tmp_path) as target:
        with_login, mutual = secure(source, ca, provider)
        provider.clients["mirror"] = PASSWORD
        target.launch()
        source.start()
        target.wait_members()
        source.ask(lambda conn: sasl.alter_users(conn, [sasl.credential("mirror", SCRAM, PASSWORD)]))
        base = {"bootstrap.servers": f"127.0.0.1:{free_ports(1)[0]},{with_login}", "security.protocol": "SASL_SSL"}
        oauth = {**base, **trust, "sasl.mechanism": "OAUTHBEARER",
                 "sasl.oauthbearer.token.endpoint.url": provider.token_url,
                 "sasl.oauthbearer.client.id": "mirror", "sasl.oauthbearer.client.secret": PASSWORD}
        certificate = {"bootstrap.servers": mutual, "security.protocol": "SSL", **trust}
        scram = {**base, **trust, **login(SCRAM)}
        good = {"plain": {**base, **trust, **login("PLAIN")}, "scram": scram, "oauth": oauth,
                "mutual": {**certificate, "ssl.keystore.location": ca.issue("/CN=mirror").store}}
        bad = {
            "plain": [(None, "put a Kafka client's file plain or plain.properties there"),
                      ({**base, **login("PLAIN")}, "TLS failed"),
                      ({"bootstrap.servers": with_login, **login("PLAIN")}, "unless security.protocol is")],
            "scram": [({**scram, **login(SCRAM, password="wrong")}, "check the user name and the password"),
                      ({**scram, **login("SCRAM-SHA-256")}, "does not have the mechanism SCRAM-SHA-256")],
            "oauth": [({**oauth, "sasl.oauthbearer.client.secret": "wrong"}, "no OAuth token can be fetched"),
                      ({"bootstrap.servers": with_login}, "security.protocol=SSL or SASL_SSL")],
            "mutual": [(certificate, "certificate"), ({"security.protocol": "SSL"}, "bootstrap.servers is missing")]}
        all_links = {name: mirror_with(target, source, name) for name in good}
        for step in range(3):
            due = {name: files[step] for name, files in bad.items() if step < len(files)}
            for name, (settings, _) in due.items():
                if settings:
                    write(tmp_path / f"{name}.properties", settings)
            for name, (_, text) in due.items():
                print(wait_reason(all_links[name], text)["reason"])
        for name, settings in good.items():
            write(tmp_path / f"{name}.properties", settings)
        for name, link in all_links.items():
            link.wait_caught_up([name])

        time.sleep(3)  # longer than a session
        if source.nodes[1].binary:
            patiently(lambda: reauthentications(source.nodes[1]) > 0, PATIENCE, 0.1)
        for name, link in all_links.items():
            produce(source, name, [b"x" * 900_000])
            link.wait_caught_up([name])
            assert not link.differences(name)
        assert len(provider.issued) <= 4, "a token is kept for later logins"

        source.create("unlinked", replication_factor=1)
        produce(source, "unlinked", [b"a", b"b"])
        code, result, found = check(target, "--source-file", tmp_path / "scram.properties")
        assert code == 0 and [(t["name"], t["offsets"]) for t in result["topics"]] == [("unlinked", 2)], result
        assert sorted(found["note", "mirrored"]) == sorted(good) and found["warning", "scram_users"] == ["User:mirror"]
        assert ("warning", "not_checked") not in found, result
        assert target.stop(1) == 0
        assert PASSWORD not in target.nodes[1].log_since_start()


def test_a_secured_source(fluxmq, tmp_path):
    """Each wrong file gives its own reason, and the link recovers when the file is corrected."""
    copy_over_tls_and_sasl(Cluster(1, fluxmq=fluxmq), fluxmq, tmp_path)


@pytest.mark.slow
@pytest.mark.kafka
def test_a_secured_apache_kafka(fluxmq, kafka, tmp_path):
    copy_over_tls_and_sasl(Cluster(1, kafka=kafka), fluxmq, tmp_path)


# ---- a faulty source ----

def test_a_faulty_source(fluxmq, tmp_path):
    with (ScriptedBroker() as source, ScriptedBroker() as silent, ScriptedBroker() as echo,
          socket.create_server(("127.0.0.1", 0)) as mute_registry, target_of(fluxmq, tmp_path) as target):
        target.start()
        link = Link(target, source).create()
        wait_running(link)
        silent.answers["ApiVersions"] = Raw()
        unanswered = Link(target, silent, "silent").create(
            "--schemas", f"http://127.0.0.1:{mute_registry.getsockname()[1]}")
        echo.answers["SaslAuthenticate"] = {"ErrorCode": 58, "ErrorMessage": f"{PASSWORD} is wrong"}
        write(tmp_path / "echo", {"bootstrap.servers": echo.bootstrap, "security.protocol": "SASL_PLAINTEXT",
                                  **login("PLAIN")})
        echoed = Link(target, echo, "echo").create("--source-config", "echo")
        assert PASSWORD not in wait_reason(echoed, "the login with PLAIN failed")["reason"]
        echoed.json("delete", "--yes")

        log = target.nodes[1].log_mark_here()
        for answer, text in [(Raw(b"\x7f\xff\xff\xff"), "claims 2147483647 bytes"),
                             (Raw(b"\xff\xff\xff\xff"), "claims 4294967295 bytes"),
                             (Raw(struct.pack(">i", 64) + b"\xaa" * 64), "is malformed"),
                             (Raw(b"HTTP/1.1 400 Bad Request\r\n"), "it is an HTTP server"),
                             (Raw(struct.pack(">i", 64) + b"short", closes=True), "connection"),
                             ({**source.metadata, "ClusterId": "other"}, "it belongs to the cluster other")]:
            source.answers["Metadata"] = answer
            wait_reason(link, text)
            del source.answers["Metadata"]
            wait_running(link)

        source.newest["Metadata"], source.answers["Metadata"] = 9, Raw(closes=True)
        wait_reason(link, "upgrade it to Apache Kafka 3.1")
        source.newest["Metadata"], source.answers["Metadata"] = 12, {**source.metadata, "ThrottleTimeMs": 1000}
        source.requests.clear()
        link.json("alter", "--source", f"{source.bootstrap},{source.bootstrap}")  # this makes it connect again
        patiently(lambda: sum(r[0] == "Metadata" for r in source.requests) >= 2, PATIENCE)
        first, second = [r for r in source.requests if r[0] == "Metadata"][:2]
        assert first[1] == 12 and second[2] - first[2] >= 1, "it takes the newest common version, and obeys a throttle"

        wait_reason(unanswered, "did not respond to a new connection in time")
        assert len(log().splitlines()) < 30, log()
        assert target.stop(1) == 0


# ---- link check ----

def test_check(fluxmq, tmp_path):
    with (Cluster(1, fluxmq=fluxmq) as source,
          target_of(fluxmq, tmp_path, **{"socket.request.max.bytes": 4 << 20}) as target):
        node, port = source.nodes[1], free_ports(1)[0]
        clients = f"PLAINTEXT://{node.bootstrap},USERS://127.0.0.1:{port}"
        source.properties.update({**acls.security_properties(["mirror"]), "advertised.listeners": clients,
                                  "listeners": f"{clients},CONTROLLER://127.0.0.1:{node.controller_port}"})
        target.launch()
        source.start()
        target.wait_members()
        for name, configs in {"orders": {}, "here": {}, "a.b": {}, "_schemas": {}, "hidden": {},
                              "big": {"max.message.bytes": "9000000", "flush.ms": "5", "preallocate": "true"}}.items():
            source.create(name, 2, 1, configs)
        for name in ("here", "a_b"):
            target.create(name, replication_factor=1)
        produce(source, "orders", [b"x" * 100_000] * 3, partition=1)
        with node.connect() as conn:
            patiently(lambda: groups.commit(conn, "billing", {("orders", 0): 0}) == {("orders", 0): 0}, PATIENCE)
            patiently(lambda: txn.init(conn, "writer")[0] == 0, PATIENCE)
            schema.call(conn, "AlterClientQuotas", 1, {"Entries": [
                {"Entity": [{"EntityType": "user", "EntityName": "ann"}],
                 "Ops": [{"Key": "producer_byte_rate", "Value": 1e6}]}]})
            acls.create_acls(conn, [acls.Acl("mirror", "Describe", "Topic", "*"),
                                    acls.Acl("mirror", "Describe", "Cluster"),
                                    acls.Acl("mirror", "All", "Topic", "orders")])

        code, result, found = check(target, "--source", source.bootstrap, "--topics", "orders", "--groups", "bill.*")
        (orders,) = result["topics"]
        assert code == 0 and orders["offsets"] == 3 and 300_000 < orders["size_bytes"] < 301_000, result
        assert ("warning", "not_checked") not in found, result

        code, result, found = check(target, "--source", source.bootstrap, "--acls")
        expected = {("blocking", "name_exists"): ["here"], ("blocking", "name_collides"): ["a.b (a_b)"],
                    ("warning", "message_size"): ["big"], ("warning", "config_not_copied"): ["big"],
                    ("warning", "config_ignored"): ["big"], ("warning", "quotas"): ["user=ann"],
                    ("warning", "principals"): ["User:mirror"], ("warning", "acls"): [],
                    ("note", "internal"): ["_schemas"], ("note", "groups"): ["billing"],
                    ("note", "transactional_ids"): ["writer"]}
        assert (code, found) == (1, expected)

        write(tmp_path / "few", {"bootstrap.servers": f"127.0.0.1:{port}", "security.protocol": "SASL_PLAINTEXT",
                                 **login("PLAIN", password=acls.PASSWORD)})
        code, _, found = check(target, "--source-file", tmp_path / "few", "--topics", "orders|hidden", "--groups", ".*")
        assert code == 1 and sorted(found["blocking", "rights"]) == ["billing", "hidden", "hidden"]
        found = check(target, "--source", target.bootstrap, "--topics", "none")[2]
        assert {("blocking", "same_cluster"), ("blocking", "no_topics")} <= set(found)
        check_what_only_kafka_has(target)


def check_what_only_kafka_has(target):
    topic_id, partition = bytes(range(1, 17)), {"PartitionIndex": 0}
    configs = {"remote.storage.enable": "true", "segment.bytes": "1000", "message.format.version": "0.10.2"}
    with ScriptedBroker() as source:
        source.metadata["Topics"] = [{"Name": "old", "TopicId": topic_id, "Partitions": [{"LeaderId": 1}]}]
        source.answers = {
            "ListOffsets": lambda q: {"Topics": [{"Name": "old", "Partitions": [
                {"Offset": 0 if q["Topics"][0]["Partitions"][0]["Timestamp"] == -2 else 7}]}]},
            "Fetch": {"Responses": [{"TopicId": topic_id, "Partitions": [{"Records": bytes(16) + b"\1" + bytes(20)}]}]},
            "DescribeConfigs": lambda q: {"Results": [{"ResourceName": q["Resources"][0]["ResourceName"], "Configs": [
                {"Name": key, "Value": value, "ConfigSource": 1}
                for key, value in (configs if q["Resources"][0]["ResourceType"] == 2
                                   else {"socket.send.buffer.bytes": "102400"}).items()]}]},
            "DescribeLogDirs": {"Results": [{"Topics": [
                {"Name": "old", "Partitions": [{**partition, "PartitionSize": 1 << 62}]}]}]},
            "DescribeProducers": {"Topics": [{"Name": "old", "Partitions": [{**partition, "ActiveProducers": [
                {"ProducerId": 5, "LastTimestamp": 1, "CurrentTxnStartOffset": 3}]}]}]},
            "ListGroups": {"Groups": [{"GroupId": "s", "GroupType": "share"},
                                      {"GroupId": "t", "GroupType": "streams"}]},
            "DescribeDelegationToken": {"Tokens": [{"PrincipalName": "ann", "Hmac": PASSWORD.encode()}]}}
        code, result, found = check(target, "--source", source.bootstrap, "--groups", ".*")
        assert code == 1 and PASSWORD not in json.dumps(result)
        assert found == {("blocking", "message_format"): ["old"], ("blocking", "disk_space"): [],
                         ("blocking", "hanging_transaction"): ["old-0"], ("warning", "tiered"): ["old"],
                         ("warning", "config_refused"): ["old"], ("warning", "config_ignored"): ["old"],
                         ("note", "share_group"): ["s"], ("warning", "streams_group"): ["t"],
                         ("warning", "delegation_tokens"): ["ann"], ("note", "send_buffer"): []}
        source.newest["Fetch"] = 12
        source.answers["ListTransactions"] = {"TransactionStates": [{"ProducerId": 5, "TransactionState": "Ongoing"}]}
        found = check(target, "--source", source.bootstrap)[2]
        assert ("blocking", "source_version") in found and ("blocking", "hanging_transaction") not in found
        assert found["warning", "share_group"] == ["s"]


# ---- schemas ----

def record(name, *fields):
    return {"type": "record", "name": name, "fields": [{"name": f, "type": "int", "default": 0} for f in fields]}


def versions(registry, subject, query=""):
    status, found = registry.call("GET", f"/subjects/{subject}/versions{query}")
    return found if status == 200 else []


def wait_schema_trouble(link, text):
    def has_it(description):
        return any(text in note["reason"] for note in description["schemas_not_copied"])
    return link.wait(has_it, f"schemas_not_copied has '{text}'")


def responses_of(node):
    return node.metric('fluxmq_schema_registry_responses_total{status="2xx"}') + node.metric(
        'fluxmq_schema_registry_responses_total{status="4xx"}')


def test_schemas(fluxmq, tmp_path):
    ca = Authority(tmp_path)
    secured = {**ca.issue("/CN=source", hosts=["127.0.0.1"]).properties(),
               "schema.registry.security.protocol": "SASL_SSL"}
    with Cluster(1, secured, fluxmq=fluxmq, registry=True) as source, target_of(fluxmq, tmp_path) as target:
        target.launch()
        source.start()
        target.wait_members()
        source.ask(lambda conn: sasl.alter_users(conn, [sasl.credential("mirror", SCRAM, PASSWORD)]))
        s = SimpleNamespace(source=source, target=target, ours=Registry(target.nodes[1]).wait_ready(),
                            theirs=Registry(source.nodes[1], basic("mirror", PASSWORD), ca.client()).wait_ready())
        source.create("orders", replication_factor=1)
        s.ours.register("clash", record("Local"))
        s.theirs.register("clash", record("Remote"))
        s.theirs.register("uses-clash", record("User"),
                          references=[{"name": "Remote", "subject": "clash", "version": 1}])
        s.theirs.register("orders-value", record("Order"))
        url = source.nodes[1].registry_url
        settings = {"bootstrap.servers": source.bootstrap, "schema.registry.url": url,
                    "schema.registry.ssl.truststore.location": ca.certificate.name,
                    "basic.auth.credentials.source": "USER_INFO", "basic.auth.user.info": f"mirror:{PASSWORD}"}

        write(tmp_path / "old", {**settings, "schema.registry.url": url.replace("//", f"//mirror:{PASSWORD}@")})
        s.link = Link(target, source).create("--source-config", "old", "--schemas")
        assert PASSWORD not in json.dumps(wait_schema_trouble(s.link, "must not hold credentials"))
        assert s.link.run("alter", "--schemas", url + "/other").returncode == 1, "only the file names the URL"
        write(tmp_path / "old", {**settings, "basic.auth.user.info": "mirror:wrong"})
        wait_schema_trouble(s.link, "it refuses the credentials")
        write(tmp_path / "old", settings)

        resolve_conflict(s)

        source.stop(1)  # the rest is cheaper without TLS
        source.nodes[1].properties["schema.registry.security.protocol"] = "PLAINTEXT"
        wait_schema_trouble(s.link, "cannot be read")
        source.start()
        s.theirs = Registry(source.nodes[1]).wait_ready()
        write(tmp_path / "old", {"bootstrap.servers": source.bootstrap, "schema.registry.url": s.theirs.url})
        follow_changes(s)
        promote_with_schemas(s)
        assert target.stop(1) == 0
        assert PASSWORD not in target.nodes[1].log_since_start()


def resolve_conflict(s):
    wait_schema_trouble(s.link, "id 1 is version 1 of subject clash in the source, but names another schema")
    assert s.ours.get("/subjects/orders-value/versions/1")["id"] == 3
    assert "Local" in s.ours.get("/schemas/ids/1")["schema"] and not versions(s.ours, "uses-clash")
    s.ours.delete("/subjects/clash")
    s.ours.delete("/subjects/clash?permanent=true")
    s.link.wait(lambda d: d["schemas_copied"] == 3 and not d["schemas_not_copied"], "the conflict has gone")


def follow_changes(s):
    s.ours.put("/mode/clash", {"mode": "READONLY"})
    assert s.theirs.register("clash", record("Remote", "a")) == 4
    s.theirs.register(":.team:other", record("Other"))
    s.theirs.register("orders-value", record("Order", "a"))
    s.theirs.delete("/subjects/orders-value/versions/1")
    s.theirs.put("/config/orders-value", {"compatibility": "FULL"})
    s.theirs.delete("/subjects/uses-clash")
    patiently(lambda: not versions(s.ours, "uses-clash") and versions(s.ours, "orders-value") == [2] and
              versions(s.ours, "clash") == [1, 2] and versions(s.ours, ":.team:other") == [1] and
              s.ours.call("GET", "/config/orders-value")[1] == {"compatibilityLevel": "FULL"}, PATIENCE, 0.1)
    s.theirs.delete("/subjects/uses-clash?permanent=true")
    s.link.wait(lambda d: d["schemas_copied"] == 5, "the source has five versions")
    assert versions(s.ours, "uses-clash", "?deleted=true") == [1]

    s.link.wait_state("orders", "mirroring")
    assert s.ours.register("orders-value", record("Order", "a")) == 5
    with pytest.raises(RegistryError, match="its topic is a mirror of the link"):
        s.ours.register("orders-value", record("Order", "a", "local"))
    assert s.ours.register("own", record("Own")) > ID_GAP

    for i in range(24):
        s.theirs.register(f"s{i}", record(f"S{i}"))
    s.link.wait(lambda d: d["schemas_copied"] == 29, "the new subjects have arrived")
    began, before = time.monotonic(), [responses_of(c.nodes[1]) for c in (s.source, s.target)]
    time.sleep(1)
    asked, changed = (responses_of(c.nodes[1]) - n for c, n in zip((s.source, s.target), before, strict=True))
    rounds = (time.monotonic() - began) / 0.2 + 2
    assert changed == 0 and asked <= 20 * rounds, "an idle round is far cheaper than reading 28 subjects"


def promote_with_schemas(s):
    """A promotion waits for the schemas. Afterwards, the link only adds versions."""
    s.ours.register("both", record("Here"))
    s.theirs.register("both", record("There"))
    promotion = subprocess.Popen(s.link.command("promote", "--yes"), stdout=subprocess.DEVNULL)
    s.link.wait(lambda d: "schemas cannot all be copied" in str(d["promotion_waits"]), "the promotion waits")
    s.ours.delete("/subjects/both")
    s.ours.delete("/subjects/both?permanent=true")
    assert promotion.wait(3 * PATIENCE) == 0 and "There" in s.ours.get("/subjects/both/versions/1")["schema"]
    assert s.ours.register("orders-value", record("Order", "a", "local")) > ID_GAP
    s.theirs.delete("/subjects/s1")
    s.theirs.put("/config/orders-value", {"compatibility": "NONE"})
    s.theirs.register("late", record("Late"))
    s.theirs.register("orders-value", record("Order", "a", "remote"))
    wait_schema_trouble(s.link, "version 3 of subject orders-value has the id")
    patiently(lambda: versions(s.ours, "late"), PATIENCE)
    assert versions(s.ours, "s1") == [1] and s.ours.get("/config/orders-value") == {"compatibilityLevel": "FULL"}
    assert "local" in s.ours.get("/subjects/orders-value/versions/3")["schema"]


@pytest.mark.slow
def test_schemas_outlive_their_coordinator(fluxmq, tmp_path):
    with Cluster(1, fluxmq=fluxmq, registry=True) as source, target_of(fluxmq, tmp_path, nodes=3) as target:
        source.start()
        target.start()
        theirs = Registry(source.nodes[1]).wait_ready()
        ids = {f"s{i}": theirs.register(f"s{i}", record(f"S{i}")) for i in range(300)}
        link = Link(target, source).create("--schemas", theirs.url)
        first = link.wait(lambda d: d["coordinator"], "the link has a coordinator")["coordinator"]
        target.kill(first)
        ids["late"] = theirs.register("late", record("Late"))
        link.wait(lambda d: d["coordinator"] != first and d["schemas_copied"] == len(ids), "another node copies")
        ours = Registry(target.nodes[target.running()[0]])
        assert {subject: ours.get(f"/subjects/{subject}/versions/1")["id"] for subject in ids} == ids
        link.json("delete", "--yes")
        assert ours.register("own", record("Own")) > ID_GAP
