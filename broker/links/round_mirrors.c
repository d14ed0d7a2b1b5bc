/* broker/links/round_mirrors.c -- the steps of a round that create, change and promote mirrors. */
#include <stdlib.h>

#include "broker/config/config_controller.h"
#include "broker/links/promotion.h"
#include "broker/links/link_round.h"
#include "broker/links/link_schemas.h"
#include "broker/links/links.h"
#include "broker/links/round_deletions.h"
#include "broker/links/round_equal.h"
#include "broker/links/round_starts.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"

#define TOPICS_PER_COMMAND    250
#define IDS_PER_COMMAND       10000
#define OFFSETS_NOTE_ROUNDS   6
#define CAUGHT_UP_COMMANDS    16 /* in one round; each has one time */
#define PROMOTION_INTERVAL_MS 500
#define FIRST_COPY_LOOK_MS    500 /* after mirrors were created */

#define STEP(name) META_MOVE_MIRRORS__STEP__##name

static ProtobufCBinaryData copy_id(struct link_round *r, const struct uuid *id)
{
    return (ProtobufCBinaryData){
        sizeof id->b, memcpy(ROUND_ARRAY(&r->scratch, uint8_t, 16), id->b, sizeof id->b)};
}

static MetaMoveMirrors *set_move(struct round_command *c, MetaMoveMirrors *move,
                                 MetaMoveMirrors__Step step)
{
    meta_move_mirrors__init(move);
    move->link = c->round->name;
    move->step = step;
    move->unix_ms = c->fence.unix_ms;
    c->command.body_case = META_COMMAND__BODY_MOVE_MIRRORS;
    c->command.move_mirrors = move;
    return move;
}

/* ---- batches of topics ---- */

/* One kind of command that names topics. */
struct change {
    const char *purpose;
    /* How many partitions the change adds to the topic. -1: the topic needs no change. */
    int32_t (*size_of)(struct link_round *r, struct round_topic *t);
    void (*fill)(struct link_round *r, struct round_command *c, struct round_topic **topics,
                 int32_t count);
    void (*take)(struct link_round *r, struct round_command *c, enum err e);
};

static void propose_change(struct link_round *r, const struct change *how,
                           struct round_topic **topics, int32_t count)
{
    struct round_command *c = round_command_new(r, how->purpose);

    c->take = how->take;
    c->topics = topics;
    c->topic_count = count;
    how->fill(r, c, topics, count);
    round_propose(c);
}

/* One round adds at most COMMAND_PARTITIONS_MAX partitions with one kind of change. */
static void change_topics(struct link_round *r, const struct change *how)
{
    const struct round_topics *l = r->topics;
    struct round_topic **chosen = ROUND_ARRAY(&r->scratch, struct round_topic *, l->count);
    int32_t count = 0, room = COMMAND_PARTITIONS_MAX;

    /* A change that was refused before comes last, so that it does not hold up the others. */
    for (int32_t k = 0; k < 2 * l->count; k++) {
        struct round_topic *t = &l->topics[k % l->count];
        int32_t size = t->memory.was_refused == (k >= l->count) ? how->size_of(r, t) : -1;

        if (size > room && !t->memory.was_refused) {
            t->memory.was_tried = false;
            round_hurry(r, FIRST_COPY_LOOK_MS);
        } else if (size >= 0 && size <= room) {
            room -= size;
            chosen[count++] = t;
        }
    }
    for (int32_t k = 0; k < count; k += TOPICS_PER_COMMAND)
        propose_change(r, how, chosen + k, MIN(count - k, TOPICS_PER_COMMAND));
}

/* Notes the refusals. The outcome has one item for each topic. */
static void take_items(struct link_round *r, struct round_command *c, enum err whole)
{
    const MetaOutcome *o = c->proposal.outcome;

    for (int32_t k = 0; k < c->topic_count; k++) {
        struct round_topic *t = c->topics[k];
        const MetaItemOutcome *item =
            whole == ERR_NONE && (size_t)k < o->n_items ? o->items[k] : NULL;

        t->memory.was_refused = item == NULL || item->error != 0;
        if (!t->memory.was_refused) {
            round_hurry(r, FIRST_COPY_LOOK_MS);
            if (t->local == NULL)
                log_info(r->home->logger, "link", "%s: created the mirror %s", r->name,
                         t->name.ptr);
            continue;
        }
        t->has_configs = false;
        round_topic_set_note(r->topics, t, "The link could not %s: %s", c->purpose,
                             item == NULL               ? err_name(whole)
                             : item->message[0] != '\0' ? item->message
                                                        : err_name((enum err)item->error));
    }
}

