"""Reads and writes the part of EDN that histories use.

A keyword becomes a Keyword, a vector or a list becomes a list, and a set becomes a frozenset. A
tagged value, such as Jepsen's #jepsen.history.Op{...}, is read without its tag.
"""

import json
import re
from typing import Any

DEPTH_MAX = 100

TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|#\{|[\[\](){}]|;.*|[^\s,\[\](){}";]+|"')
CLOSERS = {"[": "]", "(": ")", "{": "}", "#{": "}"}
CONSTANTS = {"nil": None, "true": True, "false": False}
NUMBER = re.compile(r"[-+]?[0-9]{1,40}(?:N|(\.[0-9]*)?([eE][-+]?[0-9]+)?M?)")


class EdnError(ValueError):
    pass


class Keyword(str):
    """Equal to the text after its colon."""

    __slots__ = ()


def read_atom(token: str) -> Any:
    if token[0] == ":" and len(token) > 1:
        return Keyword(token[1:])
    if token.isdigit() and token.isascii() and len(token) <= 40:
        return int(token)
    if token[0] == '"':
        try:
            return json.loads(token, strict=False)
        except ValueError:
            raise EdnError("a string is not closed or has a bad escape") from None
    if token in CONSTANTS:
        return CONSTANTS[token]
    number = NUMBER.fullmatch(token)
    if number:
        return float(token.rstrip("M")) if number[1] or number[2] else int(token.rstrip("NM"))
    if token[0].isalpha():  # a symbol, as in the stack trace of a Java exception
        return token
    raise EdnError(f"cannot read {token[:40]!r}")


def hashable(value: Any) -> Any:
    if isinstance(value, list):
        return tuple(hashable(v) for v in value)
    if isinstance(value, dict):
        return frozenset((k, hashable(v)) for k, v in value.items())
    return value


def collection(opener: str, items: list[Any]) -> Any:
    if opener == "#{":
        return frozenset(hashable(items))
    if opener != "{":
        return items
    if len(items) % 2:
        raise EdnError("a map has a key without a value")
    return dict(zip(map(hashable, items[::2]), items[1::2], strict=True))


def loads(text: str) -> Any:
    stack: list[tuple[str, list[Any]]] = []
    items: list[Any] = []
    for token in TOKEN.findall(text):
        if token in CLOSERS:
            if len(stack) == DEPTH_MAX:
                raise EdnError(f"values are nested more than {DEPTH_MAX} deep")
            stack.append((token, items))
            items = []
        elif token in ("]", ")", "}"):
            if not stack or CLOSERS[stack[-1][0]] != token:
                raise EdnError(f"{token} closes nothing")
            opener, outer = stack.pop()
            outer.append(collection(opener, items))
            items = outer
        elif token[0] not in "#;":
            items.append(read_atom(token))
    if stack:
        raise EdnError(f"{stack[-1][0]} is not closed")
    if len(items) != 1:
        raise EdnError(f"found {len(items)} values, expected one")
    return items[0]


def dumps(value: Any) -> str:
    if isinstance(value, Keyword):
        return ":" + value
    if value is None:
        return "nil"
    if isinstance(value, (list, tuple)):
        return "[" + " ".join(map(dumps, value)) + "]"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{dumps(k)} {dumps(v)}" for k, v in value.items()) + "}"
    return json.dumps(value)


def keyword_map(**fields: Any) -> dict[Keyword, Any]:
    """keyword_map(rebalance_log=x) is {:rebalance-log x}."""
    return {Keyword(name.replace("_", "-")): value for name, value in fields.items()}
