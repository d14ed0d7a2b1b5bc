"""Random .proto files that protoc accepts, and random messages of Python's protobuf."""

import itertools
import math
import struct

INTEGERS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64"]
SCALARS = [*INTEGERS, "bool", "string", "bytes", "float", "double"]
WELL_KNOWN = {"any": ["Any"], "duration": ["Duration"], "empty": ["Empty"], "field_mask": ["FieldMask"],
              "struct": ["Struct", "Value", "ListValue"], "timestamp": ["Timestamp"],
              "wrappers": ["BoolValue", "BytesValue", "FloatValue", "Int32Value", "StringValue", "UInt64Value"]}
KINDS = ["File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method", "ExtensionRange"]
OPTIONS = """syntax = "proto2"; package opt; import "google/protobuf/descriptor.proto";
enum Level { LOW = 0; HIGH = 1; }
message Note { optional string doc = 1; repeated sint64 ns = 2; optional Note more = 3; optional Level level = 4;
               optional double weight = 5; optional bytes raw = 6; }
""" + "".join(f"extend google.protobuf.{kind}Options {{ optional Note {kind.lower()}_note = 50000; "
              f"repeated uint32 {kind.lower()}_tag = 50001; }}\n" for kind in KINDS)
DEFAULTS = {"bool": ["true"], "string": [r'"a\n\"é"', "''"], "bytes": [r'"\000\xff\'"'],
            "float": ["1.1", "-inf", "16777217", "1e-7"], "double": ["0.1", "nan", "1e300", "-5"]}