/* ---- new mirrors ---- */

static int32_t size_of_creation(struct link_round *r, struct round_topic *t)
{
    if (!round_topic_is_candidate(t) || !t->has_configs || !round_topic_is_confirmed(t))
        return -1; /* Y10: never without its configs */
    if (str_eq(t->name, config_value(r->home->config, NULL, "offsets.export.topic"))) {
        round_topic_set_note(r->topics, t, "Its name is this cluster's offsets.export.topic.");
        return -1;
    }
    return MIN(t->source_count, COMMAND_PARTITIONS_MAX);
}

static MetaCreateTopics__Topic *creation_of(struct link_round *r, const struct round_topic *t)
{
    MetaCreateTopics__Topic *out = ROUND_ARRAY(&r->scratch, MetaCreateTopics__Topic, 1);
    MetaConfigEntry *entries = ROUND_ARRAY(&r->scratch, MetaConfigEntry, t->config_count);

    meta_create_topics__topic__init(out);
    out->name = round_text(&r->scratch, t->name);
    out->num_partitions = MIN(t->source_count, COMMAND_PARTITIONS_MAX);
    out->replication_factor = -1;
    out->source_topic_id = copy_id(r, &t->source_id);
    out->configs = ROUND_ARRAY(&r->scratch, MetaConfigEntry *, t->config_count);
    for (int32_t k = 0; k < t->config_count; k++) {
        meta_config_entry__init(&entries[k]);
        entries[k].key = round_text(&r->scratch, t->configs[k].key);
        entries[k].value = round_text(&r->scratch, t->configs[k].value);
        out->configs[out->n_configs++] = &entries[k];
    }
    return out;
}

static void fill_creation(struct link_round *r, struct round_command *c,
                          struct round_topic **topics, int32_t count)
{
    MetaCreateTopics *body = ROUND_ARRAY(&r->scratch, MetaCreateTopics, 1);

    meta_create_topics__init(body);
    body->default_replication_factor = config_controller_replicas(r->home->config, r->image);
    body->topics = ROUND_ARRAY(&r->scratch, MetaCreateTopics__Topic *, count);
    for (int32_t k = 0; k < count; k++)
        body->topics[body->n_topics++] = creation_of(r, topics[k]);
    c->command.body_case = META_COMMAND__BODY_CREATE_TOPICS;
    c->command.create_topics = body;
}

/* ---- new partitions ---- */

static int32_t size_of_growth(struct link_round *r, struct round_topic *t)
{
    (void)r;
    if (!mirror_is_running(t->mirror) || !round_topic_is_confirmed(t) ||
        t->source_count <= t->local->partition_count)
        return -1;
    return MIN(t->source_count - t->local->partition_count, COMMAND_PARTITIONS_MAX);
}

static void fill_growth(struct link_round *r, struct round_command *c, struct round_topic **topics,
                        int32_t count)
{
    MetaCreatePartitions *body = ROUND_ARRAY(&r->scratch, MetaCreatePartitions, 1);
    MetaCreatePartitions__Topic *items =
        ROUND_ARRAY(&r->scratch, MetaCreatePartitions__Topic, count);

    meta_create_partitions__init(body);
    body->topics = ROUND_ARRAY(&r->scratch, MetaCreatePartitions__Topic *, count);
    for (int32_t k = 0; k < count; k++) {
        meta_create_partitions__topic__init(&items[k]);
        items[k].name = round_text(&r->scratch, topics[k]->name);
        items[k].count = topics[k]->local->partition_count + size_of_growth(r, topics[k]);
        body->topics[body->n_topics++] = &items[k];
    }
    c->command.body_case = META_COMMAND__BODY_CREATE_PARTITIONS;
    c->command.create_partitions = body;
}

/* ---- changed configs ---- */

static bool config_differs(const struct link_round *r, const struct round_topic *t, int32_t k)
{
    struct str value;

    return !image_config_get(r->image, CONFIG_TOPIC, t->name, t->configs[k].key, &value) ||
           !str_eq(value, t->configs[k].value);
}

/* The configs of a recreated topic could compact the mirror's records away (Y3). */
static int32_t size_of_configs(struct link_round *r, struct round_topic *t)
{
    if (!mirror_is_running(t->mirror) || !t->has_configs || !round_topic_is_confirmed(t))
        return -1;
    for (int32_t k = 0; k < t->config_count; k++)
        if (config_differs(r, t, k))
            return 0;
    return -1;
}

