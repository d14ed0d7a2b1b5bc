"""A node gets its provider's current keys, whatever their media type and their ids are."""

import pytest

from tests.support.harness import oauth_provider
from tests.support.harness.wire import acls, sasl
from tests.support.harness.wire import kafka as wire


class StrictHandler(oauth_provider.Handler):
    """As Kubernetes' API server does, it offers the keys only under the media type of RFC 7517."""

    def do_GET(self):
        accepted = {item.split(";")[0].strip() for item in self.headers.get("Accept", "*/*").split(",")}
        if accepted & {"application/jwk-set+json", "*/*"}:
            super().do_GET()
        else:
            self.reply(406, {})


def broker_of(fluxmq, provider):
    properties = {"listener.name.users.sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", **provider.properties()}
    return acls.SecuredBroker(["unused"], properties, fluxmq=fluxmq).start()


def is_accepted(broker, token):
    with wire.Connection(broker.host, broker.users_port) as conn:
        try:
            sasl.login(conn, "OAUTHBEARER", "", token)
        except sasl.Refused:
            return False
    return True


def test_keys_may_have_their_own_media_type(fluxmq, tmp_path):
    with oauth_provider.Provider(tmp_path) as provider:
        provider.server.RequestHandlerClass = StrictHandler
        with broker_of(fluxmq, provider) as broker:
            assert is_accepted(broker, provider.token("alice"))


@pytest.mark.light
def test_a_new_key_may_have_the_id_of_the_old_one(fluxmq, tmp_path):
    with oauth_provider.Provider(tmp_path) as provider, broker_of(fluxmq, provider) as broker:
        old_token = provider.token("alice")
        assert is_accepted(broker, old_token)
        provider.keys = [oauth_provider.Key(tmp_path, provider.keys[0].name)]
        assert is_accepted(broker, provider.token("alice"))
        assert not is_accepted(broker, old_token)
