/* broker/links/round_source.c -- the steps of a round that read topics, configs and end offsets. */
#include <stdlib.h>

#include "broker/context/tier_view.h"
#include "broker/links/link_round.h"
#include "broker/links/round_starts.h"
#include "broker/replicas/follower_token.h"
#include "protocol/wire/own_tags.h"
#include "replication/replica_link.h"

#define CLUSTER_ID_BYTES_MAX   255
#define CONFIGS_PER_ROUND      1000 /* topics; both new ones, and known ones in turn */
#define CONFIGS_PER_REQUEST    250
#define TOPICS_PER_REQUEST     5000
#define PARTITIONS_PER_REQUEST 5000

/* ---- the listing ---- */

static struct metadata_request *metadata_request_new(struct link_round *r)
{
    struct metadata_request *q = ROUND_ARRAY(&r->scratch, struct metadata_request, 1);

    codec_init(&metadata_request_desc, q);
    q->allow_auto_topic_creation = false;
    return q;
}

void round_ask_topics(struct link_round *r)
{
    struct metadata_request *q = metadata_request_new(r);

    q->topics.n = -1;
    CHECK(own_tag_add(&r->scratch, &q->unknown_tags, OWN_TAG_MIRROR_OF, "", 0));
    round_ask(round_call_new(r, LINK_ANY_BROKER, API_METADATA, q, NULL));
}

static void store_cluster_id(struct link_round *r, struct str id)
{
    struct round_command *c = round_note_new(r, "store the source's cluster id");

    c->command.link_round->source_cluster_id = round_text(&r->scratch, id);
    round_propose(c);
}

void round_check_cluster(struct link_round *r)
{
    const struct link_call *call = &r->kept->call;

    /* Y3. One address that has passed to another cluster does not stop the mirrors, because the
     * client tries the next one. */
    if (call->failure != LINK_OTHER_CLUSTER)
        r->other_cluster_since_ns = 0;
    else if (r->other_cluster_since_ns == 0)
        r->other_cluster_since_ns = env_now_ns(r->home->env);
    if (call->failure == LINK_OTHER_CLUSTER)
        round_hurry(r, ROUND_EVIDENCE_MS / 6);
    if (call->failure != LINK_OK)
        return;

    struct str id = ((const struct metadata_response *)call->response)->cluster_id;

    r->report->view.is_source_reachable = true;
    if (id.len <= 0 || id.len > CLUSTER_ID_BYTES_MAX || memchr(id.ptr, 0, (size_t)id.len) != NULL)
        round_report_problem(r->report, "The source has no valid cluster id.");
    else if (str_eq(id, image_cluster_id(r->image)))
        round_report_problem(r->report,
                             "The source is this cluster, or has the same cluster id, %.*s.",
                             STR_ARG(id));
    else if (r->link->source_cluster_id.len == 0)
        store_cluster_id(r, id);
}

void round_list_topics(struct link_round *r)
{
    const struct link_call *call = &r->kept->call;
    const struct metadata_response *m = call->failure == LINK_OK ? call->response : NULL;
    struct round_topics_input in = {.image = r->image,
                                    .link = r->link->name,
                                    .pattern = r->topic_pattern,
                                    .previous = r->topics};

    if (m != NULL && m->brokers.n <= 0)
        round_report_problem(r->report, "The source knows no brokers. It may be starting.");
    else if (m != NULL && m->cluster_id.len > 0 &&
             str_eq(m->cluster_id, r->link->source_cluster_id))
        in.metadata = m;
    if ((r->topic_pattern == NULL && r->link->settings.topics.len > 0) ||
        (r->group_pattern == NULL && r->link->settings.groups.len > 0))
        round_report_problem(r->report, "A pattern of the link is not a valid RE2 expression.");

    struct round_topics *l = round_topics_new(&in, r->report);

    round_topics_free(r->topics);
    r->topics = l;
}

/* ---- configs ---- */

static void take_configs(struct link_round *r, struct round_call *c)
{
    const struct describe_configs_response *response = c->call.response;

    for (int32_t k = 0; k < response->results.n; k++) {
        struct round_topic *t = round_topics_find(r->topics, response->results.v[k].resource_name);

        if (t != NULL && t->wants_configs) {
            t->wants_configs = false;
            round_topic_take_configs(r->topics, t, r->image, &response->results.v[k]);
        }
    }
}

