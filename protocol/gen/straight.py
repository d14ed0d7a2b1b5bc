"""Compiles the schemas of the most frequent messages to straight-line C.

    python3 -m protocol.gen.straight --out FILE protocol/schema/fetch.msg ...

protocol/wire/straight.h says what the generated functions do, and straight_pieces.h has their parts. Each function
handles an array of one struct in one version. Versions that would get the same code share a function.
"""

import argparse
from pathlib import Path

from protocol.gen import msgc
from protocol.gen.msgc import Field, Message, Struct

WIDTHS = {"bool": 1, "int8": 1, "int16": 2, "int32": 4, "int64": 8, "uuid": 16}
Lines = list[str]


def c_name(named: Struct | Field | Message) -> str:
    return str(msgc.snake(named.name))


def member(field: Field) -> str:
    return f"m->{c_name(field)}"


def block(head: str, body: Lines) -> Lines:
    return [f"{head} {{", *(f"    {line}" for line in body), "}"]


def is_fixed(field: Field) -> bool:
    return field.type in WIDTHS and not field.is_array


def default_length(field: Field) -> int:
    return -1 if field.default == "null" else 0


def load(kind: str, value: str, offset: int) -> str:
    if kind == "uuid":
        return f"memcpy(&{value}, at + {offset}, 16);"
    if kind == "bool":
        return f"{value} = at[{offset}] != 0;"
    if kind == "int8":
        return f"{value} = (int8_t)at[{offset}];"
    return f"{value} = ({kind}_t)load_be{8 * WIDTHS[kind]}(at + {offset});"


def store(kind: str, value: str) -> str:
    width = WIDTHS[kind]
    if kind == "uuid":
        return f"memcpy(at, &{value}, 16), at += 16;"
    if width == 1:
        return f"*at++ = (uint8_t){value};"
    return f"store_be{8 * width}(at, (u{kind}_t){value}), at += {width};"


def set_default(message: Message, field: Field, value: str) -> Lines:
    if field.is_array:
        return [f"{value}.v = NULL, {value}.n = {default_length(field)};"]
    if field.is_struct:
        return set_defaults(message, message.structs[field.type].fields, f"{value}.")
    text = {
        "string": "STR_NULL" if field.default == "null" else "STR_EMPTY",
        "records": "RECORDS_NULL",
        "uuid": "(struct uuid){{0}}",
    }.get(field.type, msgc.default_number(field))
    return [f"{value} = {text};"]


def set_defaults(message: Message, fields: list[Field], prefix: str) -> Lines:
    lines = [line for field in fields for line in set_default(message, field, prefix + c_name(field))]
    return [*lines, f"{prefix}unknown_tags = NULL;"]


def defaults(message: Message, field: Field, value: str) -> list[tuple[str, int]]:
    """Returns the numbers that a field consists of, each with the value that it has by default."""
    if field.is_array:
        return [(f"{value}.n", default_length(field))]
    if field.is_struct:
        inner = message.structs[field.type].fields
        numbers = [pair for f in inner for pair in defaults(message, f, f"{value}.{c_name(f)}")]
        return [*numbers, (f"(intptr_t){value}.unknown_tags", 0)]
    if field.type == "string":
        return [(f"{value}.len", default_length(field))]
    if field.type == "uuid":
        return [(f"(int64_t)load_le64({value}.b + {half})", 0) for half in (0, 8)]
    return [(value, msgc.default_number(field))]


def any_is_set(message: Message, fields: list[Field], *, or_unknown_tags: bool = False) -> str:
    """Returns a condition with few branches, which holds if a field differs from its default."""
    numbers = [pair for field in fields for pair in defaults(message, field, member(field))]
    if or_unknown_tags:
        numbers.append(("(intptr_t)m->unknown_tags", 0))
    terms = [f"{value} != {default}" for value, default in numbers if default not in (0, -1)]
    for common, operator in ((0, " | "), (-1, " & ")):
        if values := [value for value, default in numbers if default == common]:
            terms.append(f"({operator.join(values)}) != {common}")
    return " || ".join(terms)


class Source:
    """Holds the generated functions, each before its callers."""

    def __init__(self) -> None:
        self.lines: Lines = []
        self.names: dict[tuple[str, ...], str] = {}

    def function(self, result: str, name: str, parameters: str, body: Lines) -> str:
        """Adds a function unless an equal one exists, and returns the name to call."""
        key = (result, parameters, *body)
        if key not in self.names:
            self.names[key] = name
            self.lines += [*block(f"static {result} {name}({parameters})", body), ""]
        return self.names[key]