class Files:
    """`text()` returns one file. It imports opt.proto, whose text is OPTIONS."""

    def __init__(self, rng):
        self.rng, self.ids = rng, itertools.count(1)
        self.proto3 = rng.random() < 0.6
        self.package = rng.choice(["", "p", "p.q"])
        self.messages, self.enums, self.extendable = [], {}, []

    def chance(self, share):
        return self.rng.random() < share

    def options(self, kind):
        note, tag = f"(opt.{kind}_note)", f"(.opt.{kind}_tag)"
        return self.rng.choice([[]] * 12 + [
            [f"{note}.doc = 'it\\'s' \" é\"", f"{note}.more.level = HIGH"],
            [f"{note} = {{ weight: 2 ns: [1, -0x10] more < raw: '\\377' weight: -1.50 > ns: 7; }}"],
            [f"{tag} = 010", f"{tag} = 3"],
            [] if kind in ("oneof", "extensionrange") else ["deprecated = true"]])

    def statements(self, kind):
        return "".join(f"option {option};\n" for option in self.options(kind))

    @staticmethod
    def listed(options):
        return f" [{', '.join(options)}]" if options else ""

    def reference(self, path):
        """Each simple name is unique, so a name may start at any scope around its user."""
        parts = [*filter(None, self.package.split(".")), *path]
        return self.rng.choice(["." + ".".join(parts), ".".join(parts), ".".join(path)])

    def type(self):
        """Returns the type, and the defaults that it can have."""
        if self.enums and self.chance(0.15):
            path = self.rng.choice(list(self.enums))
            return self.reference(path), self.enums[path]
        if self.chance(0.2):
            return self.reference(self.rng.choice(self.messages)), []
        if self.chance(0.2):
            return "google.protobuf." + self.rng.choice(self.rng.choice(list(WELL_KNOWN.values()))), []
        scalar = self.rng.choice(SCALARS)
        return scalar, DEFAULTS.get(scalar, ["0x7f", "5"])

    def field(self, numbers, labels, is_extension=False):
        label, number, options = self.rng.choice(labels), numbers.pop(), self.options("field")
        name = self.rng.choice(["f", "my_field_", "Odd_Name"]) + str(next(self.ids))
        kind, defaults = self.type()
        if not self.proto3 and self.chance(0.1):
            inner = self.field([1], ["optional", "repeated"])
            return f"{label} group G{next(self.ids)} = {number} {{ {inner} }}\n"
        if label == "required" and not defaults:
            label = "optional"
        if not is_extension and self.chance(0.1):
            options.append(f'json_name = "j {name}"')
        if label == "repeated" and not is_extension and self.chance(0.4):
            key = self.rng.choice([*INTEGERS, "bool", "string"])
            return f"map<{key}, {kind}> {name} = {number}{self.listed(options)};\n"
        if label == "repeated" and kind in INTEGERS and self.chance(0.5):
            options.append(f"packed = {self.rng.choice(['true', 'false'])}")
        if label != "repeated" and not self.proto3 and defaults and self.chance(0.3):
            options.append(f"default = {self.rng.choice(defaults)}")
        return f"{label} {kind} {name} = {number}{self.listed(options)}; // a comment\n"

    def enum(self, scope):
        name = f"E{next(self.ids)}"
        numbers = [0, *self.rng.sample([1, 2, 7, -1, 2**31 - 1, -2**31], self.rng.randint(0, 3))]
        self.enums[(*scope, name)] = names = [f"{name}_V{next(self.ids)}" for _ in numbers]
        values = [f"{n} = {v}{self.listed(self.options('enumvalue'))};" for n, v in zip(names, numbers, strict=True)]
        reserved = "reserved 10 to 20, -5; reserved 'GONE';" if self.chance(0.2) else ""
        return f"enum {name} {{ {self.statements('enum')} {' '.join(values)} {reserved} }}\n"

    def member(self, path, numbers):
        if self.chance(0.15) and len(path) < 3:
            return self.message(path)
        if self.chance(0.1):
            return self.enum(path)
        if self.chance(0.15):
            fields = "".join(self.field(numbers, [""]) for _ in range(self.rng.randint(1, 3)))
            return f"oneof o{next(self.ids)} {{ {self.statements('oneof')} {fields} }}\n"
        if self.extendable and self.chance(0.1):
            return self.extend()
        return self.field(numbers, ["optional", "repeated", "" if self.proto3 else "required"])

    def extend(self):
        fields = (self.field([1000 + next(self.ids)], ["optional", "repeated"], True) for _ in range(2))
        return f"extend {self.reference(self.rng.choice(self.extendable))} {{ {''.join(fields)} }}\n"

    def message(self, scope):
        path, numbers = (*scope, f"M{next(self.ids)}"), self.rng.sample([*range(1, 40), 20000, 2**29 - 1], 30)
        self.messages.append(path)
        members = [self.member(path, numbers) for _ in range(self.rng.randint(0, 8))]
        if self.chance(0.2):
            members.append("reserved 60 to 70, 50; reserved 'old', 'gone';")
        if not self.proto3 and self.chance(0.3):
            self.extendable.append(path)
            members.append(f"extensions 1000 to 9999, 100{self.listed(self.options('extensionrange'))};")
        return f"message {path[-1]} {{ {self.statements('message')} {''.join(members)} }}\n"

    def text(self):
        parts = ['syntax = "proto3";' if self.proto3 else self.rng.choice(["", 'syntax = "proto2";']),
                 f"package {self.package};" if self.package else "", 'import "opt.proto";',
                 *(f'import "google/protobuf/{name}.proto";' for name in WELL_KNOWN), self.statements("file")]
        for _ in range(self.rng.randint(1, 3)):
            parts += [self.enum(()) if self.chance(0.4) else "", self.message(()),
                      self.extend() if self.extendable else ""]
        if self.chance(0.3):
            request, response = (self.reference(self.rng.choice(self.messages)) for _ in range(2))
            parts.append(f"service S {{ {self.statements('service')} rpc Call(stream {request}) returns ({response}) "
                         f"{{ {self.statements('method')} }} }}")
        return "\n".join(parts)


