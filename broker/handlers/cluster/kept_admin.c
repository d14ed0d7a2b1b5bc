#include "broker/handlers/cluster/kept_admin.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_controller.h"
#include "broker/context/node_context.h"
#include "broker/events/recorder.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "broker/network/worker.h"
#include "broker/replicas/kept_rules.h"
#include "broker/replicas/salvage_rules.h"
#include "broker/replicas/transitions.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/image/tier_table.h"
#include "storage/dir/log_late.h"

#define QUORUM_MS    15000
#define PAGE_ENTRIES 256
#define ENTRIES_MAX  100000
#define COPIES_MAX   256 /* that uncopied_start() considers */

/* ---- the response ---- */

static bool is_action(const struct kept_call *c, const char *action)
{
    return str_eq(c->in.action, str_from(action));
}

static void audit(const struct kept_call *c)
{
    const struct request *r = c->request;
    char id[UUID_TEXT_SIZE];

    uuid_format(&c->in.topic_id, id);
    if (is_action(c, "restore") && !c->in.validate_only)
        request_audit_change(r, ACL_CREATE, ACL_TOPIC, c->in.name, c->out.error_code,
                             "%s the records of the topic with id %s and name %.*s",
                             c->out.is_copy ? "copy" : "restore", id, STR_ARG(c->in.topic));
    if (!is_action(c, "purge"))
        return;
    request_audit_change(r, ACL_DELETE, ACL_TOPIC, c->in.topic, c->out.error_code,
                         "purge the deleted records of the topic with id %s", id);
    if (c->out.error_code == 0)
        recorder_observe(r->home->recorder,
                         event_at_node(EVENT_SALVAGE_CHANGED, r->home->config->node_id, c->in.topic,
                                       r->principal->name),
                         "the deleted records of topic %.*s with id %s were purged",
                         STR_ARG(c->in.topic), id);
}

void kept_call_send(struct kept_call *c)
{
    struct request *r = c->request;
    struct describe_cluster_response *out = r->response;

    audit(c);
    out->brokers.n = 0;
    c->out.node_id = r->home->config->node_id;
    if (own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_KEPT, &peer_kept_result_desc, &c->out))
        request_send_large(r);
    else
        request_overflow(r);
}

void kept_call_refuse(struct kept_call *c, enum err e, const char *format, ...)
{
    char text[2 * sizeof(struct errmsg)];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    c->out.error_code = err_to_wire(e);
    c->out.error_message = request_text(c->request, "%s", text);
    kept_call_send(c);
}

static void on_outcome(struct request *r)
{
    struct kept_call *c = r->handler_state;
    enum err e = admin_command_error(r);
    const MetaItemOutcome *item =
        e == ERR_NONE && r->proposal.outcome->n_items > 0 ? r->proposal.outcome->items[0] : NULL;
    struct str why = admin_outcome_message(r, item);

    if (is_action(c, "restore"))
        admin_refund_if_refused(r, 0, c->in.validate_only ? 0 : c->in.partitions.n);
    e = item != NULL ? (enum err)item->error : e;
    if (is_action(c, "purge"))
        why = kept_hide_borrower(r, e, why);
    else if (e == ERR_POLICY_VIOLATION && c->out.hides_configs && !c->out.drops_configs)
        why = STR_LIT("The topic would violate a policy or a limit of the cluster. To see which, "
                      "the principal needs DescribeConfigs on the old name.");
    if (e == ERR_NONE)
        kept_call_send(c);
    else if (why.len > 0)
        kept_call_refuse(c, e, "%.*s", STR_ARG(why));
    else
        kept_call_refuse(c, e, "The metadata quorum has not confirmed the change.");
}

void kept_call_propose(struct kept_call *c, MetaCommand *command)
{
    request_propose(c->request, command, QUORUM_MS, on_outcome);
}

static void free_state(void *state)
{
    meta_kept_state__free_unpacked(state, NULL);
}

MetaKeptState *kept_call_state(struct kept_call *c, const struct kept_topic *t)
{
    MetaKeptState *state = kept_state_unpack(t);

    CHECK(state != NULL); /* a snapshot is checked when it is read */
    arena_hold(&c->request->arena, state, free_state);
    return state;
}

bool kept_folder_is_free(const struct image *i, const MetaKeptState *state)
{
    struct uuid folder;
    const struct tier_retired *retired =
        proto_uuid(&state->folder, &folder) ? tier_table_retired(image_tiers(i), &folder) : NULL;

    return retired != NULL && !retired->is_being_emptied;
}

/* Below its level, older nodes would use the entries up. An id that the image does not know needs
 * Alter on the cluster, which may also drop its entries. */
