#include "protocol/records/record_marks.h"

#include "protocol/records/record_batch.h"

void record_marks_add(struct record_marks *m, bool is_in_header, struct bytes start)
{
    if (start.len < RECORD_MARK_BYTES_MIN || start.len > RECORD_MARK_BYTES_MAX)
        return;
    m->count = MIN(m->count + 1, RECORD_MARKS_MAX);
    memmove(&m->kept[1], &m->kept[0], (size_t)(m->count - 1) * sizeof m->kept[0]);
    m->kept[0] = (struct record_mark){.is_in_header = is_in_header, .size = (uint8_t)start.len};
    memcpy(m->kept[0].bytes, start.ptr, (size_t)start.len);
}

struct bytes record_marks_header(const struct record_marks *m, struct bytes headers)
{
    struct bytes last = BYTES_NULL, value;
    struct str name;

    while (record_marks_are_needed(m) && record_header_next(&headers, &name, &value)) {
        if (str_eq(name, m->header))
            last = value;
    }
    return last;
}

bool record_filter_accepts(const struct record_filter *f, const struct record *r)
{
    return record_marks_accept(&f->key, record_marks_header(&f->key, r->headers), r->key) &&
           record_marks_accept(&f->value, record_marks_header(&f->value, r->headers), r->value);
}
