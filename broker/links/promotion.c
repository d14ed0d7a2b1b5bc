#include "broker/links/promotion.h"

#include <inttypes.h>

#include "broker/links/round_equal.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"

void promotion_observe(struct round_topic *t, uint64_t now_ns)
{
    struct round_memory *m = &t->memory;
    uint64_t hash = 0;

    /* Ends only grow, so two equal readings also cover a round between them that has failed. */
    if (!round_topic_is_confirmed(t) || t->has_moved || round_topic_unknown_end(t, END_SOURCE) >= 0)
        return;
    for (int32_t p = 0; p < t->count; p++)
        hash = hash_bytes(hash, &t->partitions[p].ends[END_SOURCE], sizeof(int64_t));
    if (m->still_since_ns == 0 || m->still_hash != hash) {
        m->still_since_ns = now_ns;
        m->still_hash = hash;
        m->ready_since_ns = 0;
        m->grew_after_ns = m->observed_ns;
    }
    m->observed_ns = now_ns;
}

static bool has_source_ends(const struct round_topic *t)
{
    int32_t unknown = round_topic_unknown_end(t, END_SOURCE);

    /* A promoted topic may have more partitions than its source. */
    return (round_topic_is_confirmed(t) || t->is_recreated) &&
           (unknown < 0 || unknown >= t->source_count);
}

void promotion_report(const struct round_topics *l, uint64_t now_ns, struct round_report *out)
{
    for (const struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        const struct round_memory *m = &t->memory;

        if (mirror_is_running(t->mirror) && t->is_listed && m->grew_after_ns != 0 &&
            elapsed_ns(now_ns, m->still_since_ns) < ns_of_ms(PROMOTION_WRITES_MS))
            round_report_note(out, &out->view.source_writes, t->name,
                              "The source has taken records within the last %" PRIu64 " s.",
                              elapsed_ns(now_ns, m->grew_after_ns) / ns_of_ms(1000) + 1);
        if (t->mirror != NULL && t->mirror->state == MIRROR_PROMOTED && !t->mirrors_us &&
            (l->broker_count == 0 || ((t->is_listed || t->is_recreated) && !has_source_ends(t))))
            round_report_note(out, &out->view.unchecked, t->name,
                              "It is promoted, but the source has not returned its end offsets.");
    }
}

/* A deposed leader reports an end that stands still. So every broker must agree on the leaders. */
static bool knows_source(const struct round_topics *l, const struct round_topic *t,
                         struct errmsg *why)
{
    int32_t p = -1;

    for (enum round_end kind = END_SOURCE; kind <= END_SOURCE_LOG && p < 0; kind++)
        p = round_topic_unknown_end(t, kind);
    if (l->broker_count == 0)
        errmsg_set(why, "The source does not answer.");
    else if (!t->is_listed)
        errmsg_set(why, "The source does not list the topic.");
    else if (p >= 0 && t->partitions[p].error != ERR_NONE)
        errmsg_set(why, "The source does not return the end of partition %d (%s).", p,
                   err_name(t->partitions[p].error));
    else if (p >= 0)
        errmsg_set(why, "Partition %d has no leader at the source that answers.", p);
    else if (t->confirmations < l->broker_count || t->denials > 0 || t->has_moved ||
             l->has_other_brokers)
        errmsg_set(why, "Not all brokers of the source have confirmed the topic's leaders.");
    else
        return true;
    return false;
}

static bool partition_is_drained(const struct round_topic *t, int32_t index, struct errmsg *why)
{
    const struct round_partition *p = &t->partitions[index];
    int32_t min_isr = MIN(t->source_min_isr, p->replica_count);

    if (p->isr_count < min_isr)
        errmsg_set(why, "Partition %d has %d in-sync replicas at the source, and needs %d.", index,
                   p->isr_count, min_isr);
    else if (p->ends[END_SOURCE_LOG] != p->ends[END_SOURCE]) /* records of acks=1 */
        errmsg_set(why, "Partition %d has records above its high watermark at the source.", index);
    else if (p->ends[END_SOURCE_STABLE] != p->ends[END_SOURCE])
        errmsg_set(why,
                   "Partition %d has an open transaction at the source, at offset %" PRId64 ".",
                   index, p->ends[END_SOURCE_STABLE]);
    else if (p->ends[END_LOCAL] < 0)
        errmsg_set(why, "Partition %d has no leader in this cluster that answers.", index);
    else if (p->ends[END_LOCAL] != p->ends[END_SOURCE])
        errmsg_set(
            why, "Partition %d ends at offset %" PRId64 " here, and at %" PRId64 " at the source.",
            index, p->ends[END_LOCAL], p->ends[END_SOURCE]);
    else
        return true;
    return false;
}

