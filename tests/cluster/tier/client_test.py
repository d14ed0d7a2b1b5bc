"""The S3 client gives the right bytes or a failure that names its cause, whatever a scripted store answers."""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from email.utils import formatdate
from pathlib import Path

import pytest

from tests.cluster.tier import scenarios
from tests.cluster.tier.driver import Driver
from tests.cluster.tier.mock_store import ETAG, MODIFIED_MS, MockStore, page
from tests.cluster.tier.scripted_server import DROP, HANG, Reply, Request, ScriptedServer, Step, error
from tests.support.harness.certificates import Authority
from tests.support.harness.object_store import REGION, SECRET

pytestmark = pytest.mark.build("asan", "s3_driver")
ATTEMPTS = 8


def test_operations(store: MockStore, s3: Driver) -> None:
    scenarios.listings_are_complete(s3)
    assert len({request.connection for request in store.requests}) == 1
    assert s3.list_keys("k").entries[0][3] == MODIFIED_MS
    scenarios.objects_come_back(s3)
    scenarios.one_of_several_writers_creates_an_object(s3)
    assert all("=content-md5;" in r.headers["authorization"] for r in store.requests if r.method == "PUT")
    for key in ("", "/a", "a//b", "a/../b", "./a", "a" * 1025):
        s3.delete(key).expect("INVALID", requests=0)
    for offset, size in ((-1, 1), (0, 0), (2**63 - 1, 2)):
        s3.get_range("k", offset, size).expect("INVALID", requests=0)
    scenarios.wrong_settings_are_named(s3, store.url)

    # The bucket and the endpoint join to the mock's address, so no name server is asked.
    store.bucket_path = ""
    s3.open(store.url.replace("127.", ""), bucket="127", path_style=False)
    assert s3.get("k").content == b"1" and s3.list_keys("k").keys == ["k"]
    assert store.requests[-2].target == "/k" and store.requests[-2].headers["host"] == store.url.removeprefix("http://")


def test_transient_failures_are_retried(store: MockStore, s3: Driver) -> None:
    slow_error = error(200, "InternalError", ETAG)
    for reply, status in [
        (error(500, "InternalError"), "UNAVAILABLE"),
        (Reply(502, b"<html>Bad Gateway"), "UNAVAILABLE"),
        (error(409, "ConditionalRequestConflict"), "UNAVAILABLE"),
        (replace(slow_error, body=b"  \n" + slow_error.body), "UNAVAILABLE"),
        (error(400, "RequestTimeout"), "TIMEOUT"),
        (error(400, "BadDigest"), "DAMAGED"),
        (Reply(200, b"<html>It works!</html>"), "DAMAGED"),
        (DROP, "UNREACHABLE"),
    ]:
        store.script = [reply] * (ATTEMPTS + 1)
        s3.open(store.url).put("a", b"1").expect(status, requests=ATTEMPTS)
        store.objects.clear()
        s3.put("a", b"1").expect(requests=2)
        assert store.objects["a"].body == b"1"
    for reply in (error(503, "SlowDown"), Reply(429)):
        store.script = [reply, reply]
        assert s3.get("a").expect(requests=3).content == b"1"
        store.script = [replace(reply, headers={"Retry-After": "3000"})]  # That is beyond the deadline.
        s3.get("a").expect("THROTTLED", "throttles", requests=1)
    store.script = [error(200, "InternalError"), Reply(200, b"<html/>")]
    s3.delete("a").expect(requests=3)
    assert not store.objects


