#include "broker/schemas/schema_frame.h"

#include <ctype.h>

enum { MAGIC_ID = 0, MAGIC_GUID = 1 };

static const char HEX_DIGITS[] = "0123456789abcdef";

bool schema_frame_read(struct bytes header, struct bytes data, struct schema_frame *out)
{
    struct bytes from = header.len >= 0 ? header : data;
    int32_t size = 0;

    *out = (struct schema_frame){.id = -1};
    if (from.len >= SCHEMA_FRAME_BYTES && from.ptr[0] == MAGIC_ID && from.ptr[1] < 0x80) {
        out->id = (int32_t)load_be32(from.ptr + 1);
        size = SCHEMA_FRAME_BYTES;
    } else if (from.len > (int32_t)sizeof out->guid && from.ptr[0] == MAGIC_GUID) {
        memcpy(out->guid.b, from.ptr + 1, sizeof out->guid);
        size = 1 + (int32_t)sizeof out->guid;
    } else {
        return false;
    }

    struct bytes rest = {from.ptr + size, from.len - size};

    if (header.len >= 0)
        out->indexes = rest;
    out->data = header.len >= 0 ? data : rest;
    return true;
}

struct bytes schema_frame_payload(const struct schema_frame *f, struct buffer *scratch)
{
    if (f->indexes.len == 0)
        return f->data;
    buffer_truncate(scratch, 0);
    buffer_add(scratch, f->indexes.ptr, (size_t)f->indexes.len);
    buffer_add(scratch, f->data.ptr, (size_t)MAX(f->data.len, 0));
    return scratch->overflowed ? BYTES_NULL : buffer_bytes(scratch);
}

void schema_frame_write(int32_t id, struct buffer *out)
{
    uint8_t frame[SCHEMA_FRAME_BYTES] = {MAGIC_ID};

    store_be32(frame + 1, (uint32_t)id);
    buffer_add(out, frame, sizeof frame);
}

static bool is_hyphen_at(int place)
{
    return place == 8 || place == 13 || place == 18 || place == 23;
}

void schema_guid_format(const struct uuid *guid, char out[SCHEMA_GUID_TEXT_SIZE])
{
    for (int place = 0, digit = 0; place < SCHEMA_GUID_TEXT_SIZE - 1; place++) {
        if (is_hyphen_at(place)) {
            out[place] = '-';
            continue;
        }
        out[place] = HEX_DIGITS[guid->b[digit / 2] >> (digit % 2 == 0 ? 4 : 0) & 15];
        digit++;
    }
    out[SCHEMA_GUID_TEXT_SIZE - 1] = '\0';
}

bool schema_guid_parse(struct str text, struct uuid *out)
{
    *out = (struct uuid){{0}};
    if (text.len != SCHEMA_GUID_TEXT_SIZE - 1)
        return false;
    for (int place = 0, digit = 0; place < text.len; place++) {
        int c = tolower((unsigned char)text.ptr[place]);
        const char *found = isxdigit(c) ? strchr(HEX_DIGITS, c) : NULL;

        if (is_hyphen_at(place) ? text.ptr[place] != '-' : found == NULL)
            return false;
        if (found == NULL)
            continue;
        out->b[digit / 2] = (uint8_t)(out->b[digit / 2] << 4 | (found - HEX_DIGITS));
        digit++;
    }
    return true;
}
