"""Stands in for a cloud's storage driver. A volume is a tmpfs of its size, and belongs to one zone.

The default storage class `standard` can grow its volumes, and the class `fixed` cannot.
"""

import os
import re
import shutil
import subprocess
import threading

DRIVER = "disks.example.test"
ZONE = "topology.kubernetes.io/zone"
VOLUMES = "/api/v1/persistentvolumes"
UNITS = {"": 1, "m": 1e-3, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30, "Ti": 2**40}


def bytes_of(quantity):
    number, unit = re.fullmatch(r"([\d.]+)(\D*)", quantity).groups()
    return int(float(number) * UNITS[unit])


class Storage:
    def __init__(self, plane, directory, zones):
        """zones: machine -> zone"""
        self.plane, self.directory, self.zones = plane, directory, zones
        self.lost = set()  # the names of volumes that cannot be mounted
        self.grows_volumes = True
        self.sizes, self.mounted, self.lock = {}, set(), threading.Lock()
        for name in ("standard", "fixed"):
            is_default = name == "standard"
            plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
                "metadata": {"name": name,
                             "annotations": {"storageclass.kubernetes.io/is-default-class": str(is_default).lower()}},
                "provisioner": DRIVER, "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": is_default})

    def path(self, volume):
        return self.directory / volume

    def mount(self, path):
        """Gives a new volume its size. If a test has mounted or filled the directory, it stays as it is."""
        with self.lock:
            if path.name in self.sizes and not os.path.ismount(path) and os.listdir(path) == ["lost+found"]:
                found = path.stat()
                options = f"size={self.sizes[path.name]},gid={found.st_gid},mode={found.st_mode & 0o7777:o}"
                subprocess.run(["mount", "-t", "tmpfs", "-o", options, "volume", path], check=True)
                (path / "lost+found").mkdir(0o700)
                self.mounted.add(path.name)

    def unmount(self, volume):
        with self.lock:
            if volume in self.mounted:
                self.mounted.remove(volume)
                subprocess.run(["umount", "--lazy", self.path(volume)], check=True)

    def resize(self, volume, size):
        with self.lock:
            self.sizes[volume] = bytes_of(size)
            if volume in self.mounted:
                subprocess.run(["mount", "-o", f"remount,size={self.sizes[volume]}", self.path(volume)], check=True)

    def close(self):
        for volume in list(self.mounted):
            self.unmount(volume)

    def erase(self, volume):
        self.unmount(volume)
        if self.path(volume).exists():
            shutil.rmtree(self.path(volume))

    def serve(self, claims, volumes):
        """The objects may be old, so each step can be repeated."""
        by_name = {volume["metadata"]["name"]: volume for volume in volumes}
        for claim in claims:
            meta, size = claim["metadata"], claim["spec"]["resources"]["requests"]["storage"]
            machine = meta.get("annotations", {}).get("volume.kubernetes.io/selected-node")
            if claim["status"]["phase"] == "Pending" and machine and f"pvc-{meta['uid']}" not in by_name:
                self.provision(claim, size, self.zones[machine])
            elif self.grows_volumes and claim["status"].get("capacity", {}).get("storage", size) != size:
                self.grow(claim, size)
        for name, volume in by_name.items():
            if (volume["status"]["phase"], volume["spec"]["persistentVolumeReclaimPolicy"]) == ("Released", "Delete"):
                self.erase(name)
                self.plane.call("DELETE", f"{VOLUMES}/{name}", tolerate=[404])

    def provision(self, claim, size, zone):
        name = f"pvc-{claim['metadata']['uid']}"
        self.sizes.setdefault(name, bytes_of(size))
        self.plane.call("POST", VOLUMES, tolerate=[409], body={
            "metadata": {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}},
            "spec": {"accessModes": claim["spec"]["accessModes"], "capacity": {"storage": size},
                     "storageClassName": claim["spec"]["storageClassName"], "persistentVolumeReclaimPolicy": "Delete",
                     "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
                     "hostPath": {"path": str(self.path(name))},
                     "nodeAffinity": {"required": {"nodeSelectorTerms": [
                         {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [zone]}]}]}}}})

    def grow(self, claim, size):
        meta, capacity = claim["metadata"], {"capacity": {"storage": size}}
        self.resize(claim["spec"]["volumeName"], size)
        self.plane.call("PATCH", f"{VOLUMES}/{claim['spec']['volumeName']}", {"spec": capacity}, tolerate=[404])
        self.plane.call("PATCH", f"/api/v1/namespaces/{meta['namespace']}/persistentvolumeclaims/{meta['name']}/status",
                        {"metadata": {"resourceVersion": meta["resourceVersion"]}, "status": capacity},
                        tolerate=[404, 409])
