/* Turns the JSON mapping of proto3 into the wire format. It takes all that protobuf_decode.cc
 * writes. */
#include "broker/schemas/protobuf_model.h"

#include <charconv>
#include <cmath>
#include <set>

#include "broker/schemas/protobuf_wire.h"

extern "C" {
#include "broker/schemas/json_node.h"
}

namespace protobuf
{
namespace
{

constexpr size_t JSON_TREE_BYTES_MAX = 64 << 20;

/* Takes digits from the start of `text`, and returns -1 unless there are 1 to `count_max`. */
int64_t take_digits(std::string_view &text, size_t count_max)
{
    size_t count = std::min(text.find_first_not_of("0123456789"), text.size());
    int64_t value = -1;

    if (count <= count_max)
        std::from_chars(text.data(), text.data() + count, value);
    text.remove_prefix(count);
    return value;
}

bool take_char(std::string_view &text, char c)
{
    bool is_there = !text.empty() && text[0] == c;

    text.remove_prefix(is_there);
    return is_there;
}

/* Returns -1 unless `text` starts with that separator and a number up to `max`. */
int64_t take_after(std::string_view &text, char separator, int64_t max)
{
    int64_t value = take_char(text, separator) ? take_digits(text, 2) : -1;

    return value <= max ? value : -1;
}

/* Returns 0 if there is no fraction, and a negative number for an invalid one. */
int64_t take_nanos(std::string_view &text)
{
    if (!take_char(text, '.'))
        return 0;

    size_t size = text.size();
    int64_t nanos = take_digits(text, 9);

    for (size_t count = size - text.size(); count < 9; count++)
        nanos *= 10;
    return nanos;
}

bool parse_timestamp(std::string_view text, int64_t &seconds, int64_t &nanos)
{
    int64_t year = take_digits(text, 4), month = take_after(text, '-', 12);
    int64_t day = take_after(text, '-', 31), hour = take_after(text, 'T', 23);
    int64_t minute = take_after(text, ':', 59), second = take_after(text, ':', 59);

    nanos = take_nanos(text);
    if (year < 1 || month < 1 || day < 1 || (hour | minute | second | nanos) < 0 ||
        day > days_before(year, month + 1) - days_before(year, month))
        return false;
    seconds = (days_before(year, month) + day - 1) * 86400 + hour * 3600 + minute * 60 + second;
    if (!take_char(text, 'Z')) {
        char sign = text.substr(0, 1) == "-" ? '-' : '+';

        hour = take_after(text, sign, 23);
        minute = take_after(text, ':', 59);
        seconds += (sign == '-' ? 1 : -1) * (hour * 3600 + minute * 60);
    }
    return (hour | minute) >= 0 && text.empty() && seconds >= TIMESTAMP_MIN &&
           seconds <= TIMESTAMP_MAX;
}

bool parse_duration(std::string_view text, int64_t &seconds, int64_t &nanos)
{
    int64_t sign = take_char(text, '-') ? -1 : 1;

    seconds = take_digits(text, 12);
    nanos = take_nanos(text);
    if (seconds < 0 || seconds > DURATION_MAX || nanos < 0 || text != "s")
        return false;
    seconds *= sign;
    nanos *= sign;
    return true;
}

bool parse_real(std::string_view text, Type type, double &out)
{
    std::string terminated(text);
    char *end = nullptr;

    if (text == "NaN" || text == "Infinity" || text == "-Infinity") {
        out = text == "NaN" ? NAN : text[0] == '-' ? -INFINITY : INFINITY;
        return true;
    }
    out = type == Type::FLOAT ? strtof(terminated.c_str(), &end) : strtod(terminated.c_str(), &end);
    return !text.empty() && text.find_first_not_of("0123456789+-.eE") == std::string_view::npos &&
           *end == '\0' && std::isfinite(out);
}

/* It also takes a form such as 1e3 or 5.0, if a double holds that integer exactly. */
bool parse_integer(std::string_view text, Type type, uint64_t &out)
{
    bool is_negative = text.substr(0, 1) == "-";
    const char *end = text.data() + text.size();
    uint64_t magnitude = 0;
    auto result = std::from_chars(text.data() + is_negative, end, magnitude);

    if (result.ec != std::errc() || result.ptr != end) {
        double real;

        if (!parse_real(text, Type::DOUBLE, real) || real != std::floor(real) ||
            std::fabs(real) >= 0x1p53)
            return false;
        magnitude = (uint64_t)std::fabs(real);
    }
    return number_of_integer(type, is_negative, magnitude, out);
}

bool takes_null(const Field &field)
{
    return (field.message != nullptr && field.message->well_known == WellKnown::VALUE) ||
           (field.enumeration != nullptr && field.enumeration->is_null_value);
}

class Encoder
{
  public:
    explicit Encoder(const Schema &of) : s(of)
    {
    }

