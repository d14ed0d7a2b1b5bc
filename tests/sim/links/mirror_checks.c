#include "tests/sim/links/mirror_checks.h"

#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/links/mirror_history.h"
#include "tests/sim/links/mirror_watch.h"

static bool read_on(struct site_client *a, int site, struct site_topic *t, int32_t partition,
                    struct log_copy *out)
{
    a->site = site;
    return history_read(a, t, partition, true, out);
}

/* Reads until the committed records reach `end`. */
static void read_up_to(struct site_client *a, int site, struct site_topic *t, int32_t partition,
                       int64_t end, struct log_copy *out)
{
    uint64_t since = sim_now(a->w->sim);

    while (!read_on(a, site, t, partition, out) || out->end < end)
        sites_wait(a->w, since, out->high_watermark < end ? "Y3" : "hanging",
                   "%s-%d on site %d has the last stable offset %lld and the high watermark %lld, "
                   "but must reach %lld",
                   t->name, partition, site, (long long)out->end, (long long)out->high_watermark,
                   (long long)end);
}

/* The record that a consumer keeps for each key; 0: the key is deleted. */
static void fold_keys(const struct log_copy *c, uint32_t values[SITE_KEYS])
{
    memset(values, 0, SITE_KEYS * sizeof *values);
    for (size_t i = 0; i < c->count; i++)
        if (c->v[i].known.record < ABORT_MARKER && !c->v[i].is_aborted)
            values[c->v[i].key] = c->v[i].is_tombstone ? 0 : c->v[i].known.record;
}

static void compare_keys(struct sites *w, const struct log_copy *source,
                         const struct log_copy *mirror)
{
    uint32_t wanted[SITE_KEYS], found[SITE_KEYS];

    fold_keys(source, wanted);
    fold_keys(mirror, found);
    sim_checked(w->sim, "Y9");
    for (int key = 0; key < SITE_KEYS; key++)
        if (wanted[key] != found[key])
            sim_violation(w->sim, "Y9",
                          "key %d has record %u at the source and %u in the mirror (0: deleted)",
                          key, wanted[key], found[key]);
}

/* Both copies end at the same offset. This holds also if the source has lost records, because a
 * mirror that has copied those must stop (Y2). */
static void compare(struct sites *w, const struct site_topic *t, int32_t partition,
                    const struct log_copy *source, const struct log_copy *mirror)
{
    if (t->number == KEYED) {
        compare_keys(w, source, mirror);
        return;
    }
    sim_checked(w->sim, "Y2");
    for (int64_t offset = MAX(source->start, mirror->start); offset < source->end; offset++) {
        const struct read_entry *s = &source->v[offset - source->start];
        const struct read_entry *m = &mirror->v[offset - mirror->start];

        if (s->known.record != m->known.record || s->known.crc != m->known.crc)
            sim_violation(w->sim, "Y2",
                          "%s-%d has record %d (CRC %x) at offset %lld, and its mirror has %d (%x)",
                          t->name, partition, (int)s->known.record, s->known.crc, (long long)offset,
                          (int)m->known.record, m->known.crc);
    }
}

/* ---- after a move ---- */

