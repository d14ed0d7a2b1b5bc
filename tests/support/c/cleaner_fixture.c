#include "tests/support/c/cleaner_fixture.h"

#include <stdlib.h>
#include <string.h>

#include "storage/format/swap_files.h"
#include "storage/log/log_internal.h"

int cleaner_fixture_setup(void **state)
{
    struct cleaner_fixture *c = xcalloc(1, sizeof *c);

    log_fixture_init(&c->f);
    c->f.config.cleanup_delete = false;
    c->f.config.cleanup_compact = true;
    c->f.config.segment_bytes = 1 << 20;
    c->f.config.min_cleanable_dirty_ratio = 0.5;
    c->f.config.delete_retention_ms = CLEANER_FIXTURE_RETENTION_MS;
    c->options = (struct round_options){.map_bytes = 1 << 20, .load_factor = 0.9};
    log_fixture_open(&c->f);
    *state = c;
    return 0;
}

int cleaner_fixture_teardown(void **state)
{
    struct cleaner_fixture *c = *state;

    log_fixture_deinit(&c->f);
    free(c->text);
    free(c);
    return 0;
}

struct iobuf *cleaner_fixture_batch(const char *records, const struct batch_spec *spec)
{
    int64_t timestamp = spec->timestamp_ms != 0 ? spec->timestamp_ms : 1000;
    struct record_batch_builder b;
    struct iobuf *out;

    record_batch_builder_init(&b, 0);
    b.codec = spec->codec;
    b.attributes = spec->attributes;
    if (spec->producer_id != 0) {
        b.producer_id = spec->producer_id;
        b.producer_epoch = spec->producer_epoch;
        b.base_sequence = spec->sequence;
    }
    for (struct str rest = str_from(records), word; (word = text_word(&rest)).len > 0;) {
        const uint8_t *p = (const uint8_t *)word.ptr, *equals = memchr(p, '=', (size_t)word.len);

        CHECK(equals != NULL);

        struct bytes key = {p, (int32_t)(equals - p)}, value = {equals + 1, word.len - key.len - 1};

        record_batch_builder_add(&b, timestamp++, key.len > 0 ? key : BYTES_NULL,
                                 value.len == 1 && equals[1] == '-' ? BYTES_NULL : value, NULL, 0);
    }
    CHECK(record_batch_builder_finish(&b, &out) == ERR_NONE);
    record_batch_builder_deinit(&b);
    return out;
}

void cleaner_fixture_put_spec(struct cleaner_fixture *c, const char *records,
                              struct batch_spec spec)
{
    CHECK(log_fixture_append_buf(&c->f, cleaner_fixture_batch(records, &spec), spec.leader_epoch,
                                 NULL) == ERR_NONE);
}

void cleaner_fixture_end_transaction(struct cleaner_fixture *c, int64_t producer_id, bool commit)
{
    int32_t serial = (int32_t)log_end_offset(c->f.log);

    CHECK(log_fixture_append_buf(&c->f, log_fixture_marker(producer_id, 0, commit, serial),
                                 MAX(log_latest_epoch(c->f.log), 0), NULL) == ERR_NONE);
}

void cleaner_fixture_roll(struct cleaner_fixture *c)
{
    struct log *l = c->f.log;
    struct errmsg why;

    mutex_lock(&l->structure);
    l->gate = LOG_GATE_CLOSED;
    CHECK(log_roll(l, 0, &why) == ERR_NONE);
    l->gate = LOG_GATE_OPEN;
    mutex_unlock(&l->structure);
    log_kick(l);
}

struct round *cleaner_fixture_begin(struct cleaner_fixture *c)
{
    c->options.high_watermark =
        c->f.high_watermark >= 0 ? c->f.high_watermark : log_end_offset(c->f.log);
    return round_new(c->f.log, &c->options);
}

enum round_state cleaner_fixture_finish(struct cleaner_fixture *c, struct round *r)
{
    enum round_state state = ROUND_RUNNING;

    for (int slices = 0; state == ROUND_RUNNING; slices++) {
        CHECK(slices < 1000);
        state = round_slice(r, 1 << 20);
    }
    c->progress = *round_progress(r);
    round_free(r);
    return state;
}

void cleaner_fixture_clean(struct cleaner_fixture *c)
{
    cleaner_fixture_roll(c);
    CHECK(cleaner_fixture_finish(c, cleaner_fixture_begin(c)) == ROUND_DONE);
}

enum err cleaner_fixture_read(struct cleaner_fixture *c, const struct log_read_options *o,
                              struct log_read_result *out)
{
    enum err e = log_read(c->f.log, o, out);

    for (int attempt = 0; e == ERR_AGAIN && attempt < 4; attempt++) {
        e = log_load(c->f.log, o->offset, out->load_bytes);
        if (e == ERR_NONE)
            e = log_read(c->f.log, o, out);
    }
    return e;
}

