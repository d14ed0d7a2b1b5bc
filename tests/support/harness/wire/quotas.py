"""AlterClientQuotas and DescribeClientQuotas. An entity is a dict such as {"user": "alice"}, in
which None stands for the default."""

from tests.support.harness.wire import schema

DESCRIBE_CLIENT_QUOTAS, ALTER_CLIENT_QUOTAS = 48, 49
EXACT, DEFAULT, ANY = 0, 1, 2


def _entity(entry):
    return {part["EntityType"]: part["EntityName"] for part in entry["Entity"]}


def alter(conn, changes, validate_only=False):
    """changes: [(entity, {key: number, or None to remove it})]. Returns [(error, message)]."""
    response = schema.call(conn, "AlterClientQuotas", 1, {"ValidateOnly": validate_only, "Entries": [
        {"Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity.items()],
         "Ops": [{"Key": key, "Value": value or 0, "Remove": value is None} for key, value in values.items()]}
        for entity, values in changes]})
    # Kafka answers in any order.
    results = {frozenset(_entity(e).items()): (e["ErrorCode"], e["ErrorMessage"]) for e in response["Entries"]}
    return [results[frozenset(entity.items())] for entity, _ in changes]


def describe(conn, components=(), strict=False):
    """components: [(entity type, match type, name)]. Returns (error, [(entity, {key: number})])."""
    response = schema.call(conn, "DescribeClientQuotas", 1, {"Strict": strict, "Components": [
        {"EntityType": kind, "MatchType": match_type, "Match": name} for kind, match_type, name in components]})
    entries = [(_entity(e), {v["Key"]: v["Value"] for v in e["Values"]}) for e in response["Entries"]]
    return response["ErrorCode"], entries
