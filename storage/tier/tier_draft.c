#include "storage/tier/tier_draft.h"

#include "storage/tier/tier_sizes.h"

void tier_draft_init_empty(struct tier_manifest *m, const struct tier_place *place)
{
    *m = (struct tier_manifest){.place = *place, .end_epoch = -1, .topic = xstrdup("")};
}

void tier_draft_begin(struct tier_manifest *m, uint64_t id, int64_t now_ms)
{
    m->name = (struct tier_name){m->name.generation + 1, id};
    m->written_ms = MAX(now_ms, (int64_t)0);
}

static void drop_first(struct tier_entries *e, int32_t count)
{
    e->count -= count;
    if (count > 0)
        memmove(e->v, e->v + count, (size_t)e->count * sizeof *e->v);
}

void tier_draft_raise_start(struct tier_manifest *m, int64_t start_offset, int64_t dropped_bytes)
{
    if (start_offset <= m->start_offset)
        return;
    m->start_offset = start_offset;
    m->size_bytes = MAX(m->size_bytes - dropped_bytes, (int64_t)0);
    drop_first(&m->pages, tier_entries_find(&m->pages, start_offset));
    drop_first(&m->objects, tier_entries_find(&m->objects, start_offset));
    leader_epochs_truncate_start(&m->epochs, start_offset);
    if (start_offset >= m->gap_end_offset)
        m->gap_offset = m->gap_end_offset = 0;
    if (start_offset >= m->end_offset) /* no record of theirs is left below the tiered end */
        m->open_count = 0;
}

void tier_draft_keep_objects(struct tier_manifest *m, int32_t count)
{
    CHECK(m->pages.count == 0 && 0 < count && count <= m->objects.count);
    while (m->objects.count > count)
        m->size_bytes -= m->objects.v[--m->objects.count].size_bytes;
    m->end_offset = m->objects.v[count - 1].end_offset;
    leader_epochs_truncate_end(&m->epochs, m->end_offset);
    m->end_epoch = leader_epochs_latest(&m->epochs);
    if (m->gap_end_offset > m->end_offset)
        m->gap_offset = m->gap_end_offset = 0;
    m->open_count = 0;
}

/* The first page's total may count objects that were dropped before, so this adds up what stays. */
int64_t tier_draft_drop_pages(struct tier_manifest *m, int64_t start_offset)
{
    int32_t count = tier_entries_find(&m->pages, start_offset);
    int64_t before_bytes = m->size_bytes, left_bytes = 0;

    if (count == 0)
        return 0;
    for (int32_t i = count; i < m->pages.count; i++)
        left_bytes += m->pages.v[i].size_bytes;
    for (int32_t i = 0; i < m->objects.count; i++)
        left_bytes += m->objects.v[i].size_bytes;
    tier_draft_raise_start(m, m->pages.v[count - 1].end_offset, before_bytes - left_bytes);
    return before_bytes - m->size_bytes;
}

bool tier_draft_take_page(struct tier_manifest *m, uint64_t id, struct tier_page *out)
{
    const int32_t count = tier_sizes_page_entries();

    if (m->objects.count < count)
        return false;

    struct tier_entry total = {.name = {m->name.generation, id},
                               .base_offset = m->objects.v[0].base_offset,
                               .max_timestamp_ms = -1};

    *out = (struct tier_page){.place = m->place, .name = total.name};
    for (int32_t i = 0; i < count; i++) {
        const struct tier_entry *e = &m->objects.v[i];

        tier_entries_add(&out->objects, e);
        total.end_offset = e->end_offset;
        total.max_timestamp_ms = MAX(total.max_timestamp_ms, e->max_timestamp_ms);
        total.youngest_ms = MAX(total.youngest_ms, e->youngest_ms);
        total.size_bytes += e->size_bytes;
    }
    drop_first(&m->objects, count);
    tier_entries_add(&m->pages, &total);
    return true;
}
