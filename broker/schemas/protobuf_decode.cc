/* Writes a valid record in the JSON mapping of proto3. A well-known type whose value has no JSON
 * form of its own, such as an Any of an unknown type, is written as an ordinary message. */
#include "broker/schemas/protobuf_model.h"

#include <cmath>

#include "broker/schemas/protobuf_wire.h"

extern "C" {
#include "broker/schemas/schema_plain.h"
}

namespace protobuf
{
namespace
{

uint64_t last_number(Type type, Run run)
{
    std::string_view data = run.last();

    return take_number(type, data);
}

/* With 0, 3, 6 or 9 digits. */
std::string fraction_text(int64_t nanos)
{
    std::string text = std::to_string(NANOS_MAX + 1 + nanos);

    text[0] = '.';
    text.resize(nanos == 0 ? 0 : nanos % 1000000 == 0 ? 4 : nanos % 1000 == 0 ? 7 : 10);
    return text;
}

class Decoder
{
  public:
    Decoder(const Schema &of, size_t size, struct buffer *to, bool plain)
        : s(of), out(to), is_plain(plain), steps{(int64_t)(10 * size) + 1000000,
                                                 "Decoding the record takes too many steps."}
    {
    }

    void message(const Message &type, Run parts)
    {
        Fields fields(type, parts, steps);

        depth++;
        if (!well_known(type, fields)) {
            add("{");
            members(type, fields, "");
            add("}");
        }
        depth--;
    }

  private:
    void add(std::string_view text)
    {
        buffer_add(out, text.data(), text.size());
        if (out->overflowed)
            fail(ERR_TOO_LARGE, "The JSON of the record is longer than %zu bytes.", out->size_max);
    }

    void add_string(std::string_view text)
    {
        buffer_add_json_string(out, str_of(text));
        add("");
    }

    /* Adds a comma before each element but the first. */
    void separate(const char *&separator)
    {
        add(separator);
        separator = ",";
    }

    void number(const Field &field, uint64_t bits)
    {
        if (field.type == Type::BOOL)
            return add(bits != 0 ? "true" : "false");
        if (field.type == Type::FLOAT || field.type == Type::DOUBLE) {
            double real = real_of(field.type, bits);

            if (!std::isfinite(real))
                return add_string(std::isnan(real) ? "NaN" : real < 0 ? "-Infinity" : "Infinity");
            return add(real == 0 && std::signbit(real) ? "-0.0" : real_text(real, field.type));
        }
        if (field.type == Type::ENUM) {
            auto found = field.enumeration->by_number.find((int32_t)bits);

            if (field.enumeration->is_null_value)
                return add("null");
            if (found != field.enumeration->by_number.end())
                return add_string(found->second->name);
        }
        if (is_32_bits(field.type))
            add(integer_text(field.type, bits));
        else
            add_string(integer_text(field.type, bits));
    }

    /* If `run` is empty, it adds the default. */
    void single(const Field &field, Run run)
    {
        if (field.message != nullptr)
            message(*field.message, run);
        else if (field.type == Type::STRING)
            add_string(run.last());
        else if (field.type == Type::BYTES)
            add_string(to_base64(run.last()));
        else if (field.type == Type::ENUM && run.first == run.past)
            number(field, (uint64_t)field.enumeration->values[0].number);
        else
            number(field, last_number(field.type, run));
    }

    void list(const Field &field, Run run)
    {
        const char *separator = "";

        add("[");
        for (const Item &item : run) {
            if (!is_numeric(field.type)) {
                separate(separator);
                single(field, run_of(item));
                continue;
            }
            for (std::string_view rest = item.data; !rest.empty();) {
                if (uint64_t bits = take_number(field.type, rest); is_kept(field, bits)) {
                    separate(separator);
                    number(field, bits);
                }
            }
        }
        add("]");
    }

    /* If a key occurs twice, its last entry counts. */
    void map(const Message &entry, Run run)
    {
        Type key_type = entry.fields[0].type;
        std::map<std::string, const Item *> entries;
        const char *separator = "";

        for (const Item &item : run) {
            Fields fields(entry, run_of(item), steps);
            Run key = fields.find(1);

            if (fields.has_dropped_number)
                continue;
            if (key_type == Type::STRING)
                entries[std::string(key.last())] = &item;
            else if (key_type == Type::BOOL)
                entries[last_number(key_type, key) != 0 ? "true" : "false"] = &item;
            else
                entries[integer_text(key_type, last_number(key_type, key))] = &item;
        }
        add("{");
        depth++;
        for (const auto &[key, item] : entries) {
            separate(separator);
            add_string(key);
            add(":");
            single(entry.fields[1], Fields(entry, run_of(*item), steps).find(2));
        }
        depth--;
        add("}");
    }

    void value(const Field &field, Run run)
    {
        if (field.is_map)
            map(*field.message, run);
        else if (field.label == Label::REPEATED)
            list(field, run);
        else
            single(field, run);
    }

    static bool is_default(const Field &field, Run run)
    {
        return !field.has_presence &&
               (is_numeric(field.type) ? last_number(field.type, run) == 0 : run.last().empty());
    }

    /* Adds the scalars that the wire format leaves out. */
    void defaults(const Message &type, const Fields &fields, const char *separator)
    {
        steps.take(type.fields.size() * (1 + fields.runs.size() / 64)); /* find() is linear */
        for (const Field &field : type.fields) {
            if (field.label == Label::REPEATED || !is_default(field, fields.find(field.number)))
                continue;
            separate(separator);
            add_string(field.name);
            add(":");
            single(field, {});
        }
    }

