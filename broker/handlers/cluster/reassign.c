/* broker/handlers/cluster/reassign.c -- AlterPartitionReassignments, ListPartitionReassignments and
 * ElectLeaders: where replicas are, and which of them leads.
 *
 * Names are resolved here, so that a command that is applied late cannot hit a topic that was made
 * anew [H19]; the rest is the state machine's to judge.
 */
#include <string.h>

#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/authorize.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/command.h"

/* Where each outcome of the command goes. */
struct place {
    int16_t *error_code;
    struct str *error_message;
};

struct places {
    struct place *v;
    int32_t n;
    int32_t answered; /* the places before this one have their outcomes */
    /* ElectLeaders: the command, and the items of all places. */
    MetaCommand *election;
    MetaElectLeaders__Item **elections;
};

static struct places *places_new(struct request *r, int64_t count)
{
    struct places *p = arena_alloc(&r->arena, sizeof *p);

    if (p == NULL || (p->v = arena_array(&r->arena, (size_t)count + 1, sizeof *p->v)) == NULL)
        return NULL;
    r->handler_state = p;
    return p;
}

/* The next `count` places get the outcomes of the last command. If that command failed as a whole,
 * all remaining places get its error. */
static void fill_places(struct request *r, int32_t count)
{
    struct places *p = r->handler_state;
    enum err whole = admin_command_error(r);
    struct str why = admin_outcome_message(r, NULL);

    if (whole != ERR_NONE)
        count = p->n - p->answered;
    for (int32_t i = 0; i < count; i++) {
        const struct place *to = &p->v[p->answered++];
        const MetaItemOutcome *o = whole == ERR_NONE ? r->proposal.outcome->items[i] : NULL;

        *to->error_code = err_to_wire(o != NULL ? (enum err)o->error : whole);
        *to->error_message = o != NULL ? admin_outcome_message(r, o) : why;
    }
}

/* A command outlives the image that the id was found in; false without memory. */
static bool keep_id(struct request *r, const struct topic_image *t, ProtobufCBinaryData *out)
{
    struct uuid *id = arena_alloc(&r->arena, sizeof *id);

    if (id == NULL)
        return false;
    *id = t->id;
    *out = (ProtobufCBinaryData){.len = sizeof id->b, .data = id->b};
    return true;
}

/* ---- AlterPartitionReassignments ---- */

static void on_altered(struct request *r)
{
    struct alter_partition_reassignments_response *out = r->response;
    const struct places *p = r->handler_state;
    enum err whole = admin_command_error(r);

    fill_places(r, p->n);
    out->error_code = err_to_wire(whole);
    if (whole != ERR_NONE)
        out->error_message = admin_outcome_message(r, NULL);
    admin_send_when_followed(r);
}

/* Adds the topic's partitions to the command, or answers for them; false without memory. */
static bool alter_topic(
    struct request *r, const struct alter_partition_reassignments_request_reassignable_topic *in,
    struct alter_partition_reassignments_response_reassignable_topic_response *out,
    MetaAlterReassignments *alter, struct places *places)
{
    const struct topic_image *t = target_topic(r, in->name, NULL);
    ProtobufCBinaryData id = {0};

    out->name = in->name;
    if (!CODEC_ARRAY(&r->arena, out->partitions, in->partitions.n,
                     alter_partition_reassignments_response_reassignable_partition_response) ||
        (t != NULL && !keep_id(r, t, &id)))
        return false;
    for (int32_t p = 0; p < in->partitions.n; p++) {
        const struct alter_partition_reassignments_request_reassignable_partition *from =
            &in->partitions.v[p];
        struct alter_partition_reassignments_response_reassignable_partition_response *to =
            &out->partitions.v[p];
        MetaAlterReassignments__Item *item;

        to->partition_index = from->partition_index;
        if (t == NULL) {
            to->error_code = err_to_wire(ERR_UNKNOWN_TOPIC_OR_PARTITION);
            to->error_message =
                request_text(r, "Unable to find a topic named %.*s.", STR_ARG(in->name));
            continue;
        }
        item = arena_alloc(&r->arena, sizeof *item);
        if (item == NULL)
            return false;
        meta_alter_reassignments__item__init(item);
        item->topic_id = id;
        item->partition = from->partition_index;
        item->cancel = from->replicas.n < 0;
        item->n_replicas = (size_t)MAX(from->replicas.n, 0);
        item->replicas = from->replicas.v;
        alter->items[alter->n_items++] = item;
        places->v[places->n++] = (struct place){&to->error_code, &to->error_message};
    }
    return true;
}

