"""The chart's values: the API server accepts the valid ones, and each mistake is refused by name."""

import json

from tests.cluster.containers.release import CHART
from tests.cluster.containers.storage import ZONE
from tests.support.harness.checks import check

EXTERNAL = "external.enabled=true,sasl.enabled=true"
TIER = "tieredStorage.enabled=true,tieredStorage.endpoint=https://store.example.com,tieredStorage.bucket=b"
MISTAKES = {
    "replicaCount=5": "replicaCount",
    "tls.enable=true": "enable",
    "tls.enabled=yes": "enabled",
    "replicas=0": "replicas",
    "voters=2": "voters",
    "replicas=1": "set voters=1",
    "persistence.size=20GB": "size",
    "resources.limit.memory=1Gi": "limit",
    "antiAffinity=soft": "preferred",
    "clusterId=mine": "clusterId",
    "fullnameOverride=1st": "must start with a letter",
    "config.log.dirs=/data": "log.dirs cannot be set",
    "config.node.id=1": "node.id cannot be set",
    "config.broker.rack=a\nb": "one line",
    "tls.existingSecret=mine": "tls.enabled=true",
    "sasl.enabled=true,sasl.superUsers={alice}": "User:",
    "racks.byNode={a,b}": "no rack for node 2",
    "racks.byNode={a,b,c d}": "byNode",
    "racks.byNode={a,b,c},racks.fromZone=true": "only one of",
    "racks.byNode={a,b,c},config.broker.rack=a": "together with racks",
    "networkPolicy.clients[0].ipBlock.cidr=10.0.0.0/8": "networkPolicy.enabled=true",
    "networkPolicy.enabled=true,networkPolicy.clients[0].podSelector.app=mine": "podSelector",
    "tieredStorage.bucket=b": "tieredStorage.enabled=true",
    "tieredStorage.enabled=true": "an endpoint and a bucket",
    TIER: "need tieredStorage.existingSecret",
    TIER + ",tieredStorage.existingSecret=s,tieredStorage.credentials=instance": "only with static",
    TIER + ",tieredStorage.existingSecret=s,tieredStorage.prefix=a\nb": "prefix",
    "external.trafficPolicy=local": "Local",
    "external.enabled=true": "sasl.enabled=true",
    EXTERNAL: "must contain {id}",
    EXTERNAL + ",external.type=NodePort,tls.enabled=true": "external.host or tls.existingSecret",
}
EVERY_OPTION = {
    "image": {"repository": "registry.example.com/fluxmq", "tag": "1", "pullSecrets": ["pull"]},
    "replicas": 7, "voters": 5, "antiAffinity": "preferred", "updateStrategy": "OnDelete",
    "config": {"log.retention.bytes": 10 ** 12, "log": {"cleanup": {"policy": ["compact", "delete"]}}},
    "persistence": {"storageClass": "fast"}, "tls": {"enabled": True},
    "sasl": {"enabled": True, "superUsers": ["User:alice"]}, "schemaRegistry": {"enabled": True},
    "external": {"enabled": True, "host": "10.0.0.1{id}", "sourceRanges": ["10.0.0.0/8"],
                 "annotations": {"example.com/name": "kafka-{id}"}},
    "resources": {"limits": {"cpu": 2, "memory": "4Gi"}}, "podSecurityContext": {"runAsUser": None},
    "podAnnotations": {"a": "1"}, "podLabels": {"b": "2"}, "nodeSelector": {"c": "3"}, "priorityClassName": "high",
    "racks": {"byNode": list("abcabca")}, "scaleGuard": {"enabled": True}, "serviceAccountName": "mine",
    "networkPolicy": {"enabled": True, "monitoring": [{"namespaceSelector": {}}]},
    "tieredStorage": {"enabled": True, "endpoint": "http://[::1]:8333", "bucket": "b", "region": "r", "prefix": "a/b",
                      "pathStyle": True, "existingSecret": "keys"},
    "tolerations": [{"operator": "Exists"}],
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
                                   "labelSelector": {"matchLabels": {"b": "2"}}}],
    "extraEnv": [{"name": "D", "value": "4"}], "extraVolumes": [{"name": "e", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "e", "mountPath": "/e"}],
}


def check_values(plane):
    done = plane.run("helm", "lint", "--strict", CHART)
    check(done.returncode == 0, "helm lint has no finding", done)
    for setting, words in MISTAKES.items():
        done = plane.run("helm", "template", "x", CHART, "--set", setting)
        check(done.returncode and words in done.stderr, f"--set {setting!r} is refused with {words!r}", done.stderr)
    values, manifest = plane.directory / "values.json", plane.directory / "manifest.yaml"
    for what, given in (("the defaults", {}), ("every option", EVERY_OPTION)):
        values.write_text(json.dumps(given))
        rendered = plane.run("helm", "template", "x", CHART, "-f", values)
        manifest.write_text(rendered.stdout)
        done = plane.run("kubectl", "apply", "--dry-run=server", "--validate=strict", "-f", manifest)
        check(done.returncode == 0 and not done.stderr, f"the API server accepts {what}", rendered.stderr + done.stderr)
    lines = {line.strip() for line in rendered.stdout.splitlines()}
    check({"log.retention.bytes=1000000000000", "log.cleanup.policy=compact,delete"} <= lines,
          "large numbers, lists and nested keys become properties")
    check({"remote.log.storage.s3.path.style=true", "remote.log.storage.s3.prefix=a/b",
           "remote.log.storage.s3.secret.access.key=${dir:/etc/fluxmq/bucket:secret-access-key}",
           "- {name: bucket, mountPath: /etc/fluxmq/bucket, readOnly: true}"} <= lines,
          "the nodes get the bucket, and read its keys from the Secret")


