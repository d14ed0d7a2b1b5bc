/* broker/share/dead_letter_attempt.c -- one attempt to write the next batch of a dead-letter write.
 */
#include "broker/share/dead_letter_internal.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_controller.h"
#include "broker/config/config_share.h"
#include "broker/context/node_context.h"
#include "broker/share/dead_letter_rights.h"
#include "broker/share/dead_letter_source.h"
#include "broker/tier/tier_query.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/fsm.h"

#define NAME_BYTES            256 /* a topic's name has at most 249 */
#define CREATE_TIMEOUT_MS     5000
#define TIER_TIMEOUT_MS       2000 /* the download goes on, and a retry finds it in the cache */
#define TIER_READ_BYTES       ((size_t)1 << 20)
#define REQUEST_FRAMING_BYTES 1024 /* more than a Produce request needs beside its batch */

/* ---- creating the topic ---- */

struct creation {
    struct proposal proposal;
    struct dead_letter_write *write;
    MetaCommand command;
    MetaCreateTopics body;
    MetaCreateTopics__Topic topic, *topics[1];
    MetaConfigEntry opt_in, *configs[1];
    char name[NAME_BYTES], key[64], value[8];
};

static void on_created(struct proposal *p)
{
    struct creation *c = CONTAINER_OF(p, struct creation, proposal);
    const struct image *i = worker_image(c->write->owner->worker);
    const char *why = err_name(p->err);

    if (p->err == ERR_NONE)
        why = p->outcome->n_items > 0 ? p->outcome->items[0]->message : p->outcome->message;
    /* Another write may have created it first. */
    dead_letter_on_attempt(c->write,
                           image_topic(i, str_from(c->name)) != NULL ? DEAD_LETTER_OK
                                                                     : DEAD_LETTER_NOT_CREATED,
                           why != NULL ? why : "");
    proposal_release(p);
    free(c);
}

/* The state machine applies the topic policy, as for any new topic. */
static void create_topic(struct dead_letter_write *write, struct str name)
{
    struct worker *w = write->owner->worker;
    struct creation *c = xmalloc(sizeof *c);

    *c = (struct creation){
        .proposal = {.command = &c->command,
                     .lane = NODE_LANE_WORKER(w->index),
                     .deadline_ns = after_ms(env_now_ns(w->node->env), CREATE_TIMEOUT_MS),
                     .loop = w->loop,
                     .done = on_created},
        .write = write,
        .command = META_COMMAND__INIT,
        .body = META_CREATE_TOPICS__INIT,
        .topic = META_CREATE_TOPICS__TOPIC__INIT,
        .topics = {&c->topic},
        .opt_in = META_CONFIG_ENTRY__INIT,
        .configs = {&c->opt_in},
        .key = "errors.deadletterqueue.group.enable",
        .value = "true",
    };
    (void)snprintf(c->name, sizeof c->name, "%.*s", STR_ARG(name));
    c->opt_in.key = c->key;
    c->opt_in.value = c->value;
    c->topic.name = c->name;
    c->topic.num_partitions = c->topic.replication_factor = -1;
    c->topic.configs = c->configs;
    c->topic.n_configs = 1;
    c->body.topics = c->topics;
    c->body.n_topics = 1;
    c->body.default_num_partitions = config_controller_partitions(w->node->config, worker_image(w));
    c->body.default_replication_factor =
        config_controller_replicas(w->node->config, worker_image(w));
    c->command.body_case = META_COMMAND__BODY_CREATE_TOPICS;
    c->command.create_topics = &c->body;
    raft_node_propose(w->node->raft, &c->proposal);
}

/* ---- reading and sending a batch ---- */

struct attempt {
    struct dead_letter_write *write;
    struct replica *source;
    int64_t start_offset; /* of the source partition */
    bool is_tiered;       /* the records come from `query` */
    struct tier_query query;
    struct job job;
    enum err read_error;
    struct dead_letter_batch batch;
    struct dead_letter_produce produce;
    char source_name[NAME_BYTES];
};

static void end_attempt(struct attempt *a, enum dead_letter_problem problem, const char *detail)
{
    dead_letter_batch_deinit(&a->batch);
    dead_letter_on_attempt(a->write, problem, detail);
    free(a);
}

static void count_loops(struct dead_letter_write *write, int64_t records)
{
    write->records_left -= records;
    write->owner->looped += records;
    if (records > 0)
        dead_letter_warn(write, "would form a loop, so the failed records stay only where they "
                                "are; check the groups' errors.deadletterqueue.topic.name");
}

static void on_written(struct attempt *a)
{
    struct dead_letter_write *write = a->write;

    write->first_offset = a->batch.next_offset;
    write->records_left -= a->batch.count;
    write->owner->written += a->batch.count;
    write->owner->not_copied += a->batch.not_copied;
    count_loops(write, a->batch.looped);
    CHECK((write->records_left == 0) == (write->first_offset == INT64_MAX));
    if (a->batch.not_copied > 0)
        dead_letter_warn(write, "were written without a copy; their header "
                                "__dlq.errors.not.copied has the reason");
    end_attempt(a, DEAD_LETTER_OK, "");
}

