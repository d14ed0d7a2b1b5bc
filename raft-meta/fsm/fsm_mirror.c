/* raft-meta/fsm/fsm_mirror.c -- how mirrors move between their states (image/link_table.h).
 *
 * No step here changes a log (Y3). A mirror becomes writable only in promote(), when every leader
 * has reported a final cut and has ended the source's transactions.
 */
#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_link_deletions.h"
#include "raft-meta/fsm/fsm_link_findings.h"

#define STEP(name)   META_MOVE_MIRRORS__STEP__##name
#define REPORT(name) META_MIRROR_REPORTS__ITEM__KIND__##name

#define SOURCE_EPOCH_REACHED_MAX (1 << 30) /* leaves room for elections */

/* ---- sets of topics ---- */

struct topic_ids {
    struct uuid *v;
    size_t count, capacity;
};

static void ids_add(struct topic_ids *ids, const struct uuid *id)
{
    if (ids->count == ids->capacity) {
        ids->capacity = 2 * ids->capacity + 16;
        ids->v = xrealloc(ids->v, ids->capacity * sizeof *ids->v);
    }
    ids->v[ids->count++] = *id;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct uuid));
}

/* Sorts the ids, and keeps each once. */
static void ids_sort(struct topic_ids *ids)
{
    size_t kept = 0;

    if (ids->count > 1)
        qsort(ids->v, ids->count, sizeof *ids->v, compare_ids);
    for (size_t i = 0; i < ids->count; i++) {
        if (kept == 0 || !uuid_eq(&ids->v[kept - 1], &ids->v[i]))
            ids->v[kept++] = ids->v[i];
    }
    ids->count = kept;
}

/* With `promotion` 0, all mirrors of the link. They are sorted. */
static struct topic_ids mirrors_of(const struct fsm_step *s, struct str link, uint64_t promotion)
{
    const struct link_table *t = image_links(s->after);
    struct topic_ids ids = {0};

    for (const struct mirror_image *m = NULL; (m = link_table_mirror_next(t, link, m)) != NULL;) {
        if (promotion == 0 || m->promotion == promotion)
            ids_add(&ids, &m->topic_id);
    }
    return ids;
}

/* ---- one mirror ---- */

/* A copy to change. Its texts are valid until the mirror is stored. */
static struct mirror_image mirror_of(const struct fsm_step *s, const struct uuid *id)
{
    const struct mirror_image *m = link_table_mirror(image_links(s->after), id);

    CHECK(m != NULL);
    return *m;
}

static int32_t partition_count_of(const struct fsm_step *s, const struct uuid *id)
{
    return image_topic_by_id(s->after, id)->partition_count;
}

static struct mirror_partition partition_of(const struct fsm_step *s, const struct uuid *id,
                                            int32_t partition)
{
    return link_table_partition(image_links(s->after), id, partition);
}

static struct str short_reason(const char *text)
{
    struct str reason = proto_view(text);

    if (reason.len <= MIRROR_REASON_BYTES_MAX)
        return reason;
    reason.len = MIRROR_REASON_BYTES_MAX;
    while (reason.len > 0 && ((uint8_t)reason.ptr[reason.len] & 0xc0) == 0x80)
        reason.len--; /* to the start of a character */
    return reason;
}

void fsm_store_mirror(struct fsm_step *s, const struct mirror_image *m)
{
    step_topic_changed(s, &m->topic_id);
    s->links_changed = true;
    link_table_put_mirror(image_edit_links(s->after), m);
}

int32_t fsm_raise_leader_epoch(struct fsm_step *s, const struct uuid *topic, int32_t partition)
{
    struct partition_image p = *topic_partition(image_topic_by_id(s->after, topic), partition);

    p.leader_epoch++;
    if (p.leader >= 0)
        partition_store(s, topic, partition, &p);
    return p.leader_epoch;
}

/* Y13: a mirror that has stopped may be the only copy of its records. */
static void demand_proof(struct fsm_step *s, const struct uuid *id)
{
    if (image_feature(s->after, "fluxmq.version") < SAFE_LINKS_LEVEL)
        return;
    for (int32_t p = 0; p < partition_count_of(s, id); p++) {
        struct mirror_partition part = partition_of(s, id, p);

        if (part.needs_proof) /* it has stopped again */
            part.copied_below_epoch = 0;
        part.needs_proof = true;
        link_table_put_partition(image_edit_links(s->after), id, p, &part);
    }
}