/* Returns their number. A topic that cannot be created waits for its turn like a mirror, so it does
 * not hold up the others. */
static int32_t choose_configs(struct link_round *r)
{
    const struct round_topics *l = r->topics;
    int32_t first = r->config_cursor, new_count = 0, known_count = 0, count = 0;

    for (int32_t k = 0; k < l->count; k++) {
        int32_t index = (first + k) % l->count;
        struct round_topic *t = &l->topics[index];

        if (!round_topic_is_candidate(t) && !(t->is_listed && mirror_is_running(t->mirror)))
            continue;
        if (t->promotion != 0) {
            t->wants_configs = true;
        } else if (!t->memory.was_tried && t->mirror == NULL) {
            t->wants_configs = t->memory.was_tried = new_count++ < CONFIGS_PER_ROUND;
        } else if (known_count++ < CONFIGS_PER_ROUND) {
            t->wants_configs = true;
            r->config_cursor = index + 1;
        }
        count += t->wants_configs;
    }
    if (new_count > CONFIGS_PER_ROUND)
        round_hurry(r, 0);
    return count;
}

static void take_send_buffer(struct link_round *r, struct round_call *c)
{
    const struct describe_configs_response *response = c->call.response;

    r->has_send_buffer_answer = true;
    /* A second key means that the source is fluxmq, where the first one has no effect. */
    if (response->results.n != 1 || response->results.v[0].configs.n != 1 ||
        !parse_int32(response->results.v[0].configs.v[0].value, &r->send_buffer_bytes) ||
        r->send_buffer_bytes < 0)
        r->send_buffer_bytes = 0;
}

/* Only for advice to the operator. It asks once, because the source may log each denial. */
static void ask_send_buffer(struct link_round *r)
{
    if (r->has_send_buffer_answer || r->topics->broker_count == 0)
        return;

    struct describe_configs_request *q =
        ROUND_ARRAY(&r->scratch, struct describe_configs_request, 1);
    struct str *keys = ROUND_ARRAY(&r->scratch, struct str, 2);

    keys[0] = STR_LIT("socket.send.buffer.bytes");
    keys[1] = STR_LIT("metrics.listener");
    CHECK(CODEC_ARRAY(&r->scratch, q->resources, 1,
                      describe_configs_request_describe_configs_resource));
    q->resources.v[0].resource_type = CONFIG_BROKER;
    q->resources.v[0].resource_name = arena_printf(&r->scratch, "%d", r->topics->brokers[0]);
    q->resources.v[0].configuration_keys = (struct str_array){keys, 2};
    round_ask(round_call_new(r, r->topics->brokers[0], API_DESCRIBE_CONFIGS, q, take_send_buffer));
}

void round_ask_configs(struct link_round *r)
{
    struct str_array keys = round_config_keys(&r->scratch);
    const struct round_topic *t = r->topics->topics;

    round_release(r);
    ask_send_buffer(r);
    for (int32_t left = choose_configs(r); left > 0; left -= CONFIGS_PER_REQUEST) {
        struct describe_configs_request *q =
            ROUND_ARRAY(&r->scratch, struct describe_configs_request, 1);

        CHECK(CODEC_ARRAY(&r->scratch, q->resources, MIN(left, CONFIGS_PER_REQUEST),
                          describe_configs_request_describe_configs_resource));
        for (int32_t k = 0; k < q->resources.n; k++, t++) {
            while (!t->wants_configs)
                t++;
            q->resources.v[k].resource_type = CONFIG_TOPIC;
            q->resources.v[k].resource_name = t->name;
            q->resources.v[k].configuration_keys = keys;
        }
        round_ask(round_call_new(r, LINK_ANY_BROKER, API_DESCRIBE_CONFIGS, q, take_configs));
    }
}

/* ---- the second Metadata request ---- */

static void take_confirmation(struct link_round *r, struct round_call *c)
{
    const struct metadata_response *m = c->call.response;

    if (str_eq(m->cluster_id, r->link->source_cluster_id))
        round_topics_confirm(r->topics, m);
}

static bool has_returned_offsets(const struct round_offsets *c, int32_t broker)
{
    for (int32_t k = 0; c != NULL && k < c->group_count; k++)
        if (c->groups[k].coordinator == broker && c->groups[k].is_read)
            return true;
    return false;
}

