/* broker/links/round_groups.c -- the steps of a round that copy group offsets and ACLs. */
#include <stdlib.h>

#include "broker/links/group_findings.h"
#include "broker/links/link_round.h"
#include "protocol/base/elapsed.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_acl.h"

#define KEYS_PER_REQUEST   1000
#define GROUPS_PER_REQUEST 100
#define ACLS_PER_COMMAND   500
#define OFFSET_BYTES       64 /* in a command, at most, beside the texts */
/* Offsets that are held back keep the mirrors from deleting records for this long (Y5). */
#define DELETION_HOLD_MS 3600000

/* ---- reading offsets ---- */

static bool is_share_type(struct str type)
{
    return str_eq_lit(type, "share") || str_eq_lit(type, "Share");
}

static void take_listing(struct link_round *r, struct round_call *c)
{
    const struct list_groups_response *response = c->call.response;

    if (response->error_code != 0) {
        round_offsets_fail(r->waiting_offsets, "Source broker %d has not listed its groups (%s).",
                           c->call.broker, err_name((enum err)response->error_code));
        return;
    }
    r->listings++;
    for (int32_t k = 0; k < response->groups.n; k++)
        if (link_pattern_matches(r->group_pattern, response->groups.v[k].group_id))
            round_offsets_add_group(r->waiting_offsets, response->groups.v[k].group_id,
                                    is_share_type(response->groups.v[k].group_type));
}

void round_list_groups(struct link_round *r)
{
    const struct list_groups_request *q = ROUND_ARRAY(&r->scratch, struct list_groups_request, 1);
    uint64_t now_ns = env_now_ns(r->home->env);

    r->is_reading_offsets = false;
    if (r->group_pattern == NULL || r->topics->broker_count == 0)
        return;
    r->older_offsets = r->waiting_offsets;
    r->waiting_offsets = round_offsets_new(r->topics, now_ns, env_unix_ms(r->home->env));
    r->is_reading_offsets = r->waiting_offsets != NULL;
    if (r->is_reading_offsets)
        r->waiting_offsets->session = link_client_session(r->source);
    r->listings = 0;
    for (int32_t k = 0; r->is_reading_offsets && k < r->topics->broker_count; k++)
        round_ask(round_call_new(r, r->topics->brokers[k], API_LIST_GROUPS, q, take_listing));
}

void round_sort_groups(struct link_round *r)
{
    if (!r->is_reading_offsets)
        return;
    if (r->listings < r->topics->broker_count) {
        round_offsets_fail(r->waiting_offsets, "Not all source brokers have listed their groups.");
        r->waiting_offsets->is_listed = false;
    }
    round_offsets_end_listing(r->waiting_offsets, r->image, r->group_pattern);
}

static void take_coordinators(struct link_round *r, struct round_call *c)
{
    const struct find_coordinator_response *response = c->call.response;

    for (int32_t k = 0; k < response->coordinators.n; k++) {
        const struct find_coordinator_response_coordinator *in = &response->coordinators.v[k];
        struct source_group *g = round_offsets_group(r->waiting_offsets, in->key);

        if (g != NULL) {
            g->error = (enum err)in->error_code;
            g->coordinator = in->error_code == 0 ? in->node_id : -1;
        }
    }
}

void round_find_coordinators(struct link_round *r)
{
    const struct round_offsets *c = r->waiting_offsets;

    for (int32_t first = 0; r->is_reading_offsets && first < c->group_count;
         first += KEYS_PER_REQUEST) {
        struct find_coordinator_request *q =
            ROUND_ARRAY(&r->scratch, struct find_coordinator_request, 1);

        CHECK(CODEC_ARRAY_PLAIN(&r->scratch, q->coordinator_keys,
                                MIN(c->group_count - first, KEYS_PER_REQUEST)));
        for (int32_t k = 0; k < q->coordinator_keys.n; k++)
            q->coordinator_keys.v[k] = c->groups[first + k].id;
        round_ask(round_call_new(r, LINK_ANY_BROKER, API_FIND_COORDINATOR, q, take_coordinators));
    }
}

static void take_offsets(struct link_round *r, struct round_call *c)
{
    const struct offset_fetch_response *response = c->call.response;

    for (int32_t k = 0; k < response->groups.n; k++)
        round_offsets_take(r->waiting_offsets, &response->groups.v[k]);
}

