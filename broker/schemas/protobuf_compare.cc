/* Decides whether a reader's schema is compatible with a writer's, with the verdicts of Confluent
 * 8.3.1. Messages are paired by name, and fields by number. */
#include "broker/schemas/protobuf_model.h"

#include <set>

#include "broker/schemas/protobuf_wire.h"

namespace protobuf
{
namespace
{

/* Types with the same result can stand in for each other. */
Type encoding_of(Type type)
{
    switch (type) {
    case Type::INT32:
    case Type::UINT32:
    case Type::UINT64:
    case Type::BOOL:
    case Type::ENUM:
        return Type::INT64;
    case Type::SINT32:
        return Type::SINT64;
    case Type::SFIXED32:
        return Type::FIXED32;
    case Type::SFIXED64:
        return Type::FIXED64;
    case Type::STRING:
        return Type::BYTES;
    default:
        return type;
    }
}

/* The two types have the same encoding. */
bool holds_all_values(Type reader, Type writer)
{
    if (reader == writer || reader == Type::BYTES || writer == Type::BOOL)
        return true;
    if (reader == Type::STRING || reader == Type::BOOL)
        return false;
    if (is_unsigned(reader) == is_unsigned(writer))
        return is_32_bits(writer) || !is_32_bits(reader);
    return is_unsigned(writer) && is_32_bits(writer) && !is_32_bits(reader);
}

/* Compares the names without their packages. */
bool have_same_name(const Symbol *a, const Symbol *b, Budget &steps)
{
    for (; a->file != nullptr && b->file != nullptr; a = a->parent, b = b->parent) {
        steps.take(1);
        if (a->name != b->name)
            return false;
    }
    return a->file == nullptr && b->file == nullptr;
}

std::string type_text(const Field &f)
{
    if (f.is_map && f.message != nullptr)
        return "map<" + type_text(f.message->fields[0]) + ", " + type_text(f.message->fields[1]) +
               ">";
    if (f.type_name.symbol == nullptr)
        return type_keyword(f.type);
    return (f.type == Type::GROUP ? "group " : "") + printable(full_name(*f.type_name.symbol));
}

const char *label_text(const Field &f)
{
    return f.label == Label::REPEATED   ? "repeated"
           : f.label == Label::REQUIRED ? "required"
                                        : "optional";
}

/* A field of the reader's message, and the writer's field with the same number. */
struct FieldPair {
    const Message &owner;
    const Field &reader, &writer;
    bool is_only_warning;
};

class Comparison
{
  public:
    Comparison(const struct schema_comparison &c, Budget &budget, struct schema_findings *findings)
        : reader_file(static_cast<const Schema *>(c.reader)->files.back()),
          writer_file(static_cast<const Schema *>(c.writer)->files.back()),
          reader_age(c.reader_is_new ? "new" : "old"), writer_age(c.reader_is_new ? "old" : "new"),
          steps(budget), out(findings)
    {
    }

    void run()
    {
        if (reader_file.package != writer_file.package)
            schema_findings_error(out, "PACKAGE_CHANGED",
                                  "The package is '%s' in the %s schema, but '%s' in the %s schema",
                                  printable(reader_file.package).c_str(), reader_age,
                                  printable(writer_file.package).c_str(), writer_age);
        nested_messages(reader_file, writer_file);
        /* A list takes the place of recursion, since imported types can form a long chain. */
        for (; !imported.empty(); imported.pop_front()) {
            const auto &[pair, types] = imported.front();
            int32_t errors = out->error_count;

            messages(*types.first, *types.second);
            if (out->error_count > errors)
                report(pair, "FIELD_NAMED_TYPE_CHANGED",
                       "has the imported type " + type_text(pair.reader) +
                           ", which has changed incompatibly");
        }
    }

  private:
    std::string field_name(const Message &owner, const Field &f)
    {
        steps.take(40); /* for writing the description */
        return "The field " + printable(full_name(*owner.symbol) + "." + f.name) + " (number " +
               std::to_string(f.number) + ")";
    }