static MetaSetConfigs__Resource *configs_of(struct link_round *r, const struct round_topic *t)
{
    MetaSetConfigs__Resource *out = ROUND_ARRAY(&r->scratch, MetaSetConfigs__Resource, 1);
    MetaSetConfigs__Entry *entries =
        ROUND_ARRAY(&r->scratch, MetaSetConfigs__Entry, t->config_count);

    meta_set_configs__resource__init(out);
    out->type = CONFIG_TOPIC;
    out->name = round_text(&r->scratch, t->name);
    out->entries = ROUND_ARRAY(&r->scratch, MetaSetConfigs__Entry *, t->config_count);
    for (int32_t k = 0; k < t->config_count; k++) {
        meta_set_configs__entry__init(&entries[k]);
        entries[k].key = round_text(&r->scratch, t->configs[k].key);
        entries[k].value = round_text(&r->scratch, t->configs[k].value);
        if (config_differs(r, t, k))
            out->entries[out->n_entries++] = &entries[k];
    }
    return out;
}

static void fill_configs(struct link_round *r, struct round_command *c, struct round_topic **topics,
                         int32_t count)
{
    MetaSetConfigs *body = ROUND_ARRAY(&r->scratch, MetaSetConfigs, 1);

    meta_set_configs__init(body);
    body->resources = ROUND_ARRAY(&r->scratch, MetaSetConfigs__Resource *, count);
    for (int32_t k = 0; k < count; k++)
        body->resources[body->n_resources++] = configs_of(r, topics[k]);
    c->command.body_case = META_COMMAND__BODY_SET_CONFIGS;
    c->command.set_configs = body;
}

/* ---- stopping (Y3) ---- */

static int32_t size_of_stop(struct link_round *r, struct round_topic *t)
{
    uint64_t now_ns = env_now_ns(r->home->env);
    bool is_gone = round_topic_is_gone(r->topics, t, now_ns);

    if (t->memory.missing_since_ns != 0)
        round_hurry(r, ROUND_EVIDENCE_MS / 3);
    if (r->other_cluster_since_ns != 0 && mirror_is_fetching(t->mirror))
        is_gone = elapsed_ns(now_ns, r->other_cluster_since_ns) >= ns_of_ms(ROUND_EVIDENCE_MS);
    return is_gone ? 0 : -1;
}

static void fill_stop(struct link_round *r, struct round_command *c, struct round_topic **topics,
                      int32_t count)
{
    MetaMoveMirrors *move = set_move(c, ROUND_ARRAY(&r->scratch, MetaMoveMirrors, 1), STEP(STOP));

    move->reason = round_text(
        &r->scratch,
        r->other_cluster_since_ns != 0
            ? STR_LIT("The source has another cluster id than the one that was mirrored.")
            : STR_LIT("The topic was deleted at the source, or recreated with another topic id."));
    move->topics = ROUND_ARRAY(&r->scratch, char *, count);
    for (int32_t k = 0; k < count; k++)
        move->topics[move->n_topics++] = round_text(&r->scratch, topics[k]->name);
}

static void take_stop(struct link_round *r, struct round_command *c, enum err e)
{
    for (size_t k = 0; e == ERR_NONE && k < c->proposal.outcome->n_items; k++)
        log_warn(r->home->logger, "link", "%s: stopped the mirror %s, which keeps its records. %s",
                 r->name, c->proposal.outcome->items[k]->name, c->command.move_mirrors->reason);
}

/* Y18: every node decides from its image whether clients may auto-create topics. */
static void note_direction(struct link_round *r)
{
    bool mirrors_us = round_deletions_source_mirrors_us(r->topics, r->link->source_mirrors_us);

    if (mirrors_us == r->link->source_mirrors_us ||
        image_feature(r->image, "fluxmq.version") < SAFE_LINKS_LEVEL)
        return;

    struct round_command *c = round_note_new(r, "note whether the source mirrors this cluster");

    c->command.link_round->source_mirrors_us = mirrors_us ? 1 : -1;
    round_propose(c);
}

void round_follow_topics(struct link_round *r)
{
    static const struct change changes[] = {
        {"stop a mirror", size_of_stop, fill_stop, take_stop},
        {"create the mirror", size_of_creation, fill_creation, take_items},
        {"add partitions", size_of_growth, fill_growth, take_items},
        {"change the configs", size_of_configs, fill_configs, take_items},
    };

    round_release(r);
    for (size_t k = 0; k < ARRAY_COUNT(changes); k++)
        change_topics(r, &changes[k]);
    note_direction(r);
}

