"""Stands in for kube-proxy and the cluster's DNS. Names and Services follow the real EndpointSlices."""

import random
import subprocess

from tests.cluster.containers.network import HOST, publish


def ready_endpoints(service, slices):
    """Returns each endpoint with its ports by name."""
    return [(endpoint, {port["name"]: port["port"] for port in part["ports"] or []})
            for part in slices if part["metadata"].get("ownerReferences", [{}])[0].get("uid") == service["uid"]
            for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"]]


class Services:
    def __init__(self):
        self.published = set()
        self.targets = {}  # a published address -> the addresses of its endpoints

    def route(self, services, slices):
        """Returns the addresses of each name."""
        names, targets = {}, {}
        for service in [service for service in services if "selector" in service["spec"]]:
            meta, spec = service["metadata"], service["spec"]
            name, ready = f"{meta['name']}.{meta['namespace']}.svc.cluster.local", ready_endpoints(meta, slices)
            if spec["clusterIP"] == "None":
                names[name] = [endpoint["addresses"][0] for endpoint, _ in ready]
                names.update({f"{endpoint['hostname']}.{name}": endpoint["addresses"]
                              for endpoint, _ in ready if "hostname" in endpoint})
                continue
            names[name] = [spec["clusterIP"]]
            for port in spec["ports"]:
                behind = [(endpoint["addresses"][0], ports[port.get("name", "")])
                          for endpoint, ports in ready if port.get("name", "") in ports]
                targets[spec["clusterIP"], port["port"]] = behind
                if spec["type"] == "NodePort":
                    targets[HOST, port["nodePort"]] = behind
        self.targets = targets
        for address in targets.keys() - self.published:
            self.listen(address)
        return names

    def listen(self, address):
        self.published.add(address)
        subprocess.run(["ip", "addr", "replace", f"{address[0]}/24", "dev", "br0"], check=True)
        publish(address, lambda: random.choice(self.targets.get(address) or [None]))