/* Moves the mirror to a state before sealing, in which it has no promotion and no cuts. */
static void set_running(struct fsm_step *s, const struct uuid *id, enum mirror_state state,
                        struct str reason)
{
    struct mirror_image m = mirror_of(s, id);

    for (int32_t p = 0; !mirror_is_running(&m) && p < partition_count_of(s, id); p++) {
        struct mirror_partition part = partition_of(s, id, p);

        part.cut = -1;
        part.has_aborted = false;
        link_table_put_partition(image_edit_links(s->after), id, p, &part);
    }
    if (m.state == MIRROR_STOPPED && state != MIRROR_STOPPED)
        demand_proof(s, id);
    m.state = state;
    m.reason = reason;
    m.promotion = 0;
    m.deadline_ms = m.sealed_unix_ms = 0;
    m.is_failover = false;
    fsm_store_mirror(s, &m);
}

/* A promotion is all or nothing, so it ends if one of its mirrors stops. */
static void stop(struct fsm_step *s, const struct uuid *id, struct str reason)
{
    struct mirror_image m = mirror_of(s, id);
    struct topic_ids others = {0};
    struct errmsg why;

    if (m.promotion != 0)
        others = mirrors_of(s, m.link, m.promotion);
    errmsg_set(&why, "The promotion was abandoned, because the topic '%.*s' has stopped.",
               STR_ARG(image_topic_by_id(s->after, id)->name));
    for (size_t i = 0; i < others.count; i++)
        set_running(s, &others.v[i], MIRROR_MIRRORING, short_reason(why.text));
    free(others.v);
    set_running(s, id, MIRROR_STOPPED, reason);
}

static void seal(struct fsm_step *s, struct mirror_image *m, int64_t unix_ms)
{
    CHECK(mirror_is_running(m));
    for (int32_t p = 0; p < partition_count_of(s, &m->topic_id); p++) {
        struct mirror_partition part = partition_of(s, &m->topic_id, p);

        (void)fsm_raise_leader_epoch(s, &m->topic_id, p);
        part.cut = -1; /* A mirror that was promoted once still has the cuts of that time. */
        part.has_aborted = false;
        link_table_put_partition(image_edit_links(s->after), &m->topic_id, p, &part);
    }
    m->state = MIRROR_SEALING;
    m->sealed_unix_ms = unix_ms;
}

/* Whether every leader has made the report that the mirror's state needs. */
static bool has_all_reports(const struct fsm_step *s, const struct mirror_image *m)
{
    for (int32_t p = partition_count_of(s, &m->topic_id) - 1; p >= 0; p--) {
        struct mirror_partition part = partition_of(s, &m->topic_id, p);

        if (m->state == MIRROR_SEALING ? part.cut < 0 : !part.has_aborted)
            return false;
    }
    return true;
}

/* A consumer that moves without a restart validates its position with the source's leader epoch. If
 * that epoch is later than the leader's, the consumer resets its offset and may skip records. */
static void reach_source_epoch(struct fsm_step *s, const struct uuid *id, int32_t partition,
                               int32_t source_epoch)
{
    struct partition_image p = *topic_partition(image_topic_by_id(s->after, id), partition);

    if (source_epoch <= p.leader_epoch || source_epoch > SOURCE_EPOCH_REACHED_MAX)
        return;
    p.leader_epoch = source_epoch;
    partition_store(s, id, partition, &p);
}

static void promote(struct fsm_step *s, struct mirror_image *m)
{
    CHECK(m->state == MIRROR_ABORTING);
    for (int32_t p = 0; p < partition_count_of(s, &m->topic_id); p++) {
        struct mirror_partition part = partition_of(s, &m->topic_id, p);

        reach_source_epoch(s, &m->topic_id, p, part.source_epoch);
        part.writable_epoch = fsm_raise_leader_epoch(s, &m->topic_id, p); /* Y6 */
        if (m->is_failover && part.needs_proof) /* RV10: only content can match these logs. */
            part.source_epoch = part.previous_source_epoch = -1;
        part.needs_proof = false;
        part.copied_below_epoch = 0;
        part.has_aborted = false;
        link_table_put_partition(image_edit_links(s->after), &m->topic_id, p, &part);
    }
    m->state = MIRROR_PROMOTED;
    m->reason = STR_EMPTY;
    m->promotion = 0;
    m->deadline_ms = 0;
    fsm_store_mirror(s, m);
}

