"""Makes the programs and container images of the guest in guest.py.

Debian's kernel, containerd, runc and network plugins are only unpacked, so the test's machine runs none of them.
"""

import hashlib
import json
import re
import shutil
import tempfile
from pathlib import Path

from tests.cluster.containers import control_plane
from tests.support.harness import provision
from tests.support.harness.go import locked
from tests.support.harness.provision import run

PACKAGES = ("containerd", "runc", "containernetworking-plugins", "busybox-static")
PROGRAMS = ("usr/bin/containerd", "usr/bin/containerd-shim-runc-v2", "usr/bin/ctr", "usr/sbin/runc",
            "usr/lib/cni/bridge", "usr/lib/cni/host-local", "usr/lib/cni/loopback")
MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "overlay", "bridge", "veth")
BACKPORTS = ("deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] "
             "http://deb.debian.org/debian trixie-backports main\n")
SANDBOX_IMAGE = "images.test/sandbox:1"
EARLY_INIT = """#!/bin/busybox sh
busybox modprobe -a {modules}
busybox mkdir /new
busybox mount -t devtmpfs dev /dev
busybox mount -t ext4 -o noinit_itable /dev/vda /new
exec busybox switch_root /new /init
"""


def put(file, content):
    """`content` is a text, or a file to copy."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content.read_bytes() if isinstance(content, Path) else content.encode())
    file.chmod(0o755)


def debian_parts():
    """Returns the folder in the cache that has the unpacked packages."""
    folder = provision.CACHE / "guest" / "+".join(PACKAGES)
    with locked(folder), tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        if not folder.exists():
            run("apt-get", "update", "-qq")
            kernel = re.search(r"linux-image-(\d\S+)",
                               run("apt-cache", "depends", "linux-image-cloud-amd64", capture=True))
            run("apt-get", "download", "-qq", kernel[0], *PACKAGES, cwd=scratch)
            parts = Path(scratch, "parts")
            for package in list(Path(scratch).glob("*.deb")):
                run("dpkg", "--extract", package, parts)
            run(parts / "bin/busybox", "depmod", "-b", parts, kernel[1])
            parts.rename(folder)
    return folder


def newest_kernel():
    """Returns the folder in the cache that has the kernel of Debian 13's backports, laid out as in debian_parts()."""
    folder = provision.CACHE / "guest" / "backports"
    with locked(folder), tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        if not folder.exists():
            put(Path(scratch, "sources.list"), BACKPORTS)
            put(Path(scratch, "status"), "")
            Path(scratch, "lists/partial").mkdir(parents=True)
            apt = [f"-oDir::{key}={scratch}/{name}" for key, name in {
                "State::Lists": "lists", "State::status": "status", "Cache": "", "Etc::SourceList": "sources.list",
                "Etc::SourceParts": "lists/partial"}.items()]
            run("apt-get", *apt, "update", "-qq", "--error-on=any")
            version = re.search(r"linux-image-(\d\S+)",
                                run("apt-cache", *apt, "depends", "linux-image-cloud-amd64", capture=True))[1]
            run("apt-get", *apt, "download", "-qq", f"linux-binary-{version}", f"linux-modules-{version}", cwd=scratch)
            for package in list(Path(scratch).glob("*.deb")):
                run("dpkg", "--extract", package, scratch)
            parts = Path(scratch, "usr")
            put(parts / f"boot/vmlinuz-{version}", parts / f"lib/modules/{version}/vmlinuz")
            put(parts / "bin/busybox", debian_parts() / "bin/busybox")
            run("xz", "--decompress", *parts.rglob("*.ko.xz"))
            run(parts / "bin/busybox", "depmod", "-b", parts, version)
            parts.rename(folder)
    return folder


def image_config(containerfile):
    """Returns what the last stage of the Containerfile says about running the image."""
    last = dict(re.findall(r"(?m)^([A-Z]+) (.*)$", containerfile.read_text().split("\nFROM scratch\n")[1]))
    return {"Entrypoint": json.loads(last["ENTRYPOINT"]), "Cmd": json.loads(last.get("CMD", "[]")),
            "User": last["USER"], "Env": last.get("ENV", "").split(), "WorkingDir": last.get("WORKDIR", "/"),
            "Volumes": {path: {} for path in json.loads(last.get("VOLUME", "[]"))}}


class BootFiles:
    """A kernel, and a root folder with busybox. `init` becomes process 1, after `modules` have been loaded."""

    def __init__(self, directory, parts, init, modules=MODULES):
        self.directory, self.root, self.initrd = directory, directory / "root", directory / "initrd.cpio"
        (self.kernel,) = parts.glob("boot/vmlinuz-*")
        for tree in ("root", "initrd"):
            put(directory / tree / "bin/busybox", parts / "bin/busybox")
        put(self.root / "init", init)
        (self.root / "proc").mkdir()
        self.pack_initrd(parts, directory / "initrd", modules)

    def add_program(self, program):
        put(self.root / "usr/bin" / program.name, program)
        # ldd fails for a static program.
        for library in re.findall(r"/(\S+)", run("sh", "-c", 'ldd "$0" 2>/dev/null || :', program, capture=True)):
            put(self.root / library, Path("/", library))

    def pack_initrd(self, parts, tree, modules):
        (index,) = parts.glob("lib/modules/*/modules.dep")
        lines = re.findall(rf"(?m)^\S+/(?:{'|'.join(modules)})\.ko:.*\n", index.read_text())
        for name in re.findall(r"\S+\.ko", "".join(lines)):
            put(tree / index.parent.relative_to(parts) / name, index.parent / name)
        put(tree / index.relative_to(parts), index)
        put(tree / "init", EARLY_INIT.format(modules=" ".join(modules)))
        run("sh", "-c", 'find . | bin/busybox cpio -o -H newc >"$0"', self.initrd, cwd=tree)


class GuestFiles(BootFiles):
    """It may download packages, so make it before the test leaves the machine's network."""

    def __init__(self, directory):
        parts = debian_parts()
        super().__init__(directory, parts, Path(__file__).with_name("guest_init.sh"))
        kubelet = shutil.which("kubelet") or provision.conda("kubernetes", *control_plane.PACKAGES) / "kubelet"
        for program in (*(parts / name for name in PROGRAMS), kubelet, *map(shutil.which, ("mount", "umount"))):
            self.add_program(Path(program))
        put(directory / "sandbox/bin/busybox", parts / "bin/busybox")
        (self.root / "images").mkdir()
        self.add_image(SANDBOX_IMAGE, directory / "sandbox", {"Entrypoint": ["/bin/busybox", "sleep", "86400"]})

    def add_image(self, name, tree, config):
        """Writes an archive as `docker save` does. It is not compressed, which saves emulated work."""
        with tempfile.TemporaryDirectory(dir=self.directory) as scratch:
            layer = Path(scratch, "layer.tar")
            run("tar", "--numeric-owner", "-C", tree, "-cf", layer, ".")
            digest = hashlib.sha256(layer.read_bytes()).hexdigest()
            put(layer.with_name("config.json"), json.dumps({
                "architecture": "amd64", "os": "linux", "config": config,
                "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}))
            put(layer.with_name("manifest.json"),
                json.dumps([{"Config": "config.json", "RepoTags": [name], "Layers": [layer.name]}]))
            run("tar", "-C", scratch, "-cf", self.root / "images" / digest, "manifest.json", "config.json", layer.name)