/* Y7: an isolated broker still names itself as the leader, and its end lacks the new leader's
 * records. A coordinator that has stored a later commit knows the new leader, so it is asked too.
 */
static void ask_confirmation(struct link_round *r, const struct metadata_request *q, bool of_all)
{
    if (!of_all)
        round_ask(round_call_new(r, LINK_ANY_BROKER, API_METADATA, q, take_confirmation));
    for (int32_t k = 0; k < r->topics->broker_count; k++)
        if (of_all || has_returned_offsets(r->waiting_offsets, r->topics->brokers[k]))
            round_ask(round_call_new(r, r->topics->brokers[k], API_METADATA, q, take_confirmation));
}

/* Y19: only a request by name tells a deleted topic from one that the user may not describe. */
static bool may_be_hidden(const struct round_topic *t)
{
    return t->mirror->state == MIRROR_PROMOTED && !t->is_recreated && !t->is_unmatched;
}

static void confirm_some(struct link_round *r, bool of_all)
{
    const struct round_topics *l = r->topics;
    struct metadata_request *q = NULL;

    for (const struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        if (round_topic_needs_all_brokers(t) != of_all ||
            !(of_all || t->has_configs ||
              (t->mirror != NULL && (t->is_listed || may_be_hidden(t)))))
            continue;
        if (q == NULL) {
            q = metadata_request_new(r);
            CHECK(CODEC_ARRAY(&r->scratch, q->topics, MIN(l->count, TOPICS_PER_REQUEST),
                              metadata_request_metadata_request_topic));
            q->topics.n = 0;
        }
        q->topics.v[q->topics.n++].name = t->name;
        if (q->topics.n == TOPICS_PER_REQUEST) {
            ask_confirmation(r, q, of_all);
            q = NULL;
        }
    }
    if (q != NULL)
        ask_confirmation(r, q, of_all);
}

static void take_second_listing(struct link_round *r, struct round_call *c)
{
    r->waiting_offsets->may_lack_topic =
        round_topics_lacks(r->topics, c->call.response, r->topic_pattern);
    if (r->waiting_offsets->may_lack_topic)
        round_hurry(r, 0);
}

/* Y7: an offset may count output in a topic that was created after the round's listing. */
static void list_again(struct link_round *r)
{
    if (!r->is_reading_offsets ||
        r->waiting_offsets->hash == (r->stored_offsets != NULL ? r->stored_offsets->hash : 0))
        return;

    struct metadata_request *q = metadata_request_new(r);

    q->topics.n = -1;
    r->waiting_offsets->may_lack_topic = true;
    round_ask(round_call_new(r, LINK_ANY_BROKER, API_METADATA, q, take_second_listing));
}

void round_confirm_topics(struct link_round *r)
{
    if (r->topics->broker_count == 0)
        return;
    list_again(r);
    confirm_some(r, false);
    confirm_some(r, true);
}

/* ---- end offsets ---- */

struct question {
    const struct round_topic *topic;
    int32_t partition, leader, leader_epoch;
};

static int compare_questions(const void *a, const void *b)
{
    const struct question *x = a, *y = b;

    if (x->leader != y->leader)
        return x->leader < y->leader ? -1 : 1;
    return x->topic != y->topic ? (x->topic < y->topic ? -1 : 1) : x->partition - y->partition;
}

static void set_proof(struct round_partition *p, struct replica_link_proof proof)
{
    p->proof = (struct round_proof){.is_reported = true,
                                    .is_partial = proof.is_partial,
                                    .equal_ns = proof.equal_ns,
                                    .promotion = proof.promotion};
}

static void take_proof(const struct link_round *r, struct round_partition *p,
                       const struct unknown_tags *tags)
{
    const struct bytes *tag = own_tag_find(tags, OWN_TAG_LINK_PROOF);

    if (tag != NULL && tag->len >= REPLICA_LINK_PROOF_BYTES)
        set_proof(p, replica_link_proof_decode(tag->ptr, r->local_ends_asked_ns));
}