    std::string message(const Message &type, const json_node &json)
    {
        std::string out;

        if (++depth > SCHEMA_DEPTH_MAX)
            refuse("is nested too deeply", ERR_TOO_LARGE);
        if (!well_known(type, json, out))
            out = members(type, json, false);
        depth--;
        return out;
    }

  private:
    [[noreturn]] void refuse(const std::string &problem, enum err code = ERR_MALFORMED) const
    {
        if (path.empty())
            fail(code, "The record %s.", problem.c_str());
        fail(code, "The field %s %s.", printable(path.substr(path[0] == '.')).c_str(),
             problem.c_str());
    }

    void expect(const json_node &json, enum json_node_kind kind, const char *name) const
    {
        if (json.kind != kind)
            refuse(std::string("must be ") + name);
    }

    uint64_t number(const Field &field, const json_node &json) const
    {
        bool has_text = json.kind == JSON_NODE_NUMBER || json.kind == JSON_NODE_STRING;
        std::string_view text = has_text ? view_of(json.text) : "";
        uint64_t bits = 0;

        if (field.type == Type::BOOL) {
            if (json.kind != JSON_NODE_TRUE)
                expect(json, JSON_NODE_FALSE, "true or false");
            return json.kind == JSON_NODE_TRUE;
        }
        if (field.type == Type::ENUM) {
            auto found = field.enumeration->by_name.find(text);

            if (found != field.enumeration->by_name.end())
                return (uint64_t)found->second->number;
            if ((json.kind == JSON_NODE_NULL && takes_null(field)) ||
                (parse_integer(text, field.type, bits) && is_kept(field, bits)))
                return bits;
            refuse("must be a value of the enum " + printable(field.enumeration->name));
        }
        if (double real; field.type == Type::FLOAT || field.type == Type::DOUBLE) {
            if (parse_real(text, field.type, real))
                return number_of_real(field.type, real);
        } else if (parse_integer(text, field.type, bits)) {
            return bits;
        }
        refuse(std::string("must be a number that fits the type ") + type_keyword(field.type));
    }

    void single(const Field &field, const json_node &json, bool keeps_default, std::string &out)
    {
        std::string data;

        if (field.message != nullptr)
            return put_data_field(out, field.number, message(*field.message, json), field.type);
        if (is_numeric(field.type)) {
            if (uint64_t bits = number(field, json); bits != 0 || keeps_default)
                put_number_field(out, field.number, field.type, bits);
            return;
        }
        expect(json, JSON_NODE_STRING, "a string");
        if (field.type == Type::STRING)
            data = view_of(json.text);
        else if (!from_base64(view_of(json.text), data))
            refuse("must be base64");
        if (!data.empty() || keeps_default)
            put_data_field(out, field.number, data);
    }

    void list(const Field &field, const json_node &json, std::string &out)
    {
        size_t path_size = path.size();
        std::string packed;

        expect(json, JSON_NODE_ARRAY, "an array");
        for (int32_t i = 0; i < json.count; i++) {
            path += "[" + std::to_string(i) + "]";
            if (field.is_packed)
                put_number(packed, field.type, number(field, json.children[i]));
            else
                single(field, json.children[i], true, out);
            path.resize(path_size);
        }
        if (!packed.empty())
            put_data_field(out, field.number, packed);
    }

    void map(const Field &field, const json_node &json, std::string &out)
    {
        const std::vector<Field> &of_entry = field.message->fields;
        size_t path_size = path.size();

        expect(json, JSON_NODE_OBJECT, "an object");
        for (int32_t i = 0; i < json.count; i++) {
            json_node key{JSON_NODE_STRING, 0, nullptr, {}, json.children[i].key};
            std::string_view text = view_of(key.text);
            std::string entry;

            path.append("[").append(text).append("]");
            if (of_entry[0].type == Type::BOOL && (text == "true" || text == "false"))
                key.kind = text == "true" ? JSON_NODE_TRUE : JSON_NODE_FALSE;
            single(of_entry[0], key, true, entry);
            single(of_entry[1], json.children[i], true, entry);
            put_data_field(out, field.number, entry);
            path.resize(path_size);
        }
    }

    void value(const Field &field, const json_node &json, std::string &out)
    {
        if (field.is_map)
            map(field, json, out);
        else if (field.label == Label::REPEATED)
            list(field, json, out);
        else
            single(field, json, field.has_presence, out);
    }

    const Field &field_named(const Message &type, std::string_view name) const
    {
        if (auto found = type.by_name.find(name); found != type.by_name.end())
            return *found->second;
        if (name.size() > 2 && name[0] == '[' && name.back() == ']') {
            const Symbol *found = find_symbol(s.symbols.front(), name.substr(1, name.size() - 2));

            if (found != nullptr && found->extension != nullptr &&
                found->extension->extendee.symbol == type.symbol)
                return *found->extension;
        }
        refuse("is not in the message " + printable(type.name));
    }

