"""kafka-acls must print for fluxmq what it prints for Apache Kafka, which acl_tools_golden.txt has recorded.

The tool prints sets in no fixed order. So the lines of each resource are sorted, and then the resources.

    ./dev test acl_tools [--record]
"""

import difflib
import re
from pathlib import Path

import pytest

from tests.runner.options import Option
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.stock_tools import ToolRunner
from tests.support.harness.wait import patiently
from tests.support.harness.wire.acls import AUTHORIZER, Acl, create_acls, delete_acls
from tests.support.harness.wire.acls import count_acls as count

OPTIONS = {"record": Option(False, "first run Apache Kafka and write the golden file")}

GOLDEN = Path(__file__).with_name("acl_tools_golden.txt")
COMMANDS = """
--list
--add --allow-principal User:alice --operation Read --operation Write --topic orders
--add --allow-principal User:alice --operation Read --topic orders
--add --allow-principal User:bob --producer --idempotent --transactional-id billing --topic orders
--add --allow-principal User:CN=carol,O=Example --consumer --topic ord --group app- --resource-pattern-type prefixed
--add --allow-principal User:* --deny-principal User:mallory --deny-host 198.51.100.3 --operation Describe --topic *
--add --allow-principal User:ops --allow-host 10.0.0.1 --allow-host 0:0:0:0:0:0:0:1 --operation All --cluster
--add --allow-principal User:ops --operation CreateTokens --operation DescribeTokens --user-principal User:bob
--add --allow-principal User:ops --operation Describe --delegation-token token-1
--add --allow-principal User:ops --operation TwoPhaseCommit --transactional-id billing
--list
--list --topic orders
--list --topic orders --resource-pattern-type match
--list --topic ord --resource-pattern-type any
--list --topic nothing
--list --cluster
--list --principal User:bob
--remove --force --allow-principal User:alice --operation Write --topic orders
--remove --force --allow-principal User:bob --producer --topic orders
--remove --force --allow-principal User:nobody --operation Read --topic orders
--list --topic orders
--remove --force --topic orders --resource-pattern-type match
--remove --force --cluster
--list
""".strip().splitlines()


def settle(conn):
    """Kafka applies ACLs in order, a moment after its response. So once a marker has gone, all are applied."""
    marker = Acl("marker", "Read", "Topic", "marker")
    create_acls(conn, [marker])
    delete_acls(conn, [marker])
    patiently(lambda: not count(conn, marker), what="the marker is deleted")


def normalize(text):
    blocks = (sorted(line.strip() for line in block.splitlines()) for block in re.split(r"\n(?=\S)", text))
    return [line for block in sorted([line for line in b if line][::-1] for b in blocks) for line in block]


def transcript(choice, jars):
    lines = []
    runner = ToolRunner(jars)
    with brokers.Broker(properties={"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"},
                        **choice) as broker:
        conn = broker.start(timeout=300).connect()
        for command in COMMANDS:
            code, out, err = runner.run("org.apache.kafka.tools.AclCommand", "",
                                        ["--bootstrap-server", broker.bootstrap, *command.split()])
            lines += ["$ kafka-acls " + command, *normalize(out + err), f"exit {code}"]
            settle(conn)
    runner.close()
    return lines


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_kafka_acls(options):
    if options.record:
        GOLDEN.write_text("\n".join(transcript({"kafka": options.kafka}, options.kafka)) + "\n")
    difference = list(difflib.unified_diff(GOLDEN.read_text().splitlines(),
                                           transcript({"fluxmq": options.fluxmq}, options.kafka), lineterm=""))
    checks.check(not difference, f"{len(COMMANDS)} runs of kafka-acls print what they print for Apache Kafka",
                 "\n".join(difference))
