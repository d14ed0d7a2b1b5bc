/* tests/sim/links/site_operator.c -- the operator of a run with two sites.
 *
 * In each term the operator does some chores while the link copies. Most terms then end with a
 * promotion or a failover, after which the clients move. A reversal begins the next term.
 */
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/links/mirror_checks.h"
#include "tests/sim/links/mirror_history.h"
#include "tests/sim/links/mirror_watch.h"

#define TERMS_MAX 3

/* NOLINTBEGIN(bugprone-macro-parentheses): `t` is the name of a new variable. */
#define EACH_USED_TOPIC(t, w)                                                                      \
    for (struct site_topic *t = (w)->topics; (t) < (w)->topics + SITE_TOPICS; (t)++)               \
        if ((t)->is_used)
/* NOLINTEND(bugprone-macro-parentheses) */

static void sleep_up_to(struct site_client *a, int ms)
{
    fiber_sleep(a->w->sim, SIM_MS(site_client_below(a, ms)));
}

/* A bit for each topic whose mirror is in one of the states, which are bits too. */
static unsigned topics_in(struct sites *w, unsigned states)
{
    unsigned topics = 0;

    EACH_USED_TOPIC (t, w)
        if (t->state >= 0 && (states & 1u << t->state) != 0)
            topics |= 1u << t->number;
    return topics;
}

static int order(struct site_client *a, const char *action, unsigned topics, int64_t timeout_ms)
{
    struct peer_link_result result;
    struct peer_link_call call;

    codec_init(&peer_link_call_desc, &call);
    call.action = str_from(action);
    call.timeout_ms = timeout_ms;
    call.with_partitions = call.with_groups = true;
    a->site = 1 - a->w->source;
    return site_link_call(a, &call, topics, &result);
}

static const struct link_image *link_now(const struct sites *w)
{
    int site = 1 - w->source;

    return link_table_find(image_links(w->sites[site].image), str_from(site_link_name(site)));
}

/* ---- topics and the link ---- */

static void create_topic(struct site_client *a, struct site_topic *t)
{
    struct sites *w = a->w;
    uint64_t since = sim_now(w->sim);
    const struct topic_image *i;

    a->site = w->source;
    while ((i = image_topic(w->sites[a->site].image, str_from(t->name))) == NULL ||
           uuid_eq(&i->id, &t->id[a->site])) {
        int code = site_create_topic(a, t);

        sites_wait(w, since, "H48o", "%s cannot be created: %d", t->name, code);
    }
    t->id[a->site] = i->id;
    t->is_used = true;
}

void site_operator_create_topics(struct site_client *a)
{
    struct sites *w = a->w;
    const bool is_wanted[SITE_TOPICS] = {
        [EVENTS] = true,
        [OUTPUT] = sites_have(w, WITH_APPLICATION),
        [ORDERS] = sites_have(w, WITH_TRANSACTIONS),
        [KEYED] = sites_have(w, WITH_KEYED),
        [TRIMMED] = sites_have(w, WITH_TRIMMING) || sites_have(w, WITH_STRAY),
        [EXPIRING] = sites_have(w, WITH_TRIMMING),
        [RISKY] = sites_have(w, WITH_SOURCE_LOSS) && site_node_count(w, 0) > 1,
        [AGAIN] = sites_have(w, WITH_RECREATE),
    };

    for (int i = 0; i < SITE_TOPICS; i++)
        if (is_wanted[i])
            create_topic(a, &w->topics[i]);
    w->topics[RISKY].has_lost[0] = true;
}

static void create_link(struct site_client *a)
{
    struct sites *w = a->w;
    uint64_t since = sim_now(w->sim);
    struct peer_link_result result;
    struct peer_link_call call;
    char source[64];
    int used = 0;

    for (int node = 1; node <= site_node_count(w, w->source); node++) {
        const struct machine *m = site_machine(w, w->source, node);

        used += snprintf(source + used, sizeof source - (size_t)used, "%sm%d:%d",
                         node > 1 ? "," : "", machine_number(m), machine_port(m));
    }
    codec_init(&peer_link_call_desc, &call);
    call.action = STR_LIT("create");
    call.source = str_from(source);
    call.topic_pattern = call.group_pattern = STR_LIT(".*");
    call.throttle = site_client_chance(a, 0.15) ? 50000 : 0;
    a->site = 1 - w->source;
    while (link_now(w) == NULL) {
        int code = site_link_call(a, &call, 0, &result);

        sites_wait(w, since, "H48o", "the link cannot be created: %d", code);
    }
}