/* New records reuse the offsets above the cut, so no group may stay there (Y7). A copied offset
 * becomes an ordinary one, whose retention begins now (Y8). */
static bool settle_offset(const struct fsm_step *s, const struct topic_partition *p,
                          struct committed_offset *o)
{
    int64_t cut = partition_of(s, &p->topic, p->partition).cut;
    int64_t skipped_end = partition_of(s, &p->topic, p->partition).skipped_end;
    bool is_above = cut >= 0 && o->offset > cut;

    if (!is_above && !o->is_copied)
        return false;
    /* Below a skip, the offset is out of range, and auto.offset.reset would apply. */
    if (skipped_end > 0 && skipped_end <= cut && mirror_of(s, &p->topic).is_failover)
        o->offset = MAX(o->offset, skipped_end);
    o->offset = is_above ? cut : o->offset;
    o->leader_epoch = -1;
    o->commit_ms = image_time_ms(s->after);
    o->is_copied = false;
    return true;
}

/* ---- MoveMirrors ---- */

enum verdict { MOVES, STAYS, REFUSES };

/* A mirror stays if the step has nothing left to do for it. A step without names also passes over
 * some mirrors that it would refuse by name. */
static enum verdict judge(const MetaMoveMirrors *c, const struct mirror_image *m)
{
    enum verdict otherwise = c->n_topics > 0 ? REFUSES : STAYS;

    switch (c->step) {
    case STEP(PAUSE): /* The rounds must go on while a promotion needs them. */
        if (m->state == MIRROR_MIRRORING)
            return MOVES;
        return m->promotion != 0 ? REFUSES : m->state == MIRROR_PAUSED ? STAYS : otherwise;
    case STEP(RESUME):
        if (m->state == MIRROR_PAUSED || m->state == MIRROR_STOPPED)
            return MOVES;
        return mirror_is_fetching(m) ? STAYS : otherwise;
    case STEP(DRAIN):
        if (m->state == MIRROR_MIRRORING)
            return MOVES;
        return m->state == MIRROR_PROMOTED ? STAYS : REFUSES;
    case STEP(FAILOVER):
        if (mirror_is_running(m) || (m->state == MIRROR_SEALING && !m->is_failover))
            return MOVES;
        return m->state == MIRROR_FROZEN ? otherwise : STAYS;
    case STEP(STOP):
        return mirror_is_running(m) && m->state != MIRROR_STOPPED ? MOVES : STAYS;
    case STEP(SEAL):
        return m->state == MIRROR_DRAINING ? MOVES : REFUSES;
    case STEP(CONFIRM):
        return m->state == MIRROR_SEALING ? MOVES : REFUSES;
    case STEP(ABANDON):
        return m->state == MIRROR_DRAINING || m->state == MIRROR_SEALING ? MOVES : REFUSES;
    default:
        return REFUSES;
    }
}

static MetaOutcome *choose_mirrors(const struct fsm_step *s, const MetaMoveMirrors *c,
                                   struct topic_ids *ids)
{
    struct str link = proto_view(c->link);

    if (c->step >= STEP(SEAL)) {
        if (c->promotion != 0)
            *ids = mirrors_of(s, link, c->promotion);
        return ids->count > 0 ? NULL : outcome_new(ERR_INVALID_REQUEST, "The promotion is over.");
    }
    if (c->n_topics == 0 && c->step != STEP(STOP))
        *ids = mirrors_of(s, link, 0);
    for (size_t i = 0; i < c->n_topics; i++) {
        const struct topic_image *t = image_topic(s->after, proto_view(c->topics[i]));
        const struct mirror_image *m =
            t != NULL ? link_table_mirror(image_links(s->after), &t->id) : NULL;

        if (m == NULL || !str_eq(m->link, link))
            return outcome_new(ERR_UNKNOWN_TOPIC_OR_PARTITION,
                               "The topic '%.249s' is not a mirror of the link '%.*s'.",
                               c->topics[i], STR_ARG(link));
        ids_add(ids, &t->id);
    }
    ids_sort(ids);
    return NULL;
}