class Pass:
    """Generates one walk over one version of a message."""

    def __init__(self, source: Source, message: Message, version: int) -> None:
        self.source = source
        self.message = message
        self.version = version
        self.flexible = version in message.flexible

    def untagged(self, struct: Struct) -> list[Field]:
        return [f for f in struct.fields if self.version in f.versions and f.tag < 0]

    def tagged(self, struct: Struct) -> list[Field]:
        return sorted((f for f in struct.fields if self.version in f.versions and f.tag >= 0), key=lambda f: f.tag)

    def prefix(self, field: Field) -> int:
        """Returns the size of the length before a field. 1 stands for a varint."""
        if self.flexible:
            return 1
        return 2 if field.type == "string" and not field.is_array else 4

    def least(self, field: Field) -> int:
        return -1 if self.version in field.null else 0

    def name(self, verb: str, struct: Struct) -> str:
        return f"{verb}_{c_name(struct)}_v{self.version}"

    def bit(self, struct: Struct) -> str:
        return f"(1u << {[self.message.root, *self.message.structs.values()].index(struct)})"


class Decoder(Pass):
    def sized(self, field: Field) -> Lines:
        value = member(field)
        length = f"READ_LENGTH({self.prefix(field)}, {self.least(field)});"
        if not field.is_array:
            return [length, f"READ_{field.type.upper()}({value});"]
        if field.is_struct:
            struct = self.message.structs[field.type]
            wire_min = f"{c_name(struct)}_desc.wire_min"
            elements = [f"READ({self.structs(struct)}(r, at, {value}.v, length));"]
        else:
            wire_min = str(WIDTHS[field.type])
            loop = f"for (int32_t i = 0; i < length; i++, at += {wire_min})"
            elements = block(loop, [load(field.type, f"{value}.v[i]", 0)])
        filled = block("if (length > 0)", [f"READ_ARRAY({value}, {wire_min});", *elements])
        return [length, f"{value}.v = NULL, {value}.n = length;", *filled]

    def fields(self, fields: list[Field], bytes_after: int) -> Lines:
        """One check covers a run of fixed fields, and the length or the count of tags behind it."""
        loads: Lines = []
        offset = 0
        rest: Lines = []
        for index, field in enumerate(fields):
            if is_fixed(field):
                loads.append(load(field.type, member(field), offset))
                offset += WIDTHS[field.type]
                continue
            rest = self.fields(fields[index + 1 :], bytes_after)
            if field.is_struct and not field.is_array:
                rest.insert(0, f"READ({self.structs(self.message.structs[field.type])}(r, at, &{member(field)}, 1));")
                bytes_after = 0
            else:
                rest = self.sized(field) + rest
                bytes_after = self.prefix(field)
            break
        check = [f"READ_NEEDS({offset + bytes_after});"] if offset + bytes_after else []
        return [*check, *loads, *([f"at += {offset};"] if offset else []), *rest]

    def tags(self, struct: Struct) -> str:
        cases: Lines = []
        for field in struct.fields:
            if field in self.tagged(struct):
                cases += block(f"case {field.tag}:", [*self.fields([field], 0), "break;"])
            elif field.tag >= 0:
                cases += block(f"case {field.tag}:", ["return NULL;"])
        cases += block("default:", ["READ(straight_read_unknown_tag(r, at, &tags));"])
        one = [
            "READ(straight_enter_tag(r, at, &tags));",
            "READ_LOCALS;",
            *block("switch (tags.tag)", cases),
            "READ(straight_leave_tag(r, at, &tags));",
        ]
        body = [
            "struct straight_tags tags;",
            "READ(straight_begin_tags(r, at, &m->unknown_tags, &tags));",
            *block("for (; tags.count > 0; tags.count--)", one),
            "return at;",
        ]
        parameters = f"struct straight_reader *r, const uint8_t *at, struct {c_name(struct)} *m"
        return self.source.function("NEVER_INLINE const uint8_t *", self.name("read_tags", struct), parameters, body)

    def structs(self, struct: Struct) -> str:
        sent = self.untagged(struct)
        one = self.fields(sent, 1 if self.flexible else 0)
        one += set_defaults(self.message, [f for f in struct.fields if f not in sent], "m->")
        if self.flexible:
            one += block("if (UNLIKELY(*at++ != 0))", [f"READ({self.tags(struct)}(r, at - 1, m));"])
        body = ["READ_LOCALS;", *block(f"FOR_EACH(struct {c_name(struct)})", one), "return at;"]
        parameters = "struct straight_reader *r, const uint8_t *at, void *v, int32_t n"
        return self.source.function("const uint8_t *", self.name("read", struct), parameters, body)


