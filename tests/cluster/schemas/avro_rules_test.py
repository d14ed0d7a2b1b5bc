"""The rules that only new Avro schemas must follow, through the REST API."""

import json

from tests.support.harness.broker import Broker
from tests.support.harness.registry import Registry


def test_a_flawed_schema_needs_a_setting(fluxmq):
    body = {"schema": json.dumps({"type": "record", "name": "Value", "namespace": "my-db.orders", "fields": []})}
    with Broker(fluxmq=fluxmq, registry=True) as node, Registry(node.start()).wait_ready() as registry:
        for path in ("/subjects/s/versions", "/compatibility/subjects/s/versions"):
            status, error = registry.call("POST", path, body)
            assert (status, error["error_code"]) == (422, 42201) and "my-db.orders" in error["message"]

        assert registry.call("PUT", "/config/s", {"validateNewSchemas": False})[0] == 200
        assert registry.call("POST", "/subjects/s/versions", body)[1]["id"] == 1

        # Producers that register the schema at each start go on working.
        assert registry.call("PUT", "/config/s", {"validateNewSchemas": True})[0] == 200
        assert registry.call("POST", "/subjects/s/versions", body)[1]["id"] == 1
