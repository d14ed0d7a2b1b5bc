#include "broker/tier/tier_findings.h"

#include <inttypes.h>
#include <stdio.h>

#include "broker/config/config_tier.h"
#include "broker/text/units.h"
#include "broker/tier/tier_keeper_internal.h"

#define DAY_MS       (INT64_C(24) * 3600 * 1000)
#define RECHECKS_MAX 64 /* for one call of an operator */

static const char *const NAMES[] = {
#define NAME_(name, text) [TIER_FINDING_##name] = (text),
    TIER_FINDINGS(NAME_)
#undef NAME_
};

const char *tier_finding_name(enum tier_finding_kind kind)
{
    return NAMES[kind];
}

/* ---- from a check to its findings ---- */

static void add(struct tier_findings *out, enum tier_finding_kind kind, struct tier_loss offsets)
{
    out->v[out->count++] =
        (struct tier_finding){kind, offsets.offset, offsets.end_offset, offsets.last_end_offset};
}

/* If the start offset has passed only the first run, the next check finds where the second is. */
static void add_loss(struct tier_findings *out, enum tier_finding_kind kind, struct tier_loss loss,
                     int64_t start_offset)
{
    if (loss.last_end_offset <= start_offset)
        return;
    if (loss.end_offset <= start_offset)
        loss.offset = loss.end_offset = -1;
    else
        loss.offset = MAX(loss.offset, start_offset);
    add(out, kind, loss);
}

/* It goes by the image, so a shorter retention ends the finding without another check. */
static bool expires_early(const struct node *n, const struct image *i, struct str topic,
                          const struct tier_check_result *r)
{
    struct tier_settings settings;

    if (r->lifetime_ms == 0 || r->safe_retention_ms == INT64_MAX)
        return false;
    config_tier_settings(n->config, i, topic, &settings);
    /* An object with old timestamps is needed for up to retention.ms after its upload. */
    return settings.retention_ms < 0 || settings.retention_ms > r->safe_retention_ms ||
           (settings.counts_arrival && settings.retention_ms > r->lifetime_ms);
}

void tier_findings_of(struct tier_keeper *k, const struct image *i, const struct topic_image *topic,
                      int32_t partition, struct tier_findings *out)
{
    struct tier_partition state = tier_table_partition(image_tiers(i), &topic->id, partition);
    const struct tier_loss all = {state.start_offset, state.end_offset, state.end_offset};
    struct tier_watch_view seen;

    out->count = 0;
    out->checked_ms = -1;
    out->is_pending = false;
    if (state.generation == 0)
        return;
    if (topic_partition(topic, partition)->leader != k->node->config->node_id) {
        if (tier_stores_lacks(k->stores, &topic->id, partition))
            add(out, TIER_FINDING_OTHER_STORE, all);
        return;
    }
    tier_watch_look(k, i, topic, partition, &seen);
    out->checked_ms = seen.checked_ms;
    out->is_pending = seen.is_pending;
    out->lifetime_ms = seen.result.lifetime_ms;
    out->why = seen.why;
    out->is_borrowed = tier_topic_borrows(tier_table_topic(image_tiers(i), &topic->id));
    add_loss(out, TIER_FINDING_MISSING, seen.result.losses[TIER_MISSING], state.start_offset);
    add_loss(out, TIER_FINDING_ARCHIVED, seen.result.losses[TIER_ARCHIVED], state.start_offset);
    add_loss(out, TIER_FINDING_DAMAGED, seen.result.damage, state.start_offset);
    if (state.start_offset < state.end_offset &&
        expires_early(k->node, i, topic->name, &seen.result))
        add(out, TIER_FINDING_EXPIRING, all);
    if (seen.checked_ms < 0 || seen.is_suspected || seen.why.text[0] != '\0')
        add(out, TIER_FINDING_UNCHECKED, all);
}

/* ---- texts ---- */

static void describe_offsets(const struct tier_finding *f, char *out, size_t size)
{
    if (f->offset < 0)
        (void)snprintf(out, size, "some offsets up to %" PRId64, f->last_end_offset - 1);
    else if (f->last_end_offset > f->end_offset)
        (void)snprintf(out, size,
                       "the offsets from %" PRId64 " to %" PRId64 ", and some more up to %" PRId64
                       ",",
                       f->offset, f->end_offset - 1, f->last_end_offset - 1);
    else
        (void)snprintf(out, size, "the offsets from %" PRId64 " to %" PRId64, f->offset,
                       f->end_offset - 1);
}

/* It quotes no command while it does not know the first run, because that could delete too much. */
static void describe_last_resort(const struct tier_findings *all, const struct tier_finding *f,
                                 struct str topic, int32_t partition, char *out, size_t size)
{
    if (all->is_borrowed)
        (void)snprintf(out, size, "delete this read-only topic, and restore it again");
    else if (f->offset < 0)
        (void)snprintf(out, size, "run `fluxmq tier status` for their offsets");
    else
        (void)snprintf(out, size,
                       "`fluxmq tier claim` repeats the last uploads from the disks, and "
                       "`fluxmq topic delete-records %.*s --partition %d --before-offset %" PRId64
                       "` gives up all records below that offset",
                       STR_ARG(topic), partition, f->end_offset);
}

