#include "storage/format/age_marks.h"

#include <stdlib.h>

#include "protocol/base/env.h"
#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"

#define ENTRY_HEAD_BYTES 24
#define CRC_BYTES        4

static const uint8_t file_head[] = {'F', 'M', 'A', 'G', 0, 0};

void age_marks_deinit(struct age_marks *m)
{
    free(m->v);
    *m = (struct age_marks){.v = NULL};
}

int32_t age_marks_find(const struct age_marks *m, int64_t offset)
{
    int32_t low = 0, high = m->count;

    while (low < high) {
        int32_t middle = low + (high - low) / 2;

        if (m->v[middle].offset > offset)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

bool age_marks_add(struct age_marks *m, struct age_mark mark)
{
    int32_t covering = age_marks_find(m, mark.offset - 1);

    if (mark.offset <= 0 || (covering < m->count && m->v[covering].time_ms <= mark.time_ms))
        return false;

    /* The new mark replaces those in [from, to), which say less. */
    int32_t to = age_marks_find(m, mark.offset), from = to;

    while (from > 0 && m->v[from - 1].time_ms >= mark.time_ms)
        from--;
    if (from == to && m->count == m->capacity) {
        m->capacity += MAX(m->capacity / 2, 2);
        m->v = xrealloc(m->v, (size_t)m->capacity * sizeof *m->v);
    }
    memmove(m->v + from + 1, m->v + to, (size_t)(m->count - to) * sizeof *m->v);
    m->v[from] = mark;
    m->count += from + 1 - to;
    return true;
}

void age_marks_truncate(struct age_marks *m, int64_t end_offset)
{
    int32_t covering = age_marks_find(m, end_offset - 1);

    if (end_offset <= 0) {
        m->count = 0;
    } else if (covering < m->count) {
        m->v[covering].offset = end_offset;
        m->count = covering + 1;
    }
}

void age_marks_drop_below(struct age_marks *m, int64_t start_offset)
{
    int32_t first = age_marks_find(m, start_offset);

    if (first == 0)
        return;
    m->count -= first;
    memmove(m->v, m->v + first, (size_t)m->count * sizeof *m->v);
}

int64_t age_marks_end_before(const struct age_marks *m, int64_t time_ms)
{
    int32_t i = 0;

    while (i < m->count && m->v[i].time_ms < time_ms)
        i++;
    return i > 0 ? m->v[i - 1].offset : 0;
}

/* ---- claims ---- */

void age_claim_put(struct buffer *b, struct age_claim claim)
{
    uint8_t bytes[AGE_CLAIM_BYTES];

    store_be64(bytes, (uint64_t)claim.mark.offset);
    store_be64(bytes + 8, (uint64_t)claim.mark.time_ms);
    store_be32(bytes + 16, (uint32_t)claim.leader_epoch);
    buffer_add(b, bytes, sizeof bytes);
}

bool age_claim_take(struct byte_reader *r, struct age_claim *out)
{
    out->mark.offset = take_int64(r);
    out->mark.time_ms = take_int64(r);
    out->leader_epoch = take_int32(r);
    return !r->failed && out->mark.offset > 0 && out->mark.time_ms >= -AGE_TIME_MS_MAX &&
           out->mark.time_ms <= AGE_TIME_MS_MAX && out->leader_epoch >= -1;
}

int64_t age_claim_shared_end(const struct age_claim *claim, const struct leader_epochs *epochs,
                             int64_t log_end_offset)
{
    int64_t end = MIN(claim->mark.offset, log_end_offset), epoch_end;
    int32_t found;

    if (MUTANT(943))
        return end;
    leader_epochs_end_offset(epochs, claim->leader_epoch, log_end_offset, &found, &epoch_end);
    if (found >= 0)
        end = MIN(end, epoch_end);
    return end > 0 && leader_epochs_at(epochs, end - 1) == claim->leader_epoch ? end : 0;
}

/* ---- the file ---- */

void ages_file_begin(struct buffer *b)
{
    buffer_init(b, AGES_FILE_BYTES_MAX);
    buffer_add(b, file_head, sizeof file_head);
}

void ages_file_put(struct buffer *b, const struct ages_entry *entry)
{
    uint8_t head[ENTRY_HEAD_BYTES];

    if (entry->claims.len <= 0 ||
        b->size + sizeof head + (size_t)entry->claims.len + CRC_BYTES > b->size_max)
        return;
    memcpy(head, entry->topic_id.b, sizeof entry->topic_id.b);
    store_be32(head + 16, (uint32_t)entry->partition);
    store_be32(head + 20, (uint32_t)(entry->claims.len / AGE_CLAIM_BYTES));
    buffer_add(b, head, sizeof head);
    buffer_add(b, entry->claims.ptr, (size_t)entry->claims.len);
}

void ages_file_end(struct buffer *b)
{
    uint8_t crc[CRC_BYTES];

    store_be32(crc, crc32c(0, (const uint8_t *)b->ptr, b->size));
    buffer_add(b, crc, sizeof crc);
    CHECK(!b->overflowed);
}

struct byte_reader ages_file_open(struct bytes file)
{
    if (file.len < (int32_t)(sizeof file_head + CRC_BYTES))
        return (struct byte_reader){.failed = true};

    const uint8_t *crc = file.ptr + file.len - CRC_BYTES;

    return (struct byte_reader){.ptr = file.ptr + sizeof file_head,
                                .end = crc,
                                .failed = memcmp(file.ptr, file_head, sizeof file_head) != 0 ||
                                          load_be32(crc) !=
                                              crc32c(0, file.ptr, (size_t)(crc - file.ptr))};
}

bool ages_file_take(struct byte_reader *r, struct ages_entry *out)
{
    const uint8_t *head = bytes_left(r) > 0 ? take_span(r, ENTRY_HEAD_BYTES) : NULL;

    if (head == NULL)
        return false;

    size_t size = (size_t)load_be32(head + 20) * AGE_CLAIM_BYTES;
    const uint8_t *claims = take_span(r, size);

    if (r->failed)
        return false;
    memcpy(out->topic_id.b, head, sizeof out->topic_id.b);
    out->partition = (int32_t)load_be32(head + 16);
    out->claims = (struct bytes){claims, (int32_t)size};
    return true;
}
