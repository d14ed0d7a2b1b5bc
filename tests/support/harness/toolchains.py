"""Builds or installs each client program into a cache directory and says how to start it.

Versions are pinned (requirements.txt, package-lock.json, go.sum, pom.xml). A directory of the cache
is named by a hash of what went into it and is complete once it holds `.done`; then nothing is
fetched again. A lock beside each directory lets several tests ask for it at once.
"""
import fcntl
import glob
import hashlib
import os
import shutil
import subprocess
import sys

HERE = os.path.abspath(os.path.join(os.path.dirname(__file__), "../../cluster/clients"))
INSTALL_SECONDS_MAX = 600
# A test's JVM lives for seconds, so most of its CPU time goes into loading and compiling classes.
SHORT_LIVED_JVM = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-XX:MetaspaceSize=128m",
                   "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"]
# Without these, the JVM writes warnings about Kafka's libraries among a tool's output.
QUIET_JVM = ["--sun-misc-unsafe-memory-access=allow", "--enable-native-access=ALL-UNNAMED"]


class Missing(Exception):
    """The toolchain of a client cannot be had; says why."""


def need(*tools):
    for tool in tools:
        if not shutil.which(tool):
            raise Missing(f"{tool} is not installed")


def run(argv, **options):
    try:
        done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=INSTALL_SECONDS_MAX, stdin=subprocess.DEVNULL, **options)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Missing(f"{argv[0]}: {error}") from error
    if done.returncode:
        raise Missing(f"`{' '.join(argv)}` failed:\n{done.stdout[-2000:]}")
    return done.stdout


class Cache:
    def __init__(self, root=None):
        self.root = root or os.path.join(
            os.environ.get("FLUXMQ_CACHE") or os.path.expanduser("~/.cache/fluxmq"), "clients")

    def directory(self, name, files, build, *salt):
        """The directory for what `build(directory)` makes of `files` (and words of `salt`)."""
        digest = hashlib.sha256(repr(salt).encode())
        for path in files:
            with open(os.path.join(HERE, path), "rb") as f:
                digest.update(f.read())
        directory = os.path.join(self.root, f"{name}-{digest.hexdigest()[:12]}")
        done = os.path.join(directory, ".done")
        if not os.path.exists(done):
            os.makedirs(self.root, exist_ok=True)
            with open(directory + ".lock", "w") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                if not os.path.exists(done):  # The lock's previous holder may have built it.
                    shutil.rmtree(directory, ignore_errors=True)
                    os.makedirs(directory)
                    build(directory)
                    open(done, "w").close()
        return directory


def librdkafka(cache):
    need("cc", "pkg-config", "kcat")
    source = "c/client.c"
    versions = run(["pkg-config", "--modversion", "rdkafka", "jansson"])
    flags = run(["pkg-config", "--cflags", "--libs", "rdkafka", "jansson"]).split()

    def build(directory):
        run(["cc", "-std=gnu2x", "-O2", "-Wall", "-Wextra", "-o", f"{directory}/client",
             os.path.join(HERE, source), *flags])

    return [cache.directory("librdkafka", [source], build, versions) + "/client"]


def maven_jars(cache, name, pom, *options):
    """The directory with the dependencies of a pom.xml. `name` must differ if the options do."""
    need("java", "javac", "mvn")

    def fetch(directory):
        run(["mvn", "-q", "-B", "-f", os.path.join(HERE, pom), *options, f"-DoutputDirectory={directory}",
             "-DincludeScope=runtime",
             "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"])

    return cache.directory(name, [pom], fetch)


def java_jars(cache, version):
    return maven_jars(cache, f"java-{version}-jars", "java/pom.xml", f"-Dkafka.version={version}")