    void members(const Message &type, const Fields &fields, const char *separator)
    {
        for (Run run : fields.runs) {
            const Field &field = *run.first->field;
            size_t start = out->size;
            const char *separator_before = separator;

            if (is_default(field, run))
                continue;
            separate(separator);
            if (field.symbol != nullptr)
                add_string("[" + full_name(*field.symbol) + "]");
            else
                add_string(!is_plain && type.by_name.at(field.json_name) == &field ? field.json_name
                                                                                   : field.name);
            add(":");

            size_t value_start = out->size;

            value(field, run);
            /* A repeated field that has no element left is absent. */
            if (field.label == Label::REPEATED && out->size == value_start + 2) {
                buffer_truncate(out, start);
                separator = separator_before;
            }
        }
        if (is_plain)
            defaults(type, fields, separator);
    }

    /* ---- well-known types; each function returns false, and adds nothing, if it has no form ----
     */

    bool timestamp(int64_t seconds, int64_t nanos)
    {
        if (seconds < TIMESTAMP_MIN || seconds > TIMESTAMP_MAX || nanos < 0 || nanos > NANOS_MAX)
            return false;

        auto of_day = (int)((seconds - TIMESTAMP_MIN) % 86400);
        int64_t days = (seconds - of_day) / 86400;
        /* 400 years have 146097 days. The estimate is never too high. */
        int year = (int)((seconds - TIMESTAMP_MIN) / 86400 * 400 / 146097), month = 1;

        while (days_before(year + 1, 1) <= days)
            year++;
        while (days_before(year, month + 1) <= days)
            month++;
        buffer_printf(out, "\"%04d-%02d-%02dT%02d:%02d:%02d", year, month,
                      (int)(days - days_before(year, month)) + 1, of_day / 3600, of_day / 60 % 60,
                      of_day % 60);
        add(fraction_text(nanos) + "Z\"");
        return true;
    }

    bool duration(int64_t seconds, int64_t nanos)
    {
        bool is_negative = seconds < 0 || nanos < 0;

        if (seconds < -DURATION_MAX || seconds > DURATION_MAX || std::abs(nanos) > NANOS_MAX ||
            (is_negative && (seconds > 0 || nanos > 0)))
            return false;
        add_string((is_negative ? "-" : "") + std::to_string(std::abs(seconds)) +
                   fraction_text(std::abs(nanos)) + "s");
        return true;
    }

    bool field_mask(Run paths)
    {
        std::string text;

        for (const Item &item : paths) {
            std::string_view path = item.data;

            /* The path must survive the way back from camel case. */
            for (size_t i = 0; i < path.size(); i++) {
                if (isupper((uint8_t)path[i]) || path[i] == ',' ||
                    (path[i] == '_' && (i + 1 == path.size() || !islower((uint8_t)path[i + 1]))))
                    return false;
            }
            if (path.empty())
                return false;
            text += (text.empty() ? "" : ",") + camel_case(path);
        }
        add_string(text);
        return true;
    }

    bool any(std::string_view url, std::string_view data)
    {
        const Message *type = find_message(s, url.substr(url.rfind('/') + 1));
        const Item content{nullptr, data};

        if (type == nullptr)
            return false;
        if (!is_valid(*type, data, SCHEMA_DEPTH_MAX - depth)) {
            steps.take(5000); /* an exception is slow */
            return false;
        }
        add("{\"@type\":");
        add_string(url);
        if (type->well_known != WellKnown::NO) {
            add(",\"value\":");
            message(*type, run_of(content));
        } else {
            depth++;
            members(*type, Fields(*type, run_of(content), steps), ",");
            depth--;
        }
        add("}");
        return true;
    }

    bool well_known(const Message &type, const Fields &fields)
    {
        switch (type.well_known) {
        case WellKnown::NO:
            return false;
        case WellKnown::ANY:
            return any(fields.find(1).last(), fields.find(2).last());
        case WellKnown::FIELD_MASK:
            return field_mask(fields.find(1));
        case WellKnown::DURATION:
        case WellKnown::TIMESTAMP: {
            auto seconds = (int64_t)last_number(Type::INT64, fields.find(1));
            auto nanos = (int64_t)last_number(Type::INT32, fields.find(2));

            return type.well_known == WellKnown::DURATION ? duration(seconds, nanos)
                                                          : timestamp(seconds, nanos);
        }
        case WellKnown::VALUE:
            if (fields.runs.empty())
                add("null");
            else
                value(*fields.runs[0].first->field, fields.runs[0]);
            return true;
        default:
            value(type.fields[0], fields.find(1));
            return true;
        }
    }

    const Schema &s;
    struct buffer *out;
    bool is_plain; /* see schema_plain.h */
    Budget steps;
    int depth = 0;
};

} // namespace

void decode(const Schema &s, const Message &type, std::string_view data, struct buffer *out)
{
    const Item whole{nullptr, data};

    Decoder(s, data.size(), out, false).message(type, run_of(whole));
}

} // namespace protobuf

enum err schema_plain_protobuf(const struct schema *s, struct bytes payload, struct buffer *out,
                               struct errmsg *why)
{
    using namespace protobuf;

    if (!own(s).clash.empty())
        return schema_validate(s, payload, why); /* which explains the clash */
    return guarded(why, [&] {
        Reading r = read_indexes(own(s), data_of(payload));
        const Item whole{nullptr, r.data};

        validate(*r.type, r.data, SCHEMA_DEPTH_MAX);
        Decoder(own(s), r.data.size(), out, true).message(*r.type, run_of(whole));
    });
}
