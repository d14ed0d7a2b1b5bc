"""The marks of the operator's scenarios. A scenario's own mark `timeout` changes its deadline."""

import pytest

SCENARIO = [pytest.mark.slow, pytest.mark.root, pytest.mark.timeout(1800),
            pytest.mark.packages("kcat", "librdkafka-dev", "iproute2", "openssl")]
# Runs a scenario twice. The second time, the operator is killed after each of its writes.
also_killed = pytest.mark.parametrize("rig", ["steady", "killed"], indirect=True)
