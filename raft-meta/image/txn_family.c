/* raft-meta/image/txn_family.c -- see txn_family.h. */
#include "raft-meta/image/txn_family.h"

#include <string.h>

#include "protocol/base/hmap.h"

#define FAMILY_HASH_SEED  0x66616d696c79ULL
#define PATTERN_BYTES_MAX 256

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool is_hex(char c)
{
    return is_digit(c) || (c >= 'a' && c <= 'f') || (c >= 'A' && c <= 'F');
}

static bool is_in_word(char c)
{
    return is_digit(c) || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

/* How many of a word's first bytes belong to the pattern. A number at its end does not. Nothing of
 * it does if it is a hexadecimal number, or if a letter follows a digit. */
static int32_t fixed_length(const char *word, int32_t length)
{
    int32_t letters = 0;
    bool is_number = true;

    while (letters < length && !is_digit(word[letters]))
        letters++;
    for (int32_t i = 0; i < length; i++) {
        if (i > letters && !is_digit(word[i]))
            return 0;
        is_number = is_number && is_hex(word[i]);
    }
    return is_number ? 0 : letters;
}

uint64_t txn_family(struct str id)
{
    char pattern[PATTERN_BYTES_MAX];
    int32_t end = MIN(id.len, PATTERN_BYTES_MAX);
    size_t size = 0;

    for (int32_t at = 0; at < end;) {
        int32_t length = 0;

        while (at + length < end && is_in_word(id.ptr[at + length]))
            length++;

        size_t kept = length > 0 ? (size_t)fixed_length(id.ptr + at, length) : 1;

        memcpy(pattern + size, id.ptr + at, kept);
        size += kept;
        at += MAX(length, 1);
    }
    return hash_bytes(FAMILY_HASH_SEED, size > 0 ? pattern : "", size);
}