static void refuse_reassignments(struct request *r, enum err e)
{
    const struct alter_partition_reassignments_request *in = r->body;
    struct alter_partition_reassignments_response *out = r->response;

    out->error_code = err_to_wire(e);
    out->error_message = authorize_message(e);
    for (int32_t t = 0; t < in->topics.n; t++) {
        const struct alter_partition_reassignments_request_reassignable_topic *from =
            &in->topics.v[t];
        struct alter_partition_reassignments_response_reassignable_topic_response *to =
            &out->responses.v[t];

        to->name = from->name;
        REQUEST_ARRAY(r, to->partitions, from->partitions.n,
                      alter_partition_reassignments_response_reassignable_partition_response);
        for (int32_t p = 0; p < from->partitions.n; p++) {
            to->partitions.v[p].partition_index = from->partitions.v[p].partition_index;
            to->partitions.v[p].error_code = out->error_code;
            to->partitions.v[p].error_message = out->error_message;
        }
    }
    request_send(r);
}

void handle_alter_partition_reassignments(struct request *r)
{
    const struct alter_partition_reassignments_request *in = r->body;
    struct alter_partition_reassignments_response *out = request_response(r);
    MetaCommand *command = admin_command(r);
    MetaAlterReassignments *alter = arena_alloc(&r->arena, sizeof *alter);
    struct places *places;
    int64_t count = 0;
    enum err denial = authorize_item(r, ACL_CLUSTER_NAME);

    for (int32_t t = 0; t < in->topics.n; t++)
        count += in->topics.v[t].partitions.n;
    places = places_new(r, count);
    REQUEST_ARRAY(r, out->responses, in->topics.n,
                  alter_partition_reassignments_response_reassignable_topic_response);
    if (command == NULL || alter == NULL || places == NULL) {
        request_overflow(r);
        return;
    }
    if (denial != ERR_NONE) {
        refuse_reassignments(r, denial);
        return;
    }
    out->allow_replication_factor_change = in->allow_replication_factor_change;
    meta_alter_reassignments__init(alter);
    alter->keep_replication_factor = !in->allow_replication_factor_change;
    alter->items = arena_array(&r->arena, (size_t)count + 1, sizeof *alter->items);
    for (int32_t t = 0; t < in->topics.n; t++) {
        if (alter->items == NULL ||
            !alter_topic(r, &in->topics.v[t], &out->responses.v[t], alter, places)) {
            request_overflow(r);
            return;
        }
    }
    if (places->n == 0) {
        request_send(r);
        return;
    }
    command->body_case = META_COMMAND__BODY_ALTER_REASSIGNMENTS;
    command->alter_reassignments = alter;
    request_propose(r, command, in->timeout_ms, on_altered);
}

/* ---- ListPartitionReassignments ---- */

static bool is_moving(const struct topic_image *t, int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);

    return p != NULL && p->adding_count + p->removing_count > 0;
}

/* Adds what moves of the topic's partitions, all or those that are `asked` for, to the answer,
 * which has room for one more topic; false without memory. */
static bool list_topic(struct request *r, const struct topic_image *t,
                       const struct int32_array *asked,
                       struct list_partition_reassignments_response *out)
{
    struct list_partition_reassignments_response_ongoing_topic_reassignment *topic =
        &out->topics.v[out->topics.n];
    int32_t count = asked != NULL ? asked->n : t->partition_count, moving = 0;

    for (int32_t i = 0; i < count; i++)
        moving += is_moving(t, asked != NULL ? asked->v[i] : i);
    if (moving == 0)
        return true;
    if (!arena_str(&r->arena, t->name, &topic->name) ||
        !CODEC_ARRAY(&r->arena, topic->partitions, moving,
                     list_partition_reassignments_response_ongoing_partition_reassignment))
        return false;
    out->topics.n++;
    moving = 0;
    for (int32_t i = 0; i < count; i++) {
        int32_t index = asked != NULL ? asked->v[i] : i;
        const struct partition_image *p = topic_partition(t, index);
        struct list_partition_reassignments_response_ongoing_partition_reassignment *o;

        if (!is_moving(t, index))
            continue;
        o = &topic->partitions.v[moving++];
        o->partition_index = index;
        if (!target_copy_ids(r, &o->replicas, p->replicas, p->replica_count) ||
            !target_copy_ids(r, &o->adding_replicas, p->adding, p->adding_count) ||
            !target_copy_ids(r, &o->removing_replicas, p->removing, p->removing_count))
            return false;
    }
    return true;
}

