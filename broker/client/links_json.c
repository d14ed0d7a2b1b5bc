#include "broker/client/links_json.h"

#include "broker/text/rows.h"

static json_t *text_or_null(struct str text)
{
    return text.len > 0 ? json_of_text(text) : json_null();
}

static json_t *time_or_null(int64_t unix_ms)
{
    return json_of_count(unix_ms > 0 ? unix_ms : -1);
}

static json_t *json_of_id(const struct uuid *id)
{
    char text[UUID_TEXT_SIZE];

    uuid_format(id, text);
    return json_string(text);
}

static int64_t add_known(int64_t a, int64_t b)
{
    return a < 0 || b < 0 ? -1 : a > INT64_MAX - b ? INT64_MAX : a + b;
}

static bool has_lag(const struct peer_link_result_peer_mirror *m)
{
    return m->state <= MIRROR_DRAINING;
}

/* Y19: a mirror is 0 ms behind only if its lag in offsets is known. */
static int64_t checked_ms(int64_t lag_ms, struct links_count lag)
{
    return lag_ms == 0 && lag.certainty != LINKS_EXACT ? -1 : lag_ms;
}

static void add_lag(json_t *row, struct links_count lag)
{
    json_object_update_new(row, json_pack("{sI sb}", "lag_at_least", (json_int_t)lag.at_least,
                                          "lag_is_exact", lag.certainty == LINKS_EXACT));
}

struct links_sums links_json_sums(const struct peer_link_result_peer_mirror *m)
{
    bool is_whole = m->partitions.n == m->partition_count;
    const struct links_count lag = links_lag_of_mirror(m);
    struct links_sums s = {
        .lag = links_lag_value(lag), .lag_ms = -1, .open_transactions = is_whole ? 0 : -1};

    for (int32_t i = 0; i < m->partitions.n; i++) {
        const struct peer_link_result_peer_mirror_partition *p = &m->partitions.v[i];

        s.lag_ms = MAX(s.lag_ms, p->lag_ms);
        s.open_transactions = add_known(s.open_transactions, p->open_transactions);
        s.skipped_offsets = add_known(s.skipped_offsets, p->skipped_offsets);
        if (s.problem.len <= 0)
            s.problem = p->leader < 0 ? STR_LIT("A partition has no leader.") : p->problem;
    }
    s.lag_ms = checked_ms(s.lag_ms, lag);
    return s;
}

const char *links_json_state(const struct peer_link_result_peer_mirror *m)
{
    return m->state >= 0 && m->state <= MIRROR_FROZEN
               ? mirror_state_name((enum mirror_state)m->state)
               : "unknown";
}

struct peer_link_result_peer_link_notes links_json_notes(const struct peer_link_result_peer_link *l,
                                                         const char *kind)
{
    for (int32_t i = 0; i < l->notes.n; i++)
        if (str_eq_lit(l->notes.v[i].kind, kind))
            return l->notes.v[i];
    return (struct peer_link_result_peer_link_notes){0};
}

static json_t *partitions_of(const struct peer_link_result_peer_mirror *m)
{
    json_t *rows = json_array();

    for (int32_t i = 0; i < m->partitions.n; i++) {
        const struct peer_link_result_peer_mirror_partition *p = &m->partitions.v[i];
        const struct links_count lag = links_lag_of_partition(m, p);

        rows_add(rows, "{si so so so so so so so so so so so so so}", "partition", p->index,
                 "leader", json_of_count(p->leader), "start_offset", json_of_count(p->start_offset),
                 "end_offset", json_of_count(p->end_offset), "high_watermark",
                 json_of_count(p->high_watermark), "last_stable_offset",
                 json_of_count(p->last_stable_offset), "source_end_offset",
                 json_of_count(links_lag_source_end(p)), "lag", json_of_count(links_lag_value(lag)),
                 "lag_ms", json_of_count(checked_ms(p->lag_ms, lag)), "cut", json_of_count(p->cut),
                 "source_epoch", json_of_count(p->source_epoch), "open_transactions",
                 json_of_count(p->open_transactions), "skipped_offsets",
                 json_of_count(p->skipped_offsets), "problem", text_or_null(p->problem));
        add_lag(json_array_get(rows, (size_t)i), lag);
    }
    return rows;
}