static void take_ends(struct link_round *r, struct round_call *c)
{
    const struct list_offsets_response *response = c->call.response;

    for (int32_t k = 0; k < response->topics.n; k++) {
        const struct list_offsets_response_list_offsets_topic_response *in = &response->topics.v[k];
        struct round_topic *t = round_topics_find(r->topics, in->name);

        for (int32_t n = 0; t != NULL && n < in->partitions.n; n++) {
            int32_t p = in->partitions.v[n].partition_index;
            enum err e = (enum err)in->partitions.v[n].error_code;

            if (p < 0 || p >= t->count ||
                (!c->is_local && t->partitions[p].leader != c->call.broker))
                continue;
            if (c->kind == END_LOCAL)
                take_proof(r, &t->partitions[p], in->partitions.v[n].unknown_tags);
            if (e == ERR_NONE)
                t->partitions[p].ends[c->kind] = MAX(in->partitions.v[n].offset, (int64_t)-1);
            else if (!c->is_local)
                t->partitions[p].error = e;
        }
    }
}

/* Brokers have no ACLs, so the request proves that it comes from a node of this cluster. */
static void add_token(struct link_round *r, struct list_offsets_request *q,
                      const struct question *first, int32_t count)
{
    const struct broker_image *me = image_broker(r->image, r->home->config->node_id);
    const struct broker_image *leader = image_broker(r->image, first->leader);
    uint8_t value[OWN_TAG_NODE_BYTES];
    uint64_t index = 0;

    if (me == NULL || leader == NULL)
        return;

    struct uuid token = follower_token(FOLLOWER_TOKEN_BOUND_LEVEL, me, leader);

    for (int32_t k = 0; k < count; k++)
        index = MAX(index, first[k].topic->local->created_index);
    store_be32(value, (uint32_t)me->id);
    store_be64(value + 4, index);
    memcpy(value + 12, token.b, sizeof token.b);
    CHECK(own_tag_add(&r->scratch, &q->unknown_tags, OWN_TAG_NODE, value, sizeof value));
}

static void ask_leader(struct link_round *r, enum round_end kind, const struct question *questions,
                       int32_t count)
{
    struct list_offsets_request *q = ROUND_ARRAY(&r->scratch, struct list_offsets_request, 1);
    struct list_offsets_request_list_offsets_partition *partitions =
        ROUND_ARRAY(&r->scratch, struct list_offsets_request_list_offsets_partition, count);
    struct round_call *c = round_call_new(r, questions->leader, API_LIST_OFFSETS, q, take_ends);

    /* Kafka returns the log end offset to the replica id -2, which is that of debugging tools. */
    q->replica_id = kind == END_SOURCE_LOG ? -2 : -1;
    q->isolation_level = (int8_t)(kind == END_SOURCE_STABLE || kind == END_LOCAL_STABLE);
    q->topics.v = ROUND_ARRAY(&r->scratch, struct list_offsets_request_list_offsets_topic, count);
    for (int32_t k = 0; k < count; k++) {
        if (k == 0 || questions[k].topic != questions[k - 1].topic) {
            q->topics.v[q->topics.n].name = questions[k].topic->name;
            q->topics.v[q->topics.n++].partitions.v = &partitions[k];
        }
        q->topics.v[q->topics.n - 1].partitions.n++;
        partitions[k].partition_index = questions[k].partition;
        partitions[k].current_leader_epoch = questions[k].leader_epoch;
        partitions[k].timestamp = kind == END_SOURCE_START || kind == END_LOCAL_START ? -2 : -1;
    }
    c->kind = kind;
    c->is_local = kind >= END_LOCAL;
    if (c->is_local)
        add_token(r, q, questions, count);
    round_ask(c);
}

static void ask_leaders(struct link_round *r, enum round_end kind, struct question *questions,
                        int32_t count)
{
    qsort(questions, (size_t)count, sizeof *questions, compare_questions);
    for (int32_t first = 0, end = 0; first < count; first = end) {
        while (end < count && end - first < PARTITIONS_PER_REQUEST &&
               questions[end].leader == questions[first].leader)
            end++;
        ask_leader(r, kind, &questions[first], end - first);
    }
}

static struct question *questions_new(struct link_round *r)
{
    size_t count = 0;

    for (int32_t k = 0; k < r->topics->count; k++)
        count += (size_t)r->topics->topics[k].count;
    return xcalloc(count + 1, sizeof(struct question));
}