bool kept_call_copies(const struct kept_call *c, struct str topic, const struct uuid *id)
{
    if (image_feature(c->image, "fluxmq.version") < KEPT_OWNERS_LEVEL ||
        !kept_can_be_copied(c->image, id))
        return false;
    return image_topic_by_id(c->image, id) != NULL
               ? !authorize_allows(c->request, ACL_DELETE, ACL_TOPIC, topic)
               : !authorize_allows_explicitly(c->request, ACL_DELETE, ACL_TOPIC, topic);
}

/* ---- list ---- */

static bool is_listed(const struct kept_call *c, struct str topic)
{
    return (c->in.topic.len <= 0 || str_eq(c->in.topic, topic)) &&
           authorize_allows_in(c->request, c->image, ACL_DESCRIBE, ACL_TOPIC, topic);
}

/* The command takes any text for a restore, and prints it in the place of the name. */
static struct str shown_name(const struct kept_call *c, const struct topic_image *t)
{
    return authorize_allows_in(c->request, c->image, ACL_DESCRIBE, ACL_TOPIC, t->name)
               ? t->name
               : STR_LIT("a topic that you may not describe");
}

static bool show_topic(struct kept_call *c, const struct kept_topic *t,
                       struct peer_kept_result_peer_kept_topic *out)
{
    struct node *n = c->request->home;
    const MetaKeptState *state = kept_call_state(c, t);
    const struct topic_image *restored = image_topic_by_id(c->image, &t->restored_as);
    int64_t unix_ms = env_unix_ms(n->env);
    int64_t to_unix_ms = unix_ms - cluster_time_now_ms(&n->images.time, request_now_ns(c->request));

    *out = (struct peer_kept_result_peer_kept_topic){
        .topic = t->name,
        .topic_id = t->id,
        .deleted_ms = t->deleted_ms + to_unix_ms,
        .expires_ms = t->expires_ms + to_unix_ms,
        .restored_as = restored != NULL ? shown_name(c, restored) : STR_EMPTY,
        .was_restored = !uuid_is_zero(&t->restored_as),
        .is_tiered = state->folder.len > 0,
        .has_folder = kept_folder_is_free(c->image, state)};
    if (out->has_folder)
        CHECK(proto_uuid(&state->folder, &out->folder));
    if (!CODEC_ARRAY(&c->request->arena, out->partitions, t->partition_count,
                     peer_kept_result_peer_kept_partition))
        return false;
    for (int32_t k = 0; k < t->partition_count; k++) {
        const MetaKeptState__Partition *p = state->partitions[k];

        out->partitions.v[k] = (struct peer_kept_result_peer_kept_partition){
            .replicas = {p->replicas, (int32_t)p->n_replicas},
            .complete = {p->complete, (int32_t)p->n_complete},
            .lacks_markers = p->lacks_markers != 0,
            .tiered_start_offset = p->tier != NULL ? p->tier->start_offset : 0,
            .tiered_end_offset = p->tier != NULL ? p->tier->end_offset : 0,
            .adding = {p->adding, (int32_t)p->n_adding},
            .removing = {p->removing, (int32_t)p->n_removing},
            .start_offset = p->start_offset,
            .end_offset = p->is_measured ? p->end_offset : -1,
            .leader = kept_state_former_leader(p),
            .leader_epoch = p->leader_epoch};
    }
    return true;
}

static bool list_topics(struct kept_call *c)
{
    const struct kept_table *table = image_kept(c->image);
    bool ok = CODEC_ARRAY(&c->request->arena, c->out.topics, pmap_count(&table->topics),
                          peer_kept_result_peer_kept_topic);

    c->out.topics.n = 0;
    for (const struct kept_topic *t = kept_table_topic_next(table, NULL); ok && t != NULL;
         t = kept_table_topic_next(table, &t->id))
        ok = !is_listed(c, t->name) || show_topic(c, t, &c->out.topics.v[c->out.topics.n++]);
    return ok;
}

/* A restore uses its range up, so that the next one undoes an earlier deletion. A copy does not, so
 * the principal's list leaves out the ranges that it can read in a copy. */
static int64_t uncopied_start(const struct kept_call *c, const struct salvage_manifest *m,
                              int64_t start)
{
    if (m->cause != SALVAGE_KEPT_RECORDS || c->copy_count == 0 ||
        !kept_call_copies(c, c->in.topic, &m->topic_id))
        return start;
    for (int32_t k = 0; k < c->copy_count; k++) {
        const struct topic_origin *o = c->copies[k];
        const struct origin_partition *p = o->partitions + MIN(m->partition, o->partition_count);

        if (uuid_eq(&o->source, &m->topic_id) && m->partition < o->partition_count &&
            p->start_offset < p->end_offset && m->start_offset <= p->start_offset &&
            p->end_offset <= m->end_offset)
            start = MAX(start, p->end_offset);
    }
    return start;
}

