/* The requests that go by a topic's name: Metadata finds the source's leaders, and ListOffsets
 * gives a hint of a start offset. Neither may change a log (Y5). */
#include <stdio.h>

#include "replication/link_fetcher_internal.h"

#define METADATA_VERSION_MIN     10 /* the first with topic ids */
#define LIST_OFFSETS_VERSION_MIN 4  /* the first with leader epochs */
#define EARLIEST_TIMESTAMP       (-2)
#define LATEST_TIMESTAMP         (-1)
#define TOPICS_MAX               1000 /* of one Metadata request */
#define STARTS_MAX               1000 /* of one ListOffsets request */
#define METADATA_BYTES_MAX       ((size_t)16 << 20)
#define LIST_OFFSETS_BYTES_MAX   ((size_t)1 << 20)
#define METADATA_PAUSE_NS        (50 * LINK_MS)
/* A deposed leader that is isolated from its cluster gives no error, so only Metadata shows it. */
#define REFRESH_NS (30000 * LINK_MS)

static const char *error_name(int16_t code)
{
    return err_name((enum err)MAX(code, -1));
}

/* ---- Metadata ---- */

void link_topic_want_metadata(struct link_fetcher *f, struct link_topic *t)
{
    if (!list_linked(&t->in_queue))
        list_push_back(&f->metadata_queue, &t->in_queue);
}

/* One broker's view may be stale. So while partitions keep failing, each request goes to another
 * broker, and a topic stops only if several in a row agree (Y3). */
static int32_t choose_broker(struct link_fetcher *f)
{
    bool rotates = f->metadata_rotates && f->broker_count > 0 && f->metadata_failures == 0;

    f->metadata_rotates = false;
    return rotates ? f->brokers[f->broker_turn++ % f->broker_count] : -1;
}

bool link_metadata_next_request(struct link_fetcher *f, uint64_t now_ns, struct link_request *out)
{
    struct metadata_request *q = &out->body.metadata;
    int32_t count = 0;

    if (f->metadata_is_in_flight || list_empty(&f->topics))
        return false;
    if (now_ns >= f->refresh_due_ns) {
        f->refresh_due_ns = now_ns + REFRESH_NS;
        list_for_each (n, &f->topics)
            link_topic_want_metadata(f, list_entry(n, struct link_topic, in_fetcher));
    }
    if (list_empty(&f->metadata_queue) || now_ns < f->metadata_due_ns) {
        f->due_ns = list_empty(&f->metadata_queue) ? f->refresh_due_ns : f->metadata_due_ns;
        return false;
    }
    for (; count < TOPICS_MAX && !list_empty(&f->metadata_queue); count++)
        list_push_back(&f->metadata_asked, list_pop_front(&f->metadata_queue));
    *out = (struct link_request){.api_key = API_METADATA,
                                 .version_min = METADATA_VERSION_MIN,
                                 .broker = choose_broker(f),
                                 .response_bytes_max = METADATA_BYTES_MAX};
    arena_init(&out->arena, LINK_ARENA_BYTES);
    codec_init(&metadata_request_desc, q);
    q->allow_auto_topic_creation = false;
    CHECK(CODEC_ARRAY(&out->arena, q->topics, count, metadata_request_metadata_request_topic));
    count = 0;
    list_for_each (n, &f->metadata_asked) {
        const struct link_topic *t = list_entry(n, struct link_topic, in_queue);

        CHECK(arena_str(&out->arena, t->by_name.text, &q->topics.v[count++].name));
    }
    f->metadata_is_in_flight = true;
    return true;
}

/* While a leader serves the partition by its topic id, other news about it is stale. */
static bool is_unsettled(const struct link_partition *p)
{
    return !p->is_watched && p->phase != LINK_STOPPING && !heap_contains(&p->retry);
}

static void take_leader(struct link_partition *p,
                        const struct metadata_response_metadata_response_partition *in,
                        uint64_t now_ns)
{
    int32_t known_epoch = MAX(p->leader_epoch, p->next_epoch);

    if (in->leader_epoch >= 0 && in->leader_epoch < known_epoch) {
        if (is_unsettled(p))
            link_partition_doubt(p, LINK_OLDER_EPOCH, now_ns,
                                 "the source's leader epoch has gone back from %d to %d, so the "
                                 "source may have been restored from a backup",
                                 known_epoch, in->leader_epoch);
        return;
    }
    if (p->doubt >= LINK_OTHER_ID || in->leader_epoch > p->leader_epoch)
        p->doubt = LINK_NO_DOUBT;
    if (in->leader_id < 0) {
        if (is_unsettled(p))
            link_partition_fail(p, now_ns, false, "the partition has no leader at the source");
        return;
    }
    if (!p->needs_metadata && p->session != NULL && p->session->broker == in->leader_id &&
        p->leader_epoch == in->leader_epoch)
        return;
    if (!link_partition_set_leader(p, in->leader_id, in->leader_epoch) && p->phase != LINK_STOPPING)
        link_partition_fail(p, now_ns, true, "the source names too many brokers as leaders");
}