class Counter(Pass):
    def field(self, field: Field) -> Lines:
        value = member(field)
        form = f"{self.prefix(field)}, {self.least(field)}"
        if is_fixed(field):
            return [f"size += {WIDTHS[field.type]};"]
        if field.is_struct:
            count = self.structs(self.message.structs[field.type])
            if not field.is_array:
                return [f"size += {count}(w, &{value}, 1);"]
            return [f"COUNT_ARRAY({value}, {form}, {count}(w, {value}.v, {value}.n));"]
        if field.is_array:
            return [f"COUNT_ARRAY({value}, {form}, (size_t){value}.n * {WIDTHS[field.type]});"]
        return [f"size += straight_count_{field.type}(w, &{value}, {form});"]

    def tags(self, struct: Struct) -> str:
        body = ["size_t total = 0;", "uint32_t count = 0;", f"w->tagged |= {self.bit(struct)};"]
        for field in self.tagged(struct):
            add = "total += 1 + straight_varint_size((uint32_t)size) + size, count++;"
            body += block(f"if ({any_is_set(self.message, [field])})", ["size_t size = 0;", *self.field(field), add])
        known = sum(f.tag >= 0 for f in struct.fields)
        body.append(f"return total + straight_count_tags(w, m->unknown_tags, {known}, count);")
        parameters = f"struct straight_writer *w, const struct {c_name(struct)} *m"
        return self.source.function("NEVER_INLINE size_t", self.name("count_tags", struct), parameters, body)

    def structs(self, struct: Struct) -> str:
        sent = self.untagged(struct)
        fixed = sum(WIDTHS[f.type] for f in sent if is_fixed(f)) + self.flexible
        one = [line for f in sent if not is_fixed(f) for line in self.field(f)]
        absent = [f for f in struct.fields if self.version not in f.versions and not f.ignorable]
        if lost := any_is_set(self.message, absent, or_unknown_tags=not self.flexible):
            one += block(f"if (UNLIKELY({lost}))", ["w->declined = true;"])
        if self.flexible:
            has_tags = any_is_set(self.message, self.tagged(struct), or_unknown_tags=True)
            one += block(f"if (UNLIKELY({has_tags}))", [f"size += {self.tags(struct)}(w, m) - 1;"])
        loop = block(f"FOR_EACH(const struct {c_name(struct)})", one)
        body = [f"size_t size = (size_t)n * {fixed};", *loop, "return size;"]
        parameters = "struct straight_writer *w, const void *v, int32_t n"
        return self.source.function("size_t", self.name("count", struct), parameters, body)