/* Y7: the application will not read the input below its offset again. */
static void check_output(struct site_client *a, int32_t partition)
{
    struct sites *w = a->w;
    const struct site_partition *in = &w->topics[EVENTS].partitions[partition];
    struct site_topic *out = &w->topics[OUTPUT];
    struct committed_offset o = {.offset = 0};
    struct log_copy copy = {0};
    int site = 1 - w->source;

    if (site_committed(w, site, APPLICATION_GROUP, partition, &o) &&
        (o.is_copied || o.offset > in->cut))
        sim_violation(w->sim, "Y7", "events-%d is promoted at %lld with the %s offset %lld",
                      partition, (long long)in->cut, o.is_copied ? "copied" : "committed",
                      (long long)o.offset);
    if (!w->topics[EVENTS].is_failover &&
        !excused(w->sim, EXCUSE_SITE_LOSS, w->topics[EVENTS].has_lost[w->source]) &&
        o.offset < in->committed_at_move)
        sim_violation(w->sim, "promotion",
                      "events-%d is promoted with the offset %lld instead of %lld", partition,
                      (long long)o.offset, (long long)in->committed_at_move);
    read_up_to(a, site, out, partition % 2, out->partitions[partition % 2].cut, &copy);

    bool *has_output = xcalloc(w->record_count, sizeof *has_output);

    for (size_t i = 0; i < copy.count; i++)
        if (copy.v[i].known.record < ABORT_MARKER && !copy.v[i].is_aborted)
            has_output[w->records[copy.v[i].known.record].input] = true;
    for (int64_t offset = 0; offset < o.offset; offset++) {
        uint32_t input = history_record_at(&in->known[w->source], offset);

        if (mirror_watch_needs_output(w, input) && !has_output[input])
            sim_violation(w->sim, "Y7",
                          "the application resumes events-%d at %lld, but the output of "
                          "offset %lld is lost",
                          partition, (long long)o.offset, (long long)offset);
    }
    free(has_output);
    free(copy.v);
}

/* Y20. The clients have stopped before the promotion, so each deletion came before it. */
static void check_deletions(struct sites *w, const struct site_topic *t, int32_t partition,
                            int64_t start)
{
    int64_t deleted = t->partitions[partition].deleted_below[w->source];

    if (deleted == 0 || t->is_failover ||
        excused(w->sim, EXCUSE_SITE_LOSS, t->has_lost[0] || t->has_lost[1]))
        return;
    sim_checked(w->sim, "Y20");
    if (start < deleted)
        sim_violation(w->sim, "Y20", "%s-%d is promoted with the start %lld instead of %lld",
                      t->name, partition, (long long)start, (long long)deleted);
}

static void note_lost_output(struct sites *w)
{
    for (struct site_record *r = w->records + 1; r < w->records + w->record_count; r++)
        if (r->output == OUTPUT_WRITTEN &&
            r->output_offset >= w->topics[OUTPUT].partitions[r->partition % 2].cut)
            r->output = OUTPUT_LOST;
}

void mirror_checks_after_move(struct site_client *a)
{
    struct sites *w = a->w;
    struct log_copy source = {0}, mirror = {0};
    int site = 1 - w->source;

    for (struct site_topic *t = w->topics; t < w->topics + SITE_TOPICS; t++) {
        for (int32_t i = 0; t->is_used && i < site_partition_count(w, site, t); i++) {
            int64_t cut = t->partitions[i].cut;

            if (excused(w->sim, EXCUSE_UNCLEAN_TOPIC, t->number == RISKY && site == 0))
                continue; /* an unclean election may take records below the cut */
            sim_checked(w->sim, "hanging");
            read_up_to(a, site, t, i, cut, &mirror);
            check_deletions(w, t, i, mirror.start);
            if (t->is_failover || mirror.end != cut ||
                excused(w->sim, EXCUSE_SITE_LOSS, t->has_lost[w->source]))
                continue;
            if (read_on(a, w->source, t, i, &source) && source.high_watermark == cut &&
                source.end == cut)
                compare(w, t, i, &source, &mirror);
        }
    }
    for (int32_t i = 0; i < site_partition_count(w, site, &w->topics[EVENTS]); i++)
        if (w->topics[EVENTS].is_used && w->topics[OUTPUT].is_used)
            check_output(a, i);
    note_lost_output(w);
    free(source.v);
    free(mirror.v);
}

/* ---- at the end ---- */

/* All that was ever acknowledged or readable is still there, and no transaction stays open. */
static void read_settled(struct site_client *a, int site, struct site_topic *t, int32_t partition,
                         struct log_copy *out)
{
    read_up_to(a, site, t, partition,
               t->has_lost[site] ? 0 : t->partitions[partition].known[site].end, out);
    read_up_to(a, site, t, partition, out->high_watermark, out);
}

