"""The chart's values: the API server accepts the valid ones, and each mistake is refused by name."""

import json

from tests.cluster.containers.release import CHART
from tests.support.harness.checks import check

EXTERNAL = "external.enabled=true,sasl.enabled=true"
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
