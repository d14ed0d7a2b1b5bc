/* broker/handlers/partitions/describe_logs.c -- DescribeLogDirs and DescribeProducers: what the
 * logs of this node hold.
 */
#include <stdlib.h>

#include "broker/config/config_cordon.h"
#include "broker/context/node_context.h"
#include "broker/network/authorize.h"
#include "broker/replicas/dir_mover.h"
#include "broker/replicas/dir_refill.h"
#include "broker/replicas/fetchers.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/cleaning_findings.h"
#include "broker/handlers/partitions/target.h"
#include "broker/replicas/repair_rules.h"
#include "broker/replicas/scrubber.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/tier_table.h"
#include "storage/dir/log_placement.h"
#include "storage/log/log_account.h"

/* Of each directory; the others are counted. */
#define FINDINGS_MAX 100

/* ---- DescribeLogDirs ---- */

struct listed_log {
    struct log *log; /* a reference */
    int64_t future_bytes, future_end_offset;
    bool is_future;
};

/* What is in one directory. */
struct dir_survey {
    struct log_dir_view view;
    struct space_account account;
    struct listed_log *logs; /* that are asked for, by topic and partition */
    size_t count, capacity;
    /* What is wrong with any of its logs, for `fluxmq status`. */
    struct peer_log_dir_state_peer_log_finding findings[FINDINGS_MAX];
    int32_t finding_count;
    int64_t more_findings;
    struct peer_log_dir_state_peer_cleaning_finding cleaning[FINDINGS_MAX];
    int32_t cleaning_count;
    int64_t more_cleaning;
    bool has_compacted;
    int32_t arriving_replicas;
    int64_t arriving_bytes, copied_bytes;
};

struct log_survey {
    struct request *request;
    struct target_set *wanted; /* NULL: all */
    struct dir_survey *dirs;
    int32_t dir_count;
};

static void release_logs(void *p)
{
    struct dir_survey *d = p;

    for (size_t i = 0; i < d->count; i++)
        log_unref(d->logs[i].log);
    free(d->logs);
}

/* False without memory. */
static bool read_filter(struct log_survey *s)
{
    const struct describe_log_dirs_request *in = s->request->body;
    const struct uuid none = {{0}};
    int64_t count = 0;

    if (in->topics.n < 0)
        return true; /* null: all */
    for (int32_t t = 0; t < in->topics.n; t++)
        count += in->topics.v[t].partitions.n;
    s->wanted = target_set_new(s->request, (int32_t)count);
    if (s->wanted == NULL)
        return false;
    for (int32_t t = 0; t < in->topics.n; t++)
        for (int32_t p = 0; p < in->topics.v[t].partitions.n; p++)
            (void)target_set_repeats(s->wanted, in->topics.v[t].topic, &none,
                                     in->topics.v[t].partitions.v[p]);
    return true;
}

static void take_finding(struct request *r, struct dir_survey *d, const struct log_identity *id,
                         const char *text)
{
    struct peer_log_dir_state_peer_log_finding *f;

    if (d->finding_count == FINDINGS_MAX) {
        d->more_findings++;
        return;
    }
    f = &d->findings[d->finding_count++];
    codec_init(&peer_log_dir_state_peer_log_finding_desc, f);
    f->topic = request_text(r, "%s", id->topic);
    f->partition = id->partition;
    f->text = request_text(r, "%s", text);
}

/* Recovery's reason ends with the steps for a repair by hand. */
static void take_repair(struct request *r, struct dir_survey *d, const struct log_identity *id,
                        const char *reason)
{
    const char *steps = strstr(reason, ". Stop the node");
    struct text t = {.ptr = NULL};

    text_add(&t,
             "%.*s. The node is repairing it from the other replicas. If that fails, stop the node "
             "and run `fluxmq repair`",
             (int)(steps != NULL ? (size_t)(steps - reason) : strlen(reason)), reason);
    take_finding(r, d, id, t.ptr);
    text_deinit(&t);
}

static void look_for_findings(struct request *r, struct dir_survey *d, struct log *l)
{
    const struct node *n = r->home;
    const struct log_identity *id = log_identity(l);
    const char *reason = log_offline_reason(l);
    char differs[SCRUB_FINDING_SIZE], stopped[FETCH_FINDING_SIZE];

    if (reason != NULL && repair_rules_cover(r->home, l))
        take_repair(r, d, id, reason);
    else if (reason != NULL)
        take_finding(r, d, id, reason);
    else if (log_account_is_held_back(l))
        take_finding(
            r, d, id,
            "its copy waits for disk space, because a copy may not evict deleted topics or "
            "salvage entries; see `fluxmq node disks`, and purge them or enlarge the volume");
    else if (n->fetchers != NULL &&
             fetchers_finding(n->fetchers, id, d->view.below_reserve, stopped))
        take_finding(r, d, id, stopped);
    if (n->scrubber != NULL && scrubber_finding(n->scrubber, id, differs))
        take_finding(r, d, id, differs);
}