/* ---- chores ---- */

static void resume_all(struct site_client *a)
{
    struct sites *w = a->w;
    uint64_t since = sim_now(w->sim);

    while (link_now(w)->is_paused || topics_in(w, 1u << MIRROR_PAUSED) != 0) {
        int code =
            order(a, "resume", link_now(w)->is_paused ? 0 : topics_in(w, 1u << MIRROR_PAUSED), 0);

        sites_wait(w, since, "H48o", "the link cannot be resumed: %d", code);
    }
}

static void pause_for_a_while(struct site_client *a)
{
    unsigned topics = topics_in(a->w, 1u << MIRROR_MIRRORING) & (unsigned)site_client_below(a, 512);
    uint64_t since = sim_now(a->w->sim);
    int code;

    /* Only a response shows that the pause will not take effect after the resumption. */
    while ((code = order(a, "pause", topics, 0)) == NO_RESPONSE || code == ERR_REQUEST_TIMED_OUT)
        sites_wait(a->w, since, "H48o", "the link cannot be paused");
    if (code == ERR_NONE)
        sites_count(a->w, "paused");
    fiber_sleep(a->w->sim, SIM_MS(200));
    sleep_up_to(a, site_client_chance(a, 0.7) ? 3000 : 20000);
    resume_all(a);
}

static void grow(struct site_client *a)
{
    struct sites *w = a->w;
    struct site_topic *t = &w->topics[site_client_chance(a, 0.6) ? EVENTS : ORDERS];
    uint64_t since = sim_now(w->sim);
    int kind = site_client_below(a, 3);

    a->site = w->source;
    if (kind == 0 && uuid_is_zero(&w->topics[LATE].id[0]) && uuid_is_zero(&w->topics[LATE].id[1])) {
        create_topic(a, &w->topics[LATE]);
        sites_count(w, "topic added");
    } else if (kind == 1 && t->is_used && t->message_bytes == 0) {
        t->message_bytes = 500000 + site_client_below(a, 1000);
        while (site_set_config(a, t, "max.message.bytes", t->message_bytes) != ERR_NONE)
            sites_wait(w, since, "H48o", "a config of %s cannot be set", t->name);
        sites_count(w, "config changed");
    } else if (t->is_used && site_create_partitions(a, t, SITE_PARTITIONS_MAX) == ERR_NONE) {
        sites_count(w, "partition added");
    }
}

/* The new topic gets more records than the old one had, so a Fetch by name would succeed. */
static void recreate(struct site_client *a)
{
    struct sites *w = a->w;
    struct site_topic *t = &w->topics[AGAIN], successor = *t;
    uint64_t since = sim_now(w->sim);

    if (!t->is_used || t->is_recreated || t->state < 0)
        return;
    t->is_recreated = true;
    a->site = w->source;
    while (site_topic_image(w, a->site, t) != NULL) {
        int code = site_delete_topic(a, t);

        sites_wait(w, since, "H48o", "%s cannot be deleted: %d", t->name, code);
    }
    create_topic(a, &successor);

    struct site_batch b = {.topic = &successor,
                           .count = (int32_t)t->partitions[0].known[a->site].end + 20,
                           .is_foreign = true};

    (void)site_produce(a, &b);
}

static void do_chores(struct site_client *a)
{
    struct sites *w = a->w;
    uint64_t until =
        sim_now(w->sim) + w->run->plan.faults_ns / 10 * (uint64_t)(1 + site_client_below(a, 10));

    while (sim_now(w->sim) < until) {
        int chore = site_client_below(a, 6);

        sleep_up_to(a, 4000);
        if (chore == 0 && sites_have(w, WITH_PAUSES))
            pause_for_a_while(a);
        else if (chore <= 2 && sites_have(w, WITH_GROWTH))
            grow(a);
        else if (chore == 3)
            recreate(a);
        else if (chore == 4 && topics_in(w, 1u << MIRROR_STOPPED) != 0)
            (void)order(a, "resume", topics_in(w, 1u << MIRROR_STOPPED),
                        0); /* it must stop again */
        else
            (void)order(a, "describe", 0, 0);
    }
}