/* The topic's leader may have a lower limit than this node, or may store the batch uncompressed.
 * False: no smaller batch can be made. */
static bool plan_smaller_batch(struct dead_letter_write *write, const struct dead_letter_batch *b)
{
    if (b->count > 1)
        write->records_max = b->count / 2;
    else if (b->plan.copies && b->not_copied == 0)
        write->too_large_offset = b->last_offset;
    else
        return false;
    return true;
}

static void on_produced(struct dead_letter_produce *p, enum err e, struct str why)
{
    struct attempt *a = CONTAINER_OF(p, struct attempt, produce);
    bool is_too_large = e == ERR_MESSAGE_TOO_LARGE || e == ERR_RECORD_LIST_TOO_LARGE;
    bool is_refused = is_too_large || e == ERR_INVALID_RECORD || e == ERR_INVALID_TIMESTAMP ||
                      e == ERR_POLICY_VIOLATION;
    struct errmsg detail;

    if (e == ERR_NONE) {
        on_written(a);
    } else if (is_too_large && plan_smaller_batch(a->write, &a->batch)) {
        end_attempt(a, DEAD_LETTER_OK, "");
    } else {
        errmsg_set(&detail, "%s%s%.*s", err_name(e), why.len > 0 ? ": " : "", STR_ARG(why));
        end_attempt(a, is_refused ? DEAD_LETTER_REFUSED : DEAD_LETTER_UNAVAILABLE, detail.text);
    }
}

static void read_on_pool(struct job *j)
{
    struct attempt *a = CONTAINER_OF(j, struct attempt, job);
    struct tier_read *tiered = &a->query.read;

    if (!a->is_tiered) {
        a->read_error = dead_letter_source_fill(replica_log(a->source), a->start_offset, &a->batch);
        return;
    }
    a->read_error =
        dead_letter_source_fill_tiered(&tiered->log.data, tiered->next_offset, &a->batch);
    ioqueue_deinit(&tiered->log.data);
}

static void on_read(struct job *j)
{
    struct attempt *a = CONTAINER_OF(j, struct attempt, job);
    struct dead_letters *d = a->write->owner;

    replica_unref(a->source);
    if (a->write->is_cancelled || d->is_closing) {
        end_attempt(a, DEAD_LETTER_OK, "");
    } else if (a->read_error != ERR_NONE) {
        end_attempt(a, DEAD_LETTER_UNREADABLE, err_name(a->read_error));
    } else if (a->batch.count == 0) {
        on_written(a);
    } else {
        if (d->client == NULL)
            d->client = d->transport->open(d->worker);
        a->produce.batch = (struct bytes){a->batch.bytes->ptr, (int32_t)a->batch.bytes->len};
        d->transport->produce(d->client, &a->produce);
    }
}

static void on_tiered_read(struct tier_query *q)
{
    struct attempt *a = CONTAINER_OF(q, struct attempt, query);

    if (q->err == ERR_NONE) {
        log_dir_submit(log_directory(replica_log(a->source)), JOB_READ, &a->job);
        return;
    }
    replica_unref(a->source);
    end_attempt(a, DEAD_LETTER_UNREADABLE, "tiered storage has not returned them");
}

static void begin_read(struct attempt *a)
{
    const struct dead_letter_request *r = &a->write->request;
    struct worker *w = a->write->owner->worker;
    int64_t offset = a->batch.next_offset, local_start = log_start_offset(replica_log(a->source));
    struct tier_view view;
    bool is_tiered = tier_view_of(worker_image(w), &r->topic_id, r->partition, &view);

    a->start_offset = is_tiered ? tier_view_start(&view, local_start) : local_start;
    a->is_tiered = offset >= a->start_offset && offset < local_start &&
                   (a->batch.plan.copies || a->batch.plan.counts_hops);
    if (!a->is_tiered) {
        log_dir_submit(log_directory(replica_log(a->source)), JOB_READ, &a->job);
        return;
    }
    a->query = (struct tier_query){
        .question = TIER_QUERY_READ,
        .view = view,
        .options = {.offset = offset,
                    .offset_limit = local_start,
                    .bytes_max = TIER_READ_BYTES,
                    .at_least_one = true},
        .loop = w->loop,
        .deadline_ns = after_ms(env_now_ns(w->node->env), TIER_TIMEOUT_MS),
        .done = on_tiered_read,
    };
    tier_query_start(tier_reader_of(w->node), &a->query);
}

static void plan_batch(struct attempt *a, const struct image *i, struct str source,
                       struct str target)
{
    const struct dead_letter_write *write = a->write;
    const struct node *n = write->owner->worker->node;
    int32_t request_bytes = MAX(n->config->socket_request_max_bytes - REQUEST_FRAMING_BYTES, 0);
    struct topic_settings limits;
    struct share_settings settings;

