"""Calls broker/schemas/schema.h through the program tests/support/schema_driver.c.

A test that uses it has the mark `@pytest.mark.build("asan", "schema_driver")`, and opens it with `with Driver() as d`.
$FLUXMQ_SCHEMA_DRIVER names another build of the program.
"""

import json
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

ROOT = Path(__file__).resolve().parents[3]


@dataclass(frozen=True)
class Source:
    """`format` is AVRO, PROTOBUF or JSON. Each import is a name and a text, and follows the imports that it needs."""

    format: str
    text: str
    imports: tuple[tuple[str, str], ...] = ()

    def as_json(self) -> dict[str, Any]:
        return {"format": self.format, "text": self.text,
                "imports": [{"name": name, "text": text} for name, text in self.imports]}


@dataclass(frozen=True)
class Comparison:
    """Each finding has a `type`, a `description` and the flag `warning`."""

    compatible: bool
    findings: list[dict[str, Any]]
    steps: int

    @property
    def error_types(self) -> list[str]:
        return [finding["type"] for finding in self.findings if not finding["warning"]]


class Refused(Exception):
    """`error` is the name of the enum err, such as MALFORMED. `stage` is "parse" or the name of the call."""

    def __init__(self, error: str, stage: str, why: str) -> None:
        super().__init__(f"{stage}: {error}: {why}")
        self.error, self.stage, self.why = error, stage, why


class Driver:
    """Each method raises Refused if the call fails. A schema is parsed once for consecutive calls."""

    def __init__(self) -> None:
        program = os.environ.get("FLUXMQ_SCHEMA_DRIVER") or ROOT / "build/asan/schema_driver"
        self.process = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.parsed: Source | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self.process.communicate()
        assert kind or self.process.returncode == 0, "schema_driver failed at its exit, for example with a leak"

    def call(self, op: str, schema: Source, **members: object) -> dict[str, Any]:
        assert self.process.stdin and self.process.stdout
        request = {"op": op, **members} | ({} if schema == self.parsed else {"schema": schema.as_json()})
        self.process.stdin.write(json.dumps(request).encode() + b"\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        assert line, f"schema_driver ended during {op} of {schema!r:.2000} with {members!r:.2000}"
        response: dict[str, Any] = json.loads(line)
        self.parsed = None if response.get("stage") == "parse" else schema
        if "error" in response:
            raise Refused(response["error"], response["stage"], response["why"])
        return response

    def print(self, schema: Source, form: str = "stored") -> str:
        """The other forms are normal, lookup, serialized and resolved."""
        return str(self.call("print", schema, form=form)["text"])

    def flaw(self, schema: Source) -> str | None:
        """The reason why the schema may be imported but not registered."""
        return self.call("print", schema, form="stored").get("flaw")

    def compare(self, reader: Source, writer: Source, lenient: bool = False) -> Comparison:
        """The descriptions call the reader the new schema."""
        response = self.call("compare", reader, writer=writer.as_json(), lenient=lenient)
        return Comparison(response["compatible"], response["findings"], response["steps"])

    def validate(self, schema: Source, payload: bytes) -> None:
        self.call("validate", schema, payload=payload.hex())

    def decode(self, schema: Source, payload: bytes) -> str:
        return str(self.call("decode", schema, payload=payload.hex())["text"])

    def encode(self, schema: Source, text: str, message: str = "") -> bytes:
        return bytes.fromhex(self.call("encode", schema, json=text, message=message)["payload"])

    def record_name(self, schema: Source, payload: bytes = b"") -> str:
        return str(self.call("record_name", schema, payload=payload.hex())["text"])
