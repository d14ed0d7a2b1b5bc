/* raft-meta/groups/group_classic.c -- see group_classic.h. */
#include "raft-meta/groups/group_classic.h"

#include <stdlib.h>
#include <string.h>

#include "meta_group.pb-c.h"
#include "protocol/base/heap.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"
#include "raft-meta/groups/consumer_protocol.h"

#define NEVER UINT64_MAX
/* Who joins for the first time cannot send heartbeats; its request is given up after so long. */
#define NEW_MEMBER_TIMEOUT_MS 300000
/* Ids that were given and not used yet; the oldest goes first. */
#define PROMISED_MAX 1000

/* One who belongs to the group, or (`promised`) has been given an id to join with. */
struct member {
    struct classic_member pub; /* its ids are in `memory` */
    struct list_node node;     /* in g->members or g->promised, in the order in which they came */
    struct text_node by_id, by_instance;
    void *join, *sync;         /* tokens of those that wait; NULL: none */
    struct heap_node deadline; /* in g->deadlines, unless its session is suspended */
    struct list_node changed;  /* in g->changed, if its record may be out of date */
    uint64_t stored;           /* hash of its record */
    bool promised;
    bool is_new;            /* has not been answered yet: it may time out while it waits */
    bool awaits_sync;       /* of this generation */
    struct str replaced_id; /* what this static member was called before */
    uint8_t *assignment;
    void *memory;
    struct member_size size;
};

struct group_classic {
    struct classic_options o;
    enum classic_state state, before;
    int32_t generation;
    struct str protocol_type, protocol; /* null: none */
    struct member *leader;
    struct list members, promised, changed;
    struct heap deadlines;
    struct hmap ids, instances;
    int32_t member_count, promised_count, joined_count; /* joined: whose JoinGroup waits */
    uint64_t join_deadline_ns, sync_deadline_ns, next_ns;
    int64_t delay_left_ms;         /* of the first rebalance, before it is due in any case */
    bool joined_since;             /* somebody new came since the delay began */
    bool members_left;             /* since the last rebalance() or generation */
    struct protocol_choice choice; /* of all members */
    uint64_t stored;               /* hash of the group's record */
    int64_t state_ms;              /* when `stored_generation` was stored first */
    int32_t stored_generation;
    struct hmap topics; /* struct text_node: to which members subscribe */
    bool topics_known;
    bool reads_all; /* for all that is known: somebody's subscription cannot be read */
    struct group_texts texts;
    struct group_changes gone; /* the records of members that left, since it was stored */
};

struct str classic_state_name(enum classic_state s)
{
    static const char *const names[] = {"Empty", "PreparingRebalance", "CompletingRebalance",
                                        "Stable"};

    return str_from(names[s]);
}

/* ---- what is to be done ---- */

void classic_output_reset(struct classic_output *o)
{
    o->count = 0;
    o->store = false;
    o->reason = o->refusal = NULL;
}

void classic_output_deinit(struct classic_output *o)
{
    free(o->answers);
    *o = (struct classic_output){0};
}

static struct classic_answer *answer(struct classic_output *out, void *token, enum err e)
{
    if (out->count == out->capacity) {
        out->capacity = 2 * out->capacity + 16;
        out->answers = xrealloc(out->answers, (size_t)out->capacity * sizeof *out->answers);
    }
    out->answers[out->count] = (struct classic_answer){.token = token, .err = e};
    return &out->answers[out->count++];
}

/* ---- times ---- */

/* next_ns is never later than the first deadline; it may be earlier. */
static void wake_by(struct group_classic *g, uint64_t deadline_ns)
{
    g->next_ns = MIN(g->next_ns, deadline_ns);
}

static void extend(struct group_classic *g, struct member *m, uint64_t now_ns, int32_t timeout_ms)
{
    if (heap_contains(&m->deadline))
        heap_remove(&g->deadlines, &m->deadline);
    heap_push(&g->deadlines, &m->deadline, after_ms(now_ns, timeout_ms));
    wake_by(g, m->deadline.key);
}

/* ---- texts of the group's own ---- */

static void set_text(struct str *field, struct str s)
{
    struct str copy = {NULL, s.len};

    if (s.len >= 0)
        copy.ptr = memcpy(xmalloc((size_t)s.len + 1), s.len > 0 ? s.ptr : "", (size_t)s.len);
    free((char *)(uintptr_t)field->ptr);
    *field = copy;
}

/* ---- members ---- */

static struct member *member_of(const struct classic_member *pub)
{
    return CONTAINER_OF(pub, struct member, pub);
}

static struct member *first_member(const struct group_classic *g)
{
    struct list_node *n = list_first(&g->members);

    return n != NULL ? list_entry(n, struct member, node) : NULL;
}

/* Also one that has only been promised its id. */
static struct member *find(const struct group_classic *g, struct str id)
{
    struct text_node *n = hmap_find_text(&g->ids, id);

    return n != NULL ? CONTAINER_OF(n, struct member, by_id) : NULL;
}

static struct member *find_instance(const struct group_classic *g, struct str id)
{
    struct text_node *n = hmap_find_text(&g->instances, id);

    return n != NULL ? CONTAINER_OF(n, struct member, by_instance) : NULL;
}

static size_t size_of_ids(const struct classic_member *said)
{
    return (size_t)MAX(said->id.len, 0) + (size_t)MAX(said->instance_id.len, 0) +
           (size_t)MAX(said->client_id.len, 0) + (size_t)MAX(said->client_host.len, 0);
}

static size_t size_of(const struct classic_member *said)
{
    return size_of_ids(said) + protocols_size(said->protocols, said->protocol_count);
}

/* Before what members have said goes, or they speak another protocol. */
static void forget_topics(struct group_classic *g)
{
    for (struct hmap_node *n; (n = hmap_pop(&g->topics)) != NULL;)
        free(CONTAINER_OF(n, struct text_node, node));
    g->topics_known = false;
}

