"""Each way to install fluxmq gives a node that runs as a user other than root, and serves a record.

The packages are installed in a copy-on-write view of this machine, which leaves the machine unchanged.
"""

import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

import pytest

from tests.support.harness.broker import free_ports
from tests.support.harness.provision import ROOT
from tests.support.harness.wait import patiently

CREATE_USER = ("systemd-sysusers /usr/local/lib/sysusers.d/fluxmq.conf && install -d -o fluxmq /var/lib/fluxmq && "
               "install -D -g fluxmq -m 0640 /usr/local/share/fluxmq/server.properties /etc/fluxmq/server.properties")
# For each method: the commands that install it, and the path of the binary. The .deb finds the group without its user.
METHODS = {
    "deb": ("groupadd --system fluxmq && dpkg -i /packages/*.deb", "/usr/bin/fluxmq"),
    # Debian's rpm database is empty, so test_what_the_packages_declare checks the dependencies.
    "rpm": ("rpm -i --nodeps /packages/*.rpm", "/usr/bin/fluxmq"),
    "tarball": (f"tar -xzf /packages/*.tar.gz -C /usr/local --strip-components=1 && {CREATE_USER}",
                "/usr/local/bin/fluxmq"),
    "wheel": (f"{sys.executable} -m venv /opt/venv && /opt/venv/bin/pip install -q --no-index /packages/*.whl",
              "/opt/venv/bin/fluxmq"),
}
REMOVALS = {"deb": "dpkg -r fluxmq", "rpm": "rpm -e fluxmq"}
APT_PROGRAMS = r"apt(-.*)?|dpkg(-.*)?"


def output(*command, **options):
    return subprocess.check_output(command, text=True, **options)


def as_user(name):
    return ["setpriv", "--reuid", name, "--regid", "nogroup" if name == "nobody" else name, "--clear-groups"]


def packages_for(processor):
    folder = Path(output("./dev", "package", processor).split()[-1]).parent
    output("sha256sum", "--check", "SHA256SUMS", cwd=folder)
    return folder


def overlay_of_this_machine(directory):
    root, changes = directory / "root", directory / "changes"
    for folder in (root, changes):
        folder.mkdir()
    output("mount", "-t", "tmpfs", "none", changes)
    for name in ("upper", "work"):
        (changes / name).mkdir()
    output("mount", "-t", "overlay", "none", "-o", f"lowerdir=/,upperdir={changes}/upper,workdir={changes}/work", root)
    for name in ("proc", "sys", "dev"):
        output("mount", "--rbind", f"/{name}", root / name)
    output("mount", "-t", "tmpfs", "none", f"{root}{ROOT}")  # Nothing may come from the checkout.
    return root


def serves_a_record(binary, *configuration):
    """`binary` is a list of command words."""
    (port,) = free_ports(1)
    bootstrap = ["-b", f"127.0.0.1:{port}"]
    with subprocess.Popen([*binary, "server", *configuration, "--host", "127.0.0.1", "--port", str(port)]) as node:
        try:
            patiently(lambda: subprocess.call([*binary, "topic", "create", "t", "--if-not-exists", *bootstrap]) == 0,
                      pause=0.2, what="a new topic")
            assert Path(f"/proc/{node.pid}").stat().st_uid != 0
            output(*binary, "produce", "t", *bootstrap, input="hello\n")
            assert output(*binary, "consume", "t", "--from-beginning", "--until-end", *bootstrap) == "hello\n"
        finally:
            node.terminate()
    assert node.returncode == 0


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.namespaces("mount")
@pytest.mark.packages("python3-venv", *([] if shutil.which("systemd-sysusers") else ["systemd-standalone-sysusers"]))
def test_each_package_serves_a_record(tmp_path):
    packages = packages_for(platform.machine())
    for method, (install, binary) in METHODS.items():
        (tmp_path / method).mkdir()
        root = overlay_of_this_machine(tmp_path / method)
        shutil.copytree(packages, root / "packages")
        output("chroot", root, "sh", "-c", install)
        if method == "wheel":
            serves_a_record(["chroot", root, *as_user("nobody"), binary], "--data-dir", "/tmp/wheel-data")
            continue
        unit = (root / Path(binary).parents[1].relative_to("/") / "lib/systemd/system/fluxmq.service").read_text()
        assert f"ExecStart={binary} server --config /etc/fluxmq/server.properties" in unit
        serves_a_record(["chroot", root, *as_user("fluxmq"), binary], "--config", "/etc/fluxmq/server.properties")
        if method in REMOVALS:
            output("chroot", root, "sh", "-c", REMOVALS[method])
            assert not Path(f"{root}{binary}").exists() and (root / "var/lib/fluxmq/data/t-0").exists()