def render(plane, settings, *flags):
    """Returns the objects by "kind/name"."""
    done = plane.run("helm", "template", "fluxmq", CHART, "--set", settings, *flags)
    if done.returncode:
        raise RuntimeError(done.stderr)
    done = plane.run("kubectl", "apply", "--dry-run=server", "-o", "json", "-f", "-", stdin=done.stdout)
    done.check_returncode()
    return {f"{model['kind']}/{model['metadata']['name']}": model for model in json.loads(done.stdout)["items"]}


def pod_of(objects):
    return objects["StatefulSet/fluxmq"]["spec"]["template"]["spec"]


def check_zones(plane):
    pod = pod_of(render(plane, "racks.fromZone=true", "--kube-version=1.35.0"))
    rack = [entry["valueFrom"]["fieldRef"]["fieldPath"] for entry in pod["containers"][0]["env"]
            if entry["name"] == "KAFKA_BROKER_RACK"]
    check(rack == [f"metadata.labels['{ZONE}']"] and pod["topologySpreadConstraints"][0]["topologyKey"] == ZONE,
          "the pods are spread over the zones, and take them as racks", pod)
    for setting, version, words in (("racks.fromZone", "1.34.3", "1.35"), ("scaleGuard.enabled", "1.29.0", "1.30")):
        done = plane.run("helm", "template", "x", CHART, "--set", f"{setting}=true", "--kube-version", version)
        check(f"needs Kubernetes {words}" in done.stderr, f"{setting} is refused on {version}", done.stderr)


def check_passwords(plane):
    for settings, in_arguments in (("replicas=3", False), ("existingSecret=own,sasl.passwordsFrom=files", False),
                                   ("existingSecret=own", True), ("extraEnv[0].name=KAFKA_CLIENT_USERS", True),
                                   ("config.sasl.enabled.mechanisms={PLAIN,SCRAM-SHA-512}", True)):
        pod = str(pod_of(render(plane, f"sasl.enabled=true,image.tag=0.3.0,{settings}")))
        check(("--add-scram" in pod) == ("secretKeyRef" in pod) == ("PASSWORDS_FILE" not in pod) == in_arguments,
              f"with {settings}, the passwords are in {'arguments' if in_arguments else 'files'}", pod)
        pod = str(pod_of(render(plane, f"sasl.enabled=true,image.tag=0.4.0,{settings}")))
        check("--add-scram-file" in pod and "PASSWORD" not in pod, "from 0.4.0, they are always in files", pod)


def check_external_services(plane):
    for setting, policy in (("", "Cluster"), (",external.trafficPolicy=Local", "Local")):
        found = [(model["spec"]["externalTrafficPolicy"], model["spec"].get("publishNotReadyAddresses"))
                 for name, model in render(plane, f"{EXTERNAL},external.type=NodePort{setting}").items()
                 if name.startswith("Service/fluxmq-external")]
        check(found == [(policy, True)] * 4, f"the external Services have {policy}, and lead to unready pods", found)


def check_access(plane):
    objects = render(plane, f"{EXTERNAL},external.type=NodePort,schemaRegistry.enabled=true,serviceAccountName=mine,"
                            "networkPolicy.enabled=true,networkPolicy.clients[0].ipBlock.cidr=10.0.0.0/8")
    check(pod_of(objects)["serviceAccountName"] == "mine", "the pods have the service account")
    rules = {tuple(port["port"] for port in rule.get("ports", [])): rule.get("from")
             for rule in objects["NetworkPolicy/fluxmq"]["spec"]["ingress"]}
    job = {"matchLabels": {"app.kubernetes.io/name": "fluxmq-job", "app.kubernetes.io/instance": "fluxmq"}}
    check(rules == {(): [{"podSelector": objects["StatefulSet/fluxmq"]["spec"]["selector"]}],
                    (9092, 8081): [{"ipBlock": {"cidr": "10.0.0.0/8"}}],
                    (9644,): [{"podSelector": {}}, {"podSelector": job}], (9094,): None},
          "only the nodes reach the controller port, and only the external port is open to all", rules)


def check_min_ready(plane):
    for version, seconds, expected in (("1.28.5-eks-1", 10, 10), ("1.31.0", 5, 6), ("1.31.0", 0, 0), ("1.34.3", 10, 0)):
        pod = pod_of(render(plane, f"minReadySeconds={seconds}", "--kube-version", version))
        probe = pod["containers"][0]["readinessProbe"]
        check((probe["successThreshold"] - 1) * probe["periodSeconds"] == expected,
              f"on {version} with minReadySeconds={seconds}, the probe waits for {expected} s", probe)


def check_no_hooks(plane):
    objects = render(plane, "voters=1,config.default.replication.factor=2")
    check("helm.sh/hook" not in str(objects), "`helm template` prints no hook that kubectl would create too early")
    check("default.replication.factor=2" in objects["ConfigMap/fluxmq"]["data"]["server.properties"],
          "config overrides the replication factor of a single voter")


RENDERINGS = (check_values, check_zones, check_passwords, check_external_services, check_access, check_min_ready,
              check_no_hooks)
