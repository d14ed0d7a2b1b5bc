"""What the S3 client must do with any store. The mock and SeaweedFS both run these."""

import random
import time

from tests.cluster.tier.driver import Driver

MIB = 1 << 20


def objects_come_back(s3: Driver) -> None:
    large = random.Random(1).randbytes(17 * MIB + 1)
    for key, content in {"o/empty": b"", "o/error": b"<Error><Code>SlowDown</Code></Error>", "o/large": large}.items():
        s3.put(key, content).expect(requests=1)
        assert s3.get(key, len(content)).expect(requests=1).content == content
    for offset, size in [(0, 1), (MIB + 1, 4 * MIB), (len(large) - 7, 7), (0, len(large))]:
        part = s3.get_range("o/large", offset, size).expect(requests=1)
        assert part.content == large[offset:offset + size] and part.object_size == len(large)
    s3.get_range("o/large", len(large) - 7, 8).expect("OUT_OF_RANGE", requests=1)
    s3.get_range("o/large", len(large), 1).expect("OUT_OF_RANGE", requests=1)
    s3.get("o/large", len(large) - 1).expect("TOO_LARGE", requests=1)
    s3.get("o/error", 1).expect("TOO_LARGE", requests=1)
    for _ in range(2):
        s3.delete("o/large").expect(requests=1)
        s3.get("o/large").expect("NO_SUCH_KEY", "/o/large at 127.0.0.1", requests=1)


def one_of_several_writers_creates_an_object(s3: Driver) -> None:
    results = s3.in_threads(4, "create", "owner", b"first")
    assert sorted(result.status for result in results) == ["EXISTS", "EXISTS", "EXISTS", "OK"], results
    s3.create("owner", b"second").expect("EXISTS", requests=1)
    assert s3.get("owner").content == b"first"


def listings_are_complete(s3: Driver) -> None:
    objects = ["l/a b", "l/a%41", "l/a&<=?#", "l/a+b", "l/z~", "l/ä"]
    keys = sorted([*objects, "l/1/x", "l/1/y", "l/10/x", "l/m n+/x"])
    for key in [*keys, "k", "m"]:
        s3.put(key, b"1").expect()
    for page_size in (0, 1, 3):
        listing = s3.list_keys("l/", page_size=page_size).expect()
        assert listing.keys == keys and not listing.incomplete and {entry[2] for entry in listing.entries} == {1}
        assert listing.requests >= len(keys) / (page_size or 1000) and abs(listing.date_ms / 1000 - time.time()) < 3600
        folders = s3.list_keys("l/", delimiter="/", page_size=page_size).expect()
        assert folders.keys == sorted([*objects, "l/1/", "l/10/", "l/m n+/"])
        assert all(is_prefix == key.endswith("/") for key, is_prefix, _, _ in folders.entries)
    assert s3.list_keys("l/a+").expect().keys == ["l/a+b"]
    assert s3.list_keys("nothing/").expect().keys == []
    assert s3.list_keys("l/", len(keys), page_size=3).expect().keys == keys
    assert s3.list_keys("l/", len(keys) - 1, page_size=3).expect("TOO_LARGE").keys == []
    start = s3.list_keys("l/", 4, page_size=3, may_be_incomplete=True).expect()
    assert start.keys == keys[:6] and start.incomplete


def wrong_settings_are_named(s3: Driver, url: str, **settings: object) -> None:
    s3.open(url, bucket="another", **settings).get("a").expect("NO_SUCH_BUCKET", "s3://another/a", requests=1)
    s3.open(url, access_key_id="OTHER", **settings).get("a").expect("WRONG_ACCESS_KEY", "access key id", requests=1)
    s3.open(url, secret="other", **settings).put("a", b"1").expect("WRONG_SECRET", "secret access key", requests=1)
