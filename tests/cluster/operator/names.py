"""The names under which the scenarios find the operator's objects."""

API_VERSION = "fluxmq.io/v1alpha1"
NAMESPACE = "kafka"
CLUSTER_LABEL = "fluxmq.io/cluster"
NODE_LABEL = "apps.kubernetes.io/pod-index"
GROUPS = {"fluxmqclusters": API_VERSION, "fluxmqtopics": API_VERSION, "fluxmqusers": API_VERSION,
          "statefulsets": "apps/v1", "jobs": "batch/v1", "poddisruptionbudgets": "policy/v1",
          "networkpolicies": "networking.k8s.io/v1", "podmonitors": "monitoring.coreos.com/v1"}


def node_id(model):
    """Of a pod or a claim."""
    return int(model["metadata"]["name"].rpartition("-")[2])