/* ---- moving to the other site ---- */

static void stop_clients(struct sites *w)
{
    w->writing = NO_SITE;
    while (w->busy > 0)
        fiber_sleep(w->sim, SIM_MS(20));
}

static void begin_moving(struct sites *w, unsigned topics)
{
    EACH_USED_TOPIC (t, w) {
        if ((topics & 1u << t->number) == 0 || t->is_moving)
            continue;
        t->is_moving = true;
        for (int i = 0; i < SITE_PARTITIONS_MAX; i++)
            t->partitions[i].committed_at_move = t->partitions[i].committed;
    }
}

/* The promotion that the topic is in, or 0. */
static uint64_t promotion_of(const struct sites *w, const struct site_topic *t)
{
    int site = 1 - w->source;
    const struct mirror_image *m =
        link_table_mirror(image_links(w->sites[site].image), &t->id[site]);

    return m != NULL ? m->promotion : 0;
}

/* It often waits for the sealing, where the cancellation races with the confirmation. */
static void cancel(struct site_client *a)
{
    struct sites *w = a->w;
    const struct site_topic *t = &w->topics[EVENTS];
    uint64_t until = sim_now(w->sim) + SIM_MS(site_client_below(a, 12000));
    struct peer_link_result result;
    struct peer_link_call call;

    codec_init(&peer_link_call_desc, &call);
    call.action = STR_LIT("cancel");
    call.promotion = (int64_t)promotion_of(w, t);
    while (t->state == MIRROR_DRAINING && sim_now(w->sim) < until)
        fiber_sleep(w->sim, SIM_MS(5));
    a->site = 1 - w->source;
    if (site_link_call(a, &call, 0, &result) != ERR_NONE)
        return;
    sites_count(w, "promotion cancelled");
    for (uint64_t since = sim_now(w->sim);
         (int64_t)image_index(w->sites[a->site].image) < result.index;)
        sites_wait(w, since, "promotion", "no image shows the cancellation");
    if (promotion_of(w, t) == (uint64_t)call.promotion)
        sim_violation(w->sim, "promotion", "it goes on after its cancellation");
}

/* Returns false if the promotion was refused or abandoned. */
static bool promote_once(struct site_client *a, int timeout_ms, bool cancels)
{
    const unsigned moving = 1u << MIRROR_DRAINING | 1u << MIRROR_SEALING | 1u << MIRROR_ABORTING;
    struct sites *w = a->w;
    unsigned topics = topics_in(w, 1u << MIRROR_MIRRORING);
    uint64_t since = sim_now(w->sim);

    if (topics == 0)
        return true;
    begin_moving(w, topics);
    while (order(a, "promote", topics, timeout_ms) == NO_RESPONSE)
        sites_wait(w, since, "H48o", "a promotion gets no response");
    since = sim_now(w->sim);
    fiber_sleep(w->sim, SIM_MS(500));
    if (cancels)
        cancel(a);
    while (topics_in(w, moving) != 0) {
        if (sim_now(w->sim) < since + SIM_MS(timeout_ms))
            fiber_sleep(w->sim, SIM_MS(100));
        else
            sites_wait(w, since + SIM_MS(timeout_ms), "promotion",
                       "it neither ends nor is abandoned");
    }
    if (topics_in(w, 1u << MIRROR_MIRRORING) & topics) {
        sites_count(w, "promotion abandoned");
        return false;
    }
    if (topics_in(w, 1u << MIRROR_PROMOTED) & topics)
        sites_count(w, "promoted");
    return true;
}

/* Without faults and without a producer, a promotion must succeed. A mirror that finds a reason to
 * stop may still spoil one attempt. */
