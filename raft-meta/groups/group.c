#include "raft-meta/groups/group.h"

#include "meta_group.pb-c.h"
#include "raft-meta/groups/consumer_protocol.h"
#include "raft-meta/image/share_table.h"

bool group_stored_protocol_type(const struct group_image *stored, struct arena *a, struct str *out)
{
    switch (group_stored_kind(stored)) {
    case GROUP_CLASSIC:
        return classic_stored_protocol_type(stored, a, out);
    case GROUP_CONSUMER:
        *out = STR_LIT(CONSUMER_PROTOCOL);
        return true;
    case GROUP_SHARE:
        *out = STR_LIT(SHARE_PROTOCOL_TYPE);
        return true;
    case GROUP_STREAMS:
        *out = STR_LIT(STREAMS_PROTOCOL_TYPE);
        return true;
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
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

static bool read_share(struct bytes value, struct group_summary *out)
{
    MetaShareGroup *r = meta_share_group__unpack(NULL, (size_t)value.len, value.ptr);

    if (r == NULL)
        return false;
    *out = (struct group_summary){r->epoch, r->state_ms};
    meta_share_group__free_unpacked(r, NULL);
    return true;
}

static struct bytes own_record(const struct group_image *stored, uint8_t key)
{
    return group_image_record(stored, (struct bytes){&key, 1});
}

bool group_stored_summary(const struct group_image *stored, struct group_summary *out)
{
    struct bytes classic = own_record(stored, GROUP_RECORD_CLASSIC);

    switch (group_stored_kind(stored)) {
    case GROUP_CLASSIC:
        return classic.len >= 0 && read_classic(classic, out);
    case GROUP_CONSUMER:
    case GROUP_STREAMS:
        return read_consumer(own_record(stored, GROUP_RECORD_CONSUMER), out);
    case GROUP_SHARE:
        return read_share(own_record(stored, GROUP_RECORD_SHARE), out);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

enum err group_stored_check_member(const struct group_image *stored, struct str member_id,
                                   int32_t epoch)
{
    struct group_changes key;
    struct bytes value;
    MetaConsumerMember *r;
    enum err e = ERR_NONE;

    switch (group_stored_kind(stored)) {
    case GROUP_CLASSIC:
    case GROUP_SHARE: /* as in Kafka, OffsetFetch finds no offsets, and that is no error */
        return ERR_NONE;
    case GROUP_CONSUMER:
    case GROUP_STREAMS:
        break;
    }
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
                             key.ptr[0] == GROUP_RECORD_CONSUMER_MEMBER ||
                             key.ptr[0] == GROUP_RECORD_SHARE_MEMBER);
    return n;
}

bool group_stored_is_not_ready(const struct group_image *stored)
{
    return group_stored_kind(stored) == GROUP_STREAMS && !group_streams_stored_is_ready(stored) &&
           group_stored_member_count(stored) > 0;
}

enum err group_init(struct group *g, const struct group_options *o,
                    const struct group_image *stored, uint64_t now_ns)
{
    *g = (struct group){.o = *o, .kind = group_stored_kind(stored), .is_new = true};
    if (stored == NULL) {
        g->classic = classic_new(&o->classic);
        return ERR_NONE;
    }
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_load(&o->classic, stored, now_ns, &g->classic);
    case GROUP_CONSUMER:
        return consumer_load(&o->consumer, stored, now_ns, &g->consumer);
    case GROUP_SHARE:
        return group_share_load(&o->share, stored, now_ns, &g->share);
    case GROUP_STREAMS:
        return group_streams_load(&o->streams, stored, now_ns, &g->streams);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

void group_deinit(struct group *g)
{
    if (g->classic != NULL)
        classic_free(g->classic);
    if (g->consumer != NULL)
        consumer_free(g->consumer);
    if (g->share != NULL)
        group_share_free(g->share);
    if (g->streams != NULL)
        group_streams_free(g->streams);
    g->streams = NULL;
    g->classic = NULL;
    g->consumer = NULL;
    g->share = NULL;
}

static struct group_texts *texts_of(const struct group *g)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_texts(g->classic);
    case GROUP_CONSUMER:
        return consumer_texts(g->consumer);
    case GROUP_SHARE:
        return group_share_texts(g->share);
    case GROUP_STREAMS:
        return consumer_texts(group_streams_members(g->streams));
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

void group_widen(struct group *g)
{
    g->o.classic.wide = g->o.consumer.wide = texts_of(g)->wide = true;
}

size_t group_said_bytes(const struct group *g)
{
    return texts_of(g)->said_bytes;
}

/* `with` has a kind and its core. */
static void replace(struct group *g, struct group with)
{
    group_deinit(g);
    with.o = g->o;
    with.is_new = true;
    *g = with;
}

void group_for_classic(struct group *g)
{
    if ((g->kind == GROUP_CONSUMER || g->kind == GROUP_STREAMS) && group_member_count(g) == 0)
        replace(g, (struct group){.kind = GROUP_CLASSIC, .classic = classic_new(&g->o.classic)});
}

bool group_admits_classic(const struct group *g, struct str member_id)
{
    if (g->kind != GROUP_CONSUMER)
        return g->kind == GROUP_CLASSIC;

    const struct consumer_member *m = consumer_member_by_id(g->consumer, member_id);

    return g->o.may_upgrade || g->o.may_downgrade || (m != NULL && m->classic_session_ms > 0);
}

/* Makes what the classic group would be in the consumer protocol, and leaves it as it is. Returns
 * NULL, or why it cannot change, as Kafka's error message ends. */
static const char *as_consumer(const struct group *g, const struct image *i, uint64_t now_ns,
                               struct group_consumer **out)
{
    if (classic_member_count(g->classic) == 0) {
        *out = consumer_new(&g->o.consumer);
        return NULL;
    }
    if (!g->o.may_upgrade)
        return "online upgrade is disabled";
    if (!str_eq_lit(classic_protocol_type(g->classic), CONSUMER_PROTOCOL))
        return "the group does not use the consumer embedded protocol";
    if (classic_member_count(g->classic) > g->o.consumer.size_max)
        return "the group size exceeds the consumer group maximum size";

    enum err e = consumer_from_classic(&g->o.consumer, g->classic, i, now_ns, out);

    if (e == ERR_UNSUPPORTED_ASSIGNOR)
        return "an unsupported custom assignor is in use. Please refer to the documentation or "
               "switch to a default assignor before re-attempting the upgrade";
    return e != ERR_NONE ? "the embedded consumer protocol is malformed" : NULL;
}

enum err group_unknown_error(const struct image *i)
{
    return image_is_recently_recovered(i) ? ERR_UNKNOWN_MEMBER_ID : ERR_GROUP_ID_NOT_FOUND;
}

/* For a heartbeat of another protocol than the group's. */
static enum err other_kind_error(const struct group *g, const struct image *i)
{
    return g->kind == GROUP_CLASSIC && group_member_count(g) == 0 ? group_unknown_error(i)
                                                                  : ERR_GROUP_ID_NOT_FOUND;
}

enum err group_on_consumer_heartbeat(struct group *g, const struct consumer_heartbeat *h,
                                     const struct image *i, uint64_t now_ns,
                                     struct classic_output *out, struct consumer_answer *answer)
{
    struct group_consumer *c = g->consumer;
    const char *obstacle = NULL;
    enum err e;

    if (g->kind == GROUP_CLASSIC && h->epoch == CONSUMER_EPOCH_JOIN)
        obstacle = as_consumer(g, i, now_ns, &c);
    if (c == NULL) {
        *answer = (struct consumer_answer){.member = NULL};
        if (obstacle != NULL)
            errmsg_set(&answer->why,
                       "Cannot upgrade classic group %.*s to consumer group because %s.",
                       STR_ARG(h->group_id), obstacle);
        return other_kind_error(g, i);
    }
    e = consumer_on_heartbeat(c, h, i, now_ns, answer);
    if (c == g->consumer)
        return e;
    if (e != ERR_NONE) { /* nobody stops for one who is refused */
        consumer_free(c);
        return e;
    }
    classic_dismiss(g->classic, out);
    replace(g, (struct group){.kind = GROUP_CONSUMER, .consumer = c});
    return ERR_NONE;
}

enum err group_on_share_heartbeat(struct group *g, bool exists,
                                  const struct group_share_heartbeat *h, const struct image *i,
                                  uint64_t now_ns, struct group_share_result *out)
{
    if (g->kind == GROUP_SHARE) {
        group_share_configure(g->share, &g->o.share);
        return group_share_on_heartbeat(g->share, h, i, now_ns, out);
    }
    if (exists || h->epoch != SHARE_GROUP_EPOCH_JOIN) {
        *out = (struct group_share_result){.member = NULL};
        return exists ? ERR_GROUP_ID_NOT_FOUND : group_unknown_error(i);
    }

    struct group_share *share = group_share_new(&g->o.share);
    enum err e = group_share_on_heartbeat(share, h, i, now_ns, out);

    if (e == ERR_NONE)
        replace(g, (struct group){.kind = GROUP_SHARE, .share = share});
    else
        group_share_free(share);
    return e;
}

enum err group_on_streams_heartbeat(struct group *g, const struct group_streams_heartbeat *h,
                                    const struct image *i, uint64_t now_ns,
                                    struct classic_output *out, struct group_streams_result *result)
{
    if (g->kind == GROUP_STREAMS) {
        group_streams_configure(g->streams, &g->o.streams);
        return group_streams_on_heartbeat(g->streams, h, i, now_ns, result);
    }
    if (g->kind != GROUP_CLASSIC || group_member_count(g) > 0 || h->topology == NULL) {
        *result = (struct group_streams_result){.member = NULL};
        return other_kind_error(g, i);
    }

    struct group_streams *streams = group_streams_new(&g->o.streams, h->topology);
    enum err e = group_streams_on_heartbeat(streams, h, i, now_ns, result);

    if (e != ERR_NONE) {
        group_streams_free(streams);
        return e;
    }
    classic_dismiss(g->classic, out);
    replace(g, (struct group){.kind = GROUP_STREAMS, .streams = streams});
    return ERR_NONE;
}

bool group_settle(struct group *g, const struct image *i, uint64_t now_ns,
                  struct classic_output *out)
{
    if (g->consumer == NULL || !g->o.may_downgrade || !consumer_is_left_to_classic(g->consumer) ||
        consumer_member_count(g->consumer) > g->o.classic.size_max)
        return false;

    struct group_classic *classic = consumer_to_classic(g->consumer, &g->o.classic, i, now_ns, out);

    replace(g, (struct group){.kind = GROUP_CLASSIC, .classic = classic});
    return true;
}

bool group_on_time(struct group *g, uint64_t now_ns, struct classic_output *out)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        classic_on_time(g->classic, now_ns, out);
        return out->store;
    case GROUP_CONSUMER:
        return consumer_on_time(g->consumer, now_ns);
    case GROUP_SHARE:
        return group_share_on_time(g->share, now_ns);
    case GROUP_STREAMS:
        return group_streams_on_time(g->streams, now_ns);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

void group_on_log_loss(struct group *g, uint64_t now_ns, struct classic_output *out)
{
    if (g->kind == GROUP_CLASSIC)
        classic_on_log_loss(g->classic, now_ns, out);
    else if (g->kind == GROUP_CONSUMER && consumer_on_log_loss(g->consumer))
        out->store = true;
}

uint64_t group_next_ns(const struct group *g)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_next_ns(g->classic);
    case GROUP_CONSUMER:
        return consumer_next_ns(g->consumer);
    case GROUP_SHARE:
        return group_share_next_ns(g->share);
    case GROUP_STREAMS:
        return consumer_next_ns(group_streams_members(g->streams));
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

void group_store(struct group *g, int64_t now_ms, struct group_changes *c)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        classic_store(g->classic, now_ms, c);
        break;
    case GROUP_CONSUMER:
        consumer_store(g->consumer, now_ms, c);
        break;
    case GROUP_SHARE:
        group_share_store(g->share, now_ms, c);
        break;
    case GROUP_STREAMS:
        group_streams_store(g->streams, now_ms, c);
        break;
    }
    c->change.anew = g->is_new;
    g->is_new = false;
}

struct str group_type_name(const struct group *g)
{
    return group_kind_name(g->kind);
}

struct str group_state_name(const struct group *g)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_state_name(classic_group_state(g->classic));
    case GROUP_CONSUMER:
        return consumer_state_name(consumer_group_state(g->consumer));
    case GROUP_SHARE:
        return group_share_member_count(g->share) > 0 ? STR_LIT("Stable") : STR_LIT("Empty");
    case GROUP_STREAMS:
        return group_streams_state_name(g->streams);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

static bool are_settled(const struct group_consumer *members)
{
    return consumer_group_state(members) == CONSUMER_STABLE ||
           consumer_group_state(members) == CONSUMER_EMPTY;
}

bool group_is_settled(const struct group *g)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_group_state(g->classic) == CLASSIC_STABLE ||
               classic_group_state(g->classic) == CLASSIC_EMPTY;
    case GROUP_CONSUMER:
        return are_settled(g->consumer);
    case GROUP_STREAMS:
        return are_settled(group_streams_members(g->streams));
    case GROUP_SHARE:
        return true;
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

struct str group_protocol_type(const struct group *g)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_protocol_type(g->classic);
    case GROUP_CONSUMER:
        return STR_LIT(CONSUMER_PROTOCOL);
    case GROUP_SHARE:
        return STR_LIT(SHARE_PROTOCOL_TYPE);
    case GROUP_STREAMS:
        return STR_LIT(STREAMS_PROTOCOL_TYPE);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

int32_t group_member_count(const struct group *g)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_member_count(g->classic);
    case GROUP_CONSUMER:
        return consumer_member_count(g->consumer);
    case GROUP_SHARE:
        return group_share_member_count(g->share);
    case GROUP_STREAMS:
        return consumer_member_count(group_streams_members(g->streams));
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

bool group_is_idle(const struct group *g)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_is_idle(g->classic);
    case GROUP_CONSUMER:
    case GROUP_SHARE:
    case GROUP_STREAMS:
        return group_member_count(g) == 0;
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

bool group_may_subscribe(const struct group *g, struct str topic)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_may_subscribe(g->classic, topic);
    case GROUP_CONSUMER:
        return consumer_subscribes(g->consumer, topic);
    case GROUP_SHARE:
        return group_texts_have_name(texts_of(g), topic);
    case GROUP_STREAMS:
        return group_streams_subscribes(g->streams, topic);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

enum err group_on_commit(struct group *g, struct str member_id, struct str instance_id,
                         int32_t generation, uint64_t now_ns)
{
    switch (g->kind) {
    case GROUP_CLASSIC:
        return classic_on_commit(g->classic, member_id, instance_id, generation, now_ns);
    case GROUP_CONSUMER:
        return consumer_check_member(g->consumer, member_id, instance_id, generation);
    case GROUP_SHARE:
        return ERR_GROUP_ID_NOT_FOUND;
    case GROUP_STREAMS:
        return consumer_check_member(group_streams_members(g->streams), member_id, instance_id,
                                     generation);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

bool group_has_held(const struct group *g, const struct image *i, struct str member_id,
                    int32_t epoch, const struct topic_partition *p)
{
    const struct topic_image *t;

    switch (g->kind) {
    case GROUP_CLASSIC:
    case GROUP_SHARE:
        return false;
    case GROUP_CONSUMER:
        return consumer_has_held(g->consumer, member_id, epoch, p);
    case GROUP_STREAMS:
        t = image_topic_by_id(i, &p->topic);
        return t != NULL &&
               group_streams_has_held(g->streams, member_id, epoch, t->name, p->partition);
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}
