#include "tests/sim/checkers/skips.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"

#define LABEL      "place "
#define LABEL_SIZE ((int32_t)sizeof LABEL - 1)
#define PLACES     (SKIPS_GROUPS * SITE_TOPICS * SITE_PARTITIONS_MAX)

struct delivery {
    struct delivery *next; /* of the same record, at this offset or another */
    int64_t offset;
    int group;
};

struct excuses {
    int64_t start_offset;   /* the highest one at which a consumer has begun */
    uint32_t records_then;  /* later records below that offset are owed */
    int64_t blind_commit;   /* the highest commit without an epoch that has followed a loss */
    int64_t highest_offset; /* of a delivery, plus 1 */
};

static struct skips {
    struct sites *w;
    struct delivery **deliveries; /* by record */
    uint32_t capacity;
    struct excuses excuses[PLACES];
} skips;

void skips_begin(struct sites *w)
{
    skips = (struct skips){.w = w};
}

const char *skips_group_name(int group)
{
    static const char *const names[SKIPS_GROUPS] = {"with-epochs", "without-epochs", "mixed",
                                                    "transactional"};

    return names[group];
}

static int index_of(const struct group_place *at)
{
    return (at->group * SITE_TOPICS + (int)at->topic->number) * SITE_PARTITIONS_MAX + at->partition;
}

/* ---- deliveries ---- */

static struct delivery **deliveries_of(uint32_t record)
{
    CHECK(record < skips.w->record_count);
    if (record >= skips.capacity) {
        uint32_t capacity = 2 * skips.w->record_count;

        skips.deliveries = xrealloc(skips.deliveries, capacity * sizeof(struct delivery *));
        while (skips.capacity < capacity)
            skips.deliveries[skips.capacity++] = NULL;
    }
    return &skips.deliveries[record];
}

static bool was_given(int group, int64_t offset, uint32_t record)
{
    for (const struct delivery *d = *deliveries_of(record); d != NULL; d = d->next)
        if (d->group == group && d->offset == offset)
            return true;
    return false;
}

void skips_on_record(const struct group_place *at, int64_t offset, uint32_t record)
{
    struct excuses *e = &skips.excuses[index_of(at)];

    if (was_given(at->group, offset, record))
        return;
    if (offset < e->highest_offset)
        sim_count(skips.w->sim, "groups: new record at an offset that was read");
    e->highest_offset = MAX(e->highest_offset, offset + 1);

    struct delivery *d = xmalloc(sizeof *d), **first = deliveries_of(record);

    *d = (struct delivery){*first, offset, at->group};
    *first = d;
}

void skips_on_reset(const struct group_place *at, int64_t start_offset)
{
    struct excuses *e = &skips.excuses[index_of(at)];

    e->start_offset = MAX(e->start_offset, start_offset);
    if (start_offset > 0)
        e->records_then = skips.w->record_count;
}

void skips_check(const struct group_place *at, int64_t committed, int64_t offset, uint32_t record)
{
    const struct excuses *e = &skips.excuses[index_of(at)];

    if (offset >= committed)
        return;
    sim_checked(skips.w->sim, "no-skip");
    if (!was_given(at->group, offset, record) &&
        !excused(skips.w->sim, EXCUSE_BELOW_START,
                 offset < e->start_offset && record < e->records_then) &&
        !excused(skips.w->sim, EXCUSE_BLIND_COMMIT, offset < e->blind_commit))
        sim_violation(skips.w->sim, "no-skip",
                      "%s-%d: the group %s is at %" PRId64
                      ", and was never given record %u at offset %" PRId64,
                      at->topic->name, at->partition, skips_group_name(at->group), committed,
                      record, offset);
}

/* ---- commits without an epoch ---- */

int64_t skips_last_loss(const struct partition_image *p)
{
    return p->loss_count > 0 ? p->losses[p->loss_count - 1].leader_epoch : -1;
}

void skips_label_commit(const struct group_place *at, int64_t last_loss,
                        char out[SKIPS_METADATA_SIZE])
{
    (void)snprintf(out, SKIPS_METADATA_SIZE, LABEL "%d %" PRId64, index_of(at), last_loss);
}

void skips_on_commit(const struct partition_image *p, const struct committed_offset *o)
{
    char text[SKIPS_METADATA_SIZE], *rest = NULL;

    if (o->metadata.len <= LABEL_SIZE || memcmp(o->metadata.ptr, LABEL, LABEL_SIZE) != 0)
        return;
    (void)snprintf(text, sizeof text, "%.*s", STR_ARG(o->metadata));

    struct excuses *e = &skips.excuses[strtol(text + LABEL_SIZE, &rest, 10)];

    if (strtoll(rest, NULL, 10) == skips_last_loss(p) || o->offset <= e->blind_commit)
        return;
    sim_count(skips.w->sim, "groups: commit without an epoch after a loss");
    e->blind_commit = o->offset;
}