    void report(const FieldPair &pair, const char *type, const std::string &predicate)
    {
        (pair.is_only_warning ? schema_findings_warning : schema_findings_error)(
            out, type, "%s %s", field_name(pair.owner, pair.reader).c_str(), predicate.c_str());
    }

    std::string both(const std::string &in_reader, const std::string &in_writer) const
    {
        return "is " + in_reader + " in the " + reader_age + " schema, but " + in_writer +
               " in the " + writer_age + " schema";
    }

    void report_type(const FieldPair &pair, const char *type)
    {
        report(pair, type,
               both(type_text(pair.reader), type_text(pair.writer)) +
                   ". Give the changed field a new number");
    }

    /* `reader` and `writer` are the fields of `pair`, or the keys or values of their maps. */
    void types(const FieldPair &pair, const Field &reader, const Field &writer)
    {
        if (reader.is_map != writer.is_map ||
            ((reader.message != nullptr || writer.message != nullptr) &&
             reader.type != writer.type)) {
            report_type(pair, "FIELD_KIND_CHANGED");
        } else if (reader.is_map && reader.message != nullptr && writer.message != nullptr) {
            types(pair, reader.message->fields[0], writer.message->fields[0]);
            types(pair, reader.message->fields[1], writer.message->fields[1]);
        } else if (reader.message != nullptr) {
            message_types(pair, *reader.message, *writer.message);
        } else if (encoding_of(reader.type) != encoding_of(writer.type)) {
            report_type(pair, "FIELD_SCALAR_KIND_CHANGED");
        } else if (!holds_all_values(reader.type, writer.type)) {
            report({pair.owner, pair.reader, pair.writer, true}, "FIELD_SCALAR_TYPE_NARROWED",
                   both(type_text(pair.reader), type_text(pair.writer)) +
                       ", so some values cannot be read as they were written");
        }
    }

    void message_types(const FieldPair &pair, const Message &reader, const Message &writer)
    {
        bool are_own = reader.symbol->file == &reader_file && writer.symbol->file == &writer_file;

        if (!have_same_name(reader.symbol, writer.symbol, steps))
            report_type(pair, "FIELD_NAMED_TYPE_CHANGED");
        else if (!are_own && !pair.is_only_warning && visited.count({&reader, &writer}) == 0)
            imported.push_back({pair, {&reader, &writer}});
    }

    void fields(const FieldPair &pair)
    {
        const Field &reader = pair.reader, &writer = pair.writer;

        types(pair, reader, writer);
        if (reader.label == writer.label || reader.is_map || writer.is_map ||
            encoding_of(reader.type) != encoding_of(writer.type))
            return;
        if (is_numeric(reader.type) && reader.label != Label::NONE && writer.label != Label::NONE)
            report(pair, "FIELD_NUMERIC_LABEL_CHANGED",
                   both(label_text(reader), label_text(writer)));
        else if (writer.label == Label::REPEATED || reader.label == Label::REQUIRED)
            report({pair.owner, reader, writer, true}, "FIELD_LABEL_CHANGED",
                   both(label_text(reader), label_text(writer)) +
                       ", so some records cannot be read as they were written");
    }

    static const Field *own_field(const Message &m, int32_t number)
    {
        const Field *found = find_field(m, (uint64_t)number);

        return found != nullptr && found->symbol == nullptr ? found : nullptr;
    }

    /* It is empty for a field that is in no oneof. */
    static std::string_view oneof_of(const Message &m, const Field &f)
    {
        return f.oneof >= 0 ? m.oneofs[(size_t)f.oneof].name : std::string_view();
    }

    void report_required(const Message &owner, const Field &f, bool is_in_reader)
    {
        schema_findings_error(out, is_in_reader ? "REQUIRED_FIELD_ADDED" : "REQUIRED_FIELD_REMOVED",
                              "%s is required in the %s schema, but the %s schema lacks it",
                              field_name(owner, f).c_str(), is_in_reader ? reader_age : writer_age,
                              is_in_reader ? writer_age : reader_age);
    }