static void fetch_offsets(struct link_round *r, struct source_group *const *groups, int32_t count)
{
    struct offset_fetch_request *q = ROUND_ARRAY(&r->scratch, struct offset_fetch_request, 1);

    codec_init(&offset_fetch_request_desc, q);
    q->require_stable = r->waiting_offsets->is_stable;
    CHECK(CODEC_ARRAY(&r->scratch, q->groups, count,
                      offset_fetch_request_offset_fetch_request_group));
    for (int32_t k = 0; k < count; k++) {
        q->groups.v[k].group_id = groups[k]->id;
        q->groups.v[k].topics.n = -1;
    }
    round_ask(round_call_new(r, groups[0]->coordinator, API_OFFSET_FETCH, q, take_offsets));
}

static void take_starts(struct link_round *r, struct round_call *c)
{
    const struct describe_share_group_offsets_response *response = c->call.response;

    for (int32_t k = 0; k < response->groups.n; k++)
        round_offsets_take_starts(r->waiting_offsets, &response->groups.v[k]);
}

static void fetch_starts(struct link_round *r, struct source_group *const *groups, int32_t count)
{
    struct describe_share_group_offsets_request *q =
        ROUND_ARRAY(&r->scratch, struct describe_share_group_offsets_request, 1);

    CHECK(CODEC_ARRAY(
        &r->scratch, q->groups, count,
        describe_share_group_offsets_request_describe_share_group_offsets_request_group));
    for (int32_t k = 0; k < count; k++) {
        q->groups.v[k].group_id = groups[k]->id;
        q->groups.v[k].topics.n = -1;
    }
    round_ask(round_call_new(r, groups[0]->coordinator, API_DESCRIBE_SHARE_GROUP_OFFSETS, q,
                             take_starts));
}

static int compare_coordinators(const void *a, const void *b)
{
    const struct source_group *x = *(struct source_group *const *)a;
    const struct source_group *y = *(struct source_group *const *)b;

    if (x->coordinator != y->coordinator)
        return x->coordinator < y->coordinator ? -1 : 1;
    return x->is_share != y->is_share ? x->is_share - y->is_share : str_cmp(x->id, y->id);
}

void round_fetch_offsets(struct link_round *r)
{
    if (!r->is_reading_offsets)
        return;

    const struct round_offsets *c = r->waiting_offsets;
    struct source_group **groups = ROUND_ARRAY(&r->scratch, struct source_group *, c->group_count);
    int32_t count = 0;

    for (int32_t k = 0; k < c->group_count; k++)
        if (!c->groups[k].is_read && round_topics_has_broker(r->topics, c->groups[k].coordinator))
            groups[count++] = &c->groups[k];
    qsort(groups, (size_t)count, sizeof(struct source_group *), compare_coordinators);
    for (int32_t first = 0, end = 0; first < count; first = end) {
        while (end < count && end - first < GROUPS_PER_REQUEST &&
               groups[end]->coordinator == groups[first]->coordinator &&
               groups[end]->is_share == groups[first]->is_share)
            end++;
        (groups[first]->is_share ? fetch_starts : fetch_offsets)(r, groups + first, end - first);
    }
}

static void drop_copy(struct round_offsets **c)
{
    round_offsets_free(*c);
    *c = NULL;
}

/* Y15: after a break, the source may have other records below the ends of the copy. */
void round_check_session(struct link_round *r)
{
    r->session = link_client_session(r->source);
    if (r->waiting_offsets != NULL && r->waiting_offsets->session != r->session) {
        if (r->held_unix_ms == 0 && r->waiting_offsets->is_planned)
            r->held_unix_ms = r->waiting_offsets->read_unix_ms;
        drop_copy(&r->waiting_offsets);
    }
}

void round_take_ends(struct link_round *r)
{
    if (r->older_offsets != NULL && !round_offsets_take_ends(r->older_offsets, r->topics))
        drop_copy(&r->older_offsets);
    if (r->waiting_offsets != NULL && !round_offsets_take_ends(r->waiting_offsets, r->topics)) {
        round_offsets_free(r->waiting_offsets);
        r->waiting_offsets = r->older_offsets;
        r->older_offsets = NULL;
    }
    if (r->waiting_offsets != NULL && r->waiting_offsets->problem.text[0] != '\0')
        round_report_problem(r->report, "%s", r->waiting_offsets->problem.text);
    round_check_session(r);
}