const char *tier_findings_describe(const struct tier_findings *all, const struct tier_finding *f,
                                   struct str topic, int32_t partition,
                                   char out[TIER_FINDING_TEXT_SIZE])
{
    const size_t size = TIER_FINDING_TEXT_SIZE;
    char offsets[160], last_resort[512], lifetime[UNITS_TEXT_SIZE];

    describe_offsets(f, offsets, sizeof offsets);
    switch (f->kind) {
    case TIER_FINDING_MISSING:
        describe_last_resort(all, f, topic, partition, last_resort, sizeof last_resort);
        (void)snprintf(
            out, size,
            "%s are missing from the bucket. Check the leader's endpoint and the bucket's "
            "lifecycle rules, and put the objects back from a version or a copy. If there is none, "
            "%s",
            offsets, last_resort);
        break;
    case TIER_FINDING_ARCHIVED:
        (void)snprintf(
            out, size,
            "%s are archived, so consumers cannot read them. Remove the bucket's rule that "
            "archives objects, restore the objects, and copy them to a storage class "
            "that can be read at once",
            offsets);
        break;
    case TIER_FINDING_DAMAGED:
        (void)snprintf(out, size,
                       "%s are damaged in the bucket, so consumers cannot read them. `fluxmq tier "
                       "status --verify` names the objects. Put them back from a version or a copy",
                       offsets);
        break;
    case TIER_FINDING_EXPIRING:
        /* A store rounds the date up to midnight. */
        (void)snprintf(
            out, size,
            "%s are due to expire before their retention ends, because a lifecycle rule "
            "deletes objects about %s after their upload. Remove that rule from the bucket",
            offsets,
            units_format_duration(all->lifetime_ms < DAY_MS ? all->lifetime_ms
                                                            : all->lifetime_ms / DAY_MS * DAY_MS,
                                  lifetime));
        break;
    case TIER_FINDING_OTHER_STORE:
        (void)snprintf(
            out, size,
            "this node's store lacks the manifest for the offsets below %" PRId64
            ". Unless the leader reports them as missing too, the two nodes use different "
            "stores. Give all brokers the same endpoint, bucket and prefix, and copy the "
            "objects that only the other store has",
            f->end_offset);
        break;
    default:
        (void)snprintf(out, size, "%s%s",
                       all->why.text[0] != '\0'
                           ? "the check of its objects has failed: "
                           : "its leader has not yet checked its objects; try again in a moment",
                       all->why.text);
    }
    return out;
}

/* ---- an operator's calls, and metrics ---- */

/* Returns how many more checks the call may ask for. */
static int ask(struct tier_keeper *k, const struct image *i, bool needs_finding, int left)
{
    struct tier_findings found;

    for (const struct tier_topic *t = tier_table_topic_next(image_tiers(i), NULL); t != NULL;
         t = tier_table_topic_next(image_tiers(i), &t->topic_id)) {
        const struct topic_image *topic = image_topic_by_id(i, &t->topic_id);

        for (int32_t partition = 0; left > 0 && partition < topic->partition_count; partition++) {
            if (needs_finding)
                tier_findings_of(k, i, topic, partition, &found);
            if (!needs_finding || found.count > 0)
                left -= tier_watch_ask(k, &t->topic_id, partition, !needs_finding);
        }
    }
    return left;
}

void tier_findings_recheck(struct tier_keeper *k, const struct image *i)
{
    (void)ask(k, i, false, ask(k, i, true, RECHECKS_MAX));
    tier_stores_recheck(k->stores);
}

bool tier_findings_await_stores(struct tier_keeper *k)
{
    return tier_stores_is_pending(k->stores);
}

static void write_counts(void *keeper, struct metric_lines *out)
{
    struct tier_keeper *k = keeper;
    struct image *i = image_slot_acquire(&k->node->images);
    int counts[TIER_FINDING_KINDS] = {0};
    struct tier_findings found;

    for (const struct tier_topic *t = tier_table_topic_next(image_tiers(i), NULL); t != NULL;
         t = tier_table_topic_next(image_tiers(i), &t->topic_id)) {
        const struct topic_image *topic = image_topic_by_id(i, &t->topic_id);

        for (int32_t partition = 0; partition < topic->partition_count; partition++) {
            tier_findings_of(k, i, topic, partition, &found);
            for (int n = 0; n < found.count; n++)
                counts[found.v[n].kind]++;
        }
    }
    image_unref(i);
    for (int kind = 0; kind < TIER_FINDING_KINDS; kind++)
        metric_line(out, counts[kind], "kind=\"%s\"", NAMES[kind]);
}

void tier_findings_register_metrics(struct tier_keeper *k)
{
    metrics_add_family(
        k->node->metrics, METRIC_GAUGE, "fluxmq_tier_findings",
        "Partitions for which this node's checks of the bucket have a finding, by its "
        "kind",
        write_counts, k);
}
