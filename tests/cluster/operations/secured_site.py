"""A cluster with TLS, SCRAM and ACLs, and the commands of its four users."""

import json
import secrets
import subprocess

from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check
from tests.support.harness.cluster import SECRET
from tests.support.harness.wait import patiently

MECHANISM = "SCRAM-SHA-512"
PATIENCE = 180


class SecuredSite:
    def __init__(self, binary, cluster, directory):
        self.binary, self.cluster, self.directory = binary, cluster, directory
        self.authority = Authority(directory)
        self.identity = self.authority.issue("/CN=node", hosts=["127.0.0.1"])
        self.passwords = {user: secrets.token_hex(12) for user in ("admin", "operator", "shop", "billing")}
        for user in self.passwords:
            settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM,
                        "sasl.jaas.config": self.login(user), **self.authority.properties()}
            (directory / user).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.cluster_id = subprocess.check_output([binary, "format", "--random-uuid"], text=True).strip()

    def login(self, user):
        return ("org.apache.kafka.common.security.scram.ScramLoginModule required "
                f'username="{user}" password="{self.passwords[user]}";')

    def start_node(self, i, rack):
        node = self.cluster.nodes[i]
        node.properties = {
            **self.cluster.properties, **self.identity.properties(), "node.id": i, "broker.rack": rack,
            "cluster.secret": SECRET, "group.initial.rebalance.delay.ms": 0,
            "listeners": f"CLIENT://{node.bootstrap},CONTROLLER://{node.host}:{node.controller_port}",
            "advertised.listeners": f"CLIENT://{node.bootstrap}", "inter.broker.listener.name": "CLIENT",
            "listener.security.protocol.map": "CLIENT:SASL_SSL,CONTROLLER:SSL",
            "sasl.enabled.mechanisms": MECHANISM, "sasl.mechanism.inter.broker.protocol": MECHANISM,
            "listener.name.client.scram-sha-512.sasl.jaas.config": self.login("admin"),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin"}
        node.write_config()
        subprocess.run([node.binary, "format", "--config", node.config, "--cluster-id", self.cluster_id, "--add-scram",
                        f"{MECHANISM}=[name=admin,password={self.passwords['admin']}]"],
                       check=True, stdout=subprocess.DEVNULL)
        node.start(wait=False)

    def words(self, user, command, bootstrap=None):
        return [self.binary, *command.split(), "--bootstrap", bootstrap or self.cluster.bootstrap,
                "--command-config", self.directory / user]

    def attempt(self, user, command, text="", bootstrap=None):
        return subprocess.run(self.words(user, command, bootstrap), input=text, capture_output=True, text=True,
                              timeout=PATIENCE, check=False)

    def run(self, user, command, text=""):
        done = self.attempt(user, command, text)
        assert check(done.returncode == 0, f"{user}: fluxmq {command}", done.stdout[-2000:] + done.stderr)
        return done.stdout

    def wait_well(self, nodes):
        def well():
            """every running node says that all is well"""
            return all(done.returncode == 0 and f"nodes: {nodes} of {nodes} serve" in done.stdout
                       for i in self.cluster.running()
                       for done in [self.attempt("admin", "status", bootstrap=self.cluster.nodes[i].bootstrap)])
        patiently(well, PATIENCE, pause=0.2)

    def wait_everywhere(self, user, command):
        """A new user or ACL takes a moment to reach every node."""
        def allowed():
            """every node allows the command"""
            return all(self.attempt(user, command, bootstrap=self.cluster.nodes[i].bootstrap).returncode == 0
                       for i in self.cluster.running())
        patiently(allowed, PATIENCE, pause=0.1)

    def nodes(self):
        return {n["node"]: n for n in json.loads(self.run("operator", "node list --json"))["nodes"]}