static void promote_in_peace(struct site_client *a)
{
    struct sites *w = a->w;

    w->has_forgotten = false;
    w->calm_until_ns = UINT64_MAX;
    while (w->faults_in_force > 0)
        fiber_sleep(w->sim, SIM_MS(100));
    fiber_sleep(w->sim, SIM_S(15));
    for (;;) {
        unsigned stopped = topics_in(w, 1u << MIRROR_STOPPED);

        if (promote_once(a, 40000, false))
            break;
        if (stopped == topics_in(w, 1u << MIRROR_STOPPED))
            sim_violation(w->sim, "promotion", "it is abandoned, although nothing disturbs it");
    }
    w->calm_until_ns = 0;
}

static void promote(struct site_client *a)
{
    struct sites *w = a->w;
    bool cancels = site_client_chance(a, 0.3);

    stop_clients(w);
    if (promote_once(a, 6000 + site_client_below(a, 14000), cancels))
        return;
    if (site_client_chance(a, 0.5)) {
        w->writing = w->source;
        sleep_up_to(a, 4000);
        stop_clients(w);
    }
    if (promote_once(a, 20000, false) ||
        (sites_have(w, WITH_FAILOVER) && site_client_chance(a, 0.5)))
        return;
    promote_in_peace(a);
}

/* It takes every mirror that is not promoted yet. A topic without a mirror stays behind. */
static void fail_over(struct site_client *a)
{
    const unsigned running = (1u << MIRROR_SEALING) - 1;
    struct sites *w = a->w;
    uint64_t since = sim_now(w->sim);

    EACH_USED_TOPIC (t, w)
        t->is_used = t->state >= 0;
    begin_moving(w, ~0u);
    while (topics_in(w, ~(1u << MIRROR_PROMOTED)) != 0) {
        if (topics_in(w, running) != 0 &&
            order(a, "failover", topics_in(w, running), 0) == ERR_NONE)
            sites_count(w, "failed over");
        sites_wait(w, since, "failover", "the topics %x are not promoted",
                   topics_in(w, ~(1u << MIRROR_PROMOTED)));
    }
}

static void move(struct site_client *a)
{
    struct sites *w = a->w;

    w->has_forgotten = site_client_chance(a, 0.7);
    w->forgotten_site = w->source;
    if (sites_have(w, WITH_PROMOTE) &&
        (!sites_have(w, WITH_FAILOVER) || site_client_chance(a, 0.5)))
        promote(a);
    else
        for (int i = 0; i < 50 && w->faults_in_force == 0; i++) /* a failover has a cause */
            fiber_sleep(w->sim, SIM_MS(100));
    fail_over(a);
    stop_clients(w);
    mirror_checks_after_move(a);
    w->writing = 1 - w->source;
    fiber_sleep(w->sim, SIM_S(2));
    sleep_up_to(a, 6000);
}

/* ---- going back ---- */

struct reversal {
    int64_t saved_ends[SITE_PARTITIONS_MAX];
    int32_t saved_count; /* 0: the operator has not agreed to a truncation */
};

/* The logs of these topics may lack what a reversal compares. */
static bool may_be_refused(const struct site_topic *t)
{
    return t->number == KEYED || t->number == TRIMMED || t->number == EXPIRING || t->is_recreated ||
           t->has_lost[0] || t->has_lost[1];
}

static void take_verdict(struct site_client *a, struct site_topic *t, struct reversal *r,
                         const struct peer_link_result_peer_topic_log *log)
{
    struct sites *w = a->w;
    struct str reason = log->reason.len > 0 ? log->reason : STR_EMPTY;

    sim_trace(w->sim, "reversal of %s: %.*s: %.*s", t->name, STR_ARG(log->verdict),
              STR_ARG(reason));
    if (str_eq_lit(log->verdict, "longer")) {
        r->saved_count = MIN(log->partitions.n, SITE_PARTITIONS_MAX);
        for (int32_t i = 0; i < r->saved_count; i++)
            r->saved_ends[i] = log->partitions.v[i].end_offset;
    } else if (str_eq_lit(log->verdict, "refused") &&
               !excused(w->sim, EXCUSE_REVERSAL_REFUSED, may_be_refused(t))) {
        sim_violation(w->sim, "reversal", "%s is refused: %.*s", t->name, STR_ARG(reason));
    } else if (str_eq_lit(log->verdict, "refused") ||
               (str_eq_lit(log->verdict, "unrelated") && t->is_recreated)) {
        sites_count(w, "reversal of %s refused",
                    t->has_lost[0] || t->has_lost[1] ? "a damaged topic" : t->name);
        t->is_used = false;
        (void)order(a, "unfreeze", 1u << t->number, 0);
    }
}

