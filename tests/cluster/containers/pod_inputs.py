"""What a pod takes from other objects: its variables and its volumes."""

import base64
import os
import re
import tempfile
from pathlib import Path

from tests.cluster.containers.network import HOST


class Unavailable(Exception):
    """An object, a key or a volume is missing, so the pod must wait."""


def expand(text, variables):
    return re.sub(r"\$\$|\$\(([^)]+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


def write_atomically(path, files, group):
    """As the kubelet does, it switches all files at once by the link `..data`. files: name -> (bytes, mode)"""
    path.mkdir(parents=True, exist_ok=True)
    version = Path(tempfile.mkdtemp(prefix="..", dir=path))
    version.chmod(0o755)
    for name, (data, mode) in files.items():
        file = version / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(data)
        os.chown(file, 0, group or 0)
        file.chmod(mode if group is None else mode | 0o440)
    (path / "..next").symlink_to(version.name)
    (path / "..next").replace(path / "..data")
    wanted, present = set(os.listdir(version)), {name for name in os.listdir(path) if not name.startswith("..")}
    for name in wanted - present:
        (path / name).symlink_to(Path("..data", name))
    for name in present - wanted:
        (path / name).unlink()


class Inputs:
    def __init__(self, pod):
        self.pod, self.kubelet = pod, pod.kubelet
        self.group = pod.spec["securityContext"].get("fsGroup")
        self.written = {}  # for each volume, its files

    def data(self, kind, source):
        """Returns the bytes of each key of a `secret` or `configMap`."""
        name = source.get("secretName") or source["name"]
        path = f"{self.pod.namespace}/{kind.lower()}s/{name}"
        if (model := self.kubelet.plane.find(path)) is None and not source.get("optional"):
            raise Unavailable(f'{kind.lower()} "{name}" not found')
        decode = base64.b64decode if kind == "secret" else str.encode
        return {key: decode(value) for key, value in (model or {}).get("data", {}).items()}

    def values(self, kind, source, keys):
        data = self.data(kind, source)
        if (missing := set(keys) - data.keys()) and not source.get("optional"):
            raise Unavailable(f"couldn't find key {min(missing)} in {kind} {source}")
        return {key: value for key, value in data.items() if key in keys or not keys}

    def field(self, path):
        if found := re.fullmatch(r"metadata\.(\w+)\['(.*)'\]", path):
            return self.pod.model["metadata"].get(found[1], {}).get(found[2], "")
        part, name = path.split(".")
        status = {"hostIP": HOST, "podIP": self.pod.address, "podIPs": self.pod.address}
        return {**self.pod.model, "status": status}[part][name]

    def variables(self, container):
        variables = {}
        for entry in container.get("envFrom", []):
            kind = "secret" if "secretRef" in entry else "configMap"
            variables.update({entry.get("prefix", "") + key: value.decode()
                              for key, value in self.data(kind, entry[f"{kind}Ref"]).items()})
        for entry in container.get("env", []):
            ((kind, source),) = entry.get("valueFrom", {"value": entry.get("value", "")}).items()
            if kind == "value":
                variables[entry["name"]] = expand(source, variables)
            elif kind == "fieldRef":
                variables[entry["name"]] = self.field(source["fieldPath"])
            elif found := self.values(kind.removesuffix("KeyRef"), source, [source["key"]]):
                variables[entry["name"]] = found[source["key"]].decode()
        return variables

    def files(self, kind, source, mode):
        items = source.get("items", [])
        if kind == "projected":
            return {name: file for part in source["sources"] for inner in part
                    for name, file in self.files(inner, part[inner], mode).items()}
        if kind == "downwardAPI":
            return {item["path"]: (self.field(item["fieldRef"]["fieldPath"]).encode(), mode) for item in items}
        if kind not in ("secret", "configMap"):
            raise NotImplementedError(f"the stand-in for the kubelet has no volume of the kind {kind}")
        data = self.values(kind, source, [item["key"] for item in items])
        return {item["path"]: (data[item["key"]], item.get("mode", mode))
                for item in items or [{"key": key, "path": key} for key in data] if item["key"] in data}

    def prepare_claim(self, name):
        """The volume belongs to root and to the pod's fsGroup."""
        claim = self.kubelet.plane.find(f"{self.pod.namespace}/persistentvolumeclaims/{name}")
        volume = claim and claim["spec"].get("volumeName")
        if not volume or volume in self.kubelet.storage.lost:
            raise Unavailable(f"the volume of the claim {name} cannot be attached")
        path = self.kubelet.storage.path(volume)
        (path / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        if self.group is not None:
            os.chown(path, 0, self.group)
            path.chmod(0o2775)
        return path

    def prepare(self, volume):
        """Makes or refreshes the volume, and returns its directory."""
        (kind,), name = volume.keys() - {"name"}, volume["name"]
        path = self.pod.directory / "volumes" / name
        if kind == "persistentVolumeClaim":
            return self.prepare_claim(volume[kind]["claimName"])
        if kind == "emptyDir" or name.startswith("kube-api-access-"):  # No pod can reach the API server.
            path.mkdir(parents=True, exist_ok=True)
            path.chmod(0o777)
        elif (files := self.files(kind, volume[kind], volume[kind].get("defaultMode"))) != self.written.get(name):
            write_atomically(path, files, self.group)
            self.written[name] = files
        return path