void handle_list_partition_reassignments(struct request *r)
{
    const struct list_partition_reassignments_request *in = r->body;
    struct list_partition_reassignments_response *out = request_response(r);
    const struct image *i = request_image(r);
    bool all = in->topics.n < 0, fits = true;

    REQUEST_ARRAY(r, out->topics, all ? image_topic_count(i) : in->topics.n,
                  list_partition_reassignments_response_ongoing_topic_reassignment);
    out->topics.n = 0;
    if (all) {
        for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL && fits;
             t = image_topic_next(i, t->name))
            fits = list_topic(r, t, NULL, out);
    }
    for (int32_t n = 0; n < in->topics.n && fits; n++) {
        const struct topic_image *t = target_topic(r, in->topics.v[n].name, NULL);

        fits = t == NULL || list_topic(r, t, &in->topics.v[n].partition_indexes, out);
    }
    if (fits)
        request_send(r);
    else
        request_overflow(r);
}

/* ---- ElectLeaders ---- */

static void set_whole_error(struct request *r)
{
    struct elect_leaders_response *out = r->response;

    if (r->version >= 1) /* before, the partitions say it alone */
        out->error_code = err_to_wire(admin_command_error(r));
}

static void elect_next(struct request *r);

static void on_elected(struct request *r)
{
    const struct places *p = r->handler_state;

    set_whole_error(r);
    fill_places(r, (int32_t)p->election->elect_leaders->n_items);
    if (p->answered < p->n)
        elect_next(r);
    else
        admin_send_when_followed(r);
}

/* A tool may name every partition of a large cluster. Elections do not depend on each other, so
 * they go in several commands, which share the request's timeout. */
static void elect_next(struct request *r)
{
    const struct elect_leaders_request *in = r->body;
    const struct places *p = r->handler_state;
    MetaElectLeaders *elect = p->election->elect_leaders;
    int64_t spent_ms = (int64_t)(elapsed_ns(request_now_ns(r), r->started_ns) / 1000000);

    elect->items = p->elections + p->answered;
    elect->n_items = (size_t)MIN(p->n - p->answered, COMMAND_PARTITIONS_MAX);
    request_propose(r, p->election, (int32_t)MAX(in->timeout_ms - spent_ms, (int64_t)1),
                    on_elected);
}

/* All partitions were asked for: the state machine names those that needed it, topic by topic. */
static void on_all_elected(struct request *r)
{
    struct elect_leaders_response *out = r->response;
    const MetaOutcome *o = r->proposal.outcome;
    int32_t n = admin_command_error(r) == ERR_NONE ? (int32_t)o->n_items : 0, topics = 0;

    set_whole_error(r);
    for (int32_t i = 0; i < n; i++)
        topics += i == 0 || strcmp(o->items[i]->name, o->items[i - 1]->name) != 0;
    REQUEST_ARRAY(r, out->replica_election_results, topics,
                  elect_leaders_response_replica_election_result);
    for (int32_t i = 0, t = 0; i < n; t++) {
        struct elect_leaders_response_replica_election_result *topic =
            &out->replica_election_results.v[t];
        int32_t end = i;

        while (end < n && strcmp(o->items[end]->name, o->items[i]->name) == 0)
            end++;
        topic->topic = request_text(r, "%s", o->items[i]->name);
        REQUEST_ARRAY(r, topic->partition_result, end - i, elect_leaders_response_partition_result);
        for (int32_t p = 0; i < end; p++, i++) {
            topic->partition_result.v[p].partition_id = o->items[i]->partition;
            topic->partition_result.v[p].error_code = err_to_wire((enum err)o->items[i]->error);
            topic->partition_result.v[p].error_message = admin_message(r, o->items[i]->message);
        }
    }
    admin_send_when_followed(r);
}