static void finish_reversal(struct sites *w, struct site_topic *t, const struct reversal *r)
{
    int site = 1 - w->source;

    sim_checked(w->sim, "reversal");
    if (t->is_recreated)
        sim_violation(w->sim, "reversal", "a deleted topic has become a mirror");
    for (int i = 0; i < SITE_PARTITIONS_MAX; i++) {
        struct site_partition *p = &t->partitions[i];
        int64_t saved = MAX(i < r->saved_count ? r->saved_ends[i] : 0, p->cut);

        if (p->known[site].end > saved && !excused(w->sim, EXCUSE_SITE_CHANGED, t->has_lost[site]))
            sim_violation(w->sim, "reversal",
                          "%s-%d had records up to %lld, and only %lld were saved", t->name, i,
                          (long long)p->known[site].end, (long long)saved);
        history_truncate(&p->known[site], p->cut);
    }
    t->is_reversing = false;
    sites_count(w, r->saved_count > 0 ? "reversed with a truncation" : "reversed");
}

static void reverse_step(struct site_client *a, struct site_topic *t, struct reversal *r)
{
    struct sites *w = a->w;
    int32_t partitions = site_partition_count(w, 1 - w->source, t);
    struct peer_link_call_peer_topic_offsets saved = {.offsets = {r->saved_ends, r->saved_count}};
    struct peer_link_result result;
    struct peer_link_call call;

    if (t->state >= 0 && t->state < MIRROR_SEALING) {
        finish_reversal(w, t, r);
        return;
    }
    if (site_partition_count(w, w->source, t) < partitions) { /* the failover came too early */
        a->site = w->source;
        (void)site_create_partitions(a, t, partitions);
        return;
    }
    codec_init(&peer_link_call_desc, &call);
    call.action = STR_LIT("reverse");
    call.topic_offsets.v = &saved;
    call.topic_offsets.n = r->saved_count > 0;
    a->site = 1 - w->source;
    if (site_link_call(a, &call, 1u << t->number, &result) == ERR_NONE)
        take_verdict(a, t, r, &result.logs.v[0]);
}

static void reverse(struct site_client *a)
{
    struct sites *w = a->w;
    struct reversal reversals[SITE_TOPICS] = {0};
    const struct site_topic *waiting;

    for (uint32_t i = 1; i < w->transaction_count; i++)
        if (w->transactions[i].site == w->source)
            w->transactions[i].must_commit = false;
    w->source = 1 - w->source;
    w->term++;
    for (struct site_topic *t = w->topics; t < w->topics + SITE_TOPICS; t++) {
        mirror_watch_begin_term(t);
        t->is_reversing = t->is_used;
    }
    create_link(a);
    for (uint64_t since = sim_now(w->sim);;
         sites_wait(w, since, "reversal", "%s is no mirror yet", waiting->name)) {
        waiting = NULL;
        EACH_USED_TOPIC (t, w) {
            if (t->is_reversing)
                reverse_step(a, t, &reversals[t->number]);
            if (t->is_reversing && t->is_used)
                waiting = t;
        }
        if (waiting == NULL)
            break;
    }
    w->has_forgotten = false;
}

void site_operator_run(struct site_client *a)
{
    struct sites *w = a->w;
    uint64_t since = sim_now(w->sim);

    create_link(a);
    while (w->topics[EVENTS].state < 0)
        sites_wait(w, since, "catch-up", "the link creates no mirror");
    for (;;) {
        do_chores(a);
        if (!sites_have(w, WITH_PROMOTE) && !sites_have(w, WITH_FAILOVER))
            return;
        if (w->term == TERMS_MAX || site_client_chance(a, w->term == 1 ? 0.15 : 0.4))
            return;
        move(a);
        if (!sites_have(w, WITH_REVERSE))
            return;
        reverse(a);
    }
}