/* ---- caught up (Y9) ---- */

struct catch_up {
    int64_t unix_ms;
    struct uuid id;
};

static int compare_catch_ups(const void *a, const void *b)
{
    const struct catch_up *x = a, *y = b;

    return x->unix_ms != y->unix_ms ? (x->unix_ms < y->unix_ms ? -1 : 1) : uuid_cmp(&x->id, &y->id);
}

static void propose_caught_up(struct link_round *r, const struct catch_up *first, int32_t count)
{
    struct round_command *c = round_note_new(r, "note that mirrors have caught up");
    MetaLinkRound *body = c->command.link_round;

    body->caught_up_unix_ms = first->unix_ms;
    body->caught_up = ROUND_ARRAY(&r->scratch, ProtobufCBinaryData, count);
    for (int32_t k = 0; k < count; k++)
        body->caught_up[body->n_caught_up++] = copy_id(r, &first[k].id);
    round_propose(c);
}

/* Y5: the leaders follow the source's start offsets when the image shows a later copy of offsets.
 * A group that the link may not read must not keep every mirror from deleting records. */
static void note_offsets(struct link_round *r, int64_t period_ms)
{
    const struct round_offsets *stored = r->stored_offsets;

    if (stored == NULL || stored->has_gap || stored->holds_deletion ||
        llabs(stored->read_unix_ms - r->link->offsets_unix_ms) < period_ms)
        return;

    struct round_command *c = round_note_new(r, "note that group offsets are stored");

    c->command.link_round->offsets_unix_ms = stored->read_unix_ms;
    round_propose(c);
}

void round_note_deletions(struct link_round *r)
{
    if (round_starts_are_pending(r->topics))
        note_offsets(r, 1);
}

/* When the source's ends of that wall time were asked for, by the monotonic clock. */
static uint64_t asked_ns_of(const struct link_round *r, int64_t unix_ms)
{
    return elapsed_ns(r->ends_asked_ns, ns_of_ms(MAX(r->ends_asked_unix_ms - unix_ms, (int64_t)0)));
}

void round_note_caught_up(struct link_round *r)
{
    struct round_topics *l = r->topics;
    struct catch_up *due = ROUND_ARRAY(&r->scratch, struct catch_up, l->count);
    int32_t count = 0, commands = 0;
    bool is_fetching = false;

    for (struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        if (t->mirror == NULL)
            continue;

        int64_t period_ms = round_topic_caught_up_period_ms(t, r->image);
        int64_t unix_ms = round_topic_caught_up(l, t, r->ends_asked_unix_ms,
                                                MIN(period_ms, (int64_t)ROUND_CAUGHT_UP_MS));

        is_fetching |= mirror_is_fetching(t->mirror);
        if (mirror_is_fetching(t->mirror))
            round_hurry(r, period_ms);
        if (unix_ms != 0 && round_topic_unequal(t, asked_ns_of(r, unix_ms)) < 0) /* Y12 */
            due[count++] = (struct catch_up){unix_ms, t->local->id};
    }
    if (is_fetching)
        note_offsets(r, OFFSETS_NOTE_ROUNDS *
                            config_number(r->home->config, NULL, "link.sync.interval.ms"));
    qsort(due, (size_t)count, sizeof *due, compare_catch_ups);
    /* Beyond the limit, mirrors share the earliest of their times, which is true of them all. */
    for (int32_t first = 0, end = 0; first < count; first = end, commands++) {
        while (end < count && end - first < IDS_PER_COMMAND &&
               (due[end].unix_ms == due[first].unix_ms || commands >= CAUGHT_UP_COMMANDS))
            end++;
        propose_caught_up(r, &due[first], end - first);
    }
}

/* ---- promotions ---- */

static void add_cuts(struct link_round *r, MetaMoveMirrors *move, struct round_topic **topics,
                     int32_t count)
{
    MetaMoveMirrors__Cuts *cuts = ROUND_ARRAY(&r->scratch, MetaMoveMirrors__Cuts, count);

    move->cuts = ROUND_ARRAY(&r->scratch, MetaMoveMirrors__Cuts *, count);
    for (int32_t k = 0; k < count; k++) {
        meta_move_mirrors__cuts__init(&cuts[k]);
        cuts[k].topic_id = copy_id(r, &topics[k]->local->id);
        cuts[k].offsets = round_topic_target(topics[k], &r->scratch).ends;
        cuts[k].n_offsets = (size_t)topics[k]->count;
        move->cuts[move->n_cuts++] = &cuts[k];
    }
}