static bool find_copies(struct kept_call *c)
{
    const struct kept_table *table = image_kept(c->image);

    c->copies = (const struct topic_origin **)arena_array(&c->request->arena, COPIES_MAX,
                                                          sizeof *c->copies);
    for (const struct topic_origin *o = kept_table_origin_next(table, NULL);
         c->copies != NULL && o != NULL && c->copy_count < COPIES_MAX;
         o = kept_table_origin_next(table, &o->id)) {
        if (o->is_copy && o->is_range && str_eq(o->source_name, c->in.topic) &&
            authorize_allows_in(c->request, c->image, ACL_READ, ACL_TOPIC,
                                image_topic_by_id(c->image, &o->id)->name))
            c->copies[c->copy_count++] = o;
    }
    return c->copies != NULL;
}

static bool add_entry(struct kept_call *c, const struct salvage_entry *e)
{
    const struct salvage_manifest *m = &e->manifest;
    struct str topic = request_text(c->request, "%s", m->topic);
    bool is_void = salvage_rules_is_void(c->image, m) ||
                   salvage_rules_missed_purge(c->image, c->request->home->config->node_id, m);

    c->out.entries.v[c->out.entries.n++] = (struct peer_kept_result_peer_kept_entry){
        .topic = topic,
        .topic_id = m->topic_id,
        .partition = m->partition,
        .is_range = m->cause == SALVAGE_KEPT_RECORDS,
        .is_kept = salvage_cause_is_kept(m->cause),
        .is_void = is_void,
        .is_doubtful = m->is_doubtful || m->cause == SALVAGE_FOUND,
        .reused_offset = salvage_rules_reused_offset(c->image, m),
        .purge_count = m->purge_count,
        .last_epoch = m->last_epoch,
        .start_offset = uncopied_start(c, m, salvage_rules_unpurged_start(c->image, m)),
        .end_offset = m->end_offset,
        .size_bytes = (int64_t)e->size_bytes,
        .created_ms = m->created_unix_ms,
        .expires_ms = e->expires_unix_ms};
    return topic.len > 0;
}

static void count_hidden(struct kept_call *c, const struct salvage_manifest *m)
{
    c->out.hidden_entries += salvage_cause_is_kept(m->cause) && m->start_offset != m->end_offset &&
                             !salvage_rules_is_void(c->image, m);
}

static void free_entries(void *call)
{
    free(((struct kept_call *)call)->out.entries.v);
}

