#include "broker/handlers/cluster/link_admin_describe.h"

#include <stdlib.h>

#include "broker/context/tier_view.h"
#include "broker/links/group_findings.h"
#include "broker/links/link_rounds.h"
#include "broker/links/link_schemas.h"
#include "broker/links/links.h"
#include "broker/links/mirror_fetchers.h"
#include "broker/links/mirror_sealer.h"
#include "broker/network/authorize.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/image/link_table.h"

#define ROUND_LATE_MS 3000

struct description {
    struct request *request;
    struct arena *arena;
    const struct image *image;
    const struct peer_link_call *call;
    bool has_settings, has_details;
};

static bool may_describe(const struct description *d, enum acl_resource resource, struct str name)
{
    return authorize_allows_in(d->request, d->image, ACL_DESCRIBE, resource, name);
}

static int32_t count_open_transactions(struct replica *replica)
{
    struct producer_view *views = NULL;
    size_t count = log_producers(replica_log(replica), &views);
    int32_t open = 0;

    for (size_t n = 0; n < count; n++)
        open += views[n].current_txn_start_offset >= 0;
    free(views);
    return open;
}

/* Adds what only the partition's leader knows. */
static bool add_leader_view(const struct description *d, const struct uuid *topic_id,
                            struct peer_link_result_peer_mirror_partition *out)
{
    const struct node *n = d->request->home;
    struct replica *replica = replica_manager_find(n->replicas, topic_id, out->index);
    struct replica_view view;
    struct mirror_lag lag;

    if (replica == NULL)
        return true;
    replica_look(replica, &view);
    if (view.role == PARTITION_LEADER && view.offline_reason == NULL) {
        out->start_offset =
            tier_view_log_start(d->image, topic_id, out->index, view.log_start_offset);
        out->end_offset = view.log_end_offset;
        out->high_watermark = view.high_watermark;
        out->last_stable_offset = view.last_stable_offset;
        out->open_transactions =
            view.last_stable_offset < view.log_end_offset ? count_open_transactions(replica) : 0;

        const char *problem = mirror_sealer_problem(replica);

        if (problem != NULL)
            out->problem = str_from(problem);
    }
    replica_unref(replica);
    if (!mirror_fetchers_lag(n->links->fetchers, topic_id, out->index, &lag))
        return true;
    out->source_end_offset = lag.source_end_offset;
    out->lag = lag.records;
    out->lag_ms = lag.ms;
    out->complete_ms = lag.complete_unix_ms;
    out->source_start_offset = lag.source_start_offset;
    out->skipped_offsets = lag.skipped_offsets;
    return lag.problem[0] == '\0' || arena_str(d->arena, str_from(lag.problem), &out->problem);
}

static bool add_partitions(const struct description *d, const struct topic_image *t,
                           struct peer_link_result_peer_mirror *out)
{
    if (!CODEC_ARRAY(d->arena, out->partitions, t->partition_count,
                     peer_link_result_peer_mirror_partition))
        return false;
    for (int32_t index = 0; index < t->partition_count; index++) {
        struct peer_link_result_peer_mirror_partition *p = &out->partitions.v[index];
        const struct partition_image *state = topic_partition(t, index);
        struct mirror_partition stored = link_table_partition(image_links(d->image), &t->id, index);

        p->index = index;
        p->leader = state->leader;
        p->leader_epoch = state->leader_epoch;
        p->cut = stored.cut;
        p->source_epoch = stored.source_epoch;
        p->source_epoch_offset = stored.source_epoch_offset;
        p->previous_source_epoch = stored.previous_source_epoch;
        p->writable_epoch = stored.writable_epoch;
        if (state->leader == d->request->home->config->node_id && !add_leader_view(d, &t->id, p))
            return false;
        if (stored.source_end > 0 &&
            mirror_is_read_only(link_table_mirror(image_links(d->image), &t->id)))
            p->round_end_offset = stored.source_end;
        /* Below SAFE_LINKS_LEVEL, only the leader's memory has the skips. */
        if (stored.skipped_end > 0 || stored.skipped_offsets > 0)
            p->skipped_offsets = stored.skipped_offsets;
    }
    return true;
}