static void take_promotion_step(struct link_round *r, struct round_command *c, enum err e)
{
    const MetaMoveMirrors *move = c->command.move_mirrors;

    if (e == ERR_NONE && move->step == STEP(ABANDON))
        log_warn(r->home->logger, "link", "%s: abandoned a promotion. %s", r->name, move->reason);
    else if (e == ERR_NONE)
        log_info(r->home->logger, "link", "%s: %s %zu mirrors for their promotion", r->name,
                 move->step == STEP(SEAL) ? "sealed" : "confirmed the cuts of",
                 c->proposal.outcome->n_items);
}

/* A promotion freezes the copied ACLs and schemas, so they must be current. */
static bool has_acls_and_schemas(struct link_round *r, uint64_t since_ns, struct errmsg *why)
{
    if (r->link->settings.copies_acls && !r->are_acls_in_step) {
        errmsg_set(why, "The last copy of the ACLs is not complete. Solve the link's problem, or "
                        "stop copying ACLs with `fluxmq link alter --no-acls`.");
        return false;
    }
    return !r->link->settings.copies_schemas ||
           link_schemas_are_complete(r->home->links->schemas, r->link->name, since_ns, why);
}

static void drive(struct link_round *r, const struct promotion_input *in,
                  struct round_topic **topics, int32_t count)
{
    static const MetaMoveMirrors__Step moves[] = {[PROMOTION_SEAL] = STEP(SEAL),
                                                  [PROMOTION_CONFIRM] = STEP(CONFIRM),
                                                  [PROMOTION_ABANDON] = STEP(ABANDON)};
    struct errmsg why = {""};
    enum promotion_step step = promotion_decide(in, topics, count, r->report, &why);

    round_hurry(r, topics[0]->memory.ready_since_ns == in->now_ns ? 0 : PROMOTION_INTERVAL_MS);
    if (step == PROMOTION_SEAL &&
        !has_acls_and_schemas(r, topics[0]->memory.ready_since_ns, &why)) {
        round_report_note(r->report, &r->report->view.promotion_waits, topics[0]->name, "%s",
                          why.text);
        step = PROMOTION_WAIT;
    }
    step = round_starts_allow(step, topics, count, r->report, &why);
    if (step == PROMOTION_WAIT)
        return;

    struct round_command *c = round_command_new(r, "go on with a promotion");
    MetaMoveMirrors *move = set_move(c, ROUND_ARRAY(&r->scratch, MetaMoveMirrors, 1), moves[step]);

    move->promotion = topics[0]->promotion;
    if (step == PROMOTION_ABANDON)
        move->reason = round_text(&r->scratch, str_from(why.text));
    if (step == PROMOTION_CONFIRM)
        add_cuts(r, move, topics, count);
    c->take = take_promotion_step;
    round_propose(c);
}

static int compare_promotions(const void *a, const void *b)
{
    const struct round_topic *x = *(struct round_topic *const *)a;
    const struct round_topic *y = *(struct round_topic *const *)b;

    return x->promotion != y->promotion ? (x->promotion < y->promotion ? -1 : 1)
                                        : str_cmp(x->name, y->name);
}

/* Why the last copy of offsets is late. */
static const char *offsets_obstacle(struct link_round *r, struct errmsg *text)
{
    struct round_report *waits = round_report_new();

    if (r->waiting_offsets != NULL)
        (void)round_offsets_obstacles(r->waiting_offsets, r->topics, r->image, waits);
    if (waits->view.offsets_waits.count > 0)
        errmsg_set(text, "It waits for the topic '%.*s'. %.*s",
                   STR_ARG(waits->view.offsets_waits.items[0].name),
                   STR_ARG(waits->view.offsets_waits.items[0].text));
    else if (r->stored_offsets != NULL && r->stored_offsets->problem.text[0] != '\0')
        *text = r->stored_offsets->problem;
    else
        errmsg_set(text, "%s", "");
    round_report_free(waits);
    return text->text;
}

