#include "protocol/base/ioqueue_copy.h"

#include "protocol/base/env.h"

enum err ioqueue_copy(const struct ioqueue *q, uint8_t *to)
{
    const struct ioslice *s;

    for (size_t k = 0; (s = ioqueue_at(q, k)) != NULL; k++) {
        size_t size = s->len;

        if (s->buf->file == NULL)
            memcpy(to, s->buf->ptr + s->offset, s->len);
        else if (file_read(s->buf->file, s->buf->file_offset + s->offset, to, s->len, &size) !=
                     ERR_NONE ||
                 size != s->len)
            return ERR_KAFKA_STORAGE_ERROR;
        to += s->len;
    }
    return ERR_NONE;
}
