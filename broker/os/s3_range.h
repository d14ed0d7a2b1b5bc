/* broker/os/s3_range.h -- the Content-Range header of a response with a part of an object.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_BROKER_S3_RANGE_H
#define FLUXMQ_BROKER_S3_RANGE_H

#include "protocol/base/bytes.h"

struct s3_range {
    int64_t first, last; /* both are included */
    int64_t object_size;
};

/* Accepts "bytes 0-9/443" if the range lies inside the object. `text` may be NULL. */
MUST_USE bool s3_range_parse(const char *text, struct s3_range *out);

#endif