static void look_at_cleaning(struct request *r, struct dir_survey *d, const struct log_identity *id)
{
    struct replica *replica = replica_manager_find(r->home->replicas, &id->topic_id, id->partition);
    struct text words = {.ptr = NULL};

    if (replica != NULL && replica_is_compacted(replica)) {
        d->has_compacted = true;
        cleaning_findings(replica, &words);
    }
    if (words.size > 0 && d->cleaning_count == FINDINGS_MAX)
        d->more_cleaning++;
    else if (words.size > 0)
        d->cleaning[d->cleaning_count++] = (struct peer_log_dir_state_peer_cleaning_finding){
            .topic = request_text(r, "%s", id->topic),
            .partition = id->partition,
            .text = request_text(r, "%.*s", (int)words.size, words.ptr),
        };
    text_deinit(&words);
    replica_unref(replica);
}

static void list_log(struct dir_survey *d, struct listed_log l)
{
    if (d->count == d->capacity) {
        d->capacity = MAX(d->capacity * 2, (size_t)64);
        d->logs = xrealloc(d->logs, d->capacity * sizeof *d->logs);
    }
    d->logs[d->count++] = l;
}

static void count_arrival(struct dir_survey *d, int64_t size_bytes, int64_t copied_bytes)
{
    d->arriving_replicas++;
    d->arriving_bytes += size_bytes;
    d->copied_bytes += MIN(copied_bytes, size_bytes);
}

static void survey_log(void *ctx, struct log *l)
{
    struct log_survey *s = ctx;
    struct dir_place place = dir_mover_place(s->request->home->dir_mover, l);
    struct dir_survey *d = &s->dirs[place.current];
    const struct log_identity *id = log_identity(l);
    const struct uuid none = {{0}};

    if (d->view.offline_reason != NULL)
        return;
    look_for_findings(s->request, d, l);
    look_at_cleaning(s->request, d, id);
    if (place.future >= 0)
        count_arrival(&s->dirs[place.future], log_size_bytes(l), place.future_bytes);
    if (s->wanted != NULL && !target_set_has(s->wanted, str_from(id->topic), &none, id->partition))
        return;
    list_log(d, (struct listed_log){.log = log_ref(l)});
    if (place.future >= 0)
        list_log(&s->dirs[place.future], (struct listed_log){log_ref(l), place.future_bytes,
                                                             place.future_end_offset, true});
}

/* They are listed with the first directory that has failed. */
static void take_unplaced(struct log_survey *s)
{
    struct dir_survey *d = s->dirs;

    while (d < s->dirs + s->dir_count && d->view.offline_reason == NULL)
        d++;
    if (d == s->dirs + s->dir_count)
        return;

    struct unplaced_replica *all = xmalloc(DIR_REFILL_UNPLACED_MAX * sizeof *all);
    int64_t count = dir_refill_unplaced(s->request->home->dir_refill, all);
    int64_t listed = MIN(count, (int64_t)DIR_REFILL_UNPLACED_MAX);

    for (const struct unplaced_replica *u = all; u < all + listed; u++)
        take_finding(s->request, d,
                     &(struct log_identity){.topic = u->topic, .partition = u->partition},
                     "its log directory has failed, and it stays offline because no other one has "
                     "the space for it; replace the disk, or move the replica to another broker");
    d->more_findings += count - listed;
    free(all);
}

/* All directories at once: each look at the node's logs sorts them. False without memory. */
static bool survey(struct log_survey *s)
{
    struct request *r = s->request;
    struct log_manager *logs = r->home->logs;
    const struct describe_log_dirs_request *in = r->body;
    bool wants_account = own_tag_find(in->unknown_tags, OWN_TAG_LOG_DIR_STATE) != NULL;

    s->dir_count = log_manager_dir_count(logs);
    s->dirs = arena_array(&r->arena, (size_t)s->dir_count, sizeof *s->dirs);
    if (s->dirs == NULL || !read_filter(s))
        return false;
    for (int32_t i = 0; i < s->dir_count; i++) {
        log_manager_dir_view(logs, i, &s->dirs[i].view);
        if (s->dirs[i].view.offline_reason == NULL && wants_account)
            s->dirs[i].account = log_placement_space(logs, i).account;
        arena_hold(&r->arena, &s->dirs[i], release_logs);
    }
    log_manager_each(logs, survey_log, s);
    take_unplaced(s);
    return true;
}

static bool same_topic(const struct log *a, const struct log *b)
{
    return strcmp(log_identity(a)->topic, log_identity(b)->topic) == 0;
}

static void fill_partition(struct request *r, const struct listed_log *listed,
                           struct describe_log_dirs_response_describe_log_dirs_partition *out)
{
    struct log *l = listed->log;

