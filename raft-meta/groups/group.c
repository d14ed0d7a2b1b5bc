#include "raft-meta/groups/group.h"

#include "meta_group.pb-c.h"
#include "raft-meta/groups/consumer_protocol.h"

static bool has_record(const struct group_image *stored, enum group_record_kind kind)
{
    uint8_t key = (uint8_t)kind;

    return stored != NULL && group_image_record(stored, (struct bytes){&key, 1}).len >= 0;
}

bool group_stored_is_consumer(const struct group_image *stored)
{
    return has_record(stored, GROUP_RECORD_CONSUMER);
}

bool group_stored_protocol_type(const struct group_image *stored, struct arena *a, struct str *out)
{
    if (!group_stored_is_consumer(stored))
        return classic_stored_protocol_type(stored, a, out);
    *out = STR_LIT(CONSUMER_PROTOCOL);
    return true;
}

static bool read_classic(struct bytes value, struct group_summary *out)
{
    MetaClassicGroup *r = meta_classic_group__unpack(NULL, (size_t)value.len, value.ptr);

    if (r == NULL)
        return false;
    *out = (struct group_summary){r->generation, r->state_ms};
    meta_classic_group__free_unpacked(r, NULL);
    return true;
}

static bool read_consumer(struct bytes value, struct group_summary *out)
{
    MetaConsumerGroup *r = meta_consumer_group__unpack(NULL, (size_t)value.len, value.ptr);

    if (r == NULL)
        return false;
    *out = (struct group_summary){r->epoch, r->state_ms};
    meta_consumer_group__free_unpacked(r, NULL);
    return true;
}

bool group_stored_summary(const struct group_image *stored, struct group_summary *out)
{
    uint8_t classic = GROUP_RECORD_CLASSIC, consumer = GROUP_RECORD_CONSUMER;
    struct bytes value = group_image_record(stored, (struct bytes){&consumer, 1});

    if (value.len >= 0)
        return read_consumer(value, out);
    value = group_image_record(stored, (struct bytes){&classic, 1});
    return value.len >= 0 && read_classic(value, out);
}

enum err group_stored_check_member(const struct group_image *stored, struct str member_id,
                                   int32_t epoch)
{
    struct group_changes key;
    struct bytes value;
    MetaConsumerMember *r;
    enum err e = ERR_NONE;

    if (!group_stored_is_consumer(stored))
        return ERR_NONE;
    group_changes_init(&key);
    group_changes_remove(&key, GROUP_RECORD_CONSUMER_MEMBER, member_id);
    value = group_image_record(
        stored, (struct bytes){key.change.removed[0].data, (int32_t)key.change.removed[0].len});
    r = value.len >= 0 ? meta_consumer_member__unpack(NULL, (size_t)value.len, value.ptr) : NULL;
    group_changes_deinit(&key);
    if (r == NULL)
        return ERR_UNKNOWN_MEMBER_ID;
    if (r->epoch != epoch)
        e = r->classic_session_ms > 0 ? ERR_ILLEGAL_GENERATION : ERR_STALE_MEMBER_EPOCH;
    meta_consumer_member__free_unpacked(r, NULL);
    return e;
}

int32_t group_stored_member_count(const struct group_image *stored)
{
    struct bytes key = BYTES_NULL, value;
    int32_t n = 0;

    while (group_image_record_next(stored, key, &key, &value))
        n += key.len > 0 && (key.ptr[0] == GROUP_RECORD_CLASSIC_MEMBER ||
                             key.ptr[0] == GROUP_RECORD_CONSUMER_MEMBER);
    return n;
}

enum err group_init(struct group *g, const struct group_options *o,
                    const struct group_image *stored, uint64_t now_ns)
{
    *g = (struct group){.o = *o, .is_new = true};
    if (group_stored_is_consumer(stored))
        return consumer_load(&o->consumer, stored, now_ns, &g->consumer);
    if (stored != NULL)
        return classic_load(&o->classic, stored, now_ns, &g->classic);
    g->classic = classic_new(&o->classic);
    return ERR_NONE;
}

void group_deinit(struct group *g)
{
    if (g->classic != NULL)
        classic_free(g->classic);
    if (g->consumer != NULL)
        consumer_free(g->consumer);
    g->classic = NULL;
    g->consumer = NULL;
}

static struct group_texts *texts_of(const struct group *g)
{
    return g->consumer != NULL ? consumer_texts(g->consumer) : classic_texts(g->classic);
}

void group_widen(struct group *g)
{
    g->o.classic.wide = g->o.consumer.wide = texts_of(g)->wide = true;
}

size_t group_said_bytes(const struct group *g)
{
    return texts_of(g)->said_bytes;
}

static void replace(struct group *g, struct group_classic *classic, struct group_consumer *consumer)
{
    group_deinit(g);
    g->classic = classic;
    g->consumer = consumer;
    g->is_new = true;
}

void group_for_classic(struct group *g)
{
    if (g->classic == NULL && consumer_member_count(g->consumer) == 0)
        replace(g, classic_new(&g->o.classic), NULL);
}