json_t *links_json_mirror(const struct peer_link_result_peer_mirror *m, bool with_partitions)
{
    const struct links_sums s = links_json_sums(m);
    json_t *row = json_pack(
        "{so ss so so so so so so si sb so so sb so so so}", "name", json_of_text(m->name), "state",
        links_json_state(m), "reason", text_or_null(m->reason), "problem", text_or_null(s.problem),
        "lag", json_of_count(s.lag), "lag_ms", json_of_count(s.lag_ms), "topic_id",
        json_of_id(&m->topic_id), "source_topic_id", json_of_id(&m->source_topic_id),
        "partition_count", m->partition_count, "has_caught_up", m->has_caught_up,
        "caught_up_time_ms", time_or_null(m->has_caught_up ? m->caught_up_ms : 0), "sealed_time_ms",
        time_or_null(m->sealed_ms), "failed_over", m->is_failover, "promotion_remaining_ms",
        json_of_count(m->remaining_ms), "open_transactions", json_of_count(s.open_transactions),
        "skipped_offsets", json_of_count(s.skipped_offsets));

    add_lag(row, links_lag_of_mirror(m));
    if (with_partitions)
        json_object_set_new(row, "partitions", partitions_of(m));
    return row;
}

static const char *link_state(const struct peer_link_result_peer_link *l)
{
    if (l->is_paused)
        return "paused";
    if (!l->has_rounds)
        return "unknown";
    if (l->problem.len > 0)
        return l->is_source_reachable ? "failing" : "unreachable";
    return l->good_round_ms > 0 ? "running" : "starting";
}

/* Y19: whether the sum over the described mirrors is all that the link has yet to copy. */
static bool knows_all_topics(const struct peer_link_result_peer_link *l)
{
    for (int32_t i = 0; i < l->mirrors.n; i++)
        if (l->mirrors.v[i].state == MIRROR_FROZEN)
            return false;
    return l->mirrors.n > 0 ||
           (l->good_round_ms > 0 && l->problem.len <= 0 && !l->is_paused &&
            l->hidden_mirrors == 0 && links_json_notes(l, "not_mirrored").total == 0);
}

static void add_sums(json_t *row, const struct peer_link_result_peer_link *l)
{
    json_t *states = json_object();
    struct links_count lag = {0, knows_all_topics(l) ? LINKS_EXACT : LINKS_LAST_HEARD};
    int64_t lag_ms = -1;

    for (int32_t i = 0; i < l->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &l->mirrors.v[i];
        const char *state = links_json_state(m);

        json_object_set_new(states, state,
                            json_integer(json_integer_value(json_object_get(states, state)) + 1));
        if (has_lag(m)) {
            const struct links_sums s = links_json_sums(m);

            lag = links_lag_add(lag, links_lag_of_mirror(m));
            lag_ms = MAX(lag_ms, s.lag_ms);
        }
    }
    json_object_update_new(row, json_pack("{si si so so so}", "topic_count", l->mirrors.n,
                                          "hidden_topics", l->hidden_mirrors, "topic_states",
                                          states, "lag", json_of_count(links_lag_value(lag)),
                                          "lag_ms", json_of_count(checked_ms(lag_ms, lag))));
    add_lag(row, lag);
}

int64_t links_json_offsets_delay_ms(const struct peer_link_result_peer_link *l, int64_t now_ms)
{
    return l->offsets_wait_ms > 0 && now_ms > l->offsets_wait_ms ? now_ms - l->offsets_wait_ms : 0;
}

static void add_rounds(json_t *row, const struct peer_link_result_peer_link *l, int64_t now_ms)
{
    /* A round counts only if it reads the source. */
    const bool has_acl_counts = l->acls_ms > 0 && !l->is_paused && l->is_source_reachable;
    const bool knows_beyond_cut = l->has_rounds && (l->records_beyond_cut > 0 ||
                                                    links_json_notes(l, "not_watched").total == 0);
    const bool has_schema_count = l->has_rounds && l->copies_schemas && !l->is_paused;

    json_object_update_new(
        row, json_pack(
                 "{so so so so so so so so so so}", "coordinator", json_of_count(l->coordinator),
                 "last_round_time_ms", time_or_null(l->good_round_ms), "group_count",
                 json_of_count(l->has_rounds ? l->group_total : -1), "offsets_time_ms",
                 time_or_null(l->offsets_ms), "offsets_delay_ms",
                 json_of_count(l->has_rounds ? links_json_offsets_delay_ms(l, now_ms) : -1),
                 "records_beyond_cut", json_of_count(knows_beyond_cut ? l->records_beyond_cut : -1),
                 "acls_time_ms", time_or_null(l->acls_ms), "acls_at_source",
                 json_of_count(has_acl_counts ? l->acls_at_source : -1), "acls_copied",
                 json_of_count(has_acl_counts ? l->acls_copied : -1), "source_send_buffer_bytes",
                 l->send_buffer_bytes != 0 ? json_integer(l->send_buffer_bytes) : json_null()));
    json_object_update_new(
        row, json_pack("{so so}", "schemas_time_ms", time_or_null(l->schemas_ms), "schemas_copied",
                       json_of_count(has_schema_count ? l->schemas_copied : -1)));
    json_object_set_new(row, "share_group_count",
                        json_of_count(l->has_rounds ? l->share_group_total : -1));
}