void round_ask_source_ends(struct link_round *r)
{
    const struct round_topics *l = r->topics;
    struct question *questions = questions_new(r);

    r->ends_asked_ns = env_now_ns(r->home->env);
    r->ends_asked_unix_ms = env_unix_ms(r->home->env);
    for (enum round_end kind = END_SOURCE; kind <= END_SOURCE_START; kind++) {
        int32_t count = 0;

        for (const struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
            /* An empty topic holds no group offsets back, even if it has no mirror (Y7). */
            if ((t->mirror == NULL &&
                 (t->mirrors_us || !(r->is_reading_offsets || t->was_deleted))) ||
                !(t->is_listed || (t->is_recreated && kind == END_SOURCE)) ||
                (kind == END_SOURCE_START ? !round_starts_needs_source(t)
                                          : kind != END_SOURCE && t->promotion == 0))
                continue;
            for (int32_t p = 0; p < t->source_count; p++)
                if (t->partitions[p].leader >= 0)
                    questions[count++] = (struct question){t, p, t->partitions[p].leader,
                                                           t->partitions[p].leader_epoch};
        }
        ask_leaders(r, kind, questions, count);
    }
    free(questions);
}

static void read_own_ends(struct link_round *r, struct round_topic *t, int32_t p,
                          int32_t leader_epoch)
{
    struct replica *replica = replica_manager_find(r->home->replicas, &t->local->id, p);

    for (enum round_end kind = END_LOCAL; replica != NULL && kind <= END_LOCAL_STABLE; kind++) {
        int64_t end = -1;
        int32_t epoch = -1;

        if (replica_end_offset(replica, leader_epoch,
                               kind == END_LOCAL ? REPLICA_END_HIGH_WATERMARK
                                                 : REPLICA_END_LAST_STABLE,
                               false, &end, &epoch) == ERR_NONE)
            t->partitions[p].ends[kind] = end;
    }
    if (replica != NULL)
        set_proof(&t->partitions[p], replica_link_proof(replica));
    replica_unref(replica);
}

void round_ask_local_ends(struct link_round *r)
{
    const struct round_topics *l = r->topics;
    struct question *questions = questions_new(r);
    int32_t count = 0;

    for (struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        if (!mirror_is_read_only(t->mirror))
            continue;
        for (int32_t p = 0; p < MIN(t->count, t->local->partition_count); p++) {
            const struct partition_image *local = topic_partition(t->local, p);

            t->partitions[p].ends[END_LOCAL] = t->partitions[p].ends[END_LOCAL_STABLE] = -1;
            if (local->leader == r->home->config->node_id)
                read_own_ends(r, t, p, local->leader_epoch);
            else if (local->leader >= 0)
                questions[count++] = (struct question){t, p, local->leader, local->leader_epoch};
        }
    }
    r->local_ends_asked_ns = env_now_ns(r->home->env);
    ask_leaders(r, END_LOCAL, questions, count);
    ask_leaders(r, END_LOCAL_STABLE, questions, count);
    free(questions);
}

static int64_t own_start(struct link_round *r, const struct round_topic *t, int32_t p)
{
    struct replica *replica = replica_manager_find(r->home->replicas, &t->local->id, p);
    struct replica_view view;

    if (replica == NULL)
        return -1;
    replica_look(replica, &view);
    replica_unref(replica);
    if (view.role != PARTITION_LEADER || view.offline_reason != NULL)
        return -1;

    /* The round's image may be older than the local start. */
    struct image *i = image_slot_acquire(&r->home->images);
    int64_t start = tier_view_log_start(i, &t->local->id, p, view.log_start_offset);

    image_unref(i);
    return start;
}

void round_ask_local_starts(struct link_round *r)
{
    struct round_topics *l = r->topics;
    struct question *questions = questions_new(r);
    int32_t count = 0;

    round_starts_take(l);
    for (struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        if (!round_starts_needs_local(t))
            continue;
        for (int32_t p = 0; p < MIN(t->count, t->local->partition_count); p++) {
            const struct partition_image *local = topic_partition(t->local, p);

            if (local->leader == r->home->config->node_id)
                t->partitions[p].ends[END_LOCAL_START] = own_start(r, t, p);
            else if (local->leader >= 0 &&
                     (t->partitions[p].ends[END_LOCAL] >= 0 || !mirror_is_read_only(t->mirror)))
                questions[count++] = (struct question){t, p, local->leader, local->leader_epoch};
        }
    }
    ask_leaders(r, END_LOCAL_START, questions, count);
    free(questions);
}
