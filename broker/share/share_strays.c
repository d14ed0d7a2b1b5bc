#include "broker/share/share_strays.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/share/share_record.h"
#include "protocol/records/record_batch.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/pmap.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/format/share_topic_id.h"

#define MARKER_FILE "fluxmq-imported"
#define PAGE_BYTES  ((size_t)1 << 20)

struct stray {
    struct salvage_entry entry;
    struct salvage_cursor cursor;
    bool is_begun, is_read;
};

struct share_strays {
    struct node *node;
    struct stray *v;
    size_t count, at;
    struct pmap starts; /* by the record's key */
    char marker[128];   /* names the cluster and its last recovery */
};

struct start_item {
    struct pmap_item item;
    struct share_start start;
    size_t stray;
    int64_t timestamp_ms;
    uint8_t key[];
};

/* ---- finding ---- */

static bool is_lost_state(const struct image *i, const struct salvage_manifest *m)
{
    return (m->cause == SALVAGE_STRAY || m->cause == SALVAGE_FOUND) &&
           share_topic_id_matches(&m->topic_id) && image_topic_by_id(i, &m->topic_id) == NULL;
}

struct share_strays *share_strays_find(struct node *n)
{
    struct image *i = image_slot_acquire(&n->images);
    struct share_strays s = {.node = n};
    struct salvage_entry e = {.id = ""};

    while (log_manager_salvage_list(n->logs, e.id, &e, 1) > 0) {
        if (!is_lost_state(i, &e.manifest))
            continue;
        s.v = xrealloc(s.v, (s.count + 1) * sizeof *s.v);
        s.v[s.count++] = (struct stray){.entry = e};
    }
    (void)snprintf(s.marker, sizeof s.marker, "generation=%" PRIu64 "\ncluster.id=%.*s\n",
                   raft_id_generation(image_next_raft_id(i)), STR_ARG(image_cluster_id(i)));
    image_unref(i);
    return s.count > 0 ? memcpy(xmalloc(sizeof s), &s, sizeof s) : NULL;
}

void share_strays_free(struct share_strays *s)
{
    if (s == NULL)
        return;
    pmap_drop(&s->starts);
    free(s->v);
    free(s);
}

/* ---- markers ---- */

static void marker_path(const struct share_strays *s, const struct stray *stray, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/%s/" MARKER_FILE,
                   s->node->config->log_dirs[stray->entry.dir_index], stray->entry.name);
}

static bool is_marked(const struct share_strays *s, const struct stray *stray)
{
    char path[PATH_MAX];
    struct errmsg ignored;
    uint8_t *text;
    size_t size;

    marker_path(s, stray, path);
    if (file_slurp(s->node->env, path, sizeof s->marker, &text, &size, &ignored) != ERR_NONE)
        return false;

    bool is_same = size == strlen(s->marker) && memcmp(text, s->marker, size) == 0;

    free(text);
    return is_same;
}

void share_strays_mark(struct share_strays *s)
{
    char path[PATH_MAX];
    struct errmsg why;

    for (size_t k = 0; k < s->count; k++) {
        marker_path(s, &s->v[k], path);
        if (s->v[k].is_read &&
            file_replace(s->node->env, path, s->marker, strlen(s->marker), &why) != ERR_NONE)
            log_warn(s->node->logger, "share", "%s; the next start reads this stray again",
                     why.text);
    }
}

/* ---- reading ---- */

static void free_item(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type start_type = {.free = free_item};

/* Returns false if the record only fences, or is damaged. */
static bool decode_start(struct bytes value, struct share_start *out)
{
    struct share_version version;
    struct share_state state;
    struct share_range *ranges;
    struct bytes encoded;

    out->offset = -1;
    if (value.len < 0)
        return true;
    if (!share_record_decode_value(value, &version, &encoded) || encoded.len == 0 ||
        !share_record_decode_state(encoded, &state, &ranges))
        return false;
    out->offset = state.start_offset;
    out->state_epoch = version.state_epoch;
    out->leader_epoch = MAX(state.last_batch_epoch, 0);
    for (int32_t k = 0; k < state.earlier_count && state.earlier[k].end_offset >= out->offset; k++)
        out->leader_epoch = state.earlier[k].epoch;
    free(ranges);
    return true;
}

/* After several recoveries, the strays of several topics may have the same key. */
static void learn_record(struct share_strays *s, const struct record *r, int64_t timestamp_ms)
{
    struct share_start start = {0};

    if (!share_record_decode_key(r->key, &start.key) || !decode_start(r->value, &start))
        return;

    const struct start_item *old = (const struct start_item *)pmap_find(&s->starts, r->key);

    if (old != NULL && old->stray != s->at && old->timestamp_ms > timestamp_ms)
        return;

    struct start_item *n = xmalloc(sizeof *n + (size_t)r->key.len);

    *n = (struct start_item){.start = start, .stray = s->at, .timestamp_ms = timestamp_ms};
    pmap_item_init(&n->item, &start_type);
    n->item.key = (struct bytes){memcpy(n->key, r->key.ptr, (size_t)r->key.len), r->key.len};
    CHECK(share_record_decode_key(n->item.key, &n->start.key));
    pmap_put(&s->starts, &n->item);
}

static void learn_page(struct share_strays *s, const struct salvage_page *page)
{
    struct record_batch_iterator batches = {page->batches, page->size};
    struct record_iterator records;
    struct record_batch b;
    struct record r;

    while (record_batch_next(&batches, &b) == ERR_NONE) {
        if (record_iterator_init(&records, &b, RECORDS_WHOLE, NULL, PAGE_BYTES) != ERR_NONE)
            continue;
        while (record_iterator_next(&records, &r) == ERR_NONE)
            learn_record(s, &r, b.max_timestamp);
        record_iterator_deinit(&records);
    }
}

/* Returns whether the stray has more pages. */
static bool read_page(struct share_strays *s, struct stray *stray)
{
    struct salvage_page page;
    struct errmsg why = {""};
    enum err e = log_manager_salvage_read(s->node->logs, stray->entry.id, stray->cursor, PAGE_BYTES,
                                          &page, &why);

    if (e != ERR_NONE || page.damage.text[0] != '\0')
        log_error(s->node->logger, "share",
                  "cannot read all of %s: %s. Unless another broker has a copy, check the start "
                  "offsets of the share groups",
                  stray->entry.name, e != ERR_NONE ? why.text : page.damage.text);
    if (e != ERR_NONE)
        return false;
    learn_page(s, &page);
    free(page.batches);
    stray->cursor = page.next;
    stray->is_begun = true;
    stray->is_read = page.is_last;
    return !page.is_last;
}

bool share_strays_read(struct share_strays *s)
{
    if (s->at == s->count)
        return false;

    struct stray *stray = &s->v[s->at];

    if ((!stray->is_begun && is_marked(s, stray)) || !read_page(s, stray))
        s->at++;
    return true;
}

const struct share_start *share_strays_start(const struct share_strays *s, int32_t rank)
{
    if (rank >= pmap_count(&s->starts))
        return NULL;
    return &CONTAINER_OF(pmap_at(&s->starts, rank), struct start_item, item)->start;
}