static void mark_changed(struct group_classic *g, struct member *m)
{
    if (!m->promised && !list_linked(&m->changed))
        list_push_back(&g->changed, &m->changed);
}

/* Replaces what the member said of itself; `said` may point into the old memory. */
static void describe(struct group_classic *g, struct member *m, const struct classic_member *said)
{
    struct member_size size = {.said = size_of(said), .own = size_of_ids(said)};
    char *memory = xmalloc(size.own + 1), *at = memory;
    struct classic_member next = *said;

    next.id = str_put(&at, said->id);
    next.instance_id = str_put(&at, said->instance_id);
    next.client_id = str_put(&at, said->client_id);
    next.client_host = str_put(&at, said->client_host);
    next.protocols = protocols_copy(&g->texts, said->protocols, said->protocol_count, &size.own);
    next.assignment = m->pub.assignment;
    next.epoch = m->pub.epoch;
    forget_topics(g);
    free(m->memory);
    m->memory = memory;
    protocols_free(&g->texts, m->pub.protocols, m->pub.protocol_count);
    group_texts_resize(&g->texts, &m->size, size);
    m->pub = next;
    mark_changed(g, m);
}

static void assign(struct member *m, struct bytes assignment)
{
    size_t size = (size_t)MAX(assignment.len, 0);

    free(m->assignment);
    m->assignment = size > 0 ? memcpy(xmalloc(size), assignment.ptr, size) : NULL;
    m->pub.assignment = (struct bytes){m->assignment, (int32_t)size};
}

static void enter_maps(struct group_classic *g, struct member *m)
{
    if (!m->promised)
        protocol_choice_add(&g->choice, m->pub.protocols, m->pub.protocol_count);
    hmap_insert_text(&g->ids, &m->by_id, m->pub.id);
    if (!str_is_null(m->pub.instance_id))
        hmap_insert_text(&g->instances, &m->by_instance, m->pub.instance_id);
}

static void leave_maps(struct group_classic *g, struct member *m)
{
    if (!m->promised)
        protocol_choice_remove(&g->choice, m->pub.protocols, m->pub.protocol_count);
    hmap_remove(&g->ids, &m->by_id.node);
    if (!str_is_null(m->pub.instance_id))
        hmap_remove(&g->instances, &m->by_instance.node);
}

/* Says who it is; joins the lists as `promised` or as a member. */
static struct member *member_new(struct group_classic *g, const struct classic_member *said,
                                 bool promised)
{
    struct member *m = xcalloc(1, sizeof *m);

    m->promised = promised;
    m->replaced_id = STR_NULL;
    heap_node_init(&m->deadline);
    describe(g, m, said);
    enter_maps(g, m);
    list_push_back(promised ? &g->promised : &g->members, &m->node);
    if (promised) {
        g->promised_count++;
        return m;
    }
    g->member_count++;
    return m;
}

static void member_free(struct group_classic *g, struct member *m)
{
    protocols_free(&g->texts, m->pub.protocols, m->pub.protocol_count);
    group_texts_resize(&g->texts, &m->size, (struct member_size){0, 0});
    set_text(&m->replaced_id, STR_NULL);
    free(m->assignment);
    free(m->memory);
    free(m);
}

static void set_join(struct group_classic *g, struct member *m, void *token)
{
    g->joined_count += (token != NULL) - (m->join != NULL);
    m->join = token;
}

/* Whoever of its requests waits has been answered. */
static void member_remove(struct group_classic *g, struct member *m)
{
    CHECK(m->join == NULL);
    CHECK(m->sync == NULL);
    if (m->stored != 0)
        group_changes_remove(&g->gone, GROUP_RECORD_CLASSIC_MEMBER, m->pub.id);
    leave_maps(g, m);
    list_remove(&m->node);
    if (list_linked(&m->changed))
        list_remove(&m->changed);
    if (heap_contains(&m->deadline))
        heap_remove(&g->deadlines, &m->deadline);
    if (m->promised) {
        g->promised_count--;
    } else {
        g->member_count--;
        g->members_left = true;
    }
    if (g->leader == m)
        g->leader = first_member(g);
    forget_topics(g);
    member_free(g, m);
}

/* Gone from the group; it joins anew if it is alive after all. */
static void drop_member(struct group_classic *g, struct member *m, struct classic_output *out)
{
    if (m->join != NULL)
        (void)answer(out, m->join, ERR_UNKNOWN_MEMBER_ID);
    if (m->sync != NULL)
        answer(out, m->sync, ERR_UNKNOWN_MEMBER_ID)->is_sync = true;
    set_join(g, m, NULL);
    m->sync = NULL;
    member_remove(g, m);
}

/* Is it who it says? */
static enum err check_member(const struct group_classic *g, struct str id, struct str instance_id,
                             struct member **out)
{
    struct member *m;

    *out = NULL;
    if (!str_is_null(instance_id)) {
        m = find_instance(g, instance_id);
        if (m == NULL)
            return ERR_UNKNOWN_MEMBER_ID;
        if (!str_eq(m->pub.id, id))
            return ERR_FENCED_INSTANCE_ID;
    }
    m = find(g, id);
    if (m == NULL || m->promised)
        return ERR_UNKNOWN_MEMBER_ID;
    *out = m;
    return ERR_NONE;
}

/* ---- protocols ---- */

static bool is_compatible(struct group_classic *g, const struct classic_join *j)
{
    if (g->member_count == 0)
        return j->protocol_type.len > 0 && j->protocol_count > 0;
    return str_eq(j->protocol_type, g->protocol_type) &&
           protocol_choice_shares(&g->choice, j->protocols, j->protocol_count);
}