/* Y16: a topic that was deleted at the source returns to service only if an operator names it. */
static bool stays_deleted(const struct fsm_step *s, const MetaMoveMirrors *c,
                          const struct mirror_image *m)
{
    return c->step == STEP(FAILOVER) && c->n_topics == 0 && m->state == MIRROR_STOPPED &&
           mirror_reason_is_deletion(m->reason) &&
           image_feature(s->after, "fluxmq.version") >= SAFE_LINKS_LEVEL;
}

/* Keeps the mirrors that move. */
static MetaOutcome *judge_mirrors(const struct fsm_step *s, const MetaMoveMirrors *c,
                                  struct topic_ids *ids)
{
    bool has_deadline = c->step == STEP(SEAL) || c->step == STEP(CONFIRM);
    size_t kept = 0;

    for (size_t i = 0; i < ids->count; i++) {
        struct mirror_image m = mirror_of(s, &ids->v[i]);
        enum verdict v = judge(c, &m);

        if (v == REFUSES)
            return outcome_new(ERR_INVALID_REQUEST, "The topic '%.*s' is %s.%s%.*s",
                               STR_ARG(image_topic_by_id(s->after, &m.topic_id)->name),
                               mirror_state_name(m.state), m.reason.len > 0 ? " " : "",
                               STR_ARG(m.reason));
        if (has_deadline && image_time_ms(s->after) > m.deadline_ms)
            return outcome_new(ERR_INVALID_REQUEST, "The deadline of the promotion has passed.");
        if (v == MOVES && !stays_deleted(s, c, &m))
            ids->v[kept++] = m.topic_id;
    }
    ids->count = kept;
    return NULL;
}

/* `promote` loses nothing: each partition must have been sealed at the source's end. */
static bool cuts_are_confirmed(const struct fsm_step *s, const MetaMoveMirrors *c,
                               const struct topic_ids *ids)
{
    struct topic_ids confirmed = {0};

    for (size_t i = 0; i < c->n_cuts; i++) {
        const MetaMoveMirrors__Cuts *cuts = c->cuts[i];
        struct uuid id;
        bool is_equal = proto_uuid(&cuts->topic_id, &id) &&
                        bsearch(&id, ids->v, ids->count, sizeof id, compare_ids) != NULL &&
                        cuts->n_offsets == (size_t)partition_count_of(s, &id);

        for (size_t p = 0; is_equal && p < cuts->n_offsets; p++)
            is_equal =
                cuts->offsets[p] >= 0 && cuts->offsets[p] == partition_of(s, &id, (int32_t)p).cut;
        if (is_equal)
            ids_add(&confirmed, &id);
    }
    ids_sort(&confirmed);
    free(confirmed.v);
    return confirmed.count == ids->count;
}

static MetaOutcome *check_move(const struct fsm_step *s, const MetaMoveMirrors *c,
                               struct topic_ids *ids)
{
    const struct link_image *l = link_table_find(image_links(s->after), proto_view(c->link));
    bool needs_fence = c->step == STEP(STOP) || c->step == STEP(SEAL) || c->step == STEP(CONFIRM);

    if (l == NULL)
        return outcome_of_unknown_link(proto_view(c->link));
    if (s->link != NULL ? s->link->id != l->id || !str_eq(proto_view(s->link->name), l->name)
                        : needs_fence)
        return outcome_new(ERR_INVALID_REQUEST, "Only the link's coordinator takes this step.");
    if (c->step == STEP(DRAIN) && l->is_paused)
        return outcome_new(ERR_INVALID_REQUEST, "The link is paused. Resume it first.");
    if (c->step == STEP(DRAIN) && (c->timeout_ms <= 0 || c->timeout_ms > PROMOTION_TIMEOUT_MS_MAX))
        return outcome_new(ERR_INVALID_REQUEST, "A promotion needs a timeout of at most 7 days.");

    MetaOutcome *o = choose_mirrors(s, c, ids);

    if (o == NULL)
        o = judge_mirrors(s, c, ids);
    if (o == NULL && c->step == STEP(CONFIRM) && !cuts_are_confirmed(s, c, ids))
        o = outcome_new(ERR_OFFSET_OUT_OF_RANGE, "The source does not end at the cuts.");
    return o;
}