json_t *links_json_summary(const struct peer_link_result *all,
                           const struct peer_link_result_peer_link *l)
{
    json_t *row = json_pack(
        "{so ss so so so so so so so sb sb so so}", "name", json_of_text(l->name), "state",
        link_state(l), "reason", text_or_null(l->problem), "cluster_id",
        json_of_text(all->cluster_id), "source_cluster_id", text_or_null(l->source_cluster_id),
        "source", text_or_null(l->source), "source_config", text_or_null(l->source_config),
        "topic_pattern", text_or_null(l->topic_pattern), "group_pattern",
        text_or_null(l->group_pattern), "copies_acls", l->copies_acls, "copies_schemas",
        l->copies_schemas, "schema_source", text_or_null(l->schema_source), "throttle_bytes",
        json_of_count(l->throttle > 0 ? l->throttle : -1));

    json_object_set_new(row, "exclude_topic_pattern", text_or_null(l->excluded_topics));
    json_object_set_new(row, "exclude_group_pattern", text_or_null(l->excluded_groups));
    json_object_set_new(row, "active", l->is_active < 0 ? json_null() : json_boolean(l->is_active));
    add_sums(row, l);
    add_rounds(row, l, all->now_ms);
    return row;
}

void links_json_add_notes(json_t *row, const struct peer_link_result_peer_link *l, unsigned flags)
{
    json_t *omitted = json_object();

    for (int k = 0; k < LINK_FINDING_COUNT; k++) {
        const struct link_finding_kind *kind = &link_finding_kinds[k];

        if ((kind->flags & (flags | FINDING_ON_DEMAND)) != flags)
            continue;

        const struct peer_link_result_peer_link_notes notes = links_json_notes(l, kind->name);
        json_t *rows = json_array();

        for (int32_t i = 0; i < notes.items.n; i++) {
            const struct peer_link_result_peer_link_note *n = &notes.items.v[i];

            rows_add(rows, "{so so so so sb}", "name", json_of_text(n->name), "reason",
                     json_of_text(n->text), "count", json_of_count(n->count > 0 ? n->count : -1),
                     "since_time_ms", time_or_null(n->since_ms), "harmless", n->is_harmless);
        }
        json_object_set_new(row, kind->name, rows);
        if (notes.total > notes.items.n)
            json_object_set_new(omitted, kind->name, json_integer(notes.total - notes.items.n));
    }
    json_object_set_new(row, "omitted", omitted);
}

void links_json_add_plan_notes(json_t *row, const struct peer_link_result_peer_link *l)
{
    links_json_add_notes(row, l, FINDING_IN_PLANS);
}

json_t *links_json_whole(const struct peer_link_result *all,
                         const struct peer_link_result_peer_link *l, bool with_partitions)
{
    json_t *row = links_json_summary(all, l), *topics = json_array(), *groups = json_array();

    for (int32_t i = 0; i < l->mirrors.n; i++)
        json_array_append_new(topics, links_json_mirror(&l->mirrors.v[i], with_partitions));
    for (int32_t i = 0; i < l->groups.n; i++) {
        const struct peer_link_result_peer_link_group *g = &l->groups.v[i];

        rows_add(groups, "{so ss so so si so}", "name", json_of_text(g->id), "type",
                 g->is_share ? "share" : "consumer", "state", json_of_text(g->state), "reason",
                 text_or_null(g->reason), "partition_count", g->partitions, "copied_time_ms",
                 time_or_null(g->copied_ms));
    }
    json_object_set_new(row, "topics", topics);
    json_object_set_new(row, "groups", groups);
    links_json_add_notes(row, l, 0);
    return row;
}

json_t *links_json_marks(const struct peer_link_result *all)
{
    json_t *marks = json_object();

    for (int32_t k = 0; k < all->links.n; k++) {
        const struct peer_link_result_peer_link *l = &all->links.v[k];

        for (int32_t i = 0; i < l->mirrors.n; i++) {
            const struct peer_link_result_peer_mirror *m = &l->mirrors.v[i];

            if (m->state != MIRROR_PROMOTED && m->name.len > 0)
                json_object_setn_new(marks, m->name.ptr, (size_t)m->name.len,
                                     json_pack("{so ss}", "link", json_of_text(l->name), "state",
                                               links_json_state(m)));
        }
    }
    return marks;
}
