#include "broker/cluster/initial_voters.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "broker/config/config_keys.h"
#include "protocol/wire/api.h"
#include "protocol/records/record_batch.h"

/* A control record's key is an int16 version (0) and one of these as an int16. */
enum control_type {
    CONTROL_SNAPSHOT_HEADER = 3,
    CONTROL_SNAPSHOT_FOOTER = 4,
    CONTROL_KRAFT_VERSION = 5,
    CONTROL_VOTERS = 6,
};
#define CONTROL_KEY_SIZE      4
#define KRAFT_VERSION_DYNAMIC 1

const struct initial_voter *initial_voters_find(const struct initial_voters *voters,
                                                int32_t node_id)
{
    for (int i = 0; i < voters->count; i++) {
        if (voters->v[i].address.node_id == node_id)
            return &voters->v[i];
    }
    return NULL;
}

static bool add(struct initial_voters *to, const struct initial_voter *v, struct errmsg *why)
{
    if (to->count == INITIAL_VOTERS_MAX) {
        errmsg_set(why, "found more than %d voters", INITIAL_VOTERS_MAX);
        return false;
    }
    if (v->address.node_id < 0 || v->address.host[0] == '\0' || uuid_is_zero(&v->directory_id)) {
        errmsg_set(why, "voter %d needs a node id of at least 0, a host and a directory id",
                   v->address.node_id);
        return false;
    }
    for (int i = 0; i < to->count; i++) {
        const struct initial_voter *other = &to->v[i];
        const char *same = other->address.node_id == v->address.node_id      ? "node id"
                           : uuid_eq(&other->directory_id, &v->directory_id) ? "directory id"
                           : other->address.port == v->address.port &&
                                   strcasecmp(other->address.host, v->address.host) == 0
                               ? "address"
                               : NULL;

        if (same != NULL) {
            errmsg_set(why, "voters %d and %d have the same %s", other->address.node_id,
                       v->address.node_id, same);
            return false;
        }
    }
    to->v[to->count++] = *v;
    return true;
}

/* ---- the command line ---- */

static bool parse_one(struct str text, struct initial_voter *out)
{
    const char *at = text.len > 0 ? memchr(text.ptr, '@', (size_t)text.len) : NULL;
    const char *colon = at != NULL ? memrchr(text.ptr, ':', (size_t)text.len) : NULL;

    return colon != NULL && colon > at &&
           parse_int32((struct str){text.ptr, (int32_t)(at - text.ptr)}, &out->address.node_id) &&
           config_parse_host_port((struct str){at + 1, (int32_t)(colon - at - 1)},
                                  out->address.host, sizeof out->address.host,
                                  &out->address.port) &&
           out->address.port > 0 &&
           uuid_parse((struct str){colon + 1, text.len - (int32_t)(colon + 1 - text.ptr)},
                      &out->directory_id);
}

enum err initial_voters_parse(struct str list, struct initial_voters *out, struct errmsg *why)
{
    struct str item;

    out->count = 0;
    while (list.len > 0 && config_list_next(&list, &item)) {
        struct initial_voter v = {.address.node_id = -1};

        if (!parse_one(item, &v)) {
            errmsg_set(why, "found %.*s, expected ID@HOST:PORT:DIRECTORY-ID", STR_ARG(item));
            return ERR_CONFIG;
        }
        if (!add(out, &v, why))
            return ERR_CONFIG;
    }
    if (out->count > 0)
        return ERR_NONE;
    errmsg_set(why, "found no voter, expected ID@HOST:PORT:DIRECTORY-ID");
    return ERR_CONFIG;
}

/* ---- reading the file ---- */

static bool take_voter(const struct voters_record_voter *from, const char *listener,
                       struct initial_voters *out, struct errmsg *why)
{
    const struct voters_record_endpoint *e = from->endpoints.n > 0 ? from->endpoints.v : NULL;
    struct initial_voter v = {.address.node_id = from->voter_id,
                              .directory_id = from->voter_directory_id};

    for (int32_t i = 0; i < from->endpoints.n; i++) {
        if (str_eq_lit(from->endpoints.v[i].name, listener))
            e = &from->endpoints.v[i];
    }
    if (e != NULL && e->host.len > 0 && (size_t)e->host.len < sizeof v.address.host) {
        memcpy(v.address.host, e->host.ptr, (size_t)e->host.len);
        v.address.port = e->port;
    }
    /* Java writes the IPv6 loopback address out in full. */
    if (strcmp(v.address.host, "0:0:0:0:0:0:0:1") == 0)
        (void)snprintf(v.address.host, sizeof v.address.host, "::1");
    return add(out, &v, why);
}

static bool take_voters(struct bytes value, const char *listener, struct initial_voters *out,
                        struct errmsg *why)
{
    struct voters_record r;
    struct arena a;
    size_t used;
    bool ok;

    arena_init(&a, INITIAL_VOTERS_BYTES_MAX);
    ok = value.len > 0 &&
         codec_decode(&voters_record_desc, 0, value.ptr, (size_t)value.len, &a, &r, &used) ==
             ERR_NONE &&
         r.version == 0;
    if (!ok)
        errmsg_set(why, "its voters record is malformed or of an unknown version");
    out->count = 0;
    for (int32_t i = 0; ok && i < r.voters.n; i++)
        ok = take_voter(&r.voters.v[i], listener, out, why);
    arena_deinit(&a);
    return ok;
}

