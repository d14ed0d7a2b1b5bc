/* Any bytes as fluxmq-ages, whose CRC is corrected. A leader's offer has the same claims. */
#include <stdlib.h>

#include "protocol/base/env.h"
#include "protocol/records/crc32c.h"
#include "storage/format/age_marks.h"

#define LOG_END 1000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void assert_ascending(const struct age_marks *m, int64_t end_offset)
{
    for (int32_t i = 0; i < m->count; i++) {
        CHECK(m->v[i].offset > 0 && m->v[i].offset <= end_offset);
        CHECK(i == 0 ||
              (m->v[i - 1].offset < m->v[i].offset && m->v[i - 1].time_ms < m->v[i].time_ms));
    }
}

static void take_claims(const struct ages_entry *entry)
{
    struct leader_epoch v[] = {{1, 10}, {3, 100}, {4, LOG_END}};
    const struct leader_epochs epochs = {.v = v, .count = ARRAY_COUNT(v)};
    struct byte_reader r = reader_of(entry->claims);
    struct age_marks m = {.v = NULL};
    struct age_claim claim;

    while (age_claim_take(&r, &claim)) {
        int64_t end = age_claim_shared_end(&claim, &epochs, LOG_END);

        (void)age_marks_add(&m, (struct age_mark){end, claim.mark.time_ms});
        CHECK(age_marks_end_before(&m, claim.mark.time_ms + 1) >= end);
    }
    assert_ascending(&m, LOG_END);
    age_marks_truncate(&m, entry->partition % LOG_END);
    age_marks_drop_below(&m, entry->topic_id.b[0]);
    assert_ascending(&m, entry->partition % LOG_END);
    age_marks_deinit(&m);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;

    uint8_t *file = memcpy(xmalloc(size + 4), data, size);
    struct ages_entry entry;

    store_be32(file + size, crc32c(0, file, size));

    struct byte_reader r = ages_file_open((struct bytes){file, (int32_t)size + 4});

    while (ages_file_take(&r, &entry))
        take_claims(&entry);
    free(file);
    return 0;
}