/* Two commands of one Raft entry have the same index. */
static uint64_t next_promotion(const struct fsm_step *s, struct str link)
{
    const struct link_table *t = image_links(s->after);
    uint64_t id = s->index;

    for (const struct mirror_image *m = NULL; (m = link_table_mirror_next(t, link, m)) != NULL;)
        id = MAX(id, m->promotion + 1);
    return id;
}

static void move(struct fsm_step *s, const MetaMoveMirrors *c, const struct uuid *id,
                 uint64_t promotion)
{
    struct mirror_image m = mirror_of(s, id);

    switch (c->step) {
    case STEP(PAUSE):
        set_running(s, id, MIRROR_PAUSED, STR_EMPTY);
        return;
    case STEP(RESUME):
        set_running(s, id, MIRROR_MIRRORING, STR_EMPTY);
        return;
    case STEP(ABANDON):
        set_running(s, id, MIRROR_MIRRORING, short_reason(c->reason));
        return;
    case STEP(STOP):
        stop(s, id, short_reason(c->reason));
        return;
    case STEP(DRAIN):
        m.state = MIRROR_DRAINING;
        m.reason = STR_EMPTY;
        m.promotion = promotion;
        m.deadline_ms = image_time_ms(s->after) + c->timeout_ms;
        break;
    case STEP(SEAL):
        m.is_failover = false;
        seal(s, &m, c->unix_ms);
        break;
    case STEP(CONFIRM):
        m.state = MIRROR_ABORTING;
        break;
    default:
        CHECK(c->step == STEP(FAILOVER));
        if (m.state == MIRROR_MIRRORING)
            m.reason = STR_EMPTY; /* that of an abandoned promotion */
        if (m.state == MIRROR_STOPPED)
            demand_proof(s, id);
        if (m.state != MIRROR_SEALING)
            seal(s, &m, c->unix_ms);
        m.is_failover = true;
        m.promotion = 0;
        m.deadline_ms = 0;
        m.state = has_all_reports(s, &m) ? MIRROR_ABORTING : MIRROR_SEALING;
    }
    fsm_store_mirror(s, &m);
}

MetaOutcome *fsm_move_mirrors(struct fsm_step *s, const MetaMoveMirrors *c)
{
    struct topic_ids ids = {0};
    MetaOutcome *o = check_move(s, c, &ids);

    if (o != NULL) {
        free(ids.v);
        return o;
    }
    o = outcome_new(ERR_NONE, NULL);
    if (c->step == STEP(DRAIN) && ids.count > 0)
        o->value = (int64_t)next_promotion(s, proto_view(c->link));
    outcome_set_items(o, ids.count);
    for (size_t i = 0; i < ids.count; i++) {
        proto_set_str(&o->items[i]->name, image_topic_by_id(s->after, &ids.v[i])->name);
        move(s, c, &ids.v[i], (uint64_t)o->value);
    }
    free(ids.v);
    if (c->n_topics == 0 && (c->step == STEP(DRAIN) || c->step == STEP(FAILOVER)))
        fsm_link_set_taken_over(s, proto_view(c->link), true);
    else if (c->step == STEP(ABANDON))
        fsm_link_set_taken_over(s, proto_view(c->link), false);
    if (c->n_topics == 0 && (c->step == STEP(PAUSE) || c->step == STEP(RESUME))) {
        struct link_image l = *link_table_find(image_links(s->after), proto_view(c->link));

        l.is_paused = c->step == STEP(PAUSE);
        link_table_put_link(image_edit_links(s->after), &l);
        s->links_changed = true;
    }
    return o;
}

/* ---- MirrorReports ---- */

