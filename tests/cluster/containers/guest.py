"""A machine with a real kubelet and containerd, which QEMU emulates with one CPU and without KVM.

Its only network is the bridge in the test's own namespace. The stand-ins still serve the DNS and the Services.
"""

import json
import secrets
import subprocess

from tests.cluster.containers.control_plane import PORT, SERVICE_ADDRESS
from tests.cluster.containers.guest_files import SANDBOX_IMAGE, put
from tests.cluster.containers.network import HOST, publish
from tests.cluster.containers.storage import VOLUMES
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.provision import run
from tests.support.harness.wait import patiently

PACKAGES = ("qemu-system-x86", "e2fsprogs", "libseccomp2")
NAME, ADDRESS, POD_RANGE = "guest", "10.77.0.2", "10.88.0.0/24"
ROOT_DISK, EXPORT_DISK, *VOLUME_DISKS = DISKS = ("vda", "vdb", "vdc", "vdd", "vde")
DISK_GIB = 20  # The files are sparse.
# The second line saves emulated work.
KERNEL_OPTIONS = (f"console=ttyS0 quiet panic=-1 no_timer_check tsc=reliable ADDRESS={ADDRESS} "
                  "mitigations=off norandmaps highres=off init_on_alloc=0 audit=0 apparmor=0 cryptomgr.notests")
SETTINGS = {
    "hostname": NAME,
    "hosts": "127.0.0.1 localhost\n",
    "resolv.conf": "",
    "passwd": "root:x:0:0::/:\n",
    "machine-id": "1" * 32,
    "containerd.toml": f"""version = 2
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{SANDBOX_IMAGE}"
        stats_collect_period = 600
        cni.bin_dir = "/usr/bin"
        """,
    "cni/net.d/pods.conf": json.dumps({"cniVersion": "0.4.0", "name": "pods", "type": "bridge",
                                       "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": POD_RANGE}}),
    "kubelet.json": json.dumps({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "authentication": {"x509": {"clientCAFile": "/etc/ca.crt"}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"}, "tlsCertFile": "/etc/tls.pem", "tlsPrivateKeyFile": "/etc/tls.pem",
        "clusterDNS": [HOST], "clusterDomain": "cluster.local", "makeIPTablesUtilChains": False,
        # The kubelet then measures no disks and evicts no pod. It logs errors about that.
        "localStorageCapacityIsolation": False, "runtimeRequestTimeout": "10m"}),
}


def boot(files, disks, log):
    """Returns QEMU's process, whose input is the console's. The guest's network is the device tap0."""
    drives = [word for disk in disks for word in ("-drive", f"file={disk},format=raw,if=virtio,cache=unsafe")]
    with log.open("w") as console:
        return subprocess.Popen(
            ["qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-smp", "1", "-m", "3G", "-nodefaults",
             "-display", "none", "-serial", "stdio", "-no-reboot", "-kernel", files.kernel, "-initrd", files.initrd,
             "-append", KERNEL_OPTIONS, *drives, "-netdev", "tap,id=n,ifname=tap0,script=no,downscript=no",
             "-device", "virtio-net-pci,netdev=n,romfile="],
            cwd=files.directory, stdin=subprocess.PIPE, stdout=console, stderr=console, bufsize=0)


class Guest:
    def __init__(self, plane, files):
        self.plane, self.files, self.console = plane, files, plane.directory / "console.log"
        self.configure()
        self.make_disks()
        self.connect()
        self.process = boot(files, DISKS, self.console)

    def close(self):
        self.process.kill()
        self.process.communicate()

    def configure(self):
        kubeconfig, authority = json.loads(self.plane.kubeconfig.read_text()), self.plane.authority
        kubeconfig["clusters"][0]["cluster"] = {"server": f"https://{SERVICE_ADDRESS}",
                                                "certificate-authority": "/etc/ca.crt"}
        for name, content in {**SETTINGS, "kubeconfig": json.dumps(kubeconfig), "ca.crt": authority.certificate,
                              "tls.pem": authority.issue(f"/CN={NAME}", [ADDRESS]).store}.items():
            put(self.files.root / "etc" / name, content)

    def make_disks(self):
        """Like a cloud's disk, each volume is a new file system that belongs to root and has lost+found."""
        folder = self.files.directory
        run("truncate", f"--size={DISK_GIB}G", *DISKS, cwd=folder)
        for disk in VOLUME_DISKS:
            run("mkfs.ext4", "-q", folder / disk)
            (self.files.root / "volumes" / disk).mkdir(parents=True)
            self.plane.call("POST", VOLUMES, {"metadata": {"name": disk}, "spec": {
                "accessModes": ["ReadWriteOnce"], "capacity": {"storage": f"{DISK_GIB}Gi"},
                "storageClassName": "standard", "local": {"path": f"/volumes/{disk}"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [
                    {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}]}]}}}})
        run("mkfs.ext4", "-q", "-d", self.files.root, folder / ROOT_DISK)

    @staticmethod
    def connect():
        for line in ("tuntap add tap0 mode tap", "link set tap0 master br0 up", f"route add {POD_RANGE} via {ADDRESS}",
                     f"addr add {SERVICE_ADDRESS}/24 dev br0"):
            run("ip", *line.split())
        publish((SERVICE_ADDRESS, 443), lambda: ("127.0.0.1", PORT))

    def failures(self):
        has_ended = self.process.poll() is not None
        return [f"the guest has ended: {self.console.read_text(errors='replace')[-3000:]}"] if has_ended else []

    def versions(self):
        """Returns None until the kubelet has registered and is ready."""
        status = (self.plane.find(f"/api/v1/nodes/{NAME}") or {}).get("status", {})
        if not any((c["type"], c["status"]) == ("Ready", "True") for c in status.get("conditions", [])):
            return None
        return "kubelet {kubeletVersion}, {containerRuntimeVersion}, Linux {kernelVersion}".format(**status["nodeInfo"])

    def export(self, folder):
        """Returns a copy of one of the guest's folders. The console's shell writes it to a spare disk."""
        copy = self.files.directory / secrets.token_hex(4)
        # The quotes keep the echo of the command from looking like its output.
        self.process.stdin.write(f"tar cf /dev/{EXPORT_DISK} -C {folder} .; sync; echo {copy.name}''-done\n".encode())
        patiently(lambda: f"{copy.name}-done".encode() in self.console.read_bytes(), 3 * PATIENCE, 0.5,
                  f"the guest has exported {folder}")
        copy.mkdir()
        run("tar", "-C", copy, "-xmf", self.files.directory / EXPORT_DISK)
        return copy