    out->partition_index = log_identity(l)->partition;
    out->is_future_key = listed->is_future;
    if (listed->is_future) {
        out->partition_size = listed->future_bytes;
        out->offset_lag = MAX(log_end_offset(l) - listed->future_end_offset, (int64_t)0);
        return;
    }
    out->partition_size = log_size_bytes(l);
    /* How far the log is behind what is committed; -1: it cannot be used. */
    out->offset_lag =
        log_offline_reason(l) != NULL
            ? -1
            : MAX(replica_manager_high_watermark(r->home->replicas, l) - log_end_offset(l),
                  (int64_t)0);
}

static bool fill_topics(struct request *r, const struct dir_survey *d,
                        struct describe_log_dirs_response_describe_log_dirs_result *out)
{
    int32_t topics = 0;

    for (size_t i = 0; i < d->count; i++)
        topics += i == 0 || !same_topic(d->logs[i].log, d->logs[i - 1].log);
    if (!CODEC_ARRAY(&r->arena, out->topics, topics,
                     describe_log_dirs_response_describe_log_dirs_topic))
        return false;
    for (size_t t = 0, first = 0, end; first < d->count; t++, first = end) {
        struct describe_log_dirs_response_describe_log_dirs_topic *topic = &out->topics.v[t];

        for (end = first + 1; end < d->count && same_topic(d->logs[end].log, d->logs[first].log);)
            end++;
        topic->name = str_from(log_identity(d->logs[first].log)->topic);
        if (!CODEC_ARRAY(&r->arena, topic->partitions, (int64_t)(end - first),
                         describe_log_dirs_response_describe_log_dirs_partition))
            return false;
        for (size_t i = first; i < end; i++)
            fill_partition(r, &d->logs[i], &topic->partitions.v[i - first]);
    }
    return true;
}

/* Where all is well, only a client that has asked for the account gets the tag. */
static bool tell_dir_state(struct request *r, const struct image *i, struct dir_survey *d,
                           struct describe_log_dirs_response_describe_log_dirs_result *out)
{
    bool below_level = d->has_compacted && image_feature(i, "fluxmq.version") < COMPACTION_LEVEL;
    struct peer_log_dir_state s;

    if (r->version < r->api->flexible_from ||
        (d->view.offline_reason == NULL && !d->view.below_reserve && d->finding_count == 0 &&
         d->cleaning_count == 0 && d->arriving_replicas == 0 && !below_level &&
         !space_is_known(&d->account)))
        return true;
    codec_init(&peer_log_dir_state_desc, &s);
    if (d->view.offline_reason != NULL)
        s.reason = request_text(r, "%s", d->view.offline_reason);
    else if (d->view.below_reserve && tier_table_topic_next(image_tiers(i), NULL) != NULL)
        s.reason = STR_LIT(
            "the disk is nearly full (log.dir.reserve.bytes): writes are refused. Tiered topics "
            "free their space once it is uploaded, so solve what `fluxmq tier status` reports, and "
            "check log.cleanup.paused. Otherwise enlarge the volume or its quota, or free the "
            "space of topics that are not tiered. On a tiered topic, lower only "
            "local.retention.ms or local.retention.bytes, because the total retention deletes "
            "the history in the bucket");
    else if (d->view.below_reserve)
        s.reason =
            STR_LIT("the disk is nearly full (log.dir.reserve.bytes): writes are refused. "
                    "If retention and compaction free too little, enlarge the volume or its quota, "
                    "shorten a retention or delete a topic");
    s.findings.v = d->findings;
    s.findings.n = d->finding_count;
    s.more = d->more_findings;
    s.cleaning.v = d->cleaning;
    s.cleaning.n = d->cleaning_count;
    s.more_cleaning = d->more_cleaning;
    s.below_cleaning_level = below_level;
    s.arriving_replicas = d->arriving_replicas;
    s.arriving_bytes = d->arriving_bytes;
    s.copied_bytes = d->copied_bytes;
    s.capacity_bytes = d->account.capacity_bytes;
    s.last_copy_bytes = d->account.last_copy_bytes;
    s.disposable_bytes = d->account.disposable_bytes;
    s.free_bytes = d->account.free_bytes;
    return own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_LOG_DIR_STATE,
                       &peer_log_dir_state_desc, &s);
}

static bool tell_if_paused(struct request *r, const struct image *i)
{
    struct describe_log_dirs_response *out = r->response;
    struct cleaner_config cleaner;

    config_cleaner(r->home->config, i, &cleaner);
    return !cleaner.is_paused || r->version < r->api->flexible_from ||
           own_tag_add(&r->arena, &out->unknown_tags, OWN_TAG_CLEANUP_PAUSED, "", 0);
}