static bool is_drained(const struct promotion_input *in, const struct round_topic *t,
                       struct errmsg *why)
{
    if (!knows_source(in->list, t, why))
        return false;
    if (elapsed_ns(in->asked_ns, t->memory.still_since_ns) < ns_of_ms(PROMOTION_STILL_MS)) {
        errmsg_set(why,
                   "Its end offsets at the source have not stood still for %d seconds. Stop "
                   "its producers.",
                   PROMOTION_STILL_MS / 1000);
        return false;
    }
    if (t->local->partition_count != t->source_count) {
        errmsg_set(why, "It has %d partitions here, and %d at the source. %s",
                   t->local->partition_count, t->source_count, t->memory.note.ptr);
        return false;
    }
    if (!t->has_configs || t->withholds_configs) {
        errmsg_set(why, "Its configs have not been copied. %s", t->memory.note.ptr);
        return false;
    }
    for (int32_t p = 0; p < t->count; p++)
        if (!partition_is_drained(t, p, why))
            return false;

    int32_t unproven = round_topic_unproven(t, in->asked_ns); /* Y12 */

    if (unproven >= 0) {
        errmsg_set(why,
                   "The leader of partition %d has not compared its records with the source's yet.",
                   unproven);
        return false;
    }
    return true;
}

static void note_wait(struct round_report *report, const struct round_topic *t, const char *text)
{
    round_report_note(report, &report->view.promotion_waits, t->name, "%s", text);
}

static enum promotion_step drain(const struct promotion_input *in, struct round_topic **topics,
                                 int32_t count, struct round_report *report)
{
    bool are_drained = true, have_offsets = true;
    struct errmsg why;

    for (int32_t k = 0; k < count; k++) {
        if (!is_drained(in, topics[k], &why)) {
            note_wait(report, topics[k], why.text);
            are_drained = false;
        }
    }
    for (int32_t k = 0; k < count; k++) {
        struct round_memory *m = &topics[k]->memory;

        if (!are_drained)
            m->ready_since_ns = 0;
        else if (m->ready_since_ns == 0 || m->promotion != topics[k]->promotion)
            m->ready_since_ns = in->now_ns;
        m->promotion = topics[k]->promotion;
        if (are_drained && in->offsets_obstacle != NULL && m->offsets_ns < m->ready_since_ns) {
            errmsg_set(&why, "The last copy of the group offsets is not complete.%s%s",
                       in->offsets_obstacle[0] != '\0' ? " " : "", in->offsets_obstacle);
            note_wait(report, topics[k], why.text);
            have_offsets = false;
        }
    }
    return are_drained && have_offsets ? PROMOTION_SEAL : PROMOTION_WAIT;
}

/* Whether the source is known to differ from the cuts. */
static bool has_left_cuts(const struct promotion_input *in, const struct round_topic *t,
                          struct errmsg *why)
{
    if (t->source_count > t->local->partition_count) {
        errmsg_set(why, "The topic '%s' got new partitions at the source.", t->name.ptr);
        return true;
    }
    for (int32_t p = 0; p < t->source_count; p++) {
        int64_t cut = link_table_partition(image_links(in->image), &t->local->id, p).cut;
        int64_t end = MAX(t->partitions[p].ends[END_SOURCE], t->partitions[p].ends[END_SOURCE_LOG]);

        if (end != cut) {
            errmsg_set(why,
                       "Partition %d of '%s' was sealed at offset %" PRId64 ", but ends at %" PRId64
                       " at the source. Stop its producers.",
                       p, t->name.ptr, cut, end);
            return true;
        }
    }
    return false;
}

enum promotion_step promotion_decide(const struct promotion_input *in, struct round_topic **topics,
                                     int32_t count, struct round_report *report, struct errmsg *why)
{
    enum promotion_step step = PROMOTION_CONFIRM;

    if (topics[0]->mirror->state == MIRROR_DRAINING)
        return drain(in, topics, count, report);
    for (int32_t k = 0; k < count; k++) {
        errmsg_set(why, "Not all leaders in this cluster have reported their cut.");
        if (!topics[k]->had_cuts || !knows_source(in->list, topics[k], why)) {
            note_wait(report, topics[k], why->text);
            step = PROMOTION_WAIT;
        } else if (has_left_cuts(in, topics[k], why)) {
            return PROMOTION_ABANDON;
        }
    }
    return step;
}