static bool may_become_consumer(const struct group *g)
{
    return g->o.may_upgrade && str_eq_lit(classic_protocol_type(g->classic), CONSUMER_PROTOCOL) &&
           classic_member_count(g->classic) <= g->o.consumer.size_max;
}

/* What the group would be in the consumer protocol; it stays as it is. NULL: it cannot change. */
static struct group_consumer *as_consumer(const struct group *g, const struct image *i,
                                          uint64_t now_ns)
{
    struct group_consumer *c;

    if (classic_member_count(g->classic) == 0)
        return consumer_new(&g->o.consumer);
    if (!may_become_consumer(g) ||
        consumer_from_classic(&g->o.consumer, g->classic, i, now_ns, &c) != ERR_NONE)
        return NULL;
    return c;
}

enum err group_on_consumer_heartbeat(struct group *g, const struct consumer_heartbeat *h,
                                     const struct image *i, uint64_t now_ns,
                                     struct classic_output *out, struct consumer_answer *answer)
{
    struct group_consumer *c = g->consumer;
    enum err e;

    if (c == NULL && h->epoch == CONSUMER_EPOCH_JOIN)
        c = as_consumer(g, i, now_ns);
    if (c == NULL) {
        *answer = (struct consumer_answer){.member = NULL};
        errmsg_set(&answer->why, "The group is not a consumer group%s.",
                   h->epoch == CONSUMER_EPOCH_JOIN && may_become_consumer(g)
                       ? ", and cannot become one: its assignor puts user data into the "
                         "assignments, or a member's subscription or assignment cannot be decoded"
                       : "");
        return ERR_GROUP_ID_NOT_FOUND;
    }
    e = consumer_on_heartbeat(c, h, i, now_ns, answer);
    if (c == g->consumer)
        return e;
    if (e != ERR_NONE) { /* nobody stops for one who is refused */
        consumer_free(c);
        return e;
    }
    classic_dismiss(g->classic, out);
    replace(g, NULL, c);
    return ERR_NONE;
}

bool group_settle(struct group *g, const struct image *i, uint64_t now_ns,
                  struct classic_output *out)
{
    if (g->consumer == NULL || !g->o.may_downgrade || !consumer_is_left_to_classic(g->consumer) ||
        consumer_member_count(g->consumer) > g->o.classic.size_max)
        return false;
    replace(g, consumer_to_classic(g->consumer, &g->o.classic, i, now_ns, out), NULL);
    return true;
}

bool group_on_time(struct group *g, uint64_t now_ns, struct classic_output *out)
{
    if (g->consumer != NULL)
        return consumer_on_time(g->consumer, now_ns);
    classic_on_time(g->classic, now_ns, out);
    return out->store;
}

uint64_t group_next_ns(const struct group *g)
{
    return g->consumer != NULL ? consumer_next_ns(g->consumer) : classic_next_ns(g->classic);
}

void group_store(struct group *g, int64_t now_ms, struct group_changes *c)
{
    if (g->consumer != NULL)
        consumer_store(g->consumer, now_ms, c);
    else
        classic_store(g->classic, now_ms, c);
    c->change.anew = g->is_new;
    g->is_new = false;
}

struct str group_type_name(const struct group *g)
{
    return g->consumer != NULL ? STR_LIT("consumer") : STR_LIT("classic");
}

struct str group_state_name(const struct group *g)
{
    return g->consumer != NULL ? consumer_state_name(consumer_group_state(g->consumer))
                               : classic_state_name(classic_group_state(g->classic));
}

bool group_is_settled(const struct group *g)
{
    if (g->consumer != NULL)
        return consumer_group_state(g->consumer) == CONSUMER_STABLE ||
               consumer_group_state(g->consumer) == CONSUMER_EMPTY;
    return classic_group_state(g->classic) == CLASSIC_STABLE ||
           classic_group_state(g->classic) == CLASSIC_EMPTY;
}

struct str group_protocol_type(const struct group *g)
{
    return g->consumer != NULL ? STR_LIT("consumer") : classic_protocol_type(g->classic);
}

int32_t group_member_count(const struct group *g)
{
    return g->consumer != NULL ? consumer_member_count(g->consumer)
                               : classic_member_count(g->classic);
}

bool group_is_idle(const struct group *g)
{
    return g->consumer != NULL ? consumer_member_count(g->consumer) == 0
                               : classic_is_idle(g->classic);
}

bool group_may_subscribe(const struct group *g, struct str topic)
{
    return g->consumer != NULL ? consumer_subscribes(g->consumer, topic)
                               : classic_may_subscribe(g->classic, topic);
}

enum err group_on_commit(struct group *g, struct str member_id, struct str instance_id,
                         int32_t generation, uint64_t now_ns)
{
    if (g->consumer != NULL)
        return consumer_check_member(g->consumer, member_id, instance_id, generation);
    return classic_on_commit(g->classic, member_id, instance_id, generation, now_ns);
}