class Encoder(Pass):
    def field(self, field: Field) -> Lines:
        value = member(field)
        if is_fixed(field):
            return [store(field.type, value)]
        if field.is_struct:
            write = self.structs(self.message.structs[field.type])
            if not field.is_array:
                return [f"at = {write}(w, at, &{value}, 1);"]
            elements = f"at = {write}(w, at, {value}.v, {value}.n);"
        elif field.is_array:
            elements = f"for (int32_t i = 0; i < {value}.n; i++) {store(field.type, f'{value}.v[i]')}"
        else:
            return [f"at = straight_write_{field.type}(w, at, &{value}, {self.prefix(field)});"]
        length = f"at = straight_write_length(at, {value}.n, {self.prefix(field)});"
        empty = f"at = straight_write_empty(at, {value}.n, {self.prefix(field)});"
        return [*block(f"if ({value}.n <= 0)", [empty]), *block("else", [length, elements])]

    def tags(self, struct: Struct) -> str:
        counter = Counter(self.source, self.message, self.version)
        tagged = self.tagged(struct)
        body = [f"bool has_{f.tag} = {any_is_set(self.message, [f])};" for f in tagged]
        count = " + ".join(["0u", *(f"has_{f.tag}" for f in tagged)])
        body.append(f"at = straight_write_tag_count(at, m->unknown_tags, {count});")
        for field in tagged:
            head = [f"*at++ = {field.tag};", "at = straight_write_varint(at, (uint32_t)size);"]
            size = ["size_t size = 0;", *counter.field(field)]
            body += block(f"if (has_{field.tag})", [*size, *head, *self.field(field)])
        body.append("return straight_write_unknown_tags(at, m->unknown_tags);")
        parameters = f"UNUSED struct straight_writer *w, uint8_t *at, const struct {c_name(struct)} *m"
        return self.source.function("NEVER_INLINE uint8_t *", self.name("write_tags", struct), parameters, body)

    def structs(self, struct: Struct) -> str:
        one = [line for field in self.untagged(struct) for line in self.field(field)]
        if self.flexible:
            one += block(f"if (UNLIKELY(w->tagged & {self.bit(struct)}))", [f"at = {self.tags(struct)}(w, at, m);"])
            one += block("else", ["*at++ = 0;"])
        body = [*block(f"FOR_EACH(const struct {c_name(struct)})", one), "return at;"]
        parameters = "UNUSED struct straight_writer *w, uint8_t *at, const void *v, int32_t n"
        return self.source.function("uint8_t *", self.name("write", struct), parameters, body)


def check_supported(message: Message, struct: Struct, *, is_in_tag: bool = False) -> None:
    for field in struct.fields:
        is_tagged = is_in_tag or field.tag >= 0
        is_sized = field.type == "string" or (field.type == "records" and not is_tagged)
        if field.is_struct and not field.is_pointer:
            check_supported(message, message.structs[field.type], is_in_tag=is_tagged)
        elif field.never_compact or not (field.type in WIDTHS or (is_sized and not field.is_array)):
            raise SystemExit(f"{struct.name}.{field.name}: there is no straight-line code for such a field")


def repeated_structs(message: Message, struct: Struct) -> list[Struct]:
    """Returns the struct and the elements of its arrays, to the depth of a partition."""

    def elements(outer: Struct) -> list[Struct]:
        return [message.structs[f.type] for f in outer.fields if f.is_array and f.is_struct and f.tag < 0]

    return [struct, *(s for topic in elements(struct) for s in (topic, *elements(topic)))]


def generate(messages: list[Message]) -> str:
    source = Source()
    find: Lines = []
    find_init: Lines = []
    for message in messages:
        check_supported(message, message.root)
        rows = []
        for version in range(message.versions.low, message.versions.high + 1):
            read = Decoder(source, message, version).structs(message.root)
            count = Counter(source, message, version).structs(message.root)
            write = Encoder(source, message, version).structs(message.root)
            rows.append(f"    [{version}] = {{{read}, {count}, {write}}},")
        name = c_name(message)
        source.lines += [f"static const struct straight_codec {name}_codecs[] = {{", *rows, "};", ""]
        find += block(f"if (d == &{name}_desc)", [f"return &{name}_codecs[version];"])
    # A broker fills more responses than requests, so it looks for those first.
    for message in sorted(messages, key=lambda m: m.name.endswith("Request")):
        for struct in repeated_structs(message, message.root):
            body = block(f"FOR_EACH(struct {c_name(struct)})", set_defaults(message, struct.fields, "m->"))
            init = source.function("void", f"init_{c_name(struct)}", "void *v, int32_t n", body)
            find_init += block(f"if (d == &{c_name(struct)}_desc)", [f"return {init};"])
    lines = [
        "/* Generated by protocol/gen/straight.py. */",
        '#include "messages.h"',
        '#include "protocol/wire/straight_pieces.h"',
        "",
        *source.lines,
        "const struct straight_codec *",
        *block("straight_find(const struct codec_struct *d, int16_t version)", [*find, "return NULL;"]),
        *block("straight_init_fn *straight_find_init(const struct codec_struct *d)", [*find_init, "return NULL;"]),
    ]
    return "\n".join(lines) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--out", required=True, type=Path)
    parser.add_argument("files", nargs="+", type=Path)
    arguments = parser.parse_args()
    messages: list[Message] = []
    for path in arguments.files:
        reader = msgc.Reader(path)
        reader.read()
        messages += reader.messages
    msgc.write_if_changed(arguments.out, generate(messages))


if __name__ == "__main__":
    main()