/* The response gave the partition no leader. `in` is NULL if it lacks the topic. */
static void take_absence(struct link_partition *p,
                         const struct metadata_response_metadata_response_topic *in,
                         uint64_t now_ns)
{
    char ours[UUID_TEXT_SIZE], theirs[UUID_TEXT_SIZE];

    if (in == NULL) {
        link_partition_fail(p, now_ns, false, "the source's Metadata response lacks the topic");
    } else if (in->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION) {
        link_partition_doubt(p, LINK_MISSING, now_ns, "the topic no longer exists at the source");
    } else if (in->error_code != ERR_NONE) {
        link_partition_fail(p, now_ns, in->error_code == ERR_TOPIC_AUTHORIZATION_FAILED,
                            "the source does not describe the topic: %s",
                            error_name(in->error_code));
    } else if (uuid_is_zero(&in->topic_id)) {
        link_partition_fail(p, now_ns, true, "the source gives the topic no id");
    } else if (!uuid_eq(&in->topic_id, &p->topic->source_id)) {
        uuid_format(&p->topic->source_id, ours);
        uuid_format(&in->topic_id, theirs);
        link_partition_doubt(p, LINK_OTHER_ID, now_ns,
                             "the topic was deleted and created again at the source: its id is now "
                             "%s, and was %s",
                             theirs, ours);
    } else {
        link_partition_doubt(p, LINK_MISSING, now_ns,
                             "the topic lacks this partition at the source");
    }
}

static void take_topic(struct link_fetcher *f, struct link_topic *t,
                       const struct metadata_response_metadata_response_topic *in, uint64_t now_ns)
{
    bool is_ours =
        in != NULL && in->error_code == ERR_NONE && uuid_eq(&in->topic_id, &t->source_id);

    list_remove(&t->in_queue);
    for (int32_t i = 0; is_ours && i < in->partitions.n; i++) {
        struct link_partition *p =
            link_fetcher_find(f, &t->source_id, in->partitions.v[i].partition_index);

        if (p != NULL)
            take_leader(p, &in->partitions.v[i], now_ns);
    }
    list_for_each (n, &t->partitions) {
        struct link_partition *p = list_entry(n, struct link_partition, in_topic);

        if (is_unsettled(p) && (p->needs_metadata || !is_ours))
            take_absence(p, in, now_ns);
        if (p->phase != LINK_STOPPING && (p->failures > 1 || p->doubt != LINK_NO_DOUBT))
            f->metadata_rotates = true;
    }
}

void link_fetcher_on_metadata(struct link_fetcher *f, struct link_request *q,
                              const struct metadata_response *r, struct link_time now)
{
    arena_deinit(&q->arena);
    f->metadata_is_in_flight = false;
    f->metadata_failures = 0;
    f->metadata_due_ns = now.ns + METADATA_PAUSE_NS;
    f->broker_count = (uint32_t)MAX(MIN(r->brokers.n, LINK_BROKERS_MAX), 0);
    for (uint32_t i = 0; i < f->broker_count; i++)
        f->brokers[i] = MAX(r->brokers.v[i].node_id, -1);
    for (int32_t i = 0; i < r->topics.n; i++) {
        const struct metadata_response_metadata_response_topic *in = &r->topics.v[i];
        struct text_node *found =
            in->name.len > 0 ? hmap_find_text(&f->topics_by_name, in->name) : NULL;
        struct link_topic *t =
            found != NULL ? CONTAINER_OF(found, struct link_topic, by_name) : NULL;

        if (t != NULL && list_linked(&t->in_queue))
            take_topic(f, t, in, now.ns);
    }
    list_for_each_safe (n, &f->metadata_asked)
        take_topic(f, list_entry(n, struct link_topic, in_queue), NULL, now.ns);
}

