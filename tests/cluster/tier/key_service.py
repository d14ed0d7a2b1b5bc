"""A mock of STS, a container's agent and IMDSv2 in one, on loopback."""

import json
import time
from pathlib import Path

from tests.cluster.tier.driver import Driver
from tests.cluster.tier.mock_store import MockStore
from tests.cluster.tier.scripted_server import Reply, Request, ScriptedServer

ROLES = "/latest/meta-data/iam/security-credentials/"


class KeyService(ScriptedServer):
    """It issues keys that the store knows, and that last for a day by the clock of `s3`, or by the real one."""

    def __init__(self, store: MockStore, s3: Driver | None = None, identity: Path | None = None) -> None:
        super().__init__(identity)
        self.store, self.s3, self.issued = store, s3, 0

    def issue(self, token_name: str) -> dict[str, str]:
        self.issued += 1
        key_id, secret, token = f"KEY{self.issued}", f"temporary/secret{self.issued}", f"session+token/{self.issued}="
        self.store.users[key_id] = (secret, token)
        expiry = time.gmtime(time.time() + (self.s3.clock_offset_ms / 1000 if self.s3 else 0) + 86400)
        return {"AccessKeyId": key_id, "SecretAccessKey": secret, token_name: token,
                "Expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", expiry)}

    def serve(self, request: Request) -> Reply:
        if request.method == "POST":
            text = "".join(f"<{name}>{value}</{name}>" for name, value in self.issue("SessionToken").items())
            for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
                text = f"<{name}>\n{text}\n</{name}>"
            return Reply(body=text.encode())
        if (request.method, request.target) == ("PUT", "/latest/api/token"):
            return Reply(200 if "x-aws-ec2-metadata-token-ttl-seconds" in request.headers else 400, b"imds-token")
        if request.target.startswith(ROLES) and request.headers.get("x-aws-ec2-metadata-token") != "imds-token":
            return Reply(401)
        return Reply(body=b"role\n" if request.target == ROLES else json.dumps(self.issue("Token")).encode())