/* ---- storing offsets ---- */

void round_plan_offsets(struct link_round *r)
{
    struct round_offsets *c = r->waiting_offsets;
    struct round_offsets_input in = {r->topics, r->image, r->stored_offsets, r->session, false};

    if (c == NULL)
        return;
    in.is_overdue = r->holds_deletion_ns != 0 &&
                    elapsed_ns(c->read_ns, r->holds_deletion_ns) >= ns_of_ms(DELETION_HOLD_MS);
    r->is_storing_offsets = round_offsets_plan(c, &in);
}

static void take_stored(struct link_round *r, struct round_command *c, enum err e)
{
    if (e == ERR_NONE)
        r->offsets_stored += c->proposal.outcome->count;
}

/* The arrays of all groups and topics of the command are parts of one array each. */
static void store_changes(struct link_round *r, const struct offset_change *changes, int32_t count)
{
    struct round_command *c = round_command_new(r, "store group offsets");
    struct arena *a = &r->scratch;
    MetaLinkOffsets *body = ROUND_ARRAY(a, MetaLinkOffsets, 1);
    MetaLinkOffsets__Topic **topics = ROUND_ARRAY(a, MetaLinkOffsets__Topic *, count);
    int32_t *partitions = ROUND_ARRAY(a, int32_t, count);
    int64_t *offsets = ROUND_ARRAY(a, int64_t, count);
    ProtobufCBinaryData *metadata = ROUND_ARRAY(a, ProtobufCBinaryData, count);
    MetaLinkOffsets__Group *g = NULL;
    MetaLinkOffsets__Topic *t = NULL;

    meta_link_offsets__init(body);
    body->groups = ROUND_ARRAY(a, MetaLinkOffsets__Group *, count);
    for (int32_t k = 0; k < count; k++) {
        const struct source_offset *o = &changes[k].value;
        bool is_new_group = g == NULL || changes[k].group != changes[k - 1].group;

        if (is_new_group) {
            body->groups[body->n_groups++] = g = ROUND_ARRAY(a, MetaLinkOffsets__Group, 1);
            meta_link_offsets__group__init(g);
            g->id = round_text(a, changes[k].group->id);
            g->is_share = changes[k].group->is_share;
            g->topics = &topics[k];
        }
        if (is_new_group || o->topic != changes[k - 1].value.topic) {
            g->topics[g->n_topics++] = t = ROUND_ARRAY(a, MetaLinkOffsets__Topic, 1);
            meta_link_offsets__topic__init(t);
            t->topic_id = binary_of(&r->waiting_offsets->topics[o->topic].id);
            t->partitions = &partitions[k];
            t->offsets = &offsets[k];
            t->metadata = &metadata[k];
        }
        partitions[k] = o->partition;
        offsets[k] = o->offset;
        metadata[k] = proto_borrow(o->metadata);
        t->n_metadata = t->n_offsets = ++t->n_partitions;
    }
    c->command.body_case = META_COMMAND__BODY_LINK_OFFSETS;
    c->command.link_offsets = body;
    c->take = take_stored;
    round_propose(c);
}

void round_store_offsets(struct link_round *r)
{
    const struct round_offsets *c = r->waiting_offsets;

    r->offsets_stored = 0;
    for (int32_t first = 0, end = 0; c != NULL && first < c->change_count; first = end) {
        for (int32_t bytes = 0; end < c->change_count && bytes < ENTRY_BULK_BYTES_MAX; end++) {
            bytes += OFFSET_BYTES + c->changes[end].value.metadata.len;
            if (end == first || c->changes[end].group != c->changes[end - 1].group)
                bytes += c->changes[end].group->id.len;
        }
        store_changes(r, c->changes + first, end - first);
    }
}

static void complete_copy(struct link_round *r, struct round_offsets *c)
{
    if (c->problem.text[0] == '\0' && !c->is_held)
        r->offsets_unix_ms = c->read_unix_ms;
    if (!c->is_held || r->held_unix_ms == 0)
        r->held_unix_ms = c->is_held ? c->read_unix_ms : 0;
    if (c->obstacles == OFFSETS_FREE)
        r->holds_deletion_ns = 0;
    else if (c->holds_deletion && r->holds_deletion_ns == 0)
        r->holds_deletion_ns = c->read_ns;
    round_offsets_on_stored(c, r->stored_offsets, r->topics);
    round_offsets_free(r->stored_offsets);
    r->stored_offsets = c;
}

