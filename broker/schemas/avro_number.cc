/* This file is C++ because the C library cannot print the shortest digits of a number. */
#include "broker/schemas/avro_number.h"

#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace
{

struct decimal {
    char digits[AVRO_NUMBER_SIZE]; /* zeros follow the first `count` */
    int count, exponent;
};

decimal shortest_decimal(double magnitude, bool is_float)
{
    constexpr auto format = std::chars_format::scientific;
    char text[AVRO_NUMBER_SIZE] = {};
    char *const end = text + sizeof text - 1;
    decimal d = {};

    if (is_float)
        std::to_chars(text, end, static_cast<float>(magnitude), format);
    else
        std::to_chars(text, end, magnitude, format);
    /* Java prints two digits anyway, and takes the closest ones, as in 4.9E-324. */
    if (text[1] == 'e')
        std::to_chars(text, end, magnitude, format, 1);

    const char *at = text;

    memset(d.digits, '0', sizeof d.digits);
    for (; *at != 'e'; at++) {
        if (*at != '.')
            d.digits[d.count++] = *at;
    }
    while (d.count > 1 && d.digits[d.count - 1] == '0')
        d.count--;
    d.exponent = static_cast<int>(strtol(at + 1, nullptr, 10));
    return d;
}

char *append(char *at, const char *text, int size)
{
    memcpy(at, text, static_cast<size_t>(size));
    return at + size;
}

} // namespace

const char *avro_number_format(double value, bool is_float, char out[AVRO_NUMBER_SIZE])
{
    if (!__builtin_isfinite(value)) {
        const char *infinity = value < 0 ? "-Infinity" : "Infinity";

        (void)snprintf(out, AVRO_NUMBER_SIZE, "%s", __builtin_isnan(value) ? "NaN" : infinity);
        return out;
    }

    const decimal d = shortest_decimal(__builtin_fabs(value), is_float);
    const bool is_plain = d.exponent >= -3 && d.exponent < 7;
    char *at = append(out, "-", __builtin_signbit(value) ? 1 : 0);

    if (is_plain && d.exponent < 0) {
        at = append(append(at, "0.00", 1 - d.exponent), d.digits, d.count);
    } else {
        const int whole = is_plain ? d.exponent + 1 : 1;

        at = append(append(at, d.digits, whole), ".", 1);
        at = append(at, d.digits + whole, d.count > whole ? d.count - whole : 1);
    }
    if (!is_plain)
        at = std::to_chars(append(at, "E", 1), out + AVRO_NUMBER_SIZE - 1, d.exponent).ptr;
    *at = '\0';
    return out;
}