def java(version):
    def prepare(cache):
        sources = ["java/Client.java", "java/Member.java", "java/Transactions.java", "java/Security.java",
                   "java/Shares.java"]
        jars = java_jars(cache, version)

        def build(directory):
            run(["javac", "-Xlint:all,-classfile", "-Werror", "-cp", f"{jars}/*", "-d", directory,
                 *(os.path.join(HERE, source) for source in sources)])

        classes = cache.directory(f"java-{version}", [*sources, "java/pom.xml"], build)
        return ["java", "-Xmx256m", *SHORT_LIVED_JVM, "-cp", f"{classes}:{jars}/*", "Client"]
    return prepare


def go_program(cache, source=None):
    """Builds the matrix's client, or the program or test in the file `source` with the same libraries."""
    need("go")
    version = run(["go", "version"], cwd="/")
    sources = [source] if source else sorted(glob.glob("go/*.go", root_dir=HERE))
    files = [*sources, "go/go.mod", "go/go.sum"]
    verb = ["test", "-c", "-vet=off"] if source and source.endswith("_test.go") else ["build"]

    def build(directory):
        run(["go", *verb, "-ldflags=-w", "-o", f"{directory}/client", source or "."],
            cwd=os.path.join(HERE, "go"),
            env={**os.environ, "GOFLAGS": "-mod=readonly -buildvcs=false", "GOTOOLCHAIN": "local"})

    return cache.directory("go", files, build, version) + "/client"


def go(library):
    return lambda cache: [go_program(cache), library]


def kcat(_):
    need("kcat")
    return [sys.executable, os.path.join(HERE, "python/kcat_client.py")]


def python_packages(cache, pins="python/requirements.txt"):
    def build(directory):
        run([sys.executable, "-m", "venv", directory])
        run([f"{directory}/bin/pip", "install", "--no-input", "--quiet",
             "--requirement", os.path.join(HERE, pins)])

    return cache.directory("python", [pins], build, sys.version)


def python(program):
    def prepare(cache):
        return [f"{python_packages(cache)}/bin/python", os.path.join(HERE, "python", program)]
    return prepare


def newest_librdkafka(cache):
    """The shared library that comes with confluent-kafka: a distribution's is years older."""
    pattern = "lib/python*/site-packages/confluent_kafka.libs/librdkafka*.so*"
    found = glob.glob(os.path.join(python_packages(cache), pattern))
    if not found:
        raise Missing("confluent-kafka comes without librdkafka")
    return found[0]


def kafkajs(cache):
    need("node", "npm")
    pins = ["node/package.json", "node/package-lock.json"]

    def build(directory):
        for path in pins:
            shutil.copy(os.path.join(HERE, path), directory)
        run(["npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"],
            cwd=directory)

    modules = cache.directory("kafkajs", pins, build) + "/node_modules"
    return ["env", f"NODE_PATH={modules}", "node", os.path.join(HERE, "node/client.js")]


CLIENTS = {
    "librdkafka": librdkafka,
    "java-4.1.1": java("4.1.1"),
    "java-4.4.0": java("4.4.0"),
    "franz-go": go("franz-go"),
    "kafka-go": go("kafka-go"),
    "sarama": go("sarama"),
    "confluent-kafka": python("confluent_client.py"),
    "kafka-python": python("kafka_python_client.py"),
    "aiokafka": python("aiokafka_client.py"),
    "kafkajs": kafkajs,
}
QUICK_CLIENTS = ("librdkafka", "confluent-kafka", "aiokafka")  # These need no JDK, Go or Node.js.


def install(names, clients=CLIENTS):
    """Returns the command of each client that can be had, and for each other one the reason."""
    cache, ready, missing = Cache(), {}, {}
    for name in names:
        try:
            ready[name] = clients[name](cache)
        except Missing as error:
            missing[name] = str(error)
    return ready, missing


def install_all():
    """Installs every client of the matrix. Raises Missing, which names all that cannot be had."""
    _, missing = install(CLIENTS)
    if missing:
        raise Missing("\n".join(f"{name}: {why}" for name, why in missing.items()))