void link_metadata_on_failure(struct link_fetcher *f, bool is_other_cluster, const char *why,
                              uint64_t now_ns)
{
    f->metadata_is_in_flight = false;
    f->metadata_due_ns = now_ns + link_backoff_ns(f->metadata_failures);
    f->metadata_failures = MIN(f->metadata_failures + 1, 100);
    (void)snprintf(f->metadata_problem, sizeof f->metadata_problem, "%s", why);
    list_for_each (t, &f->metadata_asked) {
        const struct link_topic *topic = list_entry(t, struct link_topic, in_queue);

        list_for_each (n, &topic->partitions) {
            struct link_partition *p = list_entry(n, struct link_partition, in_topic);

            if (is_other_cluster && is_unsettled(p))
                link_partition_doubt(p, LINK_OTHER_ID, now_ns, "%s", why);
        }
    }
    list_splice_back(&f->metadata_queue, &f->metadata_asked);
}

/* ---- ListOffsets ---- */

static bool awaits_start(const struct link_partition *p)
{
    return p->phase == LINK_FIND_START && !p->needs_metadata && !heap_contains(&p->retry);
}

/* A topic may be named only once, so the partitions are taken topic by topic. */
bool link_session_find_starts(struct link_session *s, struct link_request *out)
{
    struct list_offsets_request *q = &out->body.list_offsets;
    int32_t count = 0, room = MIN(s->count, STARTS_MAX);

    *out = (struct link_request){.api_key = API_LIST_OFFSETS,
                                 .version_min = LIST_OFFSETS_VERSION_MIN,
                                 .broker = s->broker,
                                 .response_bytes_max = LIST_OFFSETS_BYTES_MAX,
                                 .session = s};
    arena_init(&out->arena, LINK_ARENA_BYTES);
    codec_init(&list_offsets_request_desc, q);
    q->replica_id = -1;

    struct list_offsets_request_list_offsets_partition *all =
        arena_array(&out->arena, (size_t)room + 1, sizeof *all);

    q->topics.v = arena_array(&out->arena, (size_t)room + 1, sizeof *q->topics.v);
    CHECK(all != NULL && q->topics.v != NULL);
    list_for_each (n, &s->partitions)
        list_entry(n, struct link_partition, in_session)->is_listed = false;
    list_for_each (n, &s->partitions) {
        const struct link_partition *first = list_entry(n, struct link_partition, in_session);

        if (count == room || !awaits_start(first) || first->is_listed)
            continue;

        struct list_offsets_request_list_offsets_topic *topic = &q->topics.v[q->topics.n++];

        CHECK(arena_str(&out->arena, first->topic->by_name.text, &topic->name));
        topic->partitions.v = all + count;
        list_for_each (m, &first->topic->partitions) {
            struct link_partition *p = list_entry(m, struct link_partition, in_topic);

            if (count == room || p->session != s || !awaits_start(p))
                continue;
            p->is_listed = true;
            topic->partitions.n++;
            all[count++] = (struct list_offsets_request_list_offsets_partition){
                .partition_index = p->index,
                .current_leader_epoch = p->leader_epoch,
                .timestamp = p->asks_end ? LATEST_TIMESTAMP : EARLIEST_TIMESTAMP};
        }
    }
    s->has_start_to_find = count == STARTS_MAX;
    if (count == 0)
        arena_deinit(&out->arena);
    return count > 0;
}

static void take_starts(struct link_fetcher *f, const struct link_session *s,
                        const struct list_offsets_response_list_offsets_topic_response *in,
                        uint64_t now_ns)
{
    struct text_node *found = hmap_find_text(&f->topics_by_name, in->name);

    for (int32_t i = 0; found != NULL && i < in->partitions.n; i++) {
        const struct list_offsets_response_list_offsets_partition_response *part =
            &in->partitions.v[i];
        struct link_partition *p = link_fetcher_find(
            f, &CONTAINER_OF(found, struct link_topic, by_name)->source_id, part->partition_index);

        if (p == NULL || p->session != s || !p->is_listed || !awaits_start(p))
            continue;
        if (p->asks_end)
            link_partition_on_end_hint(p, part->error_code == ERR_NONE ? part->offset : -1, now_ns);
        else if (part->error_code == ERR_NONE && part->offset >= 0)
            link_partition_on_start_hint(p, part->offset, now_ns);
        else
            link_partition_fail(p, now_ns, false, "the source does not give its start offset: %s",
                                error_name(part->error_code));
    }
}

void link_fetcher_on_list_offsets(struct link_fetcher *f, struct link_request *q,
                                  const struct list_offsets_response *r, struct link_time now)
{
    link_session_end_request(f, q);
    for (int32_t t = 0; t < r->topics.n; t++)
        take_starts(f, q->session, &r->topics.v[t], now.ns);
    list_for_each (n, &q->session->partitions) {
        struct link_partition *p = list_entry(n, struct link_partition, in_session);

        if (p->is_listed && awaits_start(p))
            link_partition_fail(p, now.ns, false, "the source does not give its start offset");
    }
}