void round_end_offsets(struct link_round *r)
{
    struct round_offsets *c = r->waiting_offsets;

    if (c == NULL)
        return;
    group_findings_on_stored(c, r->report);
    /* The older copy must not undo what this one has stored. */
    if (c->has_rewind || (r->is_storing_offsets && (!c->is_held || c->is_stable)))
        drop_copy(&r->older_offsets);
    r->waiting_offsets = r->older_offsets;
    r->older_offsets = NULL;
    /* A local commit has come between, the cluster's budget is used up, or a command has failed. */
    if (r->offsets_stored != c->change_count) {
        round_report_problem(r->report, "This cluster has stored only %d of %d group offsets.",
                             r->offsets_stored, c->change_count);
        round_offsets_free(c);
    } else if (r->is_storing_offsets) {
        complete_copy(r, c);
    } else if (r->waiting_offsets == NULL) {
        r->waiting_offsets = c;
    } else {
        round_offsets_free(c);
    }
}

/* While the source has output that this cluster lacks, the groups that depend on it stay named. */
static bool may_lack_output(const struct link_round *r)
{
    for (int32_t k = 0; k < r->topics->count; k++)
        if (mirror_is_read_only(r->topics->topics[k].mirror))
            return true;
    return r->report->view.beyond_cut.total > 0;
}

void round_report_offsets(struct link_round *r)
{
    const struct round_offsets *stored = r->stored_offsets, *waiting = r->waiting_offsets;
    const struct round_offsets *last = waiting != NULL ? waiting : stored;

    round_offsets_report(stored, waiting, r->report);
    if (round_topics_has_running(r->topics))
        group_findings_report_unmatched(r->image, r->link->name, r->group_pattern, r->report);
    if (r->group_pattern == NULL || !round_topics_has_running(r->topics)) {
        r->report->view.offsets_left_out.is_checked = true;
        r->report->view.groups_only_here.is_checked = true;
        r->report->view.groups_without_output.is_checked |= !may_lack_output(r);
        return;
    }
    if (last == NULL)
        return;
    if (stored != NULL)
        group_findings_report(stored, r->report);
    r->report->view.offsets_left_out.is_checked = r->topics->broker_count > 0;
    round_offsets_report_left_out(last, r->topics, r->report);
    if (waiting != NULL || last->obstacles != OFFSETS_FREE)
        (void)round_offsets_obstacles(last, r->topics, r->image, r->report);
    if (waiting == NULL && !last->is_held)
        return;
    r->report->view.offsets_wait_unix_ms =
        r->held_unix_ms != 0 ? r->held_unix_ms : last->read_unix_ms;
}

/* ---- ACLs ---- */

void round_ask_acls(struct link_round *r)
{
    struct describe_acls_request *q = ROUND_ARRAY(&r->scratch, struct describe_acls_request, 1);
    struct str cluster = image_cluster_id(r->image);

    *q = (struct describe_acls_request){.resource_type_filter = ACL_RESOURCE_ANY,
                                        .resource_name_filter = STR_NULL,
                                        .pattern_type_filter = ACL_PATTERN_ANY,
                                        .principal_filter = STR_NULL,
                                        .host_filter = STR_NULL,
                                        .operation = ACL_OPERATION_ANY,
                                        .permission_type = ACL_PERMISSION_ANY};
    CHECK(own_tag_add(&r->scratch, &q->unknown_tags, OWN_TAG_ACL_COPY_OF, cluster.ptr,
                      (size_t)cluster.len));
    if (!r->link->settings.copies_acls)
        r->report->view.acls_only_here.is_checked = r->report->view.acls_not_copied.is_checked =
            true;
    if (!r->link->settings.copies_acls && r->topics->is_reversed &&
        acl_table_count(image_acls(r->image)) > 0) /* Y17 */
        round_report_note(r->report, &r->report->view.acls_only_here, STR_LIT("Any ACL"),
                          "The link does not compare ACLs, so a right that was revoked at the "
                          "source may still apply here. Run `fluxmq link alter` with --acls.");
    r->acl_phase = ACLS_ADD_REMAINDERS;
    if (r->link->settings.copies_acls && r->topics->broker_count > 0)
        round_ask(round_call_new(r, LINK_ANY_BROKER, API_DESCRIBE_ACLS, q, NULL));
}

