/* The entry points for schema.h. No exception leaves this file. */
#include "broker/schemas/protobuf_model.h"

#include <cstdarg>
#include <memory>

#include "broker/schemas/protobuf_wire.h"

extern "C" {
#include "protocol/base/utf8.h"
}

namespace protobuf
{

void fail(enum err code, const char *fmt, ...) // NOLINT(cert-dcl50-cpp): PRINTF checks the types
{
    struct errmsg why;
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(why.text, sizeof why.text, fmt, args);
    va_end(args);
    utf8_trim(why.text);
    throw Failure{code, why};
}

std::string printable(std::string_view text)
{
    char shown[160];

    return utf8_escape(str_of(text), UTF8_PLAIN, shown, sizeof shown) ? shown
                                                                      : std::string(shown) + "...";
}

namespace
{

template <typename Work> enum err guarded(struct errmsg *why, Work work)
{
    try {
        work();
        return ERR_NONE;
    } catch (const Failure &f) {
        *why = f.why;
        return f.code;
    } catch (const std::bad_alloc &) {
        errmsg_set(why, "There is not enough memory for this Protobuf schema or record.");
        return ERR_TOO_LARGE;
    } catch (const std::exception &e) {
        errmsg_set(why, "Protobuf failed: %s", e.what());
    } catch (...) {
        errmsg_set(why, "Protobuf failed for an unknown reason.");
    }
    return ERR_MALFORMED;
}

const Schema &own(const struct schema *s)
{
    return *static_cast<const Schema *>(s);
}

const Schema &usable(const struct schema *s)
{
    if (!own(s).clash.empty())
        fail(ERR_UNSUPPORTED_VERSION, "The schema cannot be used for records, because %s.",
             own(s).clash.c_str());
    return own(s);
}

/* ---- message indexes ---- */

/* A schema that only has one public import stands for that file. */
const File &file_of_records(const Schema &s)
{
    const File *file = &s.files.back();

    while (file->messages.empty() && file->imports.size() == 1 &&
           file->imports[0].kind == Import::PUBLIC && file->imports[0].file >= 0)
        file = &s.files[(size_t)file->imports[0].file];
    return *file;
}

int32_t take_index(std::string_view &data)
{
    int32_t index = 0;
    size_t size =
        data.empty() ? 0 : varint32_read((const uint8_t *)data.data(), data.size(), &index);

    if (size == 0 || index < 0)
        fail(ERR_MALFORMED, "The record does not start with valid message indexes.");
    data.remove_prefix(size);
    return index;
}

/* Returns null if there is no such message. Indexes count as protoc does. Java clients do not count
 * the entry of a map<K, V>, so an index that names such an entry is counted their way. */
const Message *message_at(const Scope &scope, int32_t index)
{
    if ((size_t)index >= scope.messages.size())
        return nullptr;
    if (!scope.messages[(size_t)index].is_written_as_map)
        return &scope.messages[(size_t)index];
    return (size_t)index < scope.written_messages.size() ? scope.written_messages[(size_t)index]
                                                         : nullptr;
}

/* Takes the indexes from the start of `data`. A count of 0 stands for the first message. */
const Message &take_message_type(const Schema &s, std::string_view &data)
{
    const Scope *scope = &file_of_records(s);
    int32_t count = take_index(data);

    for (int32_t i = 0; i == 0 || i < count; i++) {
        int32_t index = count == 0 ? 0 : take_index(data);

        scope = message_at(*scope, index);
        if (scope == nullptr)
            fail(ERR_MALFORMED,
                 "The message index %d of the record names no message of the schema.", index);
    }
    return *scope->symbol->message;
}

std::string indexes_of(const Message &type)
{
    std::vector<int32_t> reversed;
    std::string out;

    for (const Symbol *each = type.symbol; each->message != nullptr; each = each->parent)
        reversed.push_back(each->message->index);
    if (reversed.size() == 1 && reversed[0] == 0)
        reversed.clear();
    put_number(out, Type::SINT32, reversed.size());
    for (; !reversed.empty(); reversed.pop_back())
        put_number(out, Type::SINT32, (uint64_t)reversed.back());
    return out;
}

/* The name may leave out the package. */
const Message &message_named(const Schema &s, std::string_view name)
{
    const File &file = file_of_records(s);

    if (name.empty() && file.messages.empty())
        fail(ERR_MALFORMED, "The schema has no message.");
    if (name.empty())
        return file.messages[0];
    for (const Symbol *found : {find_symbol(s.symbols.front(), name.substr(name[0] == '.')),
                                find_symbol(*file.symbol, name)}) {
        if (found != nullptr && found->file == &file && found->message != nullptr &&
            !found->message->is_map_entry)
            return *found->message;
    }
    fail(ERR_MALFORMED, "The schema has no message %s.", printable(name).c_str());
}

/* ---- schema_format_ops ---- */

std::string_view data_of(struct bytes payload)
{
    return view_of({(const char *)payload.ptr, payload.len});
}

enum err parse_schema(const struct schema_source *source, struct schema **out, struct errmsg *why)
{
    return guarded(why, [&] {
        auto s = std::make_unique<Schema>();

        parse(*source, *s);
        *out = s.release();
    });
}

void free_schema(struct schema *s)
{
    delete static_cast<Schema *>(s);
}

void print_schema(const struct schema *s, enum schema_form form, struct buffer *out)
{
    size_t start = out->size;
    struct errmsg why;
    enum err e = guarded(&why, [&] {
        if (form == SCHEMA_FORM_SERIALIZED)
            print_descriptor(own(s), out);
        else
            print_text(own(s), form == SCHEMA_FORM_RESOLVED ? SCHEMA_FORM_STORED : form, out);
        /* A text that is stored must parse, and it can have more tokens than its source. */
        if (form == SCHEMA_FORM_STORED || form == SCHEMA_FORM_NORMAL)
            check_limits(own(s), view_of(buffer_str(out)).substr(start));
    });

    /* Printing fails only at a limit. */
    if (e != ERR_NONE)
        out->overflowed = true;
}

enum err compare_schemas(const struct schema_comparison *c, struct schema_findings *out)
{
    Budget steps{*c->steps_left, ""};
    struct errmsg why;
    enum err e = guarded(&why, [&] { compare(*c, steps, out); });