static bool describe_mirror(const struct description *d, const struct topic_image *t,
                            const struct mirror_image *m, struct peer_link_result_peer_mirror *out)
{
    const struct node *n = d->request->home;

    out->name = t->name;
    out->topic_id = t->id;
    out->state = (int8_t)m->state;
    out->partition_count = t->partition_count;
    if (!d->has_settings)
        return true;
    out->source_topic_id = m->source_topic_id;
    out->reason = m->reason;
    out->promotion = (int64_t)m->promotion;
    if (m->promotion != 0 && !m->is_failover)
        out->remaining_ms = MAX(
            m->deadline_ms - cluster_time_now_ms(&n->images.time, env_now_ns(n->env)), (int64_t)0);
    out->is_failover = m->is_failover;
    out->has_caught_up = m->has_caught_up;
    out->caught_up_ms = m->caught_up_unix_ms;
    out->sealed_ms = m->sealed_unix_ms;
    return !d->has_details || !d->call->with_partitions || add_partitions(d, t, out);
}

static int compare_names(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* The call's topics, or else those of all mirrors of the link, sorted. */
static bool choose_topics(const struct description *d, struct str link, struct str_array *out)
{
    const struct link_table *table = image_links(d->image);
    const struct mirror_image *m = NULL;

    *out = d->call->topics;
    if (out->n <= 0) {
        int32_t count = 0;

        while ((m = link_table_mirror_next(table, link, m)) != NULL)
            count++;
        if (!CODEC_ARRAY_PLAIN(d->arena, *out, count))
            return false;
        for (count = 0; (m = link_table_mirror_next(table, link, m)) != NULL; count++)
            out->v[count] = image_topic_by_id(d->image, &m->topic_id)->name;
    }
    if (out->n > 1)
        qsort(out->v, (size_t)out->n, sizeof *out->v, compare_names);
    return true;
}

static bool add_mirrors(const struct description *d, struct peer_link_result_peer_link *out)
{
    struct str_array names;
    int32_t count = 0;

    if (!choose_topics(d, out->name, &names) ||
        !CODEC_ARRAY(d->arena, out->mirrors, names.n, peer_link_result_peer_mirror))
        return false;
    for (int32_t n = 0; n < names.n; n++) {
        const struct topic_image *t = image_topic(d->image, names.v[n]);
        const struct mirror_image *m =
            t != NULL ? link_table_mirror(image_links(d->image), &t->id) : NULL;

        if (m == NULL || !str_eq(m->link, out->name) || (n > 0 && str_eq(names.v[n - 1], t->name)))
            continue;
        /* For a named topic, the count would reveal that the topic exists. */
        if (!may_describe(d, ACL_TOPIC, t->name))
            out->hidden_mirrors += d->has_settings && d->call->topics.n <= 0;
        else if (!describe_mirror(d, t, m, &out->mirrors.v[count++]))
            return false;
    }
    out->mirrors.n = count;
    return true;
}

static bool may_see(const struct description *d, unsigned flags, struct str name)
{
    /* The other kinds are about ACLs and schemas, which Describe on the cluster shows. */
    return ((flags & FINDING_OF_TOPICS) == 0 || may_describe(d, ACL_TOPIC, name)) &&
           ((flags & FINDING_OF_GROUPS) == 0 || may_describe(d, ACL_GROUP, name));
}

static bool add_notes(const struct description *d, const struct link_rounds_view *v,
                      struct peer_link_result_peer_link *out)
{
    if (!CODEC_ARRAY(d->arena, out->notes, LINK_FINDING_COUNT, peer_link_result_peer_link_notes))
        return false;
    out->notes.n = 0;
    for (int k = 0; k < LINK_FINDING_COUNT; k++) {
        const struct link_finding_kind *kind = link_rounds_kind(k);
        const struct link_notes *all = &v->lists[k];
        struct peer_link_result_peer_link_notes *shown = &out->notes.v[out->notes.n];

        if ((kind->flags & FINDING_ON_DEMAND) != 0 && !d->call->wants_round)
            continue;
        if (!CODEC_ARRAY(d->arena, shown->items, all->count, peer_link_result_peer_link_note))
            return false;
        shown->items.n = 0;
        for (const struct link_note *n = all->items; n != NULL && n < all->items + all->count; n++)
            if (may_see(d, kind->flags, n->name))
                shown->items.v[shown->items.n++] =
                    (struct peer_link_result_peer_link_note){.name = n->name,
                                                             .text = n->text,
                                                             .count = n->count,
                                                             .since_ms = n->since_unix_ms,
                                                             .is_harmless = n->is_harmless};
        shown->kind = str_from(kind->name);
        shown->total = all->total - (all->count - shown->items.n);
        /* Y21: a plan for the whole link must know of such topics, as it does of hidden mirrors. */
        if (k == LINK_FINDING_not_mirrored && d->call->wants_round && d->call->topics.n <= 0)
            for (int32_t n = 0; n < all->count; n++)
                shown->total +=
                    !all->items[n].is_harmless && !may_see(d, kind->flags, all->items[n].name);
        out->notes.n += shown->total > 0;
    }
    return true;
}

/* Y19: the leaders store their skips, so this list needs no round. */
static bool find_skips(const struct description *d, struct str link, struct link_notes *out)
{
    const struct link_table *table = image_links(d->image);

    for (const struct mirror_image *m = NULL;
         (m = link_table_mirror_next(table, link, m)) != NULL;) {
        const struct topic_image *t = image_topic_by_id(d->image, &m->topic_id);
        struct link_note note = {.name = t->name,
                                 .count = link_notes_skipped(table, &t->id, t->partition_count)};

        if (note.count == 0 || ++out->total > LINK_NOTES_MAX)
            continue;
        if (out->count == 0)
            out->items = arena_array(d->arena, LINK_NOTES_MAX, sizeof note);
        note.text = arena_printf(d->arena,
                                 "The source deleted %lld offsets before they were copied. To "
                                 "accept that loss, run `fluxmq link acknowledge %.*s %.*s`.",
                                 (long long)note.count, STR_ARG(link), STR_ARG(t->name));
        if (out->items == NULL || note.text.len <= 0)
            return false;
        out->items[out->count++] = note;
    }
    return true;
}

static void add_source_ends(const struct description *d, const struct link_rounds_view *v,
                            struct peer_link_result_peer_mirror *out)
{
    const struct node *n = d->request->home;
    const struct link_mirror_view *m = link_rounds_mirror(v, &out->topic_id);
    const struct link_note *lacked = link_rounds_note(&v->partitions_not_mirrored, out->name);

    out->lacks_partitions = lacked != NULL;
    out->lacked_offsets = lacked != NULL ? lacked->count : 0;
    if (m == NULL || out->state > MIRROR_ABORTING)
        return;
    out->listed_ms = m->listed_unix_ms;

    /* If the source is silent, the next round takes long to fail. */
    const bool is_recent = env_unix_ms(n->env) - v->ends_unix_ms <
                           config_number(n->config, NULL, "link.sync.interval.ms") + ROUND_LATE_MS;

    for (int32_t p = 0; p < MIN(m->count, out->partitions.n); p++) {
        if (m->ends[p].source_end < 0)
            continue;
        out->partitions.v[p].round_end_offset = m->ends[p].source_end;
        out->partitions.v[p].is_round_end_current = m->ends[p].is_current && is_recent;
    }
}

static bool add_findings(const struct description *d, struct link_rounds_view *v,
                         struct peer_link_result_peer_link *out)
{
    for (int32_t k = 0; k < out->mirrors.n; k++)
        add_source_ends(d, v, &out->mirrors.v[k]);
    return find_skips(d, out->name, &v->skipped) &&
           group_findings_add_ahead(d->arena, d->image, out->name, &v->groups_ahead) &&
           add_notes(d, v, out);
}

static bool add_groups(const struct description *d, const struct link_rounds_view *v,
                       struct peer_link_result_peer_link *out)
{
    out->group_total = v->group_total;
    out->share_group_total = v->share_group_total;
    if (!d->call->with_groups)
        return true;
    if (!CODEC_ARRAY(d->arena, out->groups, v->group_count, peer_link_result_peer_link_group))
        return false;
    out->groups.n = 0;
    for (int32_t n = 0; n < v->group_count; n++) {
        const struct link_group_view *g = &v->groups[n];

        if (!may_describe(d, ACL_GROUP, g->id)) {
            out->group_total--;
            out->share_group_total -= g->is_share;
        } else {
            out->groups.v[out->groups.n++] = (struct peer_link_result_peer_link_group){
                .id = g->id,
                .state = str_from(link_group_state_name(g->state)),
                .reason = g->reason,
                .partitions = g->partitions,
                .copied_ms = g->copied_unix_ms,
                .is_share = g->is_share};
        }
    }
    return true;
}

static bool add_rounds(const struct description *d, struct peer_link_result_peer_link *out)
{
    struct link_rounds_view v;
    enum err e = link_rounds_describe(d->request->home->links->rounds, out->name, d->arena, &v);

    if (e != ERR_NONE) {
        v = link_rounds_stored(d->image, out->name);
        return e == ERR_NOT_COORDINATOR && add_findings(d, &v, out);
    }
    out->has_rounds = true;
    /* An image from before the round's end may lack the mirrors that the round has created. */
    out->round_age_ms =
        image_index(d->image) < v.image_index
            ? INT32_MAX
            : (int64_t)(elapsed_ns(env_now_ns(d->request->home->env), v.began_ns) / ns_of_ms(1));
    /* A principal that may only describe must not put load on the source. */
    if (d->call->wants_round &&
        authorize_allows_in(d->request, d->image, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME))
        link_rounds_hurry(d->request->home->links->rounds, out->name);
    out->problem = v.problem;
    out->is_source_reachable = v.is_source_reachable;
    out->good_round_ms = v.good_round_unix_ms;
    out->send_buffer_bytes = v.send_buffer_bytes;
    out->records_beyond_cut = v.records_beyond_cut;
    out->offsets_ms = v.offsets_unix_ms;
    out->offsets_wait_ms = v.offsets_wait_unix_ms;
    out->acls_ms = v.acls_unix_ms;
    out->acls_at_source = v.acls_at_source;
    out->acls_copied = v.acls_copied;

    struct link_schemas_view schemas;

    if (!link_schemas_describe(d->request->home->links->schemas, out->name, d->arena, &schemas))
        return false;
    out->schemas_ms = schemas.in_step_unix_ms;
    out->schemas_copied = schemas.versions;
    v.schemas_not_copied = schemas.not_copied;
    v.schema_notes = schemas.notes;
    return add_findings(d, &v, out) && add_groups(d, &v, out);
}

static bool describe_link(const struct description *d, const struct link_image *l,
                          struct peer_link_result_peer_link *out)
{
    out->name = l->name;
    if (d->has_settings) {
        out->id = (int64_t)l->id;
        out->source = l->settings.source;
        out->source_config = l->settings.source_config;
        out->topic_pattern = l->settings.topics;
        out->group_pattern = l->settings.groups;
        out->excluded_topics = l->settings.excluded_topics;
        out->excluded_groups = l->settings.excluded_groups;
        out->is_active = (int8_t)link_table_is_active(image_links(d->image), l);
        out->schema_source = l->settings.schema_source;
        out->copies_acls = l->settings.copies_acls;
        out->copies_schemas = l->settings.copies_schemas;
        out->throttle = l->settings.throttle;
        out->source_cluster_id = l->source_cluster_id;
        out->is_paused = l->is_paused;
        out->coordinator = image_groups(d->image)->shards[group_shard_of(l->name)].node;
    }
    return add_mirrors(d, out) && (!d->has_details || add_rounds(d, out));
}

bool link_admin_describe(struct request *r, const struct image *i,
                         const struct peer_link_call *call, struct peer_link_result *out)
{
    const struct description d = {.request = r,
                                  .arena = &r->arena,
                                  .image = i,
                                  .call = call,
                                  .has_settings = !str_eq_lit(call->action, "mirrors"),
                                  .has_details = str_eq_lit(call->action, "describe")};
    const struct link_table *table = image_links(i);

    if (!CODEC_ARRAY(&r->arena, out->links, link_table_count(table), peer_link_result_peer_link))
        return false;
    out->links.n = 0;
    for (const struct link_image *l = link_table_next(table, STR_NULL); l != NULL;
         l = link_table_next(table, l->name)) {
        struct peer_link_result_peer_link *shown = &out->links.v[out->links.n];

        if (call->link.len > 0 && !str_eq(call->link, l->name))
            continue;
        if (!describe_link(&d, l, shown))
            return false;
        out->links.n += d.has_settings || shown->mirrors.n > 0;
    }
    return true;
}
