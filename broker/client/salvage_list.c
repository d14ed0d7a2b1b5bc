#include "broker/client/salvage_list.h"

#include <stdlib.h>

#include "broker/text/rows.h"

void salvage_list_deinit(struct salvage_list *l)
{
    free(l->v);
    *l = (struct salvage_list){0};
}

bool salvage_list_add(struct salvage_list *l, int32_t node, const char *path,
                      const struct salvage_entry *e, struct errmsg *why)
{
    if (l->count == SALVAGE_LIST_ITEMS_MAX) {
        errmsg_set(why, "there are more than %d salvage entries", SALVAGE_LIST_ITEMS_MAX);
        return false;
    }
    if (l->count == l->capacity) {
        l->capacity = MAX(2 * l->capacity, (size_t)16);
        l->v = xrealloc(l->v, l->capacity * sizeof *l->v);
    }

    struct salvage_item *item = &l->v[l->count++];

    *item = (struct salvage_item){.node = node, .path = path, .entry = *e};
    if (node < 0)
        (void)snprintf(item->id, sizeof item->id, "local:%s", e->id);
    else
        (void)snprintf(item->id, sizeof item->id, "%d:%s", node, e->id);
    return true;
}

/* `out` is zeroed. */
static bool copy_text(char *out, size_t size, struct str text)
{
    if (text.len < 0 || (size_t)text.len >= size)
        return false;
    if (text.len > 0)
        memcpy(out, text.ptr, (size_t)text.len);
    return true;
}

/* A cause of a later release counts as one that needs attention. */
static enum salvage_cause cause_named(struct str name)
{
    for (enum salvage_cause c = SALVAGE_ELECTION; c < SALVAGE_CAUSE_COUNT; c++)
        if (str_eq_lit(name, salvage_cause_name(c)))
            return c;
    return SALVAGE_STRAY;
}

static bool read_entry(const struct peer_salvage_result_peer_salvage_entry *in,
                       struct salvage_entry *out)
{
    *out = (struct salvage_entry){.manifest = {.topic_id = in->topic_id,
                                               .partition = in->partition,
                                               .cause = cause_named(in->cause),
                                               .cause_epoch = -1,
                                               .last_epoch = in->last_epoch,
                                               .start_offset = in->start_offset,
                                               .end_offset = in->end_offset,
                                               .created_unix_ms = in->created_ms},
                                  .size_bytes = (uint64_t)in->size_bytes,
                                  .expires_unix_ms = in->expires_ms};
    return copy_text(out->id, sizeof out->id, in->id) &&
           copy_text(out->name, sizeof out->name, in->directory) &&
           copy_text(out->manifest.topic, sizeof out->manifest.topic, in->topic);
}

bool salvage_list_add_page(struct salvage_list *l, struct peer_salvage_call *call,
                           const struct peer_salvage_result *page, struct errmsg *why)
{
    struct salvage_entry e;
    bool is_valid = page->is_last || str_cmp(page->next_id, call->id) > 0;

    for (int32_t i = 0; is_valid && i < page->entries.n; i++) {
        is_valid = read_entry(&page->entries.v[i], &e);
        if (is_valid && !salvage_list_add(l, call->node_id, NULL, &e, why))
            return false;
    }
    if (!is_valid)
        errmsg_set(why, "its list of salvage entries is not valid");
    l->hidden_count += MAX(page->hidden_count, 0);
    call->id = page->next_id;
    return is_valid;
}

bool salvage_list_same_partition(const struct salvage_item *a, const struct salvage_item *b)
{
    return a->entry.manifest.partition == b->entry.manifest.partition &&
           strcmp(a->entry.manifest.topic, b->entry.manifest.topic) == 0;
}

bool salvage_list_same_log(const struct salvage_item *a, const struct salvage_item *b)
{
    return salvage_list_same_partition(a, b) &&
           uuid_eq(&a->entry.manifest.topic_id, &b->entry.manifest.topic_id);
}

static int compare_items(const void *left, const void *right)
{
    const struct salvage_item *a = left, *b = right;
    const struct salvage_manifest *x = &a->entry.manifest, *y = &b->entry.manifest;
    const int64_t keys[][2] = {
        {strcmp(x->topic, y->topic), 0},
        {x->partition, y->partition},
        {uuid_cmp(&x->topic_id, &y->topic_id), 0},
        {x->last_epoch, y->last_epoch},
        {x->start_offset, y->start_offset},
        {y->end_offset, x->end_offset},
        {a->node, b->node},
    };

    for (size_t i = 0; i < ARRAY_COUNT(keys); i++)
        if (keys[i][0] != keys[i][1])
            return keys[i][0] < keys[i][1] ? -1 : 1;
    return strcmp(a->id, b->id);
}

void salvage_list_sort(struct salvage_list *l)
{
    if (l->count > 1)
        qsort(l->v, l->count, sizeof *l->v, compare_items);
}

/* If two logs end in the same leader epoch, the shorter is a prefix of the longer (KIP-101). */
static bool contains(const struct salvage_item *whole, const struct salvage_item *part)
{
    const struct salvage_manifest *w = &whole->entry.manifest, *p = &part->entry.manifest;

    return salvage_list_same_log(whole, part) && !uuid_is_zero(&p->topic_id) &&
           p->last_epoch >= 0 && p->last_epoch == w->last_epoch && p->end_offset >= 0 &&
           w->start_offset <= p->start_offset && p->end_offset <= w->end_offset;
}

json_t *salvage_list_json(const struct salvage_list *l)
{
    const struct salvage_item *original = NULL;
    json_t *rows = json_array();

    for (size_t i = 0; i < l->count; i++) {
        const struct salvage_item *item = &l->v[i];
        const struct salvage_entry *e = &item->entry;
        const struct salvage_manifest *m = &e->manifest;
        char topic_id[UUID_TEXT_SIZE];

        if (original == NULL || !contains(original, item))
            original = item;
        uuid_format(&m->topic_id, topic_id);
        rows_add(rows, "{so so so ss? so ss sb so so so so so so so}", "id",
                 json_of_text(str_from(item->id)), "node", json_of_count(item->node), "topic",
                 json_of_text(str_from(m->topic)), "topic_id",
                 uuid_is_zero(&m->topic_id) ? NULL : topic_id, "partition",
                 json_of_count(m->partition), "cause", salvage_cause_name(m->cause),
                 "needs_attention", salvage_needs_attention(e), "start_offset",
                 json_of_count(m->start_offset), "end_offset", json_of_count(m->end_offset),
                 "size_bytes", json_of_count((int64_t)e->size_bytes), "created_time_ms",
                 json_of_count(m->created_unix_ms), "expires_time_ms",
                 json_of_count(e->expires_unix_ms), "copy_of",
                 json_of_text(original != item ? str_from(original->id) : STR_NULL), "directory",
                 json_of_text(str_from(e->name)));
    }
    return rows;
}