static bool take_batch(const struct record_batch *b, const char *listener,
                       struct initial_voters *out, bool *ended, struct errmsg *why)
{
    struct record_iterator records;
    struct record r;
    enum err e = record_iterator_init(&records, b, RECORDS_WHOLE, NULL, INITIAL_VOTERS_BYTES_MAX);
    bool ok = true;

    errmsg_set(why, "the batch at offset %lld is malformed", (long long)b->base_offset);
    if (e != ERR_NONE)
        return false;
    while (ok && (e = record_iterator_next(&records, &r)) == ERR_NONE) {
        int type = r.key.len >= CONTROL_KEY_SIZE ? load_be16(r.key.ptr + 2) : -1;

        *ended = type == CONTROL_SNAPSHOT_FOOTER;
        if (type == CONTROL_VOTERS)
            ok = take_voters(r.value, listener, out, why);
    }
    record_iterator_deinit(&records);
    return ok && e == ERR_NOT_FOUND;
}

enum err initial_voters_decode(const uint8_t *p, size_t size, const char *listener,
                               struct initial_voters *out, struct errmsg *why)
{
    struct record_batch_iterator batches = {p, size};
    struct record_batch b;
    bool ended = false;

    out->count = 0;
    while (!ended && record_batch_next(&batches, &b) == ERR_NONE) {
        if (!record_batch_crc_ok(&b)) {
            errmsg_set(why, "the batch at offset %lld has a wrong CRC", (long long)b.base_offset);
            return ERR_CORRUPT;
        }
        if (record_batch_is_control(&b) && !take_batch(&b, listener, out, &ended, why))
            return ERR_CORRUPT;
    }
    if (ended)
        return ERR_NONE;
    errmsg_set(why, "it ends before its footer record");
    return ERR_CORRUPT;
}

/* ---- writing the file ---- */

/* Empties the queue into malloc'ed memory. */
static uint8_t *flatten(struct ioqueue *q, size_t *size)
{
    uint8_t *bytes = xmalloc(q->bytes_total);

    *size = 0;
    for (size_t i = 0; i < q->count; i++) {
        const struct ioslice *s = ioqueue_at(q, i);

        memcpy(bytes + *size, s->buf->ptr + s->offset, s->len);
        *size += s->len;
    }
    ioqueue_deinit(q);
    return bytes;
}

static void add_record(struct record_batch_builder *b, int64_t unix_ms, enum control_type type,
                       const struct codec_struct *d, const void *message)
{
    uint8_t key[CONTROL_KEY_SIZE] = {0};
    struct ioqueue encoded;
    uint8_t *value;
    size_t size;
    enum err e;

    store_be16(key + 2, (uint16_t)type);
    ioqueue_init(&encoded);
    e = codec_encode(d, 0, message, &encoded);
    CHECK(e == ERR_NONE);
    value = flatten(&encoded, &size);
    record_batch_builder_add(b, unix_ms, (struct bytes){key, sizeof key},
                             (struct bytes){value, (int32_t)size}, NULL, 0);
    free(value);
}

static void finish_batch(struct record_batch_builder *b, struct ioqueue *out)
{
    int64_t next_offset = b->base_offset + b->record_count;
    struct iobuf *bytes;
    enum err e = record_batch_builder_finish(b, &bytes);

    CHECK(e == ERR_NONE);
    ioqueue_push_copy(out, bytes->ptr, bytes->len);
    iobuf_unref(bytes);
    b->base_offset = next_offset;
}

uint8_t *initial_voters_encode(const struct initial_voters *voters, const char *listener,
                               int64_t unix_ms, size_t *size)
{
    struct voters_record_endpoint endpoints[INITIAL_VOTERS_MAX];
    struct voters_record_voter list[INITIAL_VOTERS_MAX];
    struct record_batch_builder b;
    struct ioqueue out;

    for (int i = 0; i < voters->count; i++) {
        const struct initial_voter *v = &voters->v[i];

        endpoints[i] = (struct voters_record_endpoint){.name = str_from(listener),
                                                       .host = str_from(v->address.host),
                                                       .port = (uint16_t)v->address.port};
        list[i] = (struct voters_record_voter){.voter_id = v->address.node_id,
                                               .voter_directory_id = v->directory_id,
                                               .endpoints = {&endpoints[i], 1},
                                               .k_raft_version_feature.max_supported_version =
                                                   KRAFT_VERSION_DYNAMIC};
    }
    ioqueue_init(&out);
    record_batch_builder_init(&b, 0);
    b.attributes = RECORD_BATCH_CONTROL;
    b.partition_leader_epoch = 0;
    add_record(&b, unix_ms, CONTROL_SNAPSHOT_HEADER, &snapshot_header_record_desc,
               &(struct snapshot_header_record){.last_contained_log_timestamp = unix_ms});
    add_record(&b, unix_ms, CONTROL_KRAFT_VERSION, &k_raft_version_record_desc,
               &(struct k_raft_version_record){.k_raft_version = KRAFT_VERSION_DYNAMIC});
    add_record(&b, unix_ms, CONTROL_VOTERS, &voters_record_desc,
               &(struct voters_record){.voters = {list, voters->count}});
    finish_batch(&b, &out);
    add_record(&b, unix_ms, CONTROL_SNAPSHOT_FOOTER, &snapshot_footer_record_desc,
               &(struct snapshot_footer_record){.version = 0});
    finish_batch(&b, &out);
    record_batch_builder_deinit(&b);
    return flatten(&out, size);
}