void round_promote(struct link_round *r)
{
    const struct round_topics *l = r->topics;
    struct round_topic **topics = ROUND_ARRAY(&r->scratch, struct round_topic *, l->count);
    struct promotion_input in = {l, r->image, r->ends_asked_ns, env_now_ns(r->home->env), NULL};
    struct errmsg obstacle;
    int32_t count = 0;

    for (struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        if (mirror_is_running(t->mirror))
            promotion_observe(t, in.now_ns);
        /* A promotion ends for all its mirrors at once. A mirror that was deleted has left it. */
        if (t->promotion != 0 && t->mirror != NULL && t->mirror->promotion == t->promotion &&
            t->mirror->state <= MIRROR_SEALING)
            topics[count++] = t;
    }
    if (count > 0 && r->group_pattern != NULL)
        in.offsets_obstacle = offsets_obstacle(r, &obstacle);
    qsort(topics, (size_t)count, sizeof(struct round_topic *), compare_promotions);
    for (int32_t first = 0, end = 0; first < count; first = end) {
        while (end < count && topics[end]->promotion == topics[first]->promotion)
            end++;
        drive(r, &in, topics + first, end - first);
    }
}

/* ---- the deadline ---- */

/* A mirror of the promotion with the first deadline, or NULL. */
static const struct mirror_image *first_due(const struct link_round *r, const struct image *i)
{
    const struct mirror_image *m = NULL, *first = NULL;

    while ((m = link_table_mirror_next(image_links(i), str_from(r->name), m)) != NULL)
        if (m->promotion != 0 && m->state <= MIRROR_SEALING &&
            (first == NULL || m->deadline_ms < first->deadline_ms))
            first = m;
    return first;
}

static void explain_deadline(const struct link_round *r, const struct image *i, uint64_t promotion,
                             struct errmsg *out)
{
    const struct link_rounds_view *v = r->shown != NULL ? &r->shown->view : NULL;

    for (int32_t k = 0; v != NULL && k < v->promotion_waits.count; k++) {
        const struct link_note *wait = &v->promotion_waits.items[k];
        const struct topic_image *t = image_topic(i, wait->name);
        const struct mirror_image *m = t != NULL ? link_table_mirror(image_links(i), &t->id) : NULL;

        if (m != NULL && m->promotion == promotion) {
            errmsg_set(out, "The promotion timed out while it waited for '%.*s'. %.*s%s%.*s",
                       STR_ARG(wait->name), STR_ARG(wait->text),
                       v->problem.len > 0 ? " The last round failed: " : "", STR_ARG(v->problem));
            utf8_trim(out->text);
            return;
        }
    }
    errmsg_set(out,
               "The promotion timed out before the link had completed a round with the source.");
}

static void on_abandoned(struct proposal *p)
{
    struct link_round *r = CONTAINER_OF(p, struct link_round, deadline.command.proposal);

    take_promotion_step(r, &r->deadline.command,
                        p->err != ERR_NONE ? p->err : (enum err)p->outcome->error);
    proposal_release(p);
    r->deadline.is_proposed = false;
    if (r->is_ending)
        round_on_done(r);
    else
        loop_timer_set(&r->deadline.timer,
                       after_ms(env_now_ns(r->home->env), PROMOTION_INTERVAL_MS));
}

void round_deadline_follow(struct link_round *r)
{
    struct round_deadline *d = &r->deadline;
    struct image *i = image_slot_acquire(&r->home->images);
    const struct mirror_image *m = d->is_proposed ? NULL : first_due(r, i);
    uint64_t now_ns = env_now_ns(r->home->env);
    int64_t left_ms =
        m != NULL ? m->deadline_ms - cluster_time_now_ms(&r->home->images.time, now_ns) : 0;

    loop_timer_stop(&d->timer);
    if (m != NULL && left_ms > 0) {
        loop_timer_set(&d->timer, after_ms(now_ns, left_ms));
    } else if (m != NULL) {
        round_command_init(r, &d->command, "abandon a promotion");
        explain_deadline(r, i, m->promotion, &d->reason);
        set_move(&d->command, &d->move, STEP(ABANDON))->promotion = m->promotion;
        d->move.reason = d->reason.text;
        d->command.proposal.done = on_abandoned;
        d->is_proposed = true;
        raft_node_propose(r->home->raft, &d->command.proposal);
    }
    image_unref(i);
}

static void on_deadline(struct loop_timer *t)
{
    round_deadline_follow(CONTAINER_OF(t, struct link_round, deadline.timer));
}

void round_deadline_init(struct link_round *r)
{
    loop_timer_init(&r->deadline.timer, r->owner->loop, on_deadline);
}