    /* The fields are written in the order of their numbers. */
    std::string members(const Message &type, const json_node &json, bool is_in_any)
    {
        std::map<int32_t, std::string> encoded;
        std::set<int32_t> oneofs;
        size_t path_size = path.size();
        std::string out;

        expect(json, JSON_NODE_OBJECT, "an object");
        for (int32_t i = 0; i < json.count; i++) {
            const json_node &member = json.children[i];

            if (is_in_any && view_of(member.key) == "@type")
                continue;
            path.append(".").append(view_of(member.key));

            const Field &field = field_named(type, view_of(member.key));

            if (member.kind != JSON_NODE_NULL ||
                (takes_null(field) && field.label != Label::REPEATED)) {
                if (encoded.count(field.number) != 0)
                    refuse("is given under both of its names");
                if (field.oneof >= 0 && !oneofs.insert(field.oneof).second)
                    refuse("is the second field of the oneof " +
                           printable(type.oneofs[(size_t)field.oneof].name));
                value(field, member, encoded[field.number]);
            }
            path.resize(path_size);
        }
        for (const Field *field : type.required) {
            if (encoded.count(field->number) == 0) {
                path += "." + field->name;
                refuse("is required, but it is missing");
            }
        }
        for (const auto &field : encoded)
            out += field.second;
        return out;
    }

    /* ---- well-known types ---- */

    void seconds_and_nanos(WellKnown kind, std::string_view text, std::string &out) const
    {
        int64_t seconds = 0, nanos = 0;

        if (kind == WellKnown::TIMESTAMP && !parse_timestamp(text, seconds, nanos))
            refuse("must be a time such as \"2030-01-31T12:00:00Z\"");
        if (kind == WellKnown::DURATION && !parse_duration(text, seconds, nanos))
            refuse("must be a duration such as \"1.5s\"");
        if (seconds != 0)
            put_number_field(out, 1, Type::INT64, (uint64_t)seconds);
        if (nanos != 0)
            put_number_field(out, 2, Type::INT32, (uint64_t)nanos);
    }

    static void field_mask(std::string_view text, std::string &out)
    {
        for (; !text.empty(); take_char(text, ',')) {
            std::string name;

            for (; !text.empty() && text[0] != ','; text.remove_prefix(1)) {
                name += isupper((uint8_t)text[0]) ? "_" : "";
                name += (char)tolower((uint8_t)text[0]);
            }
            put_data_field(out, 1, name);
        }
    }

    void any(const json_node &json, const json_node &type_url, std::string &out)
    {
        std::string_view url = type_url.kind == JSON_NODE_STRING ? view_of(type_url.text) : "";
        const Message *type = find_message(s, url.substr(url.rfind('/') + 1));
        const json_node *content = json_node_get(&json, "value");

        if (type == nullptr)
            refuse("has an @type that is not in the schema or its imports");
        if (type->well_known != WellKnown::NO && (content == nullptr || json.count != 2))
            refuse("must have the members @type and value");

        std::string data = type->well_known != WellKnown::NO ? message(*type, *content)
                                                             : members(*type, json, true);

        put_data_field(out, 1, url);
        if (!data.empty())
            put_data_field(out, 2, data);
    }

    /* Returns false if the value is to be read as an ordinary message. */
    bool well_known(const Message &type, const json_node &json, std::string &out)
    {
        /* For each json_node_kind, the number of its field in google.protobuf.Value. */
        constexpr uint64_t VALUE_FIELDS[] = {1, 4, 4, 2, 3, 6, 5};

        switch (type.well_known) {
        case WellKnown::NO:
            return false;
        case WellKnown::ANY: {
            const json_node *type_url = json_node_get(&json, "@type");

            if (type_url != nullptr)
                any(json, *type_url, out);
            return type_url != nullptr;
        }
        case WellKnown::VALUE:
            value(*find_field(type, VALUE_FIELDS[json.kind]), json, out);
            return true;
        case WellKnown::WRAPPER:
        case WellKnown::CONTAINER:
            value(type.fields[0], json, out);
            return true;
        default:
            if (json.kind == JSON_NODE_OBJECT)
                return false;
            expect(json, JSON_NODE_STRING, "a string");
            if (type.well_known == WellKnown::FIELD_MASK)
                field_mask(view_of(json.text), out);
            else
                seconds_and_nanos(type.well_known, view_of(json.text), out);
            return true;
        }
    }

    const Schema &s;
    std::string path;
    int depth = 0;
};

} // namespace

std::string encode(const Schema &s, const Message &type, struct str json)
{
    Arena memory(JSON_TREE_BYTES_MAX);
    const json_node *root = nullptr;
    struct errmsg why = {""};

    if (enum err e = json_node_parse(&memory, json, JSON_NODE_NON_FINITE, &root, &why);
        e != ERR_NONE)
        fail(e, "%s", why.text);
    return Encoder(s).message(type, *root);
}

} // namespace protobuf