static void await_mirror(struct site_client *a, struct site_topic *t, int32_t partition)
{
    struct sites *w = a->w;
    struct log_copy source = {0}, mirror = {0};
    uint64_t since = sim_now(w->sim);

    read_settled(a, w->source, t, partition, &source);
    while (t->state != MIRROR_STOPPED) {
        if (read_on(a, 1 - w->source, t, partition, &mirror) && mirror.end == source.end) {
            /* A mirror that has diverged at the same length needs a moment to learn that. */
            if (t->has_lost[w->source] && sim_now(w->sim) < since + SIM_S(10)) {
                fiber_sleep(w->sim, SIM_S(10));
                continue;
            }
            compare(w, t, partition, &source, &mirror);
            sites_count(w, "caught up at the end");
            break;
        }
        sites_wait(w, since, "catch-up",
                   "%s-%d has [%lld, %lld), and its mirror in state %d has [%lld, %lld)", t->name,
                   partition, (long long)source.start, (long long)source.end, t->state,
                   (long long)mirror.start, (long long)mirror.end);
        read_settled(a, w->source, t, partition, &source);
    }
    free(source.v);
    free(mirror.v);
}

/* Y5: a start offset waits for up to three notes that the mirror has caught up, a minute apart. */
static void await_start(struct site_client *a, struct site_topic *t, int32_t partition)
{
    struct sites *w = a->w;
    uint64_t due = sim_now(w->sim) + SIM_S(150);
    struct log_copy copy = {0};

    read_settled(a, w->source, t, partition, &copy);

    int64_t start = copy.start;

    while (t->state == MIRROR_MIRRORING &&
           (!read_on(a, 1 - w->source, t, partition, &copy) || copy.start < start)) {
        fiber_sleep(w->sim, SIM_S(5));
        sites_wait(w, due, "Y5", "%s-%d starts at %lld, and its mirror at %lld", t->name, partition,
                   (long long)start, (long long)copy.start);
    }
    if (start > 0 && t->state == MIRROR_MIRRORING)
        sites_count(w, "start offset followed");
    free(copy.v);
}

/* A mirror that does not follow any more may keep open transactions, but no record may be gone. */
static void check_kept(struct site_client *a, struct site_topic *t, int32_t partition)
{
    struct sites *w = a->w;
    int site = 1 - w->source;
    int64_t end = excused(w->sim, EXCUSE_SITE_LOSS, t->has_lost[site])
                      ? 0
                      : t->partitions[partition].known[site].end;
    uint64_t since = sim_now(w->sim);
    struct log_copy copy = {0};

    if (t->is_promoted)
        read_settled(a, site, t, partition, &copy);
    while (!read_on(a, site, t, partition, &copy) || copy.high_watermark < end)
        sites_wait(w, since, "Y3", "the mirror %s-%d ends at %lld, but %lld was readable", t->name,
                   partition, (long long)copy.high_watermark, (long long)end);
    free(copy.v);
}

static bool has_config(const struct sites *w, const struct site_topic *t, const char *key,
                       int64_t value)
{
    struct str found;
    char text[24];

    snprintf(text, sizeof text, "%lld", (long long)value);
    return image_config_get(w->sites[1 - w->source].image, CONFIG_TOPIC, str_from(t->name),
                            str_from(key), &found) &&
           str_eq(found, str_from(text));
}

/* The retention of EXPIRING is a default of site 0, so a mirror on site 1 needs its own setting. */
static bool has_configs(const struct sites *w, const struct site_topic *t)
{
    if (t->message_bytes != 0 && !has_config(w, t, "max.message.bytes", t->message_bytes))
        return false;
    if (t->number == KEYED)
        return has_config(w, t, "delete.retention.ms", w->delete_retention_ms);
    return t->number != EXPIRING || w->source == 1 || has_config(w, t, "retention.ms", EXPIRING_MS);
}

/* Y7: a topic that is stopped or has stayed behind may hold the offsets back, if the link says so.
 */