    void removed_fields(const Message &reader, const Message &writer)
    {
        std::set<std::string_view> oneofs;

        for (const Field &f : reader.fields) {
            if (f.oneof >= 0)
                oneofs.insert(oneof_of(reader, f));
        }
        for (const Field &f : writer.fields) {
            const Field *kept = own_field(reader, f.number);
            std::string_view oneof = oneof_of(writer, f);

            if (kept == nullptr && f.label == Label::REQUIRED)
                report_required(writer, f, false);
            if (oneofs.count(oneof) != 0 && (kept == nullptr || oneof_of(reader, *kept) != oneof))
                schema_findings_error(
                    out, "ONEOF_FIELD_REMOVED",
                    "%s is in the oneof %s in the %s schema, but not in the %s schema",
                    field_name(writer, f).c_str(), printable(oneof).c_str(), writer_age,
                    reader_age);
        }
    }

    /* A writer may have set two fields, and a reader that has both in one oneof loses a value. */
    void moves_into_oneofs(const Message &reader, const Message &writer)
    {
        struct Members {
            std::vector<const Field *> moved_in;
            bool has_earlier_member = false;
        };
        std::map<int32_t, Members> oneofs;

        for (const Field &f : reader.fields) {
            const Field *earlier = f.oneof >= 0 ? own_field(writer, f.number) : nullptr;

            if (earlier != nullptr && earlier->oneof < 0)
                oneofs[f.oneof].moved_in.push_back(&f);
            else if (earlier != nullptr)
                oneofs[f.oneof].has_earlier_member = true;
        }
        for (const auto &[index, members] : oneofs) {
            if (members.moved_in.size() + members.has_earlier_member < 2)
                continue;
            schema_findings_error(
                out,
                members.moved_in.size() > 1 ? "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
                                            : "FIELD_MOVED_TO_EXISTING_ONEOF",
                "%s is in the oneof %s in the %s schema, but the %s schema can set it together "
                "with another field of that oneof",
                field_name(reader, *members.moved_in[0]).c_str(),
                printable(reader.oneofs[(size_t)index].name).c_str(), reader_age, writer_age);
        }
    }

    void messages(const Message &reader, const Message &writer)
    {
        steps.take(4);
        if (!visited.insert({&reader, &writer}).second)
            return;
        steps.take(4 * (reader.fields.size() + writer.fields.size()));
        for (const Field &f : reader.fields) {
            const Field *earlier = own_field(writer, f.number);

            if (f.label == Label::REQUIRED && (earlier == nullptr || earlier->oneof >= 0))
                report_required(reader, f, true);
            /* Confluent does not compare a field that has moved into or out of a oneof. */
            else if (earlier != nullptr)
                fields({reader, f, *earlier, oneof_of(reader, f) != oneof_of(writer, *earlier)});
        }
        removed_fields(reader, writer);
        moves_into_oneofs(reader, writer);
        nested_messages(reader, writer);
    }

    void nested_messages(const Scope &reader, const Scope &writer)
    {
        steps.take(2 * writer.messages.size());
        for (const Message &m : writer.messages) {
            const Symbol *kept = find_symbol(*reader.symbol, m.name);
            /* A package also holds the types of its other files. */
            bool is_kept = kept != nullptr && kept->message != nullptr &&
                           (reader.symbol->file != nullptr || kept->file == &reader_file);

            if (m.is_map_entry || (!is_kept && m.declared_by != nullptr))
                continue;
            if (is_kept) {
                messages(*kept->message, m);
                continue;
            }
            steps.take(40);
            schema_findings_error(out, "MESSAGE_REMOVED",
                                  "The message %s is in the %s schema, but not in the %s schema",
                                  printable(full_name(*m.symbol)).c_str(), writer_age, reader_age);
        }
    }

    using MessagePair = std::pair<const Message *, const Message *>;

    const File &reader_file, &writer_file;
    const char *reader_age, *writer_age;
    Budget &steps;
    struct schema_findings *out;
    std::set<MessagePair> visited;
    std::list<std::pair<FieldPair, MessagePair>> imported; /* not compared yet */
};

} // namespace

void compare(const struct schema_comparison &c, Budget &steps, struct schema_findings *out)
{
    Comparison(c, steps, out).run();
}

} // namespace protobuf
