"""Seeded random JSON schemas, edits of them, and documents that are likely to come close to a schema.

Names, numbers and strings come from small sets, so that keywords and documents meet often. The numbers are exact as
doubles, because Python's validator rounds and fluxmq does not.
"""

import copy

DRAFTS = {4: "http://json-schema.org/draft-04/schema#", 6: "http://json-schema.org/draft-06/schema#",
          7: "http://json-schema.org/draft-07/schema#", 2019: "https://json-schema.org/draft/2019-09/schema",
          2020: "https://json-schema.org/draft/2020-12/schema"}
NAMES = ["a", "b", "ab", "c/d", "é"]
NUMBERS = [-2, -0.5, 0, 1, 1.0, 1.5, 2, 3, 4, 6, 2**53]
STRINGS = ["", "a", "ab", "b1", "abc", "é😀", "1234"]
PATTERNS = ["^a", "b$", "^[a-c]+$", "[0-9]", "^.{2}$"]
TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]


def value(rng, depth=2):
    kind = rng.choice(TYPES if depth else TYPES[:5])
    if kind == "array":
        return [value(rng, depth - 1) for _ in range(rng.randrange(4))]
    if kind == "object":
        return {name: value(rng, depth - 1) for name in rng.sample(NAMES, rng.randrange(4))}
    return rng.choice({"null": [None], "boolean": [True, False], "string": STRINGS}.get(kind, NUMBERS))


class Schemas:
    """If `comparable` is set, this leaves out what Confluent's compatibility rules are known to judge wrongly.

    That is a oneOf with overlapping branches, `unevaluated*`, the bounds of `contains`, and a `not` or an `if` around
    anything but a typed scalar.
    """

    def __init__(self, rng, draft, comparable=False):
        self.rng, self.draft, self.comparable = rng, draft, comparable

    def root(self):
        kind = self.rng.choice(["object", None])
        root = {"$schema": DRAFTS[self.draft], **self.schema(3, may_refer=False, kind=kind)}
        return root | {"definitions": {name: self.schema(2, may_refer=False) for name in "xy"}}

    def child(self, depth):
        """A reference is safe from loops only below a property or an item."""
        if self.draft > 4 and self.rng.random() < 0.08:
            return self.rng.random() < 0.5
        return self.schema(depth - 1, may_refer=True)

    def schema(self, depth, may_refer, kind=None):
        rng = self.rng
        if may_refer and rng.random() < 0.2:
            return {"$ref": rng.choice(["#", "#/definitions/x", "#/definitions/y"])}
        kind = kind or rng.choice(TYPES + ["object"] * 4 + ["array"] if depth > 0 else TYPES[:5])
        makers = self.keywords(kind, depth)
        schema = {} if rng.random() < 0.15 else {"type": kind if rng.random() < 0.85 else self.types(kind)}
        for name in rng.sample(sorted(makers), min(len(makers), rng.randrange(4))):
            schema |= makers[name]()
        if kind == "object" and rng.random() < 0.7:
            schema |= makers["properties"]()
        if rng.random() < 0.3:
            makers = self.general_keywords(depth, may_refer)
            schema = (schema if rng.random() < 0.5 else {}) | makers[rng.choice(sorted(makers))]()
        return schema

    def types(self, kind):
        return sorted({kind, *self.rng.sample(TYPES, 2)})

    def keywords(self, kind, depth):
        """Maps a name to a function that makes one or two keywords."""
        rng = self.rng
        if kind in ("integer", "number"):
            return {"multipleOf": lambda: {"multipleOf": rng.choice([0.5, 1, 2, 3, 4])},
                    "minimum": lambda: self.bound("minimum", "exclusiveMinimum"),
                    "maximum": lambda: self.bound("maximum", "exclusiveMaximum")}
        if kind == "string":
            return self.counts("minLength", "maxLength") | {"pattern": lambda: {"pattern": rng.choice(PATTERNS)}}
        return {"array": self.array_keywords, "object": self.object_keywords}.get(kind, lambda _: {})(depth)

    def bound(self, name, exclusive):
        number = self.rng.choice(NUMBERS)
        if self.draft == 4:
            return {name: number, exclusive: self.rng.random() < 0.5}
        return {self.rng.choice([name, exclusive]): number}

    def counts(self, *names):
        return {name: lambda name=name: {name: self.rng.randrange(4)} for name in names}

    def children(self, depth, *names):
        return {name: lambda name=name: {name: self.child(depth)} for name in names}

    def rest(self, depth):
        return self.rng.random() < 0.2 if self.rng.random() < 0.6 else self.child(depth)

    def array_keywords(self, depth):
        rng = self.rng
        prefix, rest = ("prefixItems", "items") if self.draft == 2020 else ("items", "additionalItems")
        makers = self.counts("minItems", "maxItems") | self.children(depth, "items", "contains") | {
            "uniqueItems": lambda: {"uniqueItems": rng.random() < 0.8},
            "tuple": lambda: {prefix: [self.child(depth) for _ in range(rng.randint(1, 3))], rest: self.rest(depth)}}
        if not self.comparable:
            makers["bounds"] = lambda: {"contains": self.child(depth),
                                        rng.choice(["minContains", "maxContains"]): rng.randrange(3)}
        if not self.comparable and self.draft == 2020:  # For 2019-09, Python differs from the specification.
            makers |= self.children(depth, "unevaluatedItems")
        return makers

    def object_keywords(self, depth):
        rng = self.rng
        names, schemas = ("dependentRequired", "dependentSchemas") if self.draft > 7 else ("dependencies",) * 2
        makers = self.counts("minProperties", "maxProperties") | {
            "properties": lambda: {"properties": {n: self.child(depth) for n in rng.sample(NAMES, rng.randint(1, 3))}},
            "required": lambda: {"required": rng.sample(NAMES, rng.randint(1, 2))},
            "patterns": lambda: {"patternProperties": {rng.choice(PATTERNS): self.child(depth)}},
            "additional": lambda: {"additionalProperties": self.rest(depth)},
            "closed": lambda: {"additionalProperties": False},
            "names": lambda: {"propertyNames": self.schema(0, False, "string")},
            "dependent names": lambda: {names: {rng.choice(NAMES): rng.sample(NAMES, rng.randint(1, 2))}},
            "dependent schema": lambda: {schemas: {rng.choice(NAMES): self.schema(depth - 1, False, "object")}}}
        if not self.comparable and self.draft == 2020:
            makers |= self.children(depth, "unevaluatedProperties")
        return makers if depth > 0 else {name: makers[name] for name in ("required", "closed")} | {"properties": dict}

    def general_keywords(self, depth, may_refer):
        rng = self.rng

        def some():
            return [self.schema(depth - 1, may_refer) for _ in range(rng.randint(1, 3))]

        def test():
            if self.comparable:
                return {"type": "string", **self.counts("minLength")["minLength"]()}
            return self.schema(depth - 1, may_refer)

        def disjoint():
            return [self.typed(kind, depth - 1) for kind in rng.sample(["null", "number", "string", "object"], 2)]

        makers = {"enum": lambda: {"enum": [value(rng, 1) for _ in range(rng.randint(1, 4))]},
                  "const": lambda: {"const": value(rng, 1)}, "default": lambda: {"default": value(rng, 0)}}
        return makers if depth <= 0 else makers | {
            "allOf": lambda: {"allOf": some()}, "anyOf": lambda: {"anyOf": some()}, "not": lambda: {"not": test()},
            "oneOf": lambda: {"oneOf": disjoint() if self.comparable else some()},
            "if": lambda: {"if": test(), rng.choice(["then", "else"]): self.schema(depth - 1, may_refer)}}

    def typed(self, kind, depth):
        makers = self.keywords(kind, depth)
        return {"type": kind} | (makers[self.rng.choice(sorted(makers))]() if makers else {})

    def edited(self, root):
        """Returns a copy with one or two small changes."""
        rng, root = self.rng, copy.deepcopy(root)
        for _ in range(rng.randint(1, 2)):
            candidates = list(subschemas(root))
            # The root comes first. It is preferred, because few documents reach a deep subschema.
            schema, keeps_type = candidates[0] if rng.random() < 0.5 else rng.choice(candidates)
            self.edit(schema, keeps_type)
        return root

    def edit(self, schema, keeps_type):
        rng = self.rng
        kind = schema["type"] if isinstance(schema.get("type"), str) else rng.choice(TYPES)
        makers = self.keywords(kind, 1)
        removable = [k for k in schema if k not in ("$schema", "definitions") and not (keeps_type and k == "type")]
        lists = [schema[k] for k in ("enum", "required", "anyOf", "allOf", "prefixItems", "items")
                 if isinstance(schema.get(k), list) and len(schema[k]) > 1]
        choice = rng.random()
        if choice < 0.3 and removable:
            del schema[rng.choice(removable)]
        elif choice < 0.5 and "properties" in schema:
            name = rng.choice(NAMES)
            if schema["properties"].pop(name, None) is None:
                schema["properties"][name] = self.child(1)
        elif choice < 0.6 and lists:
            rng.choice(lists).pop()
        elif choice < 0.9 and makers:
            schema |= makers[rng.choice(sorted(makers))]()
        elif not keeps_type:
            schema["type"] = rng.choice([rng.choice(TYPES), self.types(kind)])