def test_lasting_failures_name_their_cause(store: MockStore, s3: Driver) -> None:
    with ScriptedServer() as other:
        elsewhere: dict[str, str | None] = {"Location": f"{other.url}/a"}
        for reply, status, why in [
            (Reply(404, b"<html>Not Found</html>"), "REFUSED", "HTTP 404"),
            (error(403, "NoSuchKey"), "DENIED", "HTTP 403"),
            (error(403, "AccessDenied", Message="not \u202eyou\n%s%n"), "DENIED", r"not \xe2\x80\xaeyou\x0a%s%n"),
            (error(403, "AccessDenied", {"x-amz-bucket-region": "eu-west-1"}), "DENIED", "rights"),
            (error(403, "SignatureDoesNotMatch", Message=f"with {SECRET}"), "WRONG_SECRET", "with [hidden]"),
            (error(400, "ExpiredToken"), "EXPIRED_TOKEN", "expired"),
            (error(501, "NotImplemented"), "REFUSED", "NotImplemented"),
            (error(301, "PermanentRedirect", {"x-amz-bucket-region": "eu-west-1"}), "WRONG_REGION", "eu-west-1, not"),
            (error(400, "AuthorizationHeaderMalformed", Region="eu-west-1"), "WRONG_REGION", "eu-west-1, not"),
            (error(307, "TemporaryRedirect", elsewhere, Endpoint="b.invalid"), "REDIRECTED", "endpoint b.invalid"),
            (Reply(302, headers=elsewhere | {"x-amz-bucket-region": REGION}), "REDIRECTED", "never followed"),
        ]:
            store.script = [reply]
            result = s3.get("a").expect(status, why, requests=1)
            assert result.region == ("eu-west-1" if status == "WRONG_REGION" else "")
        assert not other.requests
    for code, hours, why in (("RequestTimeTooSkewed", 5, "behind"), ("AccessDenied", -5, "ahead of")):
        store.script = [error(403, code, {"Date": formatdate(time.time() + hours * 3600, usegmt=True)})]
        result = s3.get("a").expect("CLOCK_SKEW", requests=1)
        assert round(result.skew_ms / 3600_000) == -hours and f"{abs(result.skew_ms) // 1000} s {why}" in result.why
    store.script = [error(404, "NoSuchKey"), error(404, "NoSuchBucket")]
    s3.delete("a").expect()
    s3.delete("a").expect("NO_SUCH_BUCKET")

    # A server may answer before it has read the content.
    store.script = [replace(error(403, "AccessDenied"), is_early=True, then="hang")]
    s3.put("a", bytes(32 << 20)).expect("DENIED", requests=1)
    store.script = [Reply(headers=ETAG, is_early=True, then="hang")]
    s3.put("a", bytes(32 << 20)).expect(requests=2)


def test_damaged_responses_give_no_bytes(store: MockStore, s3: Driver) -> None:
    def part(body: bytes, content_range: str | None, **headers: str | None) -> Reply:
        more = {name.replace("_", "-"): value for name, value in headers.items()}
        return Reply(206, body, ETAG | {"Content-Range": content_range} | more, then="close")

    s3.put("a", b"0123456789").expect()
    for reply, why in [
        (Reply(200, b"0123", ETAG), "ignored the range"),
        (Reply(200, bytes(1 << 20), ETAG), "ignored the range"),
        (part(b"2345", None), "another range"),
        (part(b"12345", "bytes 1-5/10"), "another range"),
        (part(b"234", "bytes 2-4/10"), "another range"),
        (part(b"234", "bytes 2-5/10"), "its length"),
        (part(b"23456", "bytes 2-5/10"), "its length"),
        (part(b"23", "bytes 2-5/10", Content_Length="4"), "closed before the end"),
        (part(b"23", "bytes 2-5/10", Content_Length=None), "its length"),
        (part(b"\x1f\x8b..", "bytes 2-5/10", Content_Encoding="gzip"), "encoded"),
    ]:
        store.script = [reply] * (ATTEMPTS + 1)
        assert s3.get_range("a", 2, 4).expect("DAMAGED", why).content is None
        assert s3.get_range("a", 2, 4).expect().content == b"2345"
    for reply in (Reply(200, b"01234", ETAG | {"Content-Length": None}, then="close"), part(b"01", "bytes 0-1/10"),
                  Reply(200, b"<html>Log in first</html>"), error(200, "InternalError")):
        store.script = [reply]
        assert s3.get("a").expect(requests=2).content == b"0123456789"


def test_a_listing_is_whole_or_fails(store: MockStore, s3: Driver) -> None:
    first = replace(page(["b"], "one"), headers={"Date": "Fri, 24 May 2013 00:00:00 GMT"})
    for second, why in [
        (page(["c"], "one"), "repeats a continuation token"),
        (page(["c"], ""), "no valid continuation token"),
        (page(["a"]), "ascending"),
        (replace(page(["c"]), headers={"Date": None}), "Date"),
    ]:
        store.script = [first, *[second] * ATTEMPTS]
        assert s3.list_keys("").expect("DAMAGED", why).keys == []
    store.script = [first, page([], "two"), error(200, "InternalError"), page(["d", "c"]), page(["c", "d"])]
    listing = s3.list_keys("").expect()
    assert listing.keys == ["b", "c", "d"] and listing.date_ms == MODIFIED_MS
    assert all("continuation-token=two" in request.target for request in store.requests[-3:])