static int64_t shown_bytes(uint64_t bytes)
{
    return bytes > INT64_MAX ? INT64_MAX : (int64_t)bytes;
}

/* On the pool. */
static bool fill_log_dirs(struct request *r, const struct image *i)
{
    struct describe_log_dirs_response *out = r->response;
    struct log_survey s = {.request = r};

    if (!survey(&s) || !tell_if_paused(r, i) ||
        !CODEC_ARRAY(&r->arena, out->results, s.dir_count,
                     describe_log_dirs_response_describe_log_dirs_result))
        return false;
    for (int32_t n = 0; n < s.dir_count; n++) {
        struct describe_log_dirs_response_describe_log_dirs_result *dir = &out->results.v[n];
        struct dir_survey *d = &s.dirs[n];

        dir->log_dir = config_absolute_path(r->home->config, &r->arena, d->view.path);
        if (dir->log_dir.len <= 0 || !tell_dir_state(r, i, d, dir))
            return false;
        if (d->view.offline_reason != NULL) {
            dir->error_code = err_to_wire(ERR_KAFKA_STORAGE_ERROR);
            continue;
        }
        if (r->version >= 4) {
            dir->total_bytes = shown_bytes(d->view.space.total_bytes);
            dir->usable_bytes = shown_bytes(d->view.space.free_bytes);
        }
        dir->is_cordoned = r->version >= 5 && config_is_cordoned(r->home->config, i, n);
        if (!fill_topics(r, d, dir))
            return false;
    }
    return true;
}

void handle_describe_log_dirs(struct request *r)
{
    struct describe_log_dirs_response *out = request_response(r);
    enum err e = authorize_item(r, ACL_CLUSTER_NAME);

    if (e == ERR_NONE) {
        request_send_made(r, fill_log_dirs);
        return;
    }
    if (r->version >= 3) /* before, the empty list of directories says it */
        out->error_code = err_to_wire(e);
    request_send(r);
}

/* ---- DescribeProducers ---- */

static void fill_producers(struct request *r, struct replica *replica,
                           struct describe_producers_response_partition_response *out)
{
    struct producer_view *views = NULL;
    size_t count = log_producers(replica_log(replica), &views);

    if (!CODEC_ARRAY(&r->arena, out->active_producers, (int64_t)count,
                     describe_producers_response_producer_state)) {
        out->error_code = err_to_wire(ERR_POLICY_VIOLATION);
        out->error_message = STR_LIT("The producers exceed the 64 MiB of one response. Describe "
                                     "fewer partitions in one request.");
    }
    for (int32_t i = 0; i < out->active_producers.n; i++)
        out->active_producers.v[i] = (struct describe_producers_response_producer_state){
            .producer_id = views[i].producer_id,
            .producer_epoch = views[i].producer_epoch,
            .last_sequence = views[i].last_sequence,
            .last_timestamp = views[i].last_timestamp_ms,
            .coordinator_epoch = views[i].coordinator_epoch,
            .current_txn_start_offset = views[i].current_txn_start_offset,
        };
    free(views);
}

static void describe_partition(struct request *r, struct str topic,
                               struct describe_producers_response_partition_response *out)
{
    struct replica *replica = NULL;
    struct errmsg why = {""};

    if (topic_name_is_bad(topic, &why)) {
        out->error_code = err_to_wire(ERR_INVALID_TOPIC_EXCEPTION);
        out->error_message = request_text(r, "%s", why.text);
        return;
    }

    enum err e = authorize_item(r, topic);

    if (e != ERR_NONE) {
        out->error_code = err_to_wire(e);
        out->error_message = authorize_message(e);
        return;
    }
    e = target_named_replica(r, topic, out->partition_index, &replica);
    if (e == ERR_NONE)
        fill_producers(r, replica, out);
    else
        out->error_code = err_to_wire(e);
    if (target_topic(r, topic, NULL) == NULL)
        out->error_message = STR_LIT("This server does not host this topic-partition.");
    replica_unref(replica);
}

void handle_describe_producers(struct request *r)
{
    const struct describe_producers_request *in = r->body;
    struct describe_producers_response *out = request_response(r);

    REQUEST_ARRAY(r, out->topics, in->topics.n, describe_producers_response_topic_response);
    for (int32_t t = 0; t < in->topics.n; t++) {
        struct describe_producers_response_topic_response *topic = &out->topics.v[t];

        topic->name = in->topics.v[t].name;
        REQUEST_ARRAY(r, topic->partitions, in->topics.v[t].partition_indexes.n,
                      describe_producers_response_partition_response);
        for (int32_t p = 0; p < topic->partitions.n; p++) {
            topic->partitions.v[p].partition_index = in->topics.v[t].partition_indexes.v[p];
            describe_partition(r, topic->name, &topic->partitions.v[p]);
        }
    }
    request_send(r);
}