def subschemas(schema, keeps_type=False):
    """Yields each subschema outside `not`, and whether it is a branch of a oneOf."""
    if not isinstance(schema, dict):
        return
    yield schema, keeps_type
    for key, member in schema.items():
        if key in ("properties", "patternProperties", "definitions", "dependencies", "dependentSchemas"):
            children = member.values()
        elif key in ("enum", "const", "default", "not", "dependentRequired"):
            children = []
        else:
            children = member if isinstance(member, list) else [member]
        for child in children:
            yield from subschemas(child, key == "oneOf")


def document(rng, root, schema=None, depth=4):
    schema = root if schema is None else schema
    if not isinstance(schema, dict) or depth == 0 or rng.random() < 0.07:
        return value(rng, min(depth, 1))
    if "$ref" in schema:
        return document(rng, root, root["definitions"].get(schema["$ref"][-1], root), depth)
    if "enum" in schema or "const" in schema:
        return rng.choice(schema.get("enum", [schema.get("const")]))
    branches = [branch for key in ("allOf", "anyOf", "oneOf") for branch in schema.get(key, [])]
    if branches and rng.random() < 0.7:
        return document(rng, root, rng.choice(branches), depth)
    kind = schema.get("type", "object" if "properties" in schema else TYPES)
    kind = kind if isinstance(kind, str) else rng.choice(kind)
    if kind == "object":
        listed = schema.get("properties", {})
        names = [n for n in NAMES if rng.random() < (0.9 if n in schema.get("required", []) else
                                                     0.6 if n in listed else 0.15)]
        return {n: document(rng, root, listed.get(n, schema.get("additionalProperties", True)), depth - 1)
                for n in names}
    if kind == "array":
        items = schema.get("prefixItems", schema.get("items", True))
        return [document(rng, root, items[min(i, len(items) - 1)] if isinstance(items, list) else items, depth - 1)
                for i in range(rng.randrange(4))]
    return rng.choice({"null": [None], "boolean": [True, False], "string": STRINGS}.get(kind, NUMBERS))