@pytest.mark.slow
@pytest.mark.parametrize("processor", ["amd64", "arm64"])
def test_what_the_packages_declare(tmp_path, processor):
    machine, elf_name = {"amd64": ("x86_64", "X86-64"), "arm64": ("aarch64", "AArch64")}[processor]
    folder = packages_for(processor)
    deb, rpm, tarball, wheel, listing = (next(folder.glob(pattern)) for pattern in (
        f"*_{processor}.deb", f"*.{machine}.rpm", f"*-{machine}.tar.gz", f"*-manylinux_2_28_{machine}.whl", "*.txt"))
    assert output("dpkg-deb", "--field", deb, "Architecture", "Depends").splitlines() == [
        f"Architecture: {processor}", "Depends: passwd, libc6 (>= 2.28)"]
    assert output("rpm", "-qp", "--queryformat=%{ARCH}", rpm) == machine
    assert max(map(int, re.findall(r"GLIBC_2\.(\d+)", output("rpm", "-qp", "--requires", rpm)))) == 28
    assert re.search(r"(?m)^libssl\.a +static +libssl-dev +3\.5\.", listing.read_text())
    assert re.search(r"(?m)^bundled\(openssl\) = 3\.5\.\d+$", output("rpm", "-qp", "--provides", rpm))
    output("dpkg-deb", "--extract", deb, tmp_path / "deb")
    output("tar", "-xf", tarball, "--strip-components=1", "--one-top-level=tarball", cwd=tmp_path)
    output("sh", "-c", 'rpm2archive -n - <"$0" | tar -x --one-top-level=rpm', rpm, cwd=tmp_path)
    zipfile.ZipFile(wheel).extractall(tmp_path / "wheel")
    binaries = [*tmp_path.glob("*/usr/bin/fluxmq"), tmp_path / "tarball/bin/fluxmq", *tmp_path.glob("*/*/scripts/*")]
    assert len(binaries) == 4 and len({binary.read_bytes() for binary in binaries}) == 1
    assert elf_name in output("readelf", "--file-header", binaries[0])
    assert list(tmp_path.glob("wheel/*.dist-info/licenses/libraft-dev"))
    components = list(tmp_path.rglob("fluxmq.cdx.json"))
    assert len(components) == 4 and len({file.read_bytes() for file in components}) == 1


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.namespaces("mount")
@pytest.mark.packages("python3-venv")
def test_a_rebuild_is_an_upgrade(tmp_path):
    root = overlay_of_this_machine(tmp_path)
    for name in ("old", "new"):
        shutil.copytree(packages_for(platform.machine()), root / name)
    for name in ("old", "new"):
        said = output("chroot", root, "sh", "-ec", f"apt-get install -y --no-install-recommends /{name}/*.deb; "
                      f"rpm -U --nodeps /{name}/*.rpm; {sys.executable} -m venv /opt/venv; "
                      f"/opt/venv/bin/pip install --upgrade --no-index -f /old -f /{name} fluxmq")
    assert "1 upgraded, 0 newly installed" in said and "Successfully uninstalled fluxmq" in said


@pytest.mark.root
def test_root_is_warned_in_the_directory_of_another_user(broker):
    assert broker.stop() == 0 and "chown" not in broker.log_since_start()
    shutil.chown(broker.log_dirs[0], "nobody")
    assert "chown -R" in output(broker.binary, "repair", "--yes", broker.log_dirs[0], stderr=subprocess.STDOUT)
    assert "chown -R" in broker.start().log_since_start()


def path_without(pattern, directory):
    """Returns a folder with the programs of /usr/bin, except those that match."""
    folder = directory / "bin"
    folder.mkdir()
    for program in Path("/usr/bin").iterdir():
        if not re.fullmatch(pattern, program.name):
            (folder / program.name).symlink_to(program)
    return str(folder)


def test_a_system_without_apt_is_told_what_it_lacks(tmp_path):
    for module in Path(output("pkg-config", "--variable=pcfiledir", "libuv").strip()).glob("*.pc"):
        if module.stem != "liburing":
            shutil.copy(module, tmp_path)
    environment = {"PATH": path_without(f"{APT_PROGRAMS}|ninja|kcat", tmp_path), "HOME": tmp_path,
                   "PKG_CONFIG_LIBDIR": f"{tmp_path}:/usr/share/pkgconfig"}
    done = subprocess.run(["./dev", "up"], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert re.findall(r"(?m)^  the \w+ ([\w-]+)", done.stderr) == ["ninja", "liburing", "kcat"], done.stderr


@pytest.mark.parametrize("for_image", [False, True], ids=["plain", "image"])
def test_only_an_image_needs_the_download_of_openssl(tmp_path, for_image):
    """In this copy of the script, both fetching OpenSSL and finding it on the system fail."""
    stubs = ("install() { :; }; libraft() { :; }; jsoncons() { :; }; fetch_openssl() { false; }\n"
             "system_has_openssl() { false; }; cmake() { :; }\n")
    (tmp_path / "dev").write_text((ROOT / "dev").read_text().replace("# ---- dispatch ----\n", stubs))
    recipe = (ROOT / "broker/packaging/container/Containerfile").read_text()
    prefix = re.search(r"RUN binary=\$\((.*)\./dev build", recipe)[1] if for_image else ""
    done = subprocess.run(["bash", "-c", f"{prefix}bash dev build {platform.machine()}"], cwd=tmp_path, text=True,
                          env={**os.environ, "FLUXMQ_CACHE": str(tmp_path)}, capture_output=True, check=False)
    assert (done.returncode, "could not fetch OpenSSL 3.5" in done.stderr) == (int(for_image), True), done.stderr


@pytest.mark.slow
@pytest.mark.root
def test_a_clone_builds_and_runs_without_apt_or_root():
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        home = Path(name)
        output("git", "clone", "-q", ROOT.as_uri(), home / "flux mq")
        environment = {**os.environ, "PATH": path_without(APT_PROGRAMS, home), "HOME": name, "TMPDIR": name,
                       "FLUXMQ_CACHE": f"{name}/cache"}
        output("chown", "-hR", "nobody", home)
        dev = [*as_user("nobody"), home / "flux mq/dev"]
        try:
            said = output(*dev, "up", "--detach", env=environment, stderr=subprocess.STDOUT)
        finally:
            output(*dev, "down", env=environment)
        assert "wrote 1000 records" in said
        assert len(re.findall(r"(?m)^dev: building release, step \d+ of \d+$", said)) > 1