/* Among equals the one wins that the member prefers who is here for longest. */
static struct str elect_protocol(struct group_classic *g)
{
    const struct classic_member *first = &first_member(g)->pub;
    struct protocol_choice *c = &g->choice;
    struct str best;

    list_for_each (n, &g->members) {
        const struct classic_member *m = &list_entry(n, struct member, node)->pub;

        protocol_choice_vote(c, m->protocols, m->protocol_count);
    }
    best = protocol_choice_end_vote(c, first->protocols, first->protocol_count);
    CHECK(!str_is_null(best)); /* nobody was let in who shares none */
    return best;
}

static bool names_the_same(const struct member *m, const struct classic_join *j)
{
    if (m->pub.protocol_count != j->protocol_count)
        return false;
    for (int32_t i = 0; i < j->protocol_count; i++) {
        if (!str_eq(m->pub.protocols[i].name, j->protocols[i].name))
            return false;
    }
    return true;
}

static bool says_the_same(const struct member *m, const struct classic_join *j)
{
    if (!names_the_same(m, j))
        return false;
    for (int32_t i = 0; i < j->protocol_count; i++) {
        if (!protocol_metadata_eq(&m->pub.protocols[i], j->protocols[i].metadata))
            return false;
    }
    return true;
}

/* ---- the rebalance ---- */

static void enter_state(struct group_classic *g, enum classic_state s)
{
    g->before = g->state;
    g->state = s;
}

static int32_t rebalance_timeout_ms(const struct group_classic *g)
{
    int32_t most = 0;

    list_for_each (n, &g->members)
        most = MAX(most, list_entry(n, struct member, node)->pub.rebalance_timeout_ms);
    return most;
}

static bool all_have_joined(const struct group_classic *g)
{
    return g->joined_count == g->member_count && g->promised_count == 0;
}

static void answer_joined(const struct group_classic *g, const struct member *m, void *token,
                          struct classic_output *out)
{
    struct classic_answer *a = answer(out, token, ERR_NONE);

    a->member = &m->pub;
    a->leader = g->leader->pub.id;
}

/* Those who came are the next generation. */
static void begin_generation(struct group_classic *g, uint64_t now_ns, struct classic_output *out)
{
    g->generation++;
    g->members_left = false;
    g->join_deadline_ns = NEVER;
    out->store = true;
    if (g->member_count == 0) {
        set_text(&g->protocol, STR_NULL);
        enter_state(g, CLASSIC_EMPTY);
        return;
    }
    set_text(&g->protocol, elect_protocol(g));
    forget_topics(g);
    enter_state(g, CLASSIC_COMPLETING);
    list_for_each (n, &g->members) {
        struct member *m = list_entry(n, struct member, node);

        m->awaits_sync = true;
        m->is_new = false;
        if (m->pub.epoch != 0)
            mark_changed(g, m);
        m->pub.epoch = 0;
        extend(g, m, now_ns, m->pub.session_timeout_ms);
        if (m->join != NULL)
            answer_joined(g, m, m->join, out);
        set_join(g, m, NULL);
    }
    g->sync_deadline_ns = after_ms(now_ns, rebalance_timeout_ms(g));
    wake_by(g, g->sync_deadline_ns);
}

/* Time is over, or everybody is there. */
static void end_joining(struct group_classic *g, uint64_t now_ns, struct classic_output *out)
{
    list_for_each_safe (n, &g->members) {
        struct member *m = list_entry(n, struct member, node);

        /* A static member may be away for as long as its session lasts. */
        if (m->join == NULL && str_is_null(m->pub.instance_id))
            drop_member(g, m, out);
    }
    if (g->member_count > 0 && g->joined_count == 0) {
        /* Nobody could lead: their sessions decide. */
        g->join_deadline_ns = after_ms(now_ns, rebalance_timeout_ms(g));
        wake_by(g, g->join_deadline_ns);
        return;
    }
    if (g->leader != NULL && g->leader->join == NULL) {
        list_for_each (n, &g->members) {
            struct member *m = list_entry(n, struct member, node);

            if (m->join != NULL) {
                g->leader = m;
                break;
            }
        }
    }
    begin_generation(g, now_ns, out);
}

static void prepare(struct group_classic *g, const char *reason, uint64_t now_ns,
                    struct classic_output *out)
{
    bool first = g->state == CLASSIC_EMPTY;

    out->reason = reason;
    out->generation = g->generation;
    list_for_each (n, &g->members) {
        struct member *m = list_entry(n, struct member, node);

        m->awaits_sync = false;
        if (m->sync == NULL)
            continue;
        answer(out, m->sync, ERR_REBALANCE_IN_PROGRESS)->is_sync = true;
        m->sync = NULL;
        extend(g, m, now_ns, m->pub.session_timeout_ms);
    }
    g->sync_deadline_ns = NEVER;
    enter_state(g, CLASSIC_PREPARING);
    if (first) {
        /* More are likely to come: they get some time, and as much again as long as they do. */
        g->joined_since = false;
        g->delay_left_ms = MAX(rebalance_timeout_ms(g) - g->o.initial_delay_ms, 0);
        g->join_deadline_ns = after_ms(now_ns, g->o.initial_delay_ms);
    } else if (all_have_joined(g)) {
        end_joining(g, now_ns, out);
        return;
    } else {
        g->join_deadline_ns = after_ms(now_ns, rebalance_timeout_ms(g));
    }
    wake_by(g, g->join_deadline_ns);
}

static bool is_first_rebalance(const struct group_classic *g)
{
    return g->state == CLASSIC_PREPARING && g->before == CLASSIC_EMPTY;
}

/* Somebody came, went or said something new. */
static void rebalance(struct group_classic *g, const char *reason, uint64_t now_ns,
                      struct classic_output *out)
{
    g->members_left = false;
    if (g->state != CLASSIC_PREPARING)
        prepare(g, reason, now_ns, out);
    else if (!is_first_rebalance(g) && all_have_joined(g))
        end_joining(g, now_ns, out);
}

