"""Sends the requests of transactions as a client would, with its retries, and checks their error codes."""

from tests.support.harness.checks import check
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.wire import txn

UNKNOWN_TOPIC_OR_PARTITION, METADATA_TOO_LARGE = 3, 12
ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID, INVALID_REQUEST = 22, 25, 42
INVALID_EPOCH, INVALID_STATE, INVALID_MAPPING, INVALID_TIMEOUT, CONCURRENT = 47, 48, 49, 50, 51
NOT_ATTEMPTED, GROUP_ID_NOT_FOUND, UNSTABLE, FENCED, INVALID_UPDATE_VERSION = 55, 69, 88, 90, 95
UNKNOWN_TOPIC_ID, ID_NOT_FOUND, STALE_MEMBER_EPOCH, ABORTABLE, INVALID_REGEX = 100, 105, 113, 120, 128
RETRIABLE = {6, 14, 15, 16, 19, CONCURRENT}
PATIENCE = 120
T0, T1, T2 = ("t", 0), ("t", 1), ("t", 2)
PROPERTIES = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 50, "group.initial.rebalance.delay.ms": 0,
              "transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1}


def errors_of(answer):
    if isinstance(answer, dict):
        return set(answer.values())
    return {answer[0] if isinstance(answer, tuple) else answer}


def ask(request, *arguments, **options):
    """Sends the request again for as long as a client would."""
    def answered():
        answer = request(*arguments, **options)
        return None if errors_of(answer) & RETRIABLE else [answer]
    return patiently(answered, PATIENCE)[0]


def expect(what, wanted, request, *arguments, **options):
    answer = ask(request, *arguments, **options)
    check(errors_of(answer) == {wanted}, what, answer)
    return answer


def expect_soon(what, wanted, question):
    ok = eventually(lambda: question() == wanted, PATIENCE)
    return check(ok, what, "" if ok else question())


def start(conn, name, **options):
    ask(txn.find_coordinator, conn, name)
    error, producer = ask(txn.init, conn, name, **options)
    assert error == 0, error
    return producer