/* Adds the topic's partitions to the command, or answers for them; false without memory. */
static bool elect_topic(struct request *r, const struct elect_leaders_request_topic_partitions *in,
                        struct elect_leaders_response_replica_election_result *out,
                        MetaElectLeaders *elect, struct places *places)
{
    const struct topic_image *t = target_topic(r, in->topic, NULL);
    ProtobufCBinaryData id = {0};

    out->topic = in->topic;
    if (!CODEC_ARRAY(&r->arena, out->partition_result, in->partitions.n,
                     elect_leaders_response_partition_result) ||
        (t != NULL && !keep_id(r, t, &id)))
        return false;
    for (int32_t p = 0; p < in->partitions.n; p++) {
        struct elect_leaders_response_partition_result *to = &out->partition_result.v[p];
        int32_t index = in->partitions.v[p];
        MetaElectLeaders__Item *item;

        to->partition_id = index;
        if (t == NULL || topic_partition(t, index) == NULL) {
            to->error_code = err_to_wire(ERR_UNKNOWN_TOPIC_OR_PARTITION);
            to->error_message =
                t == NULL
                    ? request_text(r, "No such topic as %.*s", STR_ARG(in->topic))
                    : request_text(r, "No such partition as %.*s-%d", STR_ARG(t->name), index);
            continue;
        }
        item = arena_alloc(&r->arena, sizeof *item);
        if (item == NULL)
            return false;
        meta_elect_leaders__item__init(item);
        item->topic_id = id;
        item->partition = index;
        elect->items[elect->n_items++] = item;
        places->v[places->n++] = (struct place){&to->error_code, &to->error_message};
    }
    return true;
}

static void refuse_elections(struct request *r, enum err e)
{
    const struct elect_leaders_request *in = r->body;
    struct elect_leaders_response *out = r->response;

    if (r->version >= 1)
        out->error_code = err_to_wire(e);
    REQUEST_ARRAY(r, out->replica_election_results, in->topic_partitions.n,
                  elect_leaders_response_replica_election_result);
    for (int32_t t = 0; t < in->topic_partitions.n; t++) {
        const struct elect_leaders_request_topic_partitions *from = &in->topic_partitions.v[t];
        struct elect_leaders_response_replica_election_result *to =
            &out->replica_election_results.v[t];

        to->topic = from->topic;
        REQUEST_ARRAY(r, to->partition_result, from->partitions.n,
                      elect_leaders_response_partition_result);
        for (int32_t p = 0; p < from->partitions.n; p++) {
            to->partition_result.v[p].partition_id = from->partitions.v[p];
            to->partition_result.v[p].error_code = err_to_wire(e);
            to->partition_result.v[p].error_message = authorize_message(e);
        }
    }
    request_send(r);
}

void handle_elect_leaders(struct request *r)
{
    const struct elect_leaders_request *in = r->body;
    struct elect_leaders_response *out = request_response(r);
    MetaCommand *command = admin_command(r);
    MetaElectLeaders *elect = arena_alloc(&r->arena, sizeof *elect);
    struct places *places;
    int64_t count = 0;
    enum err denial = authorize_item(r, ACL_CLUSTER_NAME);

    if (denial != ERR_NONE) {
        refuse_elections(r, denial);
        return;
    }
    for (int32_t t = 0; t < in->topic_partitions.n; t++)
        count += in->topic_partitions.v[t].partitions.n;
    places = places_new(r, count);
    if (command == NULL || elect == NULL || places == NULL) {
        request_overflow(r);
        return;
    }
    meta_elect_leaders__init(elect);
    elect->election_type = in->election_type;
    elect->all = in->topic_partitions.n < 0;
    elect->items = arena_array(&r->arena, (size_t)count + 1, sizeof *elect->items);
    command->body_case = META_COMMAND__BODY_ELECT_LEADERS;
    command->elect_leaders = elect;
    REQUEST_ARRAY(r, out->replica_election_results, in->topic_partitions.n,
                  elect_leaders_response_replica_election_result);
    for (int32_t t = 0; t < in->topic_partitions.n; t++) {
        if (elect->items == NULL ||
            !elect_topic(r, &in->topic_partitions.v[t], &out->replica_election_results.v[t], elect,
                         places)) {
            request_overflow(r);
            return;
        }
    }
    places->election = command;
    places->elections = elect->items;
    if (elect->all)
        request_propose(r, command, in->timeout_ms, on_all_elected);
    else if (places->n > 0)
        elect_next(r);
    else
        request_send(r);
}
