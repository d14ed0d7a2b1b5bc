/* raft-meta/fsm/command.c -- see command.h. */
#include "raft-meta/fsm/command.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/arena_raw.h"
#include "protocol/base/check.h"
#include "raft-meta/fsm/command_table.h"
#include "raft-meta/fsm/routine.h"

bool command_is_control(const MetaCommand *c)
{
    return command_has_flag(c, COMMAND_CONTROL);
}

int16_t command_level(const MetaCommand *c)
{
    const struct command_kind *kind = command_kind((uint32_t)c->body_case);
    int level = c->link != NULL ? LINKS_LEVEL : FIRST_LEVEL;

    if (kind != NULL)
        level = MAX(level, kind->level);
    if (kind != NULL && kind->field_level != NULL)
        level = MAX(level, kind->field_level(c));
    return (int16_t)level;
}

const char *command_name(uint32_t type)
{
    const struct command_kind *kind = command_kind(type);

    return kind != NULL ? kind->name : "unknown";
}

/* ---- writing ---- */

void entry_writer_init(struct entry_writer *w)
{
    *w = (struct entry_writer){0};
}

void entry_writer_deinit(struct entry_writer *w)
{
    free(w->bytes);
    entry_writer_init(w);
}

static void reserve(struct entry_writer *w, size_t more)
{
    if (w->size + more <= w->capacity)
        return;
    w->capacity = MAX(2 * w->capacity, w->size + more + 512);
    w->bytes = xrealloc(w->bytes, w->capacity);
}

enum err entry_writer_add(struct entry_writer *w, const MetaCommand *c)
{
    size_t length = meta_command__get_packed_size(c);

    if (length > COMMAND_BYTES_MAX)
        return ERR_TOO_LARGE;
    if (w->count > 0 && (w->size + COMMAND_FRAME_SIZE + length > ENTRY_BULK_BYTES_MAX ||
                         w->count == COMMAND_COUNT_PER_ENTRY_MAX))
        return ERR_AGAIN;
    reserve(w, COMMAND_FRAME_SIZE + length);

    uint8_t *p = w->bytes + w->size;

    store_be16(p, COMMAND_VERSION);
    store_be16(p + 2, (uint16_t)c->body_case);
    store_be32(p + 4, (uint32_t)length);
    (void)meta_command__pack(c, p + COMMAND_FRAME_SIZE);
    w->size += COMMAND_FRAME_SIZE + length;
    w->count++;
    return ERR_NONE;
}

uint8_t *entry_writer_take(struct entry_writer *w, size_t *size)
{
    size_t padded = (w->size + 7) & ~(size_t)7;
    uint8_t *bytes;

    reserve(w, padded - w->size);
    memset(w->bytes + w->size, 0, padded - w->size);
    bytes = w->bytes;
    *size = padded;
    entry_writer_init(w);
    return bytes;
}

/* ---- reading ---- */

void entry_reader_init(struct entry_reader *r, const void *bytes, size_t size)
{
    *r = (struct entry_reader){bytes, size, 0};
}

/* What is left is too short for a frame: it must be padding. */
static enum err check_padding(const struct entry_reader *r)
{
    for (size_t i = r->at; i < r->size; i++) {
        if (r->bytes[i] != 0)
            return ERR_MALFORMED;
    }
    return ERR_NONE;
}

static void *allocate(void *arena, size_t size)
{
    return arena_raw_array(arena, size, 1);
}

static void keep_allocated(void *arena, void *p)
{
    (void)arena;
    (void)p;
}

static enum err read_command(struct entry_reader *r, ProtobufCAllocator *memory, MetaCommand **out)
{
    size_t left = r->size - r->at;
    const uint8_t *p = r->bytes + r->at;

    *out = NULL;
    if (r->size > ENTRY_BYTES_MAX)
        return ERR_MALFORMED;
    if (left < COMMAND_FRAME_SIZE)
        return check_padding(r);

    uint16_t version = load_be16(p), type = load_be16(p + 2);
    uint32_t length = load_be32(p + 4);

    if (version > COMMAND_VERSION)
        return ERR_UNSUPPORTED_VERSION;
    if (version == 0 || length > COMMAND_BYTES_MAX || length > left - COMMAND_FRAME_SIZE)
        return ERR_MALFORMED;
    if (command_kind(type) == NULL)
        return ERR_UNSUPPORTED_VERSION;

    MetaCommand *c = meta_command__unpack(memory, length, p + COMMAND_FRAME_SIZE);

    if (c == NULL)
        return ERR_MALFORMED;
    if ((uint32_t)c->body_case != type) {
        meta_command__free_unpacked(c, memory);
        return ERR_MALFORMED;
    }
    r->at += COMMAND_FRAME_SIZE + length;
    *out = c;
    return ERR_NONE;
}

enum err entry_reader_next(struct entry_reader *r, MetaCommand **out)
{
    return read_command(r, NULL, out);
}

enum err entry_reader_next_in(struct entry_reader *r, struct arena *arena, MetaCommand **out)
{
    return read_command(r, &(ProtobufCAllocator){allocate, keep_allocated, arena}, out);
}

/* ---- outcomes ---- */

char *proto_str(struct str s)
{
    size_t size = (size_t)MAX(s.len, 0);
    char *p = xmalloc(size + 1);

    if (size > 0)
        memcpy(p, s.ptr, size);
    p[size] = 0;
    return p;
}

void proto_set_str(char **field, struct str s)
{
    if (*field != NULL && *field != (char *)protobuf_c_empty_string)
        free(*field);
    *field = proto_str(s);
}

void proto_set_bytes(ProtobufCBinaryData *field, const void *bytes, size_t size)
{
    uint8_t *copy = xmalloc(size + 1);

    memcpy(copy, bytes, size);
    free(field->data);
    *field = (ProtobufCBinaryData){.len = size, .data = copy};
}

bool proto_uuid(const ProtobufCBinaryData *field, struct uuid *out)
{
    if (field->len != sizeof out->b || field->data == NULL)
        return false;
    memcpy(out->b, field->data, sizeof out->b);
    return true;
}

#define MESSAGE_MAX 600

static void set_message(char **field, const char *fmt, va_list ap)
{
    char text[MESSAGE_MAX];
    int n = vsnprintf(text, sizeof text, fmt, ap);

    if (n < 0)
        n = 0;
    proto_set_str(field, (struct str){text, MIN(n, MESSAGE_MAX - 1)});
}

MetaOutcome *outcome_new(enum err error, const char *fmt, ...)
{
    MetaOutcome *o = xmalloc(sizeof *o);

    meta_outcome__init(o);
    o->error = error;
    if (fmt != NULL) {
        va_list ap;

        va_start(ap, fmt);
        set_message(&o->message, fmt, ap);
        va_end(ap);
    }
    return o;
}

void outcome_set_items(MetaOutcome *o, size_t count)
{
    CHECK(o->n_items == 0);
    if (count == 0)
        return;
    o->items = xcalloc(count, sizeof *o->items);
    o->n_items = count;
    for (size_t i = 0; i < count; i++) {
        o->items[i] = xmalloc(sizeof **o->items);
        meta_item_outcome__init(o->items[i]);
    }
}

void item_set(MetaItemOutcome *item, enum err error, const char *fmt, ...)
{
    item->error = error;
    if (fmt != NULL) {
        va_list ap;

        va_start(ap, fmt);
        set_message(&item->message, fmt, ap);
        va_end(ap);
    }
}