void cleaner_fixture_each_of(struct log_read_result *r,
                             void (*fn)(void *ctx, const struct record_batch *b), void *ctx)
{
    uint8_t *bytes = xmalloc(r->bytes + 1), *to = bytes;
    struct record_batch_iterator it = {bytes, r->bytes};
    const struct ioslice *s;
    struct record_batch b;

    CHECK(r->bytes == r->data.bytes_total);
    for (size_t i = 0, n; (s = ioqueue_at(&r->data, i)) != NULL; i++, to += s->len) {
        if (s->buf->ptr != NULL)
            memcpy(to, s->buf->ptr + s->offset, s->len);
        else
            CHECK(file_read(s->buf->file, s->buf->file_offset + s->offset, to, s->len, &n) ==
                  ERR_NONE);
    }
    while (record_batch_next(&it, &b) == ERR_NONE) {
        CHECK(record_batch_crc_ok(&b));
        fn(ctx, &b);
    }
    CHECK(it.left == 0);
    free(bytes);
    ioqueue_deinit(&r->data);
    free(r->aborted);
}

struct each {
    struct log_read_options options;
    void (*fn)(void *ctx, const struct record_batch *b);
    void *ctx;
};

static void visit(void *ctx, const struct record_batch *b)
{
    struct each *each = ctx;

    CHECK(record_batch_last_offset(b) >= each->options.offset);
    each->fn(each->ctx, b);
    each->options.offset = record_batch_last_offset(b) + 1;
}

void cleaner_fixture_each(struct cleaner_fixture *c, int64_t offset,
                          void (*fn)(void *ctx, const struct record_batch *b), void *ctx)
{
    struct each each = {
        {.offset = offset, .offset_limit = INT64_MAX, .bytes_max = 1 << 20, .at_least_one = true},
        fn,
        ctx};

    while (each.options.offset < log_end_offset(c->f.log)) {
        struct log_read_result r;

        CHECK(cleaner_fixture_read(c, &each.options, &r) == ERR_NONE && r.bytes > 0);
        cleaner_fixture_each_of(&r, visit, &each);
    }
}

static void add_records(struct text *t, const struct record_batch *b)
{
    const char *space = "";
    struct record_iterator it;
    struct record r;
    enum err e = record_iterator_init(&it, b, RECORDS_WHOLE, NULL, SIZE_MAX);

    while (e == ERR_NONE && (e = record_iterator_next(&it, &r)) == ERR_NONE) {
        text_add(t, "%s%lld:%.*s=%.*s", space, (long long)r.offset, MAX(r.key.len, 0),
                 r.key.len > 0 ? (const char *)r.key.ptr : "", r.value.len < 0 ? 1 : r.value.len,
                 r.value.len < 0 ? "-" : (const char *)r.value.ptr);
        space = " ";
    }
    CHECK(e == ERR_NOT_FOUND);
    record_iterator_deinit(&it);
}

static void add_batch(void *ctx, const struct record_batch *b)
{
    struct text *t = ctx;
    struct transaction_marker marker;

    text_add(t, "%s", t->size > 0 ? " | " : "");
    if (b->record_count == 0)
        text_add(t, "(%lld-%lld)", (long long)b->base_offset,
                 (long long)record_batch_last_offset(b));
    else if (transaction_marker_read(b, &marker))
        text_add(t, "%lld:%s", (long long)b->base_offset, marker.commit ? "commit" : "abort");
    else
        add_records(t, b);
    text_add(t, "%s%s", record_batch_is_transactional(b) && !record_batch_is_control(b) ? " T" : "",
             (b->attributes & RECORD_BATCH_DELETE_HORIZON) != 0 ? " H" : "");
}

static const char *keep_text(struct cleaner_fixture *c, const struct text *t)
{
    free(c->text);
    c->text = t->ptr;
    return t->ptr != NULL ? t->ptr : "";
}

const char *cleaner_fixture_text(struct cleaner_fixture *c)
{
    struct text t = {.ptr = NULL};

    cleaner_fixture_each(c, log_start_offset(c->f.log), add_batch, &t);
    return keep_text(c, &t);
}

const char *cleaner_fixture_text_of(struct cleaner_fixture *c, struct log_read_result *r)
{
    struct text t = {.ptr = NULL};

    cleaner_fixture_each_of(r, add_batch, &t);
    return keep_text(c, &t);
}

static void count_leftover(void *ctx, const struct dir_entry *e)
{
    *(int *)ctx += swap_file_name(e->name);
}

int cleaner_fixture_leftovers(struct cleaner_fixture *c)
{
    char path[1024];
    struct errmsg why;
    int count = 0;

    CHECK(dir_list(&c->f.t.env, log_fixture_path(&c->f, path, ""), count_leftover, &count, &why) ==
          ERR_NONE);
    return count;
}