/* An id that was given and not used is no reason for a rebalance, but one may have waited for it.
 */
static void after_departures(struct group_classic *g, const char *reason, uint64_t now_ns,
                             struct classic_output *out)
{
    if (g->members_left || g->state == CLASSIC_PREPARING)
        rebalance(g, reason, now_ns, out);
}

/* ---- joining ---- */

static struct classic_member described(const struct classic_join *j, struct str id)
{
    return (struct classic_member){
        .id = id,
        .instance_id = j->instance_id,
        .client_id = j->client_id,
        .client_host = j->client_host,
        .session_timeout_ms = j->session_timeout_ms,
        .rebalance_timeout_ms = j->rebalance_timeout_ms,
        .protocols = j->protocols,
        .protocol_count = j->protocol_count,
    };
}

static void promise(struct group_classic *g, const struct classic_join *j, uint64_t now_ns,
                    struct classic_output *out)
{
    struct classic_member said = {.id = j->new_id, .instance_id = STR_NULL};
    struct member *m;

    if (g->promised_count == PROMISED_MAX)
        member_remove(g, list_entry(list_first(&g->promised), struct member, node));
    m = member_new(g, &said, true);
    extend(g, m, now_ns, j->session_timeout_ms);
    (void)answer(out, j->token, ERR_MEMBER_ID_REQUIRED);
}

static void admit(struct group_classic *g, const struct classic_join *j, struct str id,
                  uint64_t now_ns, struct classic_output *out)
{
    struct classic_member said = described(j, id);
    struct member *m;

    if (g->member_count == 0)
        set_text(&g->protocol_type, j->protocol_type);
    m = member_new(g, &said, false);
    m->is_new = true;
    if (g->leader == NULL)
        g->leader = m;
    g->joined_since = true;
    set_join(g, m, j->token);
    extend(g, m, now_ns, NEW_MEMBER_TIMEOUT_MS);
    rebalance(g, "a member joined", now_ns, out);
}

/* Its next request to join takes the place of one that still waits. */
static void take_join(struct group_classic *g, struct member *m, const struct classic_join *j,
                      struct classic_output *out)
{
    struct classic_member said = described(j, m->pub.id);

    said.client_id = m->pub.client_id;
    said.client_host = m->pub.client_host;
    said.instance_id = m->pub.instance_id;
    if (m->join != NULL)
        (void)answer(out, m->join, ERR_REBALANCE_IN_PROGRESS);
    leave_maps(g, m);
    describe(g, m, &said);
    enter_maps(g, m);
    set_join(g, m, j->token);
}

static void join_again(struct group_classic *g, struct member *m, const struct classic_join *j,
                       uint64_t now_ns, struct classic_output *out)
{
    bool same = says_the_same(m, j);

    /* It has missed the answer, or only wants to know: nothing has changed. A leader that joins
     * again has seen something that concerns the assignment. */
    if (same &&
        (g->state == CLASSIC_COMPLETING || (g->state == CLASSIC_STABLE && m != g->leader))) {
        answer_joined(g, m, j->token, out);
        return;
    }
    take_join(g, m, j, out);
    rebalance(g, same ? "the group leader rejoined" : "a member rejoined", now_ns, out);
}

/* A static member is back and has lost its id: it takes its own place. */
static void join_replacing(struct group_classic *g, struct member *m, const struct classic_join *j,
                           uint64_t now_ns, struct classic_output *out)
{
    struct classic_member said = described(j, j->new_id);
    enum classic_state state = g->state;
    bool same_vote = names_the_same(m, j);

    if (m->join != NULL)
        (void)answer(out, m->join, ERR_FENCED_INSTANCE_ID);
    if (m->sync != NULL)
        answer(out, m->sync, ERR_FENCED_INSTANCE_ID)->is_sync = true;
    m->sync = NULL;
    if (m->stored != 0)
        group_changes_remove(&g->gone, GROUP_RECORD_CLASSIC_MEMBER, m->pub.id);
    m->stored = 0;
    set_text(&m->replaced_id, m->pub.id);
    leave_maps(g, m);
    describe(g, m, &said);
    enter_maps(g, m);
    set_join(g, m, j->token);
    extend(g, m, now_ns, j->session_timeout_ms);
    m->is_new = false; /* its client is alive: it has come twice */

    if (state == CLASSIC_COMPLETING) {
        /* The leader may be assigning to the old id already. */
        prepare(g, "a static member rejoined while the group leader was assigning partitions",
                now_ns, out);
    } else if (state == CLASSIC_STABLE && (same_vote || str_eq(elect_protocol(g), g->protocol))) {
        /* It goes on where it was. It may lead, but must not assign: an old client is told that
         * another leads, a new one to skip it (KIP-814). */
        struct classic_answer *a = answer(out, m->join, ERR_NONE);

        a->member = &m->pub;
        a->skip_assignment = j->may_skip_assignment && m == g->leader;
        a->leader = m == g->leader && !j->may_skip_assignment ? m->replaced_id : g->leader->pub.id;
        set_join(g, m, NULL);
        out->store = true;
    } else {
        rebalance(g, "a static member rejoined with different protocols", now_ns, out);
    }
}

/* NULL: there is room. A static member that returns takes the place of its earlier self. */
static const char *size_refusal(const struct group_classic *g, const struct member *m,
                                const struct classic_join *j)
{
    struct classic_member said = described(j, j->member_id.len > 0 ? j->member_id : j->new_id);

    if (m == NULL && !str_is_null(j->instance_id))
        m = find_instance(g, j->instance_id);
    return group_texts_refusal(&g->texts, m != NULL ? m->size.said : 0, size_of(&said));
}