    config_topic_settings(n->config, i, target, &limits);
    config_share_settings(n->config, i, write->request.group, &settings);
    (void)snprintf(a->source_name, sizeof a->source_name, "%.*s", STR_ARG(source));

    struct dead_letter_plan plan = {
        .group = write->request.group,
        .topic = str_from(a->source_name),
        .partition = write->request.partition,
        .ranges = write->ranges,
        .range_count = write->request.range_count,
        .first_offset = write->first_offset,
        .too_large_offset = write->too_large_offset,
        .now_unix_ms = env_unix_ms(n->env),
        .bytes_max = (size_t)MIN(limits.max_message_bytes, request_bytes),
        .records_max = write->records_max,
        .copies = settings.copies_dead_letters,
        .counts_hops = config_accepts_dead_letters(i, source),
    };

    dead_letter_batch_init(&a->batch, &plan);
}

static void begin_batch(struct dead_letter_write *write, const struct image *i,
                        const struct topic_image *source, const struct topic_image *target)
{
    const struct dead_letter_request *r = &write->request;
    struct worker *w = write->owner->worker;
    int32_t partition = r->partition % target->partition_count; /* as in Kafka */
    int32_t leader = topic_partition(target, partition)->leader;

    if (leader < 0) {
        dead_letter_on_attempt(write, DEAD_LETTER_UNAVAILABLE, "the partition has no leader");
        return;
    }

    struct replica *replica = replica_manager_find(w->node->replicas, &r->topic_id, r->partition);

    if (replica == NULL) {
        dead_letter_on_attempt(write, DEAD_LETTER_UNREADABLE, "this node has no replica of them");
        return;
    }

    struct attempt *a = xmalloc(sizeof *a);

    *a = (struct attempt){
        .write = write,
        .source = replica,
        .job = {.work = read_on_pool, .report_to = w->loop, .done = on_read},
        .produce = {.channel = write->channel,
                    .broker = leader,
                    .topic_id = target->id,
                    .partition = partition,
                    .done = on_produced},
    };
    plan_batch(a, i, source->name, target->name);
    begin_read(a);
}

/* ---- checking the topic ---- */

static bool has_prefix(struct str s, struct str prefix)
{
    return prefix.len <= 0 ||
           (s.len >= prefix.len && memcmp(s.ptr, prefix.ptr, (size_t)prefix.len) == 0);
}

/* These checks also hold without an authorizer, and for a group without a stored user (SH9). */
static enum dead_letter_problem check_topic(const struct dead_letters *d, const struct image *i,
                                            struct str name)
{
    struct node *n = d->worker->node;
    struct str creates =
        config_value(n->config, i, "errors.deadletterqueue.auto.create.topics.enable");
    struct errmsg ignored;

    if (topic_name_is_bad(name, &ignored) || has_prefix(name, STR_LIT("__")) ||
        str_eq(name, config_value(n->config, i, "offsets.export.topic")))
        return DEAD_LETTER_BAD_NAME;
    if (!has_prefix(name, config_value(n->config, i, "errors.deadletterqueue.topic.name.prefix")))
        return DEAD_LETTER_NO_PREFIX;
    if (image_topic(i, name) != NULL)
        return config_accepts_dead_letters(i, name) ? DEAD_LETTER_OK : DEAD_LETTER_NO_OPT_IN;
    return str_eq_lit(creates, "true") && !d->transport->is_claimed(n, i, name)
               ? DEAD_LETTER_OK
               : DEAD_LETTER_NO_TOPIC;
}

void dead_letter_attempt_begin(struct dead_letter_write *write)
{
    const struct image *i = worker_image(write->owner->worker);
    struct str name = config_dead_letter_topic(i, write->request.group);

    if (name.len <= 0) {
        write->records_left = 0;
        dead_letter_on_attempt(write, DEAD_LETTER_OK, "");
        return;
    }

    const struct topic_image *target = image_topic(i, name);
    enum dead_letter_problem problem = check_topic(write->owner, i, name);
    const struct topic_image *source = image_topic_by_id(i, &write->request.topic_id);
    struct errmsg why;

    if (problem != DEAD_LETTER_OK) {
        dead_letter_on_attempt(write, problem, "");
    } else if (source == NULL) {
        dead_letter_on_attempt(write, DEAD_LETTER_UNREADABLE, "their topic has been deleted");
    } else if (!dead_letter_rights_allow(write->owner->worker, write->request.group, source->name,
                                         name, &why)) {
        dead_letter_on_attempt(write, DEAD_LETTER_DENIED, why.text);
    } else if (target == NULL) {
        create_topic(write, name);
    } else if (uuid_eq(&target->id, &write->request.topic_id)) {
        count_loops(write, write->records_left);
        dead_letter_on_attempt(write, DEAD_LETTER_OK, "");
    } else {
        begin_batch(write, i, source, target);
    }
}
