"""Makes a failed assert in a kind of state print its values."""

import pytest

pytest.register_assert_rewrite(
    *(f"tests.cluster.releases.{name}" for name in ("copies", "logs", "members", "settings")))