static bool is_full(const struct group_classic *g, const struct member *m)
{
    if (g->state == CLASSIC_EMPTY)
        return false;
    if (g->state == CLASSIC_PREPARING)
        return (m == NULL || m->join == NULL) && g->joined_count >= g->o.size_max;
    return (m == NULL || m->promised) && g->member_count >= g->o.size_max;
}

static void join_first(struct group_classic *g, const struct classic_join *j, uint64_t now_ns,
                       struct classic_output *out)
{
    struct member *m = str_is_null(j->instance_id) ? NULL : find_instance(g, j->instance_id);

    if (m != NULL)
        join_replacing(g, m, j, now_ns, out);
    else if (str_is_null(j->instance_id) && j->asks_for_id)
        promise(g, j, now_ns, out);
    else
        admit(g, j, j->new_id, now_ns, out);
}

void classic_on_join(struct group_classic *g, const struct classic_join *j, uint64_t now_ns,
                     struct classic_output *out)
{
    struct member *m = j->member_id.len > 0 ? find(g, j->member_id) : NULL;
    enum err e = ERR_NONE;

    out->refusal = size_refusal(g, m, j);
    if (out->refusal != NULL) {
        e = ERR_GROUP_MAX_SIZE_REACHED;
    } else if (is_full(g, m)) {
        out->refusal = "The group has as many members as group.max.size allows.";
        if (m != NULL) {
            drop_member(g, m, out);
            after_departures(g, "a member was removed because the group has reached group.max.size",
                             now_ns, out);
        }
        e = ERR_GROUP_MAX_SIZE_REACHED;
    } else if (!is_compatible(g, j)) {
        e = ERR_INCONSISTENT_GROUP_PROTOCOL;
    } else if (j->member_id.len <= 0) {
        join_first(g, j, now_ns, out);
    } else if (m != NULL && m->promised) {
        member_remove(g, m);
        admit(g, j, j->member_id, now_ns, out);
    } else {
        e = check_member(g, j->member_id, j->instance_id, &m);
        if (e == ERR_NONE)
            join_again(g, m, j, now_ns, out);
    }
    if (e != ERR_NONE)
        (void)answer(out, j->token, e);
}

/* ---- assigning ---- */

static void answer_assigned(struct member *m, void *token, struct classic_output *out)
{
    struct classic_answer *a = answer(out, token, ERR_NONE);

    a->is_sync = true;
    a->member = &m->pub;
}

/* What members had in the generation before is theirs until now: they may read it still, and no
 * other owner must be found for it when the group changes its protocol. */
static void take_assignments(struct group_classic *g, const struct classic_sync *s, uint64_t now_ns,
                             struct classic_output *out)
{
    list_for_each (n, &g->members)
        assign(list_entry(n, struct member, node), BYTES_NULL);
    for (int32_t i = 0; i < s->assignment_count; i++) {
        struct member *m = find(g, s->assignments[i].member_id);

        if (m != NULL && !m->promised)
            assign(m, s->assignments[i].assignment);
    }
    enter_state(g, CLASSIC_STABLE);
    out->store = true;
    list_for_each (n, &g->members) {
        struct member *m = list_entry(n, struct member, node);

        mark_changed(g, m);
        if (m->sync == NULL)
            continue;
        answer_assigned(m, m->sync, out);
        m->sync = NULL;
        extend(g, m, now_ns, m->pub.session_timeout_ms);
    }
}

static bool is_generation_of(const struct group_classic *g, const struct member *m,
                             int32_t generation)
{
    return generation == g->generation || (m->pub.epoch > 0 && generation == m->pub.epoch);
}

static enum err check_sync(const struct group_classic *g, const struct classic_sync *s,
                           struct member **m)
{
    enum err e = check_member(g, s->member_id, s->instance_id, m);

    if (e != ERR_NONE)
        return e;
    if (!is_generation_of(g, *m, s->generation))
        return ERR_ILLEGAL_GENERATION;
    /* A consumer group has told the member its own first protocol, which may not be the group's. */
    if (g->state == CLASSIC_PREPARING && (*m)->pub.epoch > 0)
        return ERR_REBALANCE_IN_PROGRESS;
    if ((!str_is_null(s->protocol_type) && !str_eq(s->protocol_type, g->protocol_type)) ||
        (!str_is_null(s->protocol) && !str_eq(s->protocol, g->protocol)))
        return ERR_INCONSISTENT_GROUP_PROTOCOL;
    return g->state == CLASSIC_PREPARING ? ERR_REBALANCE_IN_PROGRESS : ERR_NONE;
}

void classic_on_sync(struct group_classic *g, const struct classic_sync *s, uint64_t now_ns,
                     struct classic_output *out)
{
    struct member *m;
    enum err e = check_sync(g, s, &m);

    if (e != ERR_NONE) {
        answer(out, s->token, e)->is_sync = true;
        return;
    }
    m->awaits_sync = false;
    if (g->state == CLASSIC_STABLE) {
        answer_assigned(m, s->token, out);
        return;
    }
    if (m->sync != NULL)
        answer(out, m->sync, ERR_REBALANCE_IN_PROGRESS)->is_sync = true;
    m->sync = s->token;
    if (m == g->leader)
        take_assignments(g, s, now_ns, out);
}

/* ---- living and leaving ---- */

enum err classic_on_heartbeat(struct group_classic *g, struct str member_id, struct str instance_id,
                              int32_t generation, uint64_t now_ns)
{
    struct member *m;
    enum err e = check_member(g, member_id, instance_id, &m);

    if (e != ERR_NONE)
        return e;
    if (!is_generation_of(g, m, generation))
        return ERR_ILLEGAL_GENERATION;
    extend(g, m, now_ns, m->pub.session_timeout_ms);
    return g->state == CLASSIC_PREPARING ? ERR_REBALANCE_IN_PROGRESS : ERR_NONE;
}

enum err classic_on_leave(struct group_classic *g, struct str member_id, struct str instance_id,
                          struct classic_output *out)
{
    struct member *m = NULL;
    enum err e = ERR_NONE;