static bool list_entries(struct kept_call *c)
{
    struct salvage_entry *page = xmalloc(PAGE_ENTRIES * sizeof *page);
    char after[SALVAGE_ID_SIZE] = "";
    bool counts_hidden =
        c->in.topic.len <= 0 &&
        authorize_allows_in(c->request, c->image, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    size_t count;
    bool ok = true;

    arena_hold(&c->request->arena, c, free_entries);
    while (ok && (count = log_manager_restorable(c->request->home->logs, c->in.topic, after, page,
                                                 PAGE_ENTRIES)) > 0) {
        size_t most = (size_t)c->out.entries.n + count;

        c->out.entries.v = xrealloc(c->out.entries.v, most * sizeof *c->out.entries.v);
        ok = most <= ENTRIES_MAX;
        for (size_t k = 0; ok && k < count; k++) {
            if (is_listed(c, str_from(page[k].manifest.topic)))
                ok = add_entry(c, &page[k]);
            else if (counts_hidden)
                count_hidden(c, &page[k].manifest);
        }
        memcpy(after, page[count - 1].id, sizeof after);
    }
    free(page);
    return ok;
}

static bool list_brokers(struct kept_call *c)
{
    struct int32_array *ids = &c->out.brokers;

    ids->v =
        arena_array(&c->request->arena, (size_t)image_broker_count(c->image) + 1, sizeof *ids->v);
    for (const struct broker_image *b = image_broker_next(c->image, -1);
         ids->v != NULL && b != NULL; b = image_broker_next(c->image, b->id)) {
        if (!b->controller_only)
            ids->v[ids->n++] = b->id;
    }
    return ids->v != NULL;
}

static int32_t lowest_replication_factor(const struct topic_image *t)
{
    int32_t factor = INT32_MAX;

    for (int32_t p = 0; p < t->partition_count; p++)
        factor = MIN(factor, partition_replication_factor(topic_partition(t, p)));
    return factor;
}

static void list(struct kept_call *c)
{
    const struct config *config = c->request->home->config;
    const struct topic_image *t = c->in.topic.len > 0 ? image_topic(c->image, c->in.topic) : NULL;
    const char *obstacle =
        t != NULL && is_listed(c, t->name) ? fsm_kept_obstacle(c->image, t) : NULL;

    /* The response is as large as what is kept, which has its own limits. */
    c->request->arena.bytes_max +=
        4 * (size_t)MAX(KEPT_BYTES_MAX, image_kept(c->image)->kept_bytes);
    c->out.keep_ms = kept_rules_keep_ms(config, c->image);
    c->out.obstacle = obstacle != NULL ? str_from(obstacle) : STR_EMPTY;
    if (t != NULL && is_listed(c, t->name) && kept_rules_order(config, c->image, t).keep_ms == 0)
        c->out.records_obstacle = STR_LIT("the records of a repartition topic are not kept");
    c->out.is_tiered = t != NULL && is_listed(c, t->name) &&
                       tier_table_topic(image_tiers(c->image), &t->id) != NULL;
    if (t != NULL && is_listed(c, t->name))
        c->out.replication_factor = lowest_replication_factor(t);
    c->out.default_replication_factor = config_controller_replicas(config, c->image);
    if (c->out.default_replication_factor == 0)
        c->out.default_replication_factor =
            image_default_replication_factor(c->image, image_voter_count(c->image));
    /* A directory may be admitted at any time, so this is read before the entries. */
    c->out.has_late_directory = log_manager_late_path(c->request->home->logs) != NULL;
    if (list_brokers(c) && list_topics(c) && find_copies(c) && list_entries(c)) {
        kept_call_send(c);
        return;
    }
    c->out.topics.n = c->out.entries.n = 0;
    kept_call_refuse(c, ERR_POLICY_VIOLATION, "The list is too long. Name a topic.");
}

static void on_followed(struct message *m)
{
    list(CONTAINER_OF(m, struct request, message)->handler_state);
}

/* KA4: a restore that follows a deletion at once would otherwise find no entry, and fail. */
static void list_when_followed(struct kept_call *c)
{
    const struct kept_table *table = image_kept(c->image);
    const struct kept_topic *t = kept_table_topic_next(table, NULL);
    struct request *r = c->request;

    while (t != NULL && c->in.topic.len > 0 && !str_eq(t->name, c->in.topic))
        t = kept_table_topic_next(table, &t->id);
    r->message.run = on_followed;
    if (t != NULL)
        transitions_after(r->home->transitions, r->worker->loop, &r->message);
    else
        list(c);
}

/* ---- remains ---- */

static void remains(struct kept_call *c)
{
    if (kept_admin_remains(c))
        kept_call_send(c);
    else
        request_overflow(c->request);
}

/* ---- every call ---- */

static void on_barrier(struct barrier_wait *w)
{
    struct kept_call *c = CONTAINER_OF(w, struct kept_call, barrier);

    c->image = request_keep_image(c->request);
    if (w->err != ERR_NONE)
        kept_call_refuse(c, ERR_REQUEST_TIMED_OUT,
                         "The metadata quorum did not respond in time. Run `fluxmq status`.");
    else if (is_action(c, "list"))
        list_when_followed(c);
    else if (is_action(c, "remains"))
        remains(c);
    else if (image_feature(c->image, "fluxmq.version") < KEPT_TOPICS_LEVEL)
        kept_call_refuse(c, ERR_UNSUPPORTED_VERSION,
                         "This needs fluxmq.version %d. Run `fluxmq feature upgrade`.",
                         KEPT_TOPICS_LEVEL);
    else if (is_action(c, "restore"))
        kept_admin_restore(c);
    else if (is_action(c, "purge"))
        kept_admin_purge(c);
    else
        kept_call_refuse(c, ERR_INVALID_REQUEST,
                         "The action must be list, remains, restore or purge.");
}

void kept_admin_and_send(struct request *r)
{
    const struct describe_cluster_request *in = r->body;
    struct kept_call *c = r->handler_state = arena_alloc(&r->arena, sizeof *c);

    if (c == NULL) {
        request_overflow(r);
        return;
    }
    c->request = r;
    codec_init(&peer_kept_result_desc, &c->out);
    if (!own_tag_get(&r->arena, in->unknown_tags, OWN_TAG_KEPT, &peer_kept_call_desc, &c->in)) {
        kept_call_refuse(c, ERR_INVALID_REQUEST, "The tagged field is not a call about deletions.");
        return;
    }
    c->barrier =
        (struct barrier_wait){.deadline_ns = request_now_ns(r) + QUORUM_MS * UINT64_C(1000000),
                              .loop = r->worker->loop,
                              .done = on_barrier};
    raft_node_barrier(r->home->raft, &c->barrier);
}
