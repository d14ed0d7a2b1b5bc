/* broker/schemas/protobuf_wire.h -- reads and writes Protobuf's wire format.
 *
 * Ownership: what is read points into the input.
 */
#ifndef FLUXMQ_BROKER_PROTOBUF_WIRE_H
#define FLUXMQ_BROKER_PROTOBUF_WIRE_H

#include "broker/schemas/protobuf_model.h"

namespace protobuf
{

/* Of one message that is decoded. A packed run counts once, and validate() has no such limit. */
constexpr size_t MESSAGE_VALUES_MAX = 1000000;

enum WireType { VARINT = 0, I64 = 1, LEN = 2, START_GROUP = 3, END_GROUP = 4, I32 = 5 };

WireType wire_type_of(Type type);
/* Says whether a repeated field of this type can be packed. */
bool is_numeric(Type type);
bool is_unsigned(Type type);
bool is_32_bits(Type type);
bool is_utf8(std::string_view text);
const Field *find_field(const Message &type, uint64_t number);

/* One occurrence of a field. For a numeric field, `data` holds its encoded numbers. */
struct Item {
    const Field *field;
    std::string_view data;
};

/* The occurrences of one field. */
struct Run {
    const Item *first = nullptr, *past = nullptr;

    const Item *begin() const
    {
        return first;
    }
    const Item *end() const
    {
        return past;
    }
    /* The value that counts if the field is not repeated. It is empty if the field is absent. */
    std::string_view last() const
    {
        return first == past ? "" : past[-1].data;
    }
};

inline Run run_of(const Item &item)
{
    return {&item, &item + 1};
}

/* The fields of a message as a Protobuf parser would keep them. It merges the `parts`, and drops
 * unknown fields and the members of a oneof that a later member replaced. */
class Fields
{
  public:
    Fields(const Message &type, Run parts, Budget &steps);
    Fields(const Fields &) = delete;
    Fields &operator=(const Fields &) = delete;

    Run find(int32_t number) const;

    std::vector<Run> runs;           /* in the order of their numbers; none is empty */
    bool has_dropped_number = false; /* see is_kept() */

  private:
    void drop_replaced_members();

    std::vector<Item> items;
};

/* A number is held in 64 bits: an integer with its sign extended, or the bits of a float or double.
 * This takes one from the start of `data`, or returns 0 if `data` is empty. */
uint64_t take_number(Type type, std::string_view &data);
double real_of(Type type, uint64_t number);
uint64_t number_of_real(Type type, double value);
std::string integer_text(Type type, uint64_t number);
/* Returns false if the integer is outside the range of the type. */
bool number_of_integer(Type type, bool is_negative, uint64_t magnitude, uint64_t &out);
/* Says whether a parser keeps the number. A proto2 enum keeps only those that it declares. */
bool is_kept(const Field &field, uint64_t number);

void put_number(std::string &out, Type type, uint64_t number);
void put_number_field(std::string &out, int32_t field, Type type, uint64_t number);
/* Adds a string, bytes, a message or a group. */
void put_data_field(std::string &out, int32_t field, std::string_view data,
                    Type type = Type::BYTES);

std::string to_base64(std::string_view data);
/* Takes both alphabets, with or without padding, and skips white space. */
bool from_base64(std::string_view text, std::string &out);

/* The days from 1970-01-01 to the first day of a month, for the years from 1 on. */
int64_t days_before(int64_t year, int64_t month);
/* The ranges of Timestamp (the years 1 to 9999) and of Duration. */
constexpr int64_t TIMESTAMP_MIN = -62135596800, TIMESTAMP_MAX = 253402300799;
constexpr int64_t DURATION_MAX = 315576000000, NANOS_MAX = 999999999;

} // namespace protobuf

#endif