    if (member_id.len <= 0)
        m = str_is_null(instance_id) ? NULL : find_instance(g, instance_id);
    else if ((m = find(g, member_id)) == NULL || !m->promised)
        e = check_member(g, member_id, instance_id, &m);
    if (e == ERR_NONE && m == NULL)
        e = ERR_UNKNOWN_MEMBER_ID;
    if (e == ERR_NONE)
        drop_member(g, m, out);
    return e;
}

void classic_on_left(struct group_classic *g, uint64_t now_ns, struct classic_output *out)
{
    after_departures(g, "members have left", now_ns, out);
}

void classic_on_log_loss(struct group_classic *g, uint64_t now_ns, struct classic_output *out)
{
    if (g->state == CLASSIC_STABLE)
        rebalance(g, "a partition may have lost records that a member has read", now_ns, out);
}

enum err classic_on_commit(struct group_classic *g, struct str member_id, struct str instance_id,
                           int32_t generation, uint64_t now_ns)
{
    struct member *m;
    enum err e;

    /* An operator's, or of a consumer that assigns its partitions itself. */
    if (generation < 0 && g->state == CLASSIC_EMPTY)
        return ERR_NONE;
    if (generation < 0 && member_id.len <= 0 && str_is_null(instance_id))
        return ERR_UNKNOWN_MEMBER_ID;
    e = check_member(g, member_id, instance_id, &m);
    if (e != ERR_NONE)
        return e;
    if (!is_generation_of(g, m, generation))
        return ERR_ILLEGAL_GENERATION;
    if (g->state == CLASSIC_COMPLETING)
        return ERR_REBALANCE_IN_PROGRESS;
    extend(g, m, now_ns, m->pub.session_timeout_ms);
    return ERR_NONE;
}

/* ---- time ---- */

/* Whoever waits for others is alive, but for one that joins for the first time: its client may be
 * gone without a trace. */
static bool is_waiting(const struct member *m)
{
    return !m->is_new && (m->join != NULL || m->sync != NULL);
}

static void expire_members(struct group_classic *g, uint64_t now_ns, struct classic_output *out)
{
    for (struct heap_node *n; (n = heap_min(&g->deadlines)) != NULL && n->key <= now_ns;) {
        struct member *m = CONTAINER_OF(n, struct member, deadline);

        if (is_waiting(m))
            heap_remove(&g->deadlines, n); /* its session begins anew with the answer */
        else
            drop_member(g, m, out);
    }
}

/* Who has joined and does not ask for its assignment holds it for nobody. */
static void expire_syncs(struct group_classic *g, struct classic_output *out)
{
    g->sync_deadline_ns = NEVER;
    list_for_each_safe (n, &g->members) {
        struct member *m = list_entry(n, struct member, node);

        if (m->awaits_sync)
            drop_member(g, m, out);
    }
}

static void joining_is_due(struct group_classic *g, uint64_t now_ns, struct classic_output *out)
{
    if (is_first_rebalance(g) && g->joined_since && g->delay_left_ms > 0) {
        int64_t delay_ms = MIN((int64_t)g->o.initial_delay_ms, g->delay_left_ms);

        g->joined_since = false;
        g->delay_left_ms -= delay_ms;
        g->join_deadline_ns = after_ms(now_ns, delay_ms);
        return;
    }
    end_joining(g, now_ns, out);
}

static void find_next(struct group_classic *g)
{
    const struct heap_node *first = heap_min(&g->deadlines);

    g->next_ns = MIN(g->join_deadline_ns, g->sync_deadline_ns);
    if (first != NULL)
        wake_by(g, first->key);
}

void classic_on_time(struct group_classic *g, uint64_t now_ns, struct classic_output *out)
{
    if (now_ns < g->next_ns)
        return;
    expire_members(g, now_ns, out);
    if (g->sync_deadline_ns <= now_ns)
        expire_syncs(g, out);
    after_departures(g, "members timed out", now_ns, out);
    if (g->state == CLASSIC_PREPARING && g->join_deadline_ns <= now_ns)
        joining_is_due(g, now_ns, out);
    find_next(g);
}

uint64_t classic_next_ns(const struct group_classic *g)
{
    return g->next_ns;
}

/* ---- what others may know ---- */

enum classic_state classic_group_state(const struct group_classic *g)
{
    return g->state;
}

int64_t classic_state_ms(const struct group_classic *g)
{
    return g->state_ms;
}

int32_t classic_generation(const struct group_classic *g)
{
    return g->generation;
}

struct str classic_protocol_type(const struct group_classic *g)
{
    return g->protocol_type;
}

struct str classic_protocol_name(const struct group_classic *g)
{
    return g->protocol;
}

int32_t classic_member_count(const struct group_classic *g)
{
    return g->member_count;
}

const struct classic_member *classic_member_next(const struct group_classic *g,
                                                 const struct classic_member *after)
{
    const struct list_node *n = after != NULL ? member_of(after)->node.next : g->members.head.next;

    return n != &g->members.head ? &list_entry(n, const struct member, node)->pub : NULL;
}

const struct classic_protocol *classic_protocol_of(const struct group_classic *g,
                                                   const struct classic_member *m)
{
    static const struct classic_protocol none;

    for (int32_t i = 0; i < m->protocol_count; i++) {
        if (str_eq(m->protocols[i].name, g->protocol))
            return &m->protocols[i];
    }
    return &none;
}

size_t classic_assignment_bytes(const struct group_classic *g)
{
    size_t bytes = 0;

    list_for_each (n, &g->members)
        bytes += (size_t)list_entry(n, struct member, node)->pub.assignment.len;
    return bytes;
}

struct group_texts *classic_texts(struct group_classic *g)
{
    return &g->texts;
}

