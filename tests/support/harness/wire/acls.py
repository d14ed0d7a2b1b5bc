"""A broker with an authorizer and users who log in with SASL/PLAIN, for fluxmq and Apache Kafka alike.

The broker's PLAINTEXT listener is the administrator's, because User:ANONYMOUS is the super user.
"""

from collections import namedtuple

from tests.support.harness import broker as brokers
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.schema import call

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
PASSWORD = "test-password"

RESOURCES = {"Any": 1, "Topic": 2, "Group": 3, "Cluster": 4, "TransactionalId": 5, "DelegationToken": 6, "User": 7}
PATTERNS = {"Any": 1, "Match": 2, "Literal": 3, "Prefixed": 4}
OPERATIONS = {"Any": 1, "All": 2, "Read": 3, "Write": 4, "Create": 5, "Delete": 6, "Alter": 7, "Describe": 8,
              "ClusterAction": 9, "DescribeConfigs": 10, "AlterConfigs": 11, "IdempotentWrite": 12}
PERMISSIONS = {"Any": 1, "Deny": 2, "Allow": 3}
TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, UNKNOWN_TOPIC_ID = 29, 30, 31, 100


class Acl(namedtuple("Acl", "user operation resource name pattern permission host",
                     defaults=("kafka-cluster", "Literal", "Allow", "*"))):
    """An ACL, or a filter in which None and "Any" match everything. The user may also be "Group:NAME"."""

    def principal(self):
        return self.user if self.user.startswith("Group:") else "User:" + self.user

    def creation(self):
        return {"ResourceType": RESOURCES[self.resource], "ResourceName": self.name,
                "ResourcePatternType": PATTERNS[self.pattern], "Principal": self.principal(), "Host": self.host,
                "Operation": OPERATIONS[self.operation], "PermissionType": PERMISSIONS[self.permission]}

    def filter(self):
        return {"ResourceTypeFilter": RESOURCES[self.resource], "ResourceNameFilter": self.name,
                "PatternTypeFilter": PATTERNS[self.pattern], "PrincipalFilter": self.user and self.principal(),
                "HostFilter": self.host, "Operation": OPERATIONS[self.operation],
                "PermissionType": PERMISSIONS[self.permission]}


EVERY_ACL = Acl(None, "Any", "Any", None, "Any", "Any", None)


def count_acls(conn, acl_filter=EVERY_ACL):
    response = call(conn, "DescribeAcls", 3, acl_filter.filter())
    if response["ErrorCode"]:
        raise wire.KafkaError(response["ErrorCode"], "DescribeAcls")
    return sum(len(resource["Acls"]) for resource in response["Resources"])


def create_acls(conn, acls):
    """Returns when the connection's node enforces them. Kafka does so a moment after its response."""
    for result in call(conn, "CreateAcls", 3, {"Creations": [acl.creation() for acl in acls]})["Results"]:
        if result["ErrorCode"]:
            raise wire.KafkaError(result["ErrorCode"], f"CreateAcls: {result['ErrorMessage']}")
    patiently(lambda: count_acls(conn, acls[-1]), pause=0.02, what="the ACL is visible")


def delete_acls(conn, filters):
    """-> the result of each filter"""
    return call(conn, "DeleteAcls", 3, {"Filters": [f.filter() for f in filters]})["FilterResults"]


def security_properties(users):
    """For a node that has a listener named USERS."""
    accounts = " ".join(f'user_{user}="{PASSWORD}"' for user in users)
    return {
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "listener.name.users.sasl.enabled.mechanisms": "PLAIN",
        "listener.name.users.plain.sasl.jaas.config":
            f"org.apache.kafka.common.security.plain.PlainLoginModule required {accounts};",
        "authorizer.class.name": AUTHORIZER,
        "super.users": "User:ANONYMOUS",
    }


def log_in(host, port, user):
    conn = wire.Connection(host, port, client_id=user)
    for api, version, request in [("SaslHandshake", 1, {"Mechanism": "PLAIN"}),
                                  ("SaslAuthenticate", 2, {"AuthBytes": f"\0{user}\0{PASSWORD}".encode()})]:
        if error := call(conn, api, version, request)["ErrorCode"]:
            raise wire.KafkaError(error, api)
    return conn


class SecuredBroker(brokers.Broker):
    def __init__(self, users, properties=None, **choice):
        super().__init__(**choice)
        (self.users_port,) = brokers.free_ports(1)
        clients = f"PLAINTEXT://{self.bootstrap},USERS://{self.host}:{self.users_port}"
        self.properties = {
            "listeners": f"{clients},CONTROLLER://{self.host}:{self.controller_port}",
            "advertised.listeners": clients,
            "group.initial.rebalance.delay.ms": 0,
            **security_properties(users),
            **(properties or {}),
        }

    def log_in(self, user):
        return log_in(self.host, self.users_port, user)