void round_plan_acls(struct link_round *r)
{
    if (r->kept == NULL || r->kept->call.failure != LINK_OK)
        return;

    const struct round_acls_input in = {.source = r->kept->call.response,
                                        .image = r->image,
                                        .link_id = r->link_id,
                                        .topics = r->topics,
                                        .topic_pattern = r->topic_pattern,
                                        .group_pattern = r->group_pattern,
                                        .groups = r->waiting_offsets != NULL ? r->waiting_offsets
                                                                             : r->stored_offsets};
    enum err e = (enum err)in.source->error_code;

    if (e == ERR_NONE) /* Y11 */
        r->are_acls_in_step = round_acls_plan(&r->acls, &in, r->report);
    else
        round_report_problem(r->report, "The source has not listed its ACLs (%s).%s", err_name(e),
                             e == ERR_CLUSTER_AUTHORIZATION_FAILED
                                 ? " The link's user needs Describe on the cluster."
                                 : "");
}

static void take_acl_changes(struct link_round *r, struct round_command *c, enum err e)
{
    const MetaOutcome *o = c->proposal.outcome;
    bool adds = c->command.body_case == META_COMMAND__BODY_CREATE_ACLS;

    r->are_acls_in_step &= e == ERR_NONE;
    for (size_t k = 0; e == ERR_NONE && k < o->n_items; k++) {
        if (o->items[k]->error == 0) {
            r->report->view.acls_copied += adds;
            continue;
        }
        r->are_acls_in_step = false;
        round_report_problem(r->report, "The link could not %s: %s", c->purpose,
                             o->items[k]->message);
    }
}

static bool phase_adds(enum acl_phase phase)
{
    return phase == ACLS_ADD_REMAINDERS || phase == ACLS_ADD_DENIALS || phase == ACLS_ADD_GRANTS;
}

static void change_acls(struct link_round *r, enum acl_phase phase, const struct acl **acls,
                        int32_t count)
{
    bool adds = phase_adds(phase), forgets = phase == ACLS_FORGET_REVOCATIONS;
    int32_t copies = 0;
    struct round_command *c = round_command_new(r, adds ? "add ACLs" : "remove ACLs");
    MetaAcl *items = ROUND_ARRAY(&r->scratch, MetaAcl, count);
    MetaAcl **list = ROUND_ARRAY(&r->scratch, MetaAcl *, count);

    for (int32_t k = 0; k < count; k++) {
        acl_to_proto(acls[k], &items[k]);
        copies += !forgets && acl_table_link(acls[k]) == r->link_id;
        list[k] = &items[k];
    }
    if (adds) {
        c->command.body_case = META_COMMAND__BODY_CREATE_ACLS;
        c->command.create_acls = ROUND_ARRAY(&r->scratch, MetaCreateAcls, 1);
        meta_create_acls__init(c->command.create_acls);
        c->command.create_acls->acls = list;
        c->command.create_acls->n_acls = (size_t)count;
    } else {
        c->command.body_case = META_COMMAND__BODY_DELETE_ACLS;
        c->command.delete_acls = ROUND_ARRAY(&r->scratch, MetaDeleteAcls, 1);
        meta_delete_acls__init(c->command.delete_acls);
        c->command.delete_acls->filters = list;
        c->command.delete_acls->n_filters = (size_t)count;
        c->command.delete_acls->includes_local = copies < count;
        c->command.delete_acls->forgets_revocations = forgets;
        r->report->view.acls_copied -= copies;
    }
    c->take = take_acl_changes;
    round_propose(c);
}

void round_change_acls(struct link_round *r)
{
    enum acl_phase phase = r->acl_phase++;
    const struct acl_list *l = &r->acls.phases[phase];
    bool adds = phase_adds(phase);

    if (!r->are_acls_in_step || l->count == 0)
        return;
    if (phase != ACLS_ADD_REMAINDERS && phase != ACLS_FORGET_REVOCATIONS)
        log_info(r->home->logger, "link", "%s: %s %d ACLs that %s", r->name,
                 adds ? "adds" : "removes", l->count,
                 l->acls[0]->permission == ACL_DENY ? "deny" : "allow");
    for (int32_t k = 0; k < l->count; k += ACLS_PER_COMMAND)
        change_acls(r, phase, l->acls + k, MIN(l->count - k, ACLS_PER_COMMAND));
}