/* For all who ask until somebody says something else: there may be thousands of members, of topics
 * and of questions. */
static void learn_topics(struct group_classic *g)
{
    const struct topic_list *before = NULL;
    struct str name;

    g->topics_known = true;
    g->reads_all = false;
    list_for_each (n, &g->members) {
        const struct topic_list *l =
            classic_protocol_of(g, &list_entry(n, struct member, node)->pub)->topics;

        if (l == NULL) {
            g->reads_all = true;
            break;
        }
        for (int32_t at = 0; l != before && topic_list_next(l, &at, &name);) {
            if (hmap_find_text(&g->topics, name) == NULL)
                hmap_insert_text(&g->topics, xcalloc(1, sizeof(struct text_node)), name);
        }
        before = l;
    }
}

bool classic_may_subscribe(struct group_classic *g, struct str topic)
{
    if (g->member_count == 0)
        return false;
    if (!str_eq_lit(g->protocol_type, CONSUMER_PROTOCOL) || str_is_null(g->protocol))
        return true;
    if (!g->topics_known)
        learn_topics(g);
    return g->reads_all || hmap_find_text(&g->topics, topic) != NULL;
}

bool classic_is_idle(const struct group_classic *g)
{
    return g->member_count == 0 && g->promised_count == 0;
}

/* ---- as it is stored ---- */

static ProtobufCBinaryData view(const void *ptr, int32_t len)
{
    return (ProtobufCBinaryData){.len = (size_t)MAX(len, 0), .data = (uint8_t *)(uintptr_t)ptr};
}

static ProtobufCBinaryData view_str(struct str s)
{
    return view(s.ptr, s.len);
}

static void store_member(struct group_classic *g, struct member *m, struct group_changes *c)
{
    const struct classic_member *pub = &m->pub;
    MetaClassicMember r = META_CLASSIC_MEMBER__INIT;

    r.instance_id = view_str(pub->instance_id);
    r.client_id = view_str(pub->client_id);
    r.client_host = view_str(pub->client_host);
    r.session_timeout_ms = pub->session_timeout_ms;
    r.rebalance_timeout_ms = pub->rebalance_timeout_ms;
    r.n_protocols = (size_t)pub->protocol_count;
    r.protocols = protocols_store(&g->texts, pub->protocols, pub->protocol_count, c);
    r.assignment = view(pub->assignment.ptr, pub->assignment.len);
    r.epoch = pub->epoch;
    group_changes_put(c, GROUP_RECORD_CLASSIC_MEMBER, pub->id, &r.base, &m->stored);
    free(r.protocols);
}

void classic_store(struct group_classic *g, int64_t now_ms, struct group_changes *c)
{
    MetaClassicGroup r = META_CLASSIC_GROUP__INIT;

    if (g->stored_generation != g->generation || g->member_count == 0)
        g->state_ms = now_ms;
    g->stored_generation = g->generation;
    r.generation = g->generation;
    r.state = (int32_t)g->state;
    r.protocol_type = view_str(g->protocol_type);
    r.protocol = view_str(g->protocol);
    r.leader = g->leader != NULL ? view_str(g->leader->pub.id) : view(NULL, 0);
    r.state_ms = g->state_ms;
    group_changes_put(c, GROUP_RECORD_CLASSIC, STR_EMPTY, &r.base, &g->stored);
    for (struct list_node *n; (n = list_pop_front(&g->changed)) != NULL;)
        store_member(g, list_entry(n, struct member, changed), c);
    group_changes_move_removed(c, &g->gone);
    group_changes_move_removed(c, &g->texts.gone);
}

static struct bytes classic_key(void)
{
    static const uint8_t key = GROUP_RECORD_CLASSIC;

    return (struct bytes){&key, 1};
}

static struct str text_of(const ProtobufCBinaryData *b)
{
    return (struct str){(const char *)b->data, (int32_t)b->len};
}

static bool load_member(struct group_classic *g, const struct group_image *stored, struct str id,
                        const MetaClassicMember *r, uint64_t now_ns)
{
    const struct classic_protocol *protocols =
        protocols_load(&g->texts, stored, r->protocols, (int32_t)r->n_protocols);
    struct classic_member said = {
        .id = id,
        .instance_id = r->instance_id.len > 0 ? text_of(&r->instance_id) : STR_NULL,
        .client_id = text_of(&r->client_id),
        .client_host = text_of(&r->client_host),
        .session_timeout_ms = r->session_timeout_ms,
        .rebalance_timeout_ms = r->rebalance_timeout_ms,
        .protocols = protocols,
        .protocol_count = (int32_t)r->n_protocols,
    };
    struct member *m;

    if (protocols == NULL)
        return false;
    m = member_new(g, &said, false);
    m->pub.epoch = r->epoch;
    m->awaits_sync = g->state == CLASSIC_COMPLETING;
    assign(m, (struct bytes){r->assignment.data, (int32_t)r->assignment.len});
    extend(g, m, now_ns, said.session_timeout_ms);
    protocols_free(&g->texts, protocols, said.protocol_count);
    return true;
}

static bool load_members(struct group_classic *g, const struct group_image *stored, uint64_t now_ns)
{
    struct bytes key = BYTES_NULL, value;
    bool ok = true;

    while (ok && group_image_record_next(stored, key, &key, &value)) {
        MetaClassicMember *r;

        if (key.len < 2 || key.ptr[0] != GROUP_RECORD_CLASSIC_MEMBER)
            continue;
        r = meta_classic_member__unpack(NULL, (size_t)value.len, value.ptr);
        if (r == NULL)
            return false;
        ok =
            load_member(g, stored, (struct str){(const char *)key.ptr + 1, key.len - 1}, r, now_ns);
        meta_classic_member__free_unpacked(r, NULL);
    }
    return ok;
}

struct group_classic *classic_new(const struct classic_options *o)
{
    struct group_classic *g = xcalloc(1, sizeof *g);