def scalar(rng, field):
    if field.type == field.TYPE_ENUM:
        return rng.choice([value.number for value in field.enum_type.values] + [99] * (not field.enum_type.is_closed))
    if field.type == field.TYPE_STRING:
        return "".join(rng.choices("ab \"\\\n\0é€😀", k=rng.choice([0, 1, 12])))
    if field.type == field.TYPE_BYTES:
        return rng.randbytes(rng.randint(0, 5))
    if field.type == field.TYPE_BOOL:
        return rng.random() < 0.5
    if field.type in (field.TYPE_FLOAT, field.TYPE_DOUBLE):
        code = "f" if field.type == field.TYPE_FLOAT else "d"
        value = struct.unpack(code, rng.randbytes(struct.calcsize(code)))[0]
        return rng.choice([0.0, -0.0, 0.1, 1e6, math.inf, -math.inf, math.nan if math.isnan(value) else value])
    bits = 32 if field.cpp_type in (field.CPPTYPE_INT32, field.CPPTYPE_UINT32) else 64
    low = 0 if field.cpp_type in (field.CPPTYPE_UINT32, field.CPPTYPE_UINT64) else -2**(bits - 1)
    return rng.choice([0, 1, 300, low, low + 2**bits - 1, low + rng.getrandbits(bits)])


def fill_well_known(rng, message, depth):
    """Returns False unless the type has values without a JSON form, which this avoids."""
    from google.protobuf.message_factory import GetMessageClass

    name, nanos = message.DESCRIPTOR.name, rng.choice([0, 5_000_000, 7_000, 999_999_999])
    if name == "Timestamp":
        message.seconds = rng.choice([0, 951782400, -62135596800, rng.randint(-62135596800, 253402300799)])
        message.nanos = nanos
    elif name == "Duration":
        sign = rng.choice([1, -1])
        message.seconds, message.nanos = sign * rng.choice([0, 5, 315576000000]), sign * nanos
    elif name == "FieldMask":
        message.paths.extend(rng.sample(["a", "user.display_name", "x_y_z"], rng.randint(0, 3)))
    elif name == "Value":
        kind = rng.choice(["null_value", "number_value", "string_value", "bool_value", "struct_value", "list_value"])
        if kind in ("struct_value", "list_value"):
            fill(rng, getattr(message, kind), depth + 1)
        else:
            setattr(message, kind, {"null_value": 0, "number_value": -2.5, "string_value": "s", "bool_value": 0}[kind])
    elif name == "Any" and depth < 4:
        pool = message.DESCRIPTOR.file.pool
        types = [pool.FindMessageTypeByName(f"google.protobuf.{each}") for each in ("Duration", "Any", "Value")]
        types += pool.FindFileByName("m.proto").message_types_by_name.values()
        content = GetMessageClass(rng.choice(types))()
        fill(rng, content, depth + 1)
        message.type_url = f"type.googleapis.com/{content.DESCRIPTOR.full_name}"
        message.value = content.SerializeToString(deterministic=True)
    return name in ("Timestamp", "Duration", "FieldMask", "Value", "Any")


def fill(rng, message, depth=0):
    message.SetInParent()
    if fill_well_known(rng, message, depth):
        return
    descriptor = message.DESCRIPTOR
    extensions = sorted(descriptor.file.pool.FindAllExtensions(descriptor), key=lambda f: f.number)
    for field in [*descriptor.fields, *extensions]:
        if not field.is_required and (rng.random() < 0.3 or depth > 3):
            continue
        value = message.Extensions[field] if field.is_extension else getattr(message, field.name)
        if not field.is_repeated and field.message_type:
            fill(rng, value, depth + 1)
        elif not field.is_repeated and field.is_extension:
            message.Extensions[field] = scalar(rng, field)
        elif not field.is_repeated:
            setattr(message, field.name, scalar(rng, field))
        for _ in range(rng.randint(0, 3) * field.is_repeated):
            add_element(rng, field, value, depth)


def add_element(rng, field, container, depth):
    if not field.message_type:
        container.append(scalar(rng, field))
    elif not field.message_type.GetOptions().map_entry:
        fill(rng, container.add(), depth + 1)
    else:
        key, value = field.message_type.fields
        if value.message_type:
            entry = container[scalar(rng, key)]
            entry.Clear()
            fill(rng, entry, depth + 1)
        else:
            container[scalar(rng, key)] = scalar(rng, value)