    *c->steps_left = steps.left;
    return e == ERR_NONE ? ERR_NONE : ERR_TOO_LARGE;
}

enum err validate_record(const struct schema *s, struct bytes payload, struct errmsg *why)
{
    return guarded(why, [&] {
        std::string_view data = data_of(payload);
        const Message &type = take_message_type(usable(s), data);

        validate(type, data, SCHEMA_DEPTH_MAX);
    });
}

enum err decode_record(const struct schema *s, struct bytes payload, struct buffer *out,
                       struct errmsg *why)
{
    return guarded(why, [&] {
        std::string_view data = data_of(payload);
        const Message &type = take_message_type(usable(s), data);

        validate(type, data, SCHEMA_DEPTH_MAX);
        decode(own(s), type, data, out);
    });
}

enum err encode_record(const struct schema *s, struct str message, struct str json,
                       struct buffer *out, struct errmsg *why)
{
    return guarded(why, [&] {
        const Message &type = message_named(usable(s), view_of(message));
        std::string data = encode(own(s), type, json);

        /* The entries of maps count as levels here, but not in JSON. */
        validate(type, data, SCHEMA_DEPTH_MAX);
        buffer_add_str(out, str_of(indexes_of(type) + data));
        if (out->overflowed)
            fail(ERR_TOO_LARGE, "The record is longer than %zu bytes.", out->size_max);
    });
}

bool record_name(const struct schema *s, struct bytes payload, struct buffer *out)
{
    struct errmsg why;

    return guarded(&why, [&] {
               std::string_view data = data_of(payload);

               buffer_add_str(out, str_of(full_name(*take_message_type(own(s), data).symbol)));
           }) == ERR_NONE;
}

} // namespace
} // namespace protobuf

const struct schema_format_ops protobuf_ops = {
    protobuf::parse_schema,    protobuf::free_schema,     protobuf::print_schema,
    protobuf::compare_schemas, protobuf::validate_record, protobuf::decode_record,
    protobuf::encode_record,   protobuf::record_name,
};