    g->o = *o;
    g->protocol_type = g->protocol = STR_NULL;
    g->join_deadline_ns = g->sync_deadline_ns = g->next_ns = NEVER;
    protocol_choice_init(&g->choice, o->seed);
    list_init(&g->members);
    list_init(&g->promised);
    list_init(&g->changed);
    heap_init(&g->deadlines);
    hmap_init(&g->ids, o->seed);
    hmap_init(&g->instances, o->seed);
    hmap_init(&g->topics, o->seed);
    group_changes_init(&g->gone);
    group_texts_init(&g->texts, o->wide, o->seed);
    return g;
}

enum err classic_load(const struct classic_options *o, const struct group_image *stored,
                      uint64_t now_ns, struct group_classic **out)
{
    struct bytes value = group_image_record(stored, classic_key());
    struct group_classic *g = classic_new(o);
    MetaClassicGroup *r;
    struct member *leader;

    *out = g;
    if (value.len < 0) /* offsets alone */
        return ERR_NONE;
    r = meta_classic_group__unpack(NULL, (size_t)value.len, value.ptr);
    if (r == NULL || r->state < CLASSIC_EMPTY || r->state > CLASSIC_STABLE)
        goto fail;
    g->generation = g->stored_generation = r->generation;
    g->state = (enum classic_state)r->state;
    g->state_ms = r->state_ms;
    set_text(&g->protocol_type, r->protocol_type.len > 0 ? text_of(&r->protocol_type) : STR_NULL);
    set_text(&g->protocol, r->protocol.len > 0 ? text_of(&r->protocol) : STR_NULL);
    if (!load_members(g, stored, now_ns))
        goto fail;
    leader = find(g, text_of(&r->leader));
    g->leader = leader != NULL ? leader : first_member(g);
    if (g->state == CLASSIC_EMPTY && g->member_count > 0)
        goto fail;
    if (g->member_count == 0)
        g->state = CLASSIC_EMPTY;
    if (g->member_count > o->size_max) /* it is lower now: those stay who join first */
        g->state = CLASSIC_PREPARING;
    g->before = g->state == CLASSIC_PREPARING ? CLASSIC_STABLE : g->state;
    if (g->state == CLASSIC_COMPLETING)
        g->sync_deadline_ns = after_ms(now_ns, rebalance_timeout_ms(g));
    if (g->state == CLASSIC_PREPARING)
        g->join_deadline_ns = after_ms(now_ns, rebalance_timeout_ms(g));
    wake_by(g, MIN(g->sync_deadline_ns, g->join_deadline_ns));
    meta_classic_group__free_unpacked(r, NULL);
    return ERR_NONE;

fail:
    if (r != NULL)
        meta_classic_group__free_unpacked(r, NULL);
    classic_free(g);
    *out = NULL;
    return ERR_CORRUPT;
}

bool classic_stored_protocol_type(const struct group_image *stored, struct arena *a,
                                  struct str *out)
{
    struct bytes value = group_image_record(stored, classic_key());
    MetaClassicGroup *r =
        value.len < 0 ? NULL : meta_classic_group__unpack(NULL, (size_t)value.len, value.ptr);
    bool ok = true;

    *out = STR_NULL;
    if (r != NULL && r->protocol_type.len > 0)
        ok = arena_str(a, text_of(&r->protocol_type), out);
    if (r != NULL)
        meta_classic_group__free_unpacked(r, NULL);
    return ok;
}

/* ---- the other protocol (KIP-848, migration) ---- */

void classic_dismiss(struct group_classic *g, struct classic_output *out)
{
    list_for_each (n, &g->members) {
        struct member *m = list_entry(n, struct member, node);

        if (m->join != NULL)
            (void)answer(out, m->join, ERR_REBALANCE_IN_PROGRESS);
        if (m->sync != NULL)
            answer(out, m->sync, ERR_REBALANCE_IN_PROGRESS)->is_sync = true;
        set_join(g, m, NULL);
        m->sync = NULL;
    }
}

struct group_classic *classic_resume(const struct classic_options *o, int32_t generation,
                                     const struct classic_member *members, int32_t count,
                                     bool is_assigned, uint64_t now_ns, struct classic_output *out)
{
    struct group_classic *g = classic_new(o);

    g->generation = generation;
    g->state = CLASSIC_STABLE;
    set_text(&g->protocol_type, STR_LIT(CONSUMER_PROTOCOL));
    for (int32_t i = 0; i < count; i++) {
        struct member *m = member_new(g, &members[i], false);

        assign(m, members[i].assignment);
        m->pub.epoch = members[i].epoch;
        is_assigned =
            is_assigned && str_eq(members[i].protocols[0].name, members[0].protocols[0].name);
        extend(g, m, now_ns, m->pub.session_timeout_ms);
    }
    g->leader = first_member(g);
    set_text(&g->protocol, elect_protocol(g));
    out->store = true;
    if (!is_assigned)
        prepare(g, "its last member of the consumer protocol has left", now_ns, out);
    return g;
}

/* Nobody may wait for an answer any more. */
void classic_free(struct group_classic *g)
{
    struct list_node *n;

    while ((n = list_pop_front(&g->members)) != NULL)
        member_free(g, list_entry(n, struct member, node));
    while ((n = list_pop_front(&g->promised)) != NULL)
        member_free(g, list_entry(n, struct member, node));
    heap_deinit(&g->deadlines);
    protocol_choice_deinit(&g->choice);
    forget_topics(g);
    hmap_deinit(&g->topics);
    set_text(&g->protocol_type, STR_NULL);
    set_text(&g->protocol, STR_NULL);
    hmap_deinit(&g->ids);
    hmap_deinit(&g->instances);
    group_changes_deinit(&g->gone);
    group_texts_deinit(&g->texts);
    free(g);
}