def test_a_repeated_creation_knows_its_own_write(store: MockStore, s3: Driver) -> None:
    def serve_and_fail(request: Request) -> Reply:
        store.serve(request)
        return error(500, "InternalError")

    def serve_without_metadata(request: Request) -> Reply:
        store.objects["owner"] = Reply(200, request.body, ETAG)
        return DROP

    denied = error(403, "AccessDenied")
    cases: list[tuple[bytes | None, list[Step], str]] = [
        (None, [store.serve_and_drop], "OK"),
        (None, [serve_and_fail], "OK"),
        (None, [DROP], "OK"),
        (b"mine", [DROP], "EXISTS"),
        (b"another's", [DROP], "EXISTS"),
        (None, [serve_without_metadata], "OUTCOME_UNKNOWN"),
        (None, [store.serve_and_drop, denied], "OUTCOME_UNKNOWN"),
        (None, [store.serve_and_drop, store.serve, denied], "OUTCOME_UNKNOWN"),
        (None, [error(409, "ConditionalRequestConflict"), denied], "DENIED"),
    ]
    for earlier, script, status in cases:
        for has_kept_connection in (False, True):
            store.objects.clear()
            if earlier:
                s3.create("owner", earlier).expect()
            s3.open(store.url)
            if has_kept_connection:
                s3.delete("other").expect()
            store.script = list(script)
            s3.create("owner", b"mine").expect(status)
            assert not store.script


def test_connections_and_deadlines(store: MockStore, s3: Driver) -> None:
    def cancel_and(reply: Reply) -> Step:
        def step(_: Request) -> Reply:
            s3.cancel()
            return reply
        return step

    s3.put("a", b"1").expect()
    store.requests[-1].connection.shutdown(socket.SHUT_RDWR)
    assert s3.get("a").expect().retries == 0
    store.script = [DROP]
    assert s3.get("a").expect(requests=2).retries == 0

    # What follows a response must not become the response to the next request.
    store.script = [Reply(200, b"1" + Reply(200, b"2", ETAG).as_bytes(), ETAG | {"Content-Length": "1"}),
                    Reply(200, b"1\r\n1\r\n0\r\nA: b\r\n\r\n",
                          ETAG | {"Content-Length": None, "Transfer-Encoding": "chunked"})]
    assert [s3.get("a").expect(requests=1).content for _ in range(3)] == [b"1"] * 3
    assert store.requests[-3].connection != store.requests[-2].connection == store.requests[-1].connection

    store.script = [cancel_and(HANG)]
    s3.get("a").expect("CANCELLED")
    store.script = [cancel_and(error(503, "SlowDown", {"Retry-After": "300"}))]
    s3.get("a").expect("CANCELLED")
    for reply in (HANG, Reply(200, b"1", ETAG | {"Content-Length": "2"}, then="hang")):
        with ScriptedServer() as silent:
            silent.script = [reply]
            s3.open(silent.url).get("a", timeout_ms=100).expect("TIMEOUT", "in time")
    with socket.socket() as unread:
        unread.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unread.getsockname()[1]}"
        s3.open(f"http://{address}").create("a", b"1").expect("UNREACHABLE", "refused", requests=ATTEMPTS)
        unread.listen()
        s3.put("a", bytes(32 << 20), timeout_ms=100).expect("TIMEOUT")
        s3.open(f"https://{address}").get("a", timeout_ms=100).expect("TIMEOUT")
    store.script = [HANG]
    assert s3.open(store.url, stall_ms=200).get("a").expect().retries >= 1


def test_tls(store: MockStore, s3: Driver, tmp_path: Path) -> None:
    ca = Authority(tmp_path)
    with MockStore(ca.issue("/CN=store", hosts=["127.0.0.1"]).store) as secure:
        scenarios.objects_come_back(s3.open(secure.url, ca=ca.certificate))
        secure.script = [secure.serve_and_drop]
        assert s3.create("a", b"1").expect(requests=3).retries == 0
        secure.requests.clear()
        s3.open(secure.url).get("a").expect("TLS", "certificate is refused", requests=1)
        assert not secure.requests
    with MockStore(ca.issue("/CN=store", hosts=["127.0.0.2"]).store) as misnamed:
        s3.open(misnamed.url, ca=ca.certificate).get("a").expect("TLS", "mismatch", requests=1)
    with socket.create_server(("127.0.0.1", 0)) as plain, ThreadPoolExecutor() as pool:
        result = pool.submit(s3.open(f"https://127.0.0.1:{plain.getsockname()[1]}").get, "a")
        with plain.accept()[0] as connection:
            connection.sendall(Reply(400).as_bytes())
            result.result().expect("TLS", "may need http://", requests=1)
    with pytest.raises(ValueError, match="missing.pem"):
        s3.open(store.url, ca=tmp_path / "missing.pem")