/* Returns whether the mirror may now have all reports of its state. */
static bool take_report(struct fsm_step *s, const struct mirror_image *m,
                        const MetaMirrorReports__Item *item)
{
    const struct uuid id = m->topic_id;
    struct mirror_partition part = partition_of(s, &id, item->partition);

    if (item->kind == REPORT(STOP) && mirror_is_fetching(m)) {
        stop(s, &id, short_reason(item->reason));
        return false;
    }
    if (item->kind == REPORT(SOURCE_EPOCH) && mirror_is_fetching(m) && item->offset >= 0) {
        part.source_epoch = item->source_epoch;
        part.previous_source_epoch = item->previous_source_epoch;
        part.source_epoch_offset = item->offset;
        part.needs_proof = false;
        part.copied_below_epoch = 0;
    } else if (item->kind == REPORT(SKIP) && mirror_is_fetching(m)) {
        fsm_count_skip(&part, item);
    } else if (item->kind == REPORT(CUT) && m->state == MIRROR_SEALING && item->offset >= 0) {
        part.cut = item->offset;
    } else if (item->kind == REPORT(ABORTED) && m->state == MIRROR_ABORTING) {
        part.has_aborted = true;
    } else {
        return false;
    }
    link_table_put_partition(image_edit_links(s->after), &id, item->partition, &part);
    return item->kind != REPORT(SOURCE_EPOCH) && item->kind != REPORT(SKIP);
}

MetaOutcome *fsm_mirror_reports(struct fsm_step *s, int32_t node, const MetaMirrorReports *c)
{
    struct topic_ids ids = {0};
    size_t promoted = 0;

    for (size_t i = 0; i < c->n_items; i++) {
        const MetaMirrorReports__Item *item = c->items[i];
        struct uuid id;
        const struct mirror_image *m =
            proto_uuid(&item->topic_id, &id) ? link_table_mirror(image_links(s->after), &id) : NULL;
        const struct partition_image *p =
            m != NULL ? topic_partition(image_topic_by_id(s->after, &id), item->partition) : NULL;

        if (p != NULL && node >= 0 && p->leader == node && p->leader_epoch == item->leader_epoch &&
            take_report(s, m, item))
            ids_add(&ids, &id);
    }
    ids_sort(&ids);
    for (size_t i = 0; i < ids.count; i++) {
        struct mirror_image m = mirror_of(s, &ids.v[i]);

        s->links_changed = true; /* The coordinator of a promotion waits for the cuts. */
        if (m.state == MIRROR_ABORTING && has_all_reports(s, &m)) {
            promote(s, &m);
            ids.v[promoted++] = m.topic_id;
        } else if (m.state == MIRROR_SEALING && m.is_failover && has_all_reports(s, &m)) {
            m.state = MIRROR_ABORTING;
            fsm_store_mirror(s, &m);
        }
    }
    fsm_change_offsets(s, ids.v, promoted, settle_offset);
    free(ids.v);
    return outcome_new(ERR_NONE, NULL);
}

/* ---- disaster recovery ---- */

/* Y13: sealing and promoting each raise the leader epoch before a client can write. */
static int32_t copied_below_epoch(const struct fsm_step *s, const struct uuid *id,
                                  int32_t partition)
{
    const struct mirror_image *m = link_table_mirror(image_links(s->before), id);
    int32_t epoch = topic_partition(image_topic_by_id(s->before, id), partition)->leader_epoch;

    if (image_feature(s->after, "fluxmq.version") < SAFE_LINKS_LEVEL || !mirror_is_running(m) ||
        m->state == MIRROR_STOPPED || partition_of(s, id, partition).needs_proof ||
        epoch == INT32_MAX)
        return 0;
    return epoch + 1;
}

void fsm_stop_recovered_mirrors(struct fsm_step *s)
{
    struct topic_ids ids = mirrors_of(s, STR_NULL, 0);

    for (size_t i = 0; i < ids.count; i++) {
        const struct uuid *id = &ids.v[i];

        if (mirror_of(s, id).state >= MIRROR_PROMOTED)
            continue;
        set_running(s, id, MIRROR_STOPPED,
                    STR_LIT("The cluster's metadata was recovered, and may have forgotten a "
                            "promotion. If the topic had been promoted, fail it over. Otherwise "
                            "resume it."));
        for (int32_t p = 0; p < partition_count_of(s, id); p++) {
            struct mirror_partition part = partition_of(s, id, p);

            part.source_epoch = part.previous_source_epoch = -1;
            part.source_epoch_offset = 0;
            part.copied_below_epoch = copied_below_epoch(s, id, p);
            link_table_put_partition(image_edit_links(s->after), id, p, &part);
        }
    }
    free(ids.v);
}
