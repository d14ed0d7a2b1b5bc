"""Random Avro schemas, changes to them, and records, for avro_oracles_test.py. A schema is its JSON value."""

import copy
import json
import random
import struct
from collections.abc import Iterator
from typing import Any

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
NAMED = ("record", "error", "enum", "fixed")
LOGICAL: list[dict[str, Any]] = [
    {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, {"logicalType": "date", "type": "int"},
    {"type": "bytes", "scale": 5, "logicalType": "decimal", "precision": 2}, {"type": "string", "logicalType": "uuid"},
    {"type": "long", "connect.version": 1, "logicalType": "timestamp-millis"}, {"type": "int", "logicalType": "uuid"}]
TEXTS = ["", "plain", 'a "quote" and a \\', "line\nbreak\t\x01\x1f\x7f", "Grüße € \u2028 \U0001f600", "a/b"]
NUMBERS = [0, -1, 2**31, -2**63, 0.1, 1.0, -0.0, 100.0, 1e7, 9999999.5, 0.001, 0.00025, 1.5e300, 5e-324, 123456.789]
ODD_VALUES = [None, True, 7, -1, 2**31, 1.5, "", "x", "NaN", "1.50", "9lives", "a-b", "a.b", "größe", "int", "T1",
              "IGNORE", [], [[]], ["x", "x"], [1], {}, {"type": "int"}]


def kind_of(schema: Any) -> str:
    """Returns the kind of a type, or the name that it refers to."""
    return "union" if isinstance(schema, list) else str(schema["type"] if isinstance(schema, dict) else schema)


def places(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yields the container and the key of each JSON value inside `value`."""
    for key in list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from places(value[key])


def type_places(container: Any, key: Any) -> Iterator[tuple[Any, Any]]:
    """Yields the container and the key of a type and of each type inside it."""
    yield container, key
    schema = container[key]
    if isinstance(schema, list):
        inner: list[tuple[Any, Any]] = [(schema, i) for i in range(len(schema))]
    elif isinstance(schema, dict):
        inner = [(schema, name) for name in ("items", "values") if name in schema]
        inner += [(field, "type") for field in schema.get("fields", [])]
    else:
        inner = []
    for place in inner:
        yield from type_places(*place)


class Schemas:
    """Makes types that may use the earlier ones. If `plain` is set, they have no logical types and no properties."""

    def __init__(self, rng: random.Random, plain: bool = False) -> None:
        self.rng, self.plain = rng, plain
        self.defined: dict[str, Any] = {}
        self.open: list[str] = []
        self.count = 0

    def chance(self, share: float) -> bool:
        return self.rng.random() < share

    def json_value(self, depth: int = 0) -> Any:
        if depth < 2 and self.chance(0.3):
            members = {key: self.json_value(depth + 1) for key in self.rng.sample(TEXTS, self.rng.randrange(3))}
            return members if self.chance(0.5) else list(members.values())
        return self.rng.choice([*TEXTS, *NUMBERS, None, True, False])

    def decorated(self, members: dict[str, Any]) -> dict[str, Any]:
        if self.plain:
            return members
        for key in ("doc", "zeta", "connect.name", "größe"):
            if self.chance(0.1):
                members[key] = self.rng.choice(TEXTS) if key == "doc" else self.json_value()
        return dict(self.rng.sample(list(members.items()), len(members)))

    def type(self, depth: int = 0, space: str = "", may_recur: bool = False) -> Any:
        kinds = ["primitive"] * min(2 * depth + 1, 6) + ["enum", "fixed", "reference"]
        kind = self.rng.choice(kinds + ["record", "record", "array", "map", "union", "union"] * max(0, 2 - depth // 2))
        if kind in ("array", "map"):
            key = "items" if kind == "array" else "values"
            return self.decorated({"type": kind, key: self.type(depth + 1, space, True)})
        if kind == "union":
            return self.union(depth, space)
        if kind in NAMED:
            return self.named(kind, depth, space)
        usable = [name for name in self.defined if (may_recur or name not in self.open) and ("." in name or not space)]
        if kind == "reference" and usable:
            name = self.rng.choice(usable)
            return name.rpartition(".")[2] if name.rpartition(".")[0] == space and self.chance(0.5) else name
        if not self.plain and self.chance(0.15):
            return self.decorated(dict(self.rng.choice(LOGICAL)))
        name = self.rng.choice(PRIMITIVES)
        return self.decorated({"type": name}) if self.chance(0.2) else name

    def union(self, depth: int, space: str) -> list[Any]:
        branches: dict[str, Any] = {"null": "null"} if self.chance(0.6) else {}
        for _ in range(self.rng.randint(1, 3)):
            before = dict(self.defined)
            branch = self.type(depth + 1, space, "null" in branches)
            name = (branch["name"] if kind_of(branch) in NAMED else kind_of(branch)).rpartition(".")[2]
            if name == "union" or name in branches:
                self.defined = before
            else:
                branches[name] = branch
        return list(branches.values()) or ["string"]

    def named(self, kind: str, depth: int, outer: str) -> dict[str, Any]:
        self.count += 1
        name, space = f"T{self.count}", self.rng.choice([outer, outer, "a", "a.b", outer if self.plain else ""])
        full_name = f"{space}.{name}" if space else name
        schema: dict[str, Any] = {"type": kind, "name": name}
        if space and self.chance(0.3):
            schema["name"] = full_name
        elif space != outer or self.chance(0.2):
            schema["namespace"] = space
        self.defined[full_name] = schema
        if kind == "fixed":
            schema["size"] = self.rng.randrange(5)
        elif kind == "enum":
            schema["symbols"] = self.rng.sample("ABCDE", self.rng.randint(1, 4))
            schema |= {"default": schema["symbols"][-1]} if self.chance(0.3) else {}
        else:
            self.open.append(full_name)
            names = self.rng.sample("pqrstu", self.rng.randrange(6))
            schema["fields"] = [self.field(field, depth + 1, space) for field in names]
            self.open.pop()
        if self.chance(0.15):
            schema["aliases"] = self.rng.sample(["Old", "a.Old", "z.Older", "a.b.map"], 2)
        return self.decorated(schema)

    def field(self, name: str, depth: int, space: str) -> dict[str, Any]:
        field = {"name": name, "type": self.type(depth, space)}
        first = field["type"][0] if isinstance(field["type"], list) else field["type"]
        defaults = {"null": None, "boolean": True, "int": -5, "long": 2**40, "float": 1.0, "bytes": "\xff",
                    "double": 0.5 if self.plain else self.rng.choice(NUMBERS),
                    "string": self.rng.choice(TEXTS), "array": [], "map": {}}
        if kind_of(first) in defaults and self.chance(0.5):
            field["default"] = defaults[kind_of(first)]
        if self.chance(0.1):
            field["order"] = self.rng.choice(["ascending", "descending", "ignore"])
        if self.chance(0.1):
            field["aliases"] = [name + "_was", name + "_earlier"]
        return self.decorated(field)

    def changed(self, schema: Any) -> Any:
        """Returns a copy with one change that a user might make. It may be invalid."""
        holder = [copy.deepcopy(schema)]
        everywhere = list(type_places(holder, 0))
        records = [outer[at] for outer, at in everywhere if kind_of(outer[at]) == "record"]
        container, key = self.rng.choice(everywhere)
        old = container[key]
        if records and self.chance(0.4):
            fields = self.rng.choice(records)["fields"]
            added = {"name": f"new{len(fields)}", "type": ["null", self.rng.choice(PRIMITIVES[1:])], "default": None}
            fields.insert(self.rng.randint(0, len(fields)), added)
        elif kind_of(old) in NAMED and self.chance(0.85):
            self.change_named(old)
        elif isinstance(old, list) and self.chance(0.85):
            self.change_list(old, self.rng.choice(PRIMITIVES))
        elif isinstance(old, list) and old:
            container[key] = self.rng.choice(old)
        elif kind_of(old) in NAMED and isinstance(container, list) and container is not holder:
            twin = copy.deepcopy(old) | {"name": "twin." + old["name"].rpartition(".")[2]}
            self.change_named(self.rng.choice([twin, old]))
            container.append(twin)
        else:
            container[key] = self.rng.choice([["null", old], self.type(3), *self.rng.sample(PRIMITIVES[2:], 3)])
        return holder[0]

    def change_list(self, items: list[Any], new: Any) -> None:
        if items and self.chance(0.5):
            items.pop(self.rng.randrange(len(items)))
        else:
            items.insert(self.rng.randint(0, len(items)), new)

    def change_named(self, schema: dict[str, Any]) -> None:
        if self.chance(0.25):
            schema |= {"aliases": [schema["name"]]} if self.chance(0.6) else {}
            schema |= self.rng.choice([{"name": "Renamed"}, {"namespace": "moved"}])
        elif schema["type"] == "fixed":
            schema["size"] += 1
        elif schema["type"] == "enum":
            self.change_list(schema["symbols"], self.rng.choice("XYZ"))
        elif schema["fields"] and self.chance(0.3):
            field = self.rng.choice(schema["fields"])
            field["aliases"] = [self.rng.choice([field["name"], field["name"], *"pq"])]
            field["name"] += "2"
        else:
            self.change_list(schema["fields"], self.field(self.rng.choice("vwxyz"), 3, ""))

    def damaged(self, schema: Any) -> Any:
        """Returns a copy in which any JSON value is removed, repeated or replaced."""
        holder = [copy.deepcopy(schema)]
        container, key = self.rng.choice(list(places(holder)))
        if container is not holder and self.chance(0.2):
            del container[key]
        elif container is not holder and isinstance(container, list) and self.chance(0.3):
            container.append(container[key])
        else:
            container[key] = self.rng.choice(ODD_VALUES)
        return holder[0]

    def text(self, schema: Any) -> str:
        text = json.dumps(schema, indent=self.rng.choice([None, 1]), ensure_ascii=self.chance(0.5))
        return "// a comment\r\n/* another */" + text.replace("\n", "\r\n") if self.chance(0.1) else text


class Records:
    """Makes a value in Avro's JSON encoding together with the value for fastavro, which names each union's branch.

    `named` holds the definitions of a schema that fastavro has parsed, so all names are full names.
    """

    def __init__(self, rng: random.Random, named: dict[str, Any]) -> None:
        self.rng, self.named = rng, named

    def value(self, schema: Any, depth: int = 0) -> tuple[Any, Any]:
        schema = self.named.get(kind_of(schema), schema)
        kind, size = kind_of(schema), self.rng.randrange(4) if depth < 5 else 0
        if kind == "union":
            branch = self.rng.choice(schema) if depth < 5 else schema[0]
            name = branch["name"] if kind_of(branch) in NAMED else kind_of(branch)
            text, native = self.value(branch, depth)
            return (None, None) if name == "null" else ({name: text}, (name, native))
        if kind == "array":
            items = [self.value(schema["items"], depth + 1) for _ in range(size)]
            return [text for text, _ in items], [native for _, native in items]
        if kind in ("map", "record"):
            types = ({field["name"]: field["type"] for field in schema["fields"]} if kind == "record"
                     else dict.fromkeys(self.rng.sample(TEXTS, size), schema["values"]))
            members = {key: self.value(inner, depth + 1) for key, inner in types.items()}
            return {key: both[0] for key, both in members.items()}, {key: both[1] for key, both in members.items()}
        if kind in ("bytes", "fixed"):
            data = self.rng.randbytes(schema["size"] if kind == "fixed" else self.rng.choice([0, 3, 70]))
            return data.decode("latin-1"), data
        value = self.rng.choice(schema["symbols"]) if kind == "enum" else self.scalar(kind)
        return value, value

    def scalar(self, kind: str) -> Any:
        if kind in ("int", "long"):
            limit = 2 ** self.rng.choice([3, 7, 14, 31] if kind == "int" else [6, 32, 53, 63])
            return self.rng.choice([-limit, limit - 1, self.rng.randrange(-limit, limit)])
        if kind in ("float", "double"):
            layout = "<f" if kind == "float" else "<d"
            usual = struct.pack(layout, round(self.rng.uniform(-1, 1), 4) * 10 ** self.rng.randint(-5, 9))
            value = struct.unpack(layout, self.rng.choice([usual, self.rng.randbytes(len(usual))]))[0]
            return value if value == value else float("-inf")
        return {"null": None, "boolean": self.rng.random() < 0.5, "string": "".join(self.rng.sample(TEXTS, 2))}[kind]
