#include "tests/sim/world/journal_model.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/grow.h"

#define LENGTH_END 12 /* in a batch's header */

struct model_place {
    uint64_t sequence, offset, end;
};

void journal_model_clear(struct journal_model *m)
{
    for (size_t i = 0; i < m->log_count; i++)
        free(m->logs[i].runs);
    free(m->logs);
    free(m->places);
    *m = (struct journal_model){.logs = NULL};
}

static size_t index_of(const struct journal_model *m, const struct uuid *topic_id,
                       int32_t partition)
{
    size_t i = 0;

    while (i < m->log_count &&
           (m->logs[i].partition != partition || !uuid_eq(&m->logs[i].topic_id, topic_id)))
        i++;
    return i;
}

const struct model_log *journal_model_find(const struct journal_model *m,
                                           const struct uuid *topic_id, int32_t partition)
{
    size_t i = index_of(m, topic_id, partition);

    return i < m->log_count ? &m->logs[i] : NULL;
}

static struct model_log *log_of(struct journal_model *m, const struct journal_entry *e)
{
    size_t i = index_of(m, &e->topic_id, e->partition);

    if (i == m->log_count) {
        m->logs = grow_by_one(m->logs, m->log_count++, sizeof *m->logs);
        m->logs[i] = (struct model_log){.topic_id = e->topic_id, .partition = e->partition};
        (void)snprintf(m->logs[i].folder, sizeof m->logs[i].folder, "%.*s-%d", e->topic.len,
                       e->topic.ptr, e->partition);
    }
    return &m->logs[i];
}

static void add_run(struct model_log *l, const struct journal_entry *e, uint64_t sequence)
{
    uint32_t last = 0;

    for (uint32_t at = 0; at < e->size; at += LENGTH_END + load_be32(e->batches + at + 8))
        last = at;
    l->runs = grow_by_one(l->runs, l->count, sizeof *l->runs);
    l->runs[l->count] = (struct model_run){.sequence = sequence,
                                           .segment_base = e->segment_base,
                                           .end_offset = e->end_offset,
                                           .position = e->position,
                                           .size = e->size,
                                           .last_position = e->position + last};
    memcpy(l->runs[l->count++].mark, e->batches + last, RUN_MARK_BYTES);
}

bool journal_model_begin_write(struct journal_model *m, uint64_t offset, const uint8_t *p,
                               size_t size)
{
    struct journal_frame f;
    struct journal_entry e;

    for (size_t i = 0; i < m->place_count; i++)
        if (offset < m->places[i].end && m->places[i].offset < offset + size)
            return false;
    if (!journal_frame_decode(p, size, 0, &f) || f.sequence == 0)
        return true;
    m->in_flight = f;
    m->places = grow_by_one(m->places, m->place_count, sizeof *m->places);
    m->places[m->place_count++] = (struct model_place){f.sequence, offset, offset + size};
    for (size_t at = JOURNAL_FRAME_HEADER_BYTES; journal_entry_decode(p, f.size, &at, &e);) {
        if (e.is_release)
            log_of(m, &e)->is_leaving = true;
        else
            add_run(log_of(m, &e), &e, f.sequence);
    }
    return true;
}

static size_t count_below(const struct model_log *l, uint64_t sequence)
{
    size_t n = 0;

    while (n < l->count && l->runs[n].sequence < sequence)
        n++;
    return n;
}

static void land_frame(struct journal_model *m)
{
    size_t kept = 0, passed = 0;

    m->durable = m->in_flight;
    m->in_flight.sequence = m->in_flight.tail = 0;
    while (m->places[passed].sequence < m->durable.tail)
        passed++;
    m->place_count -= passed;
    if (passed > 0)
        memmove(m->places, m->places + passed, m->place_count * sizeof *m->places);
    for (struct model_log *l = m->logs; l != NULL && l < m->logs + m->log_count; l++) {
        size_t gone = l->is_leaving ? l->count : count_below(l, m->durable.tail);

        l->count -= gone;
        if (l->count == 0) {
            free(l->runs);
            continue;
        }
        if (gone > 0)
            memmove(l->runs, l->runs + gone, l->count * sizeof *l->runs);
        m->logs[kept++] = *l;
    }
    m->log_count = kept;
}

bool journal_model_end_write(struct journal_model *m, uint64_t offset)
{
    if (m->in_flight.sequence == 0 || m->places[m->place_count - 1].offset != offset)
        return false;
    land_frame(m);
    return true;
}

void journal_model_on_crash(struct journal_model *m)
{
    if (m->in_flight.sequence == 0)
        return;
    for (struct model_log *l = m->logs; l != NULL && l < m->logs + m->log_count; l++)
        l->count = count_below(l, m->in_flight.sequence);
    land_frame(m);
}

const struct model_run *journal_model_sure_runs(const struct journal_model *m,
                                                const struct model_log *l, size_t *count)
{
    *count = 0;
    if (l->is_leaving)
        return NULL;

    size_t first = count_below(l, m->in_flight.tail);

    *count = l->count - first - (l->runs[l->count - 1].sequence == m->in_flight.sequence);
    return l->runs + first;
}
