/* raft-meta/groups/group_parts.c -- see group_parts.h. */
#include "raft-meta/groups/group_parts.h"

#define FRAMING_BYTES 16 /* of one record in a command, at most */

/* Whether the part has room for `size` more. An empty part takes anything. */
static bool take(size_t *bytes, size_t size, size_t bytes_max)
{
    if (*bytes > 0 && *bytes + size + FRAMING_BYTES > bytes_max)
        return false;
    *bytes += size + FRAMING_BYTES;
    return true;
}

void group_parts_next(struct group_parts *p, const MetaGroupChange *whole, size_t bytes_max)
{
    size_t removed = p->removed, records = p->records, bytes = 0;
    int32_t number = p->part.part + 1;
    bool last;

    while (p->removed < whole->n_removed && take(&bytes, whole->removed[p->removed].len, bytes_max))
        p->removed++;
    while (p->records < whole->n_records &&
           take(&bytes, whole->records[p->records]->key.len + whole->records[p->records]->value.len,
                bytes_max))
        p->records++;
    last = p->removed == whole->n_removed && p->records == whole->n_records;
    p->part = *whole;
    if (last && number == 1)
        return;
    p->part.part = number;
    p->part.last_part = last;
    p->part.n_removed = p->removed - removed;
    p->part.removed = p->part.n_removed > 0 ? &whole->removed[removed] : NULL;
    p->part.n_records = p->records - records;
    p->part.records = p->part.n_records > 0 ? &whole->records[records] : NULL;
}

bool group_parts_are_sent(const struct group_parts *p)
{
    return p->part.part == 0 || p->part.last_part;
}