static bool are_offsets_held(struct site_client *a)
{
    const struct sites *w = a->w;
    struct peer_link_result result;
    struct peer_link_call call;

    codec_init(&peer_link_call_desc, &call);
    call.action = STR_LIT("describe");
    a->site = 1 - w->source;
    if (site_link_call(a, &call, 0, &result) != ERR_NONE || result.links.n != 1)
        return false;
    for (int32_t k = 0; k < result.links.v[0].notes.n; k++) {
        const struct peer_link_result_peer_link_notes *list = &result.links.v[0].notes.v[k];

        for (int32_t n = 0; str_eq_lit(list->kind, "offsets_waits") && n < list->items.n; n++)
            for (const struct site_topic *t = w->topics; t < w->topics + SITE_TOPICS; t++)
                if (str_eq(list->items.v[n].name, str_from(t->name)) &&
                    (!t->is_used || t->state == MIRROR_STOPPED))
                    return true;
    }
    return false;
}

static void await_offset(struct site_client *a, int32_t partition)
{
    struct sites *w = a->w;
    uint64_t since = sim_now(w->sim);
    struct committed_offset wanted, found = {.offset = -1};

    while (w->topics[EVENTS].state == MIRROR_MIRRORING &&
           !excused(w->sim, EXCUSE_SITE_LOSS, w->topics[EVENTS].has_lost[w->source]) &&
           site_committed(w, w->source, APPLICATION_GROUP, partition, &wanted)) {
        if (site_committed(w, 1 - w->source, APPLICATION_GROUP, partition, &found) &&
            found.offset == wanted.offset) {
            /* A reversal keeps the site's own offsets, with their own epochs. */
            if (found.leader_epoch != -1 && w->term == 1)
                sim_violation(w->sim, "Y1", "a copied offset has the source's leader epoch");
            sites_count(w, "group offset caught up");
            return;
        }
        if (excused(w->sim, EXCUSE_OFFSETS_HELD, are_offsets_held(a))) {
            sites_count(w, "group offset held back");
            return;
        }
        sites_wait(w, since, "catch-up", "events-%d has the offset %lld, and its mirror has %lld",
                   partition, (long long)wanted.offset, (long long)found.offset);
    }
}

static void check_topic_at_end(struct site_client *a, struct site_topic *t)
{
    struct sites *w = a->w;
    uint64_t since = sim_now(w->sim);

    if (t->has_diverged && !t->has_lost[1 - w->source] && !t->is_promoted) {
        sim_checked(w->sim, "Y13");
        while (t->state != MIRROR_STOPPED)
            sites_wait(w, since, "Y13", "%s has diverged, but goes on after a resume", t->name);
    }
    while (t->is_recreated && !t->is_promoted && t->state != MIRROR_STOPPED)
        sites_wait(w, since, "Y3", "the mirror of the recreated topic has not stopped");
    for (int32_t i = 0; !t->is_promoted && i < site_partition_count(w, w->source, t); i++)
        await_mirror(a, t, i);
    /* This wait is long, so only some runs have it. */
    if ((t->number == TRIMMED || t->number == EXPIRING) && site_client_chance(a, 0.15))
        await_start(a, t, 0);
    for (int32_t i = 0; i < site_partition_count(w, 1 - w->source, t); i++)
        check_kept(a, t, i);
    sim_checked(w->sim, "Y10");
    while (t->state == MIRROR_MIRRORING && !has_configs(w, t))
        sites_wait(w, since, "Y10", "the mirror %s lacks a config of the source", t->name);
}

void mirror_checks_at_end(struct site_client *a)
{
    struct sites *w = a->w;

    for (struct site_topic *t = w->topics; t < w->topics + SITE_TOPICS; t++)
        if (t->is_used)
            check_topic_at_end(a, t);
    for (int32_t i = 0; i < SITE_PARTITIONS_MAX && w->topics[EVENTS].is_used; i++)
        await_offset(a, i);
}
