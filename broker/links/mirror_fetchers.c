#include "broker/links/mirror_fetchers.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/cluster/own_proposal.h"
#include "broker/links/mirror_fetch.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/metric_set.h"

#define REPORTS_MAX 500 /* of one command */
/* A source that has not responded for this long counts as unreachable. */
#define SILENCE_NS         UINT64_C(3000000000)
#define THROTTLE_SAMPLES   3
#define THROTTLE_SAMPLE_NS UINT64_C(1000000000)
#define LABELS_SIZE        400 /* the names of links and topics need no escaping */

struct link_shard {
    struct mirror_fetch *fetch; /* NULL while it has no task */
    int64_t tasks;
};

/* A link with a mirror of which this node leads a partition. */
struct led_link {
    struct list_node node;
    struct mirror_fetchers *owner;
    char name[LINK_NAME_BYTES_MAX + 1];
    struct list topics;
    struct throttle *throttle;
    int running_shards; /* with those that are ending */
    struct link_shard shards[];
};

struct led_topic {
    struct hmap_node by_id;
    struct list_node node;
    struct led_link *link;
    struct uuid id;
    struct mirror_counts counts;
    struct mirror_task **tasks; /* by partition */
    int32_t capacity, count;
    bool has_logged_stop;
    char name[];
};

/* Only the meta thread changes the tables, under `shared.lock`. */
struct mirror_fetchers {
    struct mirror_shared shared;
    struct list links;
    struct hmap topics;
    int shard_count;
    int64_t series_max;
    bool is_running;
    struct list reports, proposed_reports;
    struct message *over;
};

static struct led_topic *find_topic(const struct mirror_fetchers *f, const struct uuid *id)
{
    for (struct hmap_node *n =
             hmap_first_with_hash(&f->topics, hmap_hash(&f->topics, id, sizeof *id));
         n != NULL; n = hmap_next_with_hash(n)) {
        struct led_topic *t = CONTAINER_OF(n, struct led_topic, by_id);

        if (uuid_eq(&t->id, id))
            return t;
    }
    return NULL;
}

/* ---- reports (Y2, Y3, Y5) ---- */

static void propose_reports(struct mirror_fetchers *f);

static void return_reports(struct list *reports)
{
    struct list_node *n;

    while ((n = list_pop_front(reports)) != NULL) {
        struct mirror_report *r = list_entry(n, struct mirror_report, node);

        r->message.run = r->done;
        loop_post(r->loop, &r->message);
    }
}

static void on_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct mirror_fetchers *f = o->owner;

    own_free(o);
    return_reports(&f->proposed_reports);
    propose_reports(f);
}

static void fill_item(const struct mirror_task *t, MetaMirrorReports__Item *item)
{
    meta_mirror_reports__item__init(item);
    item->topic_id = binary_of(&t->topic_id);
    item->partition = t->partition;
    item->leader_epoch = t->leader_epoch;
    if (t->report.reason != NULL) {
        item->kind = META_MIRROR_REPORTS__ITEM__KIND__STOP;
        item->reason = t->report.reason;
    } else if (t->report.skip_to > 0) {
        item->kind = META_MIRROR_REPORTS__ITEM__KIND__SKIP;
        item->skipped_from = t->report.skip_from;
        item->offset = t->report.skip_to;
    } else {
        item->kind = META_MIRROR_REPORTS__ITEM__KIND__SOURCE_EPOCH;
        item->offset = t->report.epoch.offset;
        item->source_epoch = t->report.epoch.epoch;
        item->previous_source_epoch = t->report.epoch.previous;
    }
}

static void fill_reports(struct own_proposal *o, struct list *reports)
{
    MetaMirrorReports *c = own_array(o, 1, sizeof *c);

    meta_mirror_reports__init(c);
    c->items = (MetaMirrorReports__Item **)own_array(o, REPORTS_MAX, sizeof(void *));
    list_for_each (n, reports) {
        c->items[c->n_items] = own_array(o, 1, sizeof(MetaMirrorReports__Item));
        fill_item(list_entry(n, struct mirror_task, report.node), c->items[c->n_items++]);
    }
    o->proposal.command->body_case = META_COMMAND__BODY_MIRROR_REPORTS;
    o->proposal.command->mirror_reports = c;
}

static void fill_starts(struct own_proposal *o, struct list *reports)
{
    MetaTierAdvance *c = own_array(o, 1, sizeof *c);

    meta_tier_advance__init(c);
    c->items = (MetaTierAdvance__Item **)own_array(o, REPORTS_MAX, sizeof(void *));
    list_for_each (n, reports) {
        const struct mirror_task *t = list_entry(n, struct mirror_task, report.node);
        MetaTierAdvance__Item *item = own_array(o, 1, sizeof *item);

        meta_tier_advance__item__init(item);
        item->topic_id = binary_of(&t->topic_id);
        item->folder = binary_of(&t->report.folder);
        item->partition = t->partition;
        item->leader_epoch = t->leader_epoch;
        item->start_offset = t->report.start_offset;
        c->items[c->n_items++] = item;
    }
    o->proposal.command->body_case = META_COMMAND__BODY_TIER_ADVANCE;
    o->proposal.command->tier_advance = c;
}

static bool is_start(struct list_node *n)
{
    return list_entry(n, struct mirror_report, node)->start_offset > 0;
}

/* The oldest report decides which of the two commands is proposed. */
static void propose_reports(struct mirror_fetchers *f)
{
    struct node *n = f->shared.node;
    int count = 0;

    if (!f->is_running)
        return_reports(&f->reports);
    if (list_empty(&f->reports) || !list_empty(&f->proposed_reports))
        return;

    struct own_proposal *o = own_new(n, f, NODE_LANE_LINK_EPOCHS, on_outcome);
    const bool are_starts = is_start(list_first(&f->reports));

    list_for_each_safe (next, &f->reports) {
        if (is_start(next) != are_starts)
            continue;
        list_remove(next);
        list_push_back(&f->proposed_reports, next);
        if (++count == REPORTS_MAX)
            break;
    }
    if (are_starts)
        fill_starts(o, &f->proposed_reports);
    else
        fill_reports(o, &f->proposed_reports);
    raft_node_propose(n->raft, &o->proposal);
}

static void on_report(struct message *m)
{
    struct mirror_task *t = CONTAINER_OF(m, struct mirror_task, report.message);
    struct mirror_fetchers *f = CONTAINER_OF(t->shared, struct mirror_fetchers, shared);
    struct led_topic *topic = find_topic(f, &t->topic_id);

    if (t->report.reason != NULL) {
        char reason[MIRROR_REASON_BYTES_MAX];

        (void)snprintf(reason, sizeof reason,
                       "Partition %d: %s. To keep the mirror's records, fail it over. To drop them "
                       "and follow the source, delete it.",
                       t->partition, t->report.reason);
        free(t->report.reason);
        t->report.reason = xstrdup(reason);
    }
    /* A task that has been replaced must not stop a mirror that was resumed since. */
    if (topic == NULL || t->partition >= topic->capacity || topic->tasks[t->partition] != t) {
        m->run = t->report.done;
        loop_post(t->report.loop, m);
        return;
    }
    if (t->report.reason != NULL && !topic->has_logged_stop) {
        topic->has_logged_stop = true;
        log_warn(f->shared.node->logger, "link",
                 "link %s stops the mirror %s, which keeps all its records. %s", topic->link->name,
                 topic->name, t->report.reason);
    }
    list_push_back(&f->reports, &t->report.node);
    propose_reports(f);
}

/* ---- links and their shards ---- */

static struct led_link *link_of(struct mirror_fetchers *f, const struct link_image *link)
{
    list_for_each (n, &f->links) {
        struct led_link *l = list_entry(n, struct led_link, node);

        if (str_eq_lit(link->name, l->name) && !list_empty(&l->topics))
            return l;
    }

    struct led_link *l = xcalloc(1, sizeof *l + (size_t)f->shard_count * sizeof *l->shards);

    l->owner = f;
    (void)snprintf(l->name, sizeof l->name, "%.*s", STR_ARG(link->name));
    list_init(&l->topics);
    l->throttle = throttle_new(f->shared.node->env, THROTTLE_SAMPLES, THROTTLE_SAMPLE_NS);
    throttle_set_limit(l->throttle, link->settings.throttle);
    list_push_back(&f->links, &l->node);
    return l;
}

/* Frees the link if it has neither topics nor shards. */
static void collect_link(struct led_link *l)
{
    struct mirror_fetchers *f = l->owner;

    if (!list_empty(&l->topics) || l->running_shards > 0)
        return;
    mutex_lock(&f->shared.lock);
    list_remove(&l->node);
    mutex_unlock(&f->shared.lock);
    throttle_free(l->throttle);
    free(l);
    if (f->over != NULL && list_empty(&f->links))
        loop_post(f->shared.node->meta_loop, f->over);
}

static void on_shard_end(void *ctx)
{
    struct led_link *l = ctx;

    l->running_shards--;
    collect_link(l);
}

/* A task goes to the shard with the fewest. */
static struct mirror_fetch *take_shard(struct led_link *l, struct image *i)
{
    struct mirror_fetchers *f = l->owner;
    struct node *n = f->shared.node;
    int best = 0;

    for (int k = 1; k < f->shard_count; k++)
        best = l->shards[k].tasks < l->shards[best].tasks ? k : best;
    if (l->shards[best].fetch == NULL) {
        uint64_t first = hash_bytes(0, l->name, strlen(l->name)) % (uint64_t)n->worker_count;

        l->running_shards++;
        l->shards[best].fetch = mirror_fetch_new(&(struct mirror_fetch_options){
            .shared = &f->shared,
            .worker = n->workers[((int)first + best) % n->worker_count],
            .throttle = l->throttle,
            .image = i,
            .link = str_from(l->name),
            .on_end = on_shard_end,
            .ctx = l});
    }
    l->shards[best].tasks++;
    return l->shards[best].fetch;
}

static void end_idle_shards(struct mirror_fetchers *f)
{
    list_for_each_safe (n, &f->links) {
        struct led_link *l = list_entry(n, struct led_link, node);

        for (int k = 0; k < f->shard_count; k++) {
            if (l->shards[k].fetch != NULL && l->shards[k].tasks == 0) {
                mirror_fetch_end(l->shards[k].fetch);
                l->shards[k].fetch = NULL;
            }
        }
        collect_link(l);
    }
}

/* ---- tasks follow the image ---- */

/* Puts `task`, which may be NULL, in the place of the partition's task. */
static void replace_task(struct mirror_fetchers *f, struct led_topic *t, int32_t partition,
                         struct mirror_task *task)
{
    struct mirror_task *old = t->tasks[partition];

    mutex_lock(&f->shared.lock);
    t->tasks[partition] = task;
    t->count += (task != NULL) - (old != NULL);
    if (old != NULL)
        old->counts = NULL;
    if (old != NULL && task != NULL) {
        task->was_stopped |= old->status.was_stopped;
        task->status = old->status;
        task->status.was_stopped = task->was_stopped;
        task->status.problem = NULL;
        task->status.heard_ns = 0;
    }
    mutex_unlock(&f->shared.lock);
    if (old != NULL && old->shard != NULL) {
        for (int k = 0; k < f->shard_count; k++)
            t->link->shards[k].tasks -= t->link->shards[k].fetch == old->shard;
        mirror_fetch_remove(old);
    } else if (old != NULL) {
        mirror_task_free(old);
    }
    if (task != NULL && task->shard != NULL)
        mirror_fetch_add(task);
}

static void remove_topic(struct mirror_fetchers *f, struct led_topic *t)
{
    for (int32_t p = 0; p < t->capacity && t->count > 0; p++)
        if (t->tasks[p] != NULL)
            replace_task(f, t, p, NULL);
    mutex_lock(&f->shared.lock);
    hmap_remove(&f->topics, &t->by_id);
    list_remove(&t->node);
    mutex_unlock(&f->shared.lock);
    free((void *)t->tasks);
    free(t);
}

/* Finds or adds the topic, with a place for each of its partitions. */
static struct led_topic *topic_of(struct mirror_fetchers *f, const struct image *i,
                                  const struct topic_image *topic, const struct mirror_image *m)
{
    struct led_topic *t = find_topic(f, &topic->id);

    mutex_lock(&f->shared.lock);
    if (t == NULL) {
        t = xcalloc(1, sizeof *t + (size_t)topic->name.len + 1);
        memcpy(t->name, topic->name.ptr, (size_t)topic->name.len);
        t->id = topic->id;
        t->link = link_of(f, link_table_find(image_links(i), m->link));
        list_push_back(&t->link->topics, &t->node);
        hmap_insert(&f->topics, &t->by_id, hmap_hash(&f->topics, &t->id, sizeof t->id));
    }
    if (t->capacity < topic->partition_count) {
        t->tasks = (struct mirror_task **)xrealloc(
            (void *)t->tasks, (size_t)topic->partition_count * sizeof(struct mirror_task *));
        while (t->capacity < topic->partition_count)
            t->tasks[t->capacity++] = NULL;
    }
    mutex_unlock(&f->shared.lock);
    return t;
}

static void start_task(struct mirror_fetchers *f, struct image *i, struct led_topic *t,
                       const struct mirror_image *m, int32_t partition, int32_t leader_epoch)
{
    const struct mirror_task *old = t->tasks[partition];
    size_t name_size = strlen(t->name) + 1;

    if (old != NULL && old->leader_epoch == leader_epoch &&
        (old->shard != NULL) == mirror_is_fetching(m) &&
        uuid_eq(&old->source_topic_id, &m->source_topic_id))
        return;

    struct mirror_task *task = xcalloc(1, sizeof *task + name_size);

    task->shared = &f->shared;
    task->shard = mirror_is_fetching(m) ? take_shard(t->link, i) : NULL;
    task->topic_id = t->id;
    task->source_topic_id = m->source_topic_id;
    task->partition = partition;
    task->leader_epoch = leader_epoch;
    task->status.source_end = -1;
    task->was_stopped = task->status.was_stopped = m->state == MIRROR_STOPPED;
    task->counts = &t->counts;
    memcpy(task->topic, t->name, name_size);
    t->has_logged_stop = false;
    replace_task(f, t, partition, task);
}

static const struct mirror_image *running_mirror(const struct image *i, const struct uuid *id)
{
    const struct mirror_image *m = link_table_mirror(image_links(i), id);

    return mirror_is_running(m) && link_table_find(image_links(i), m->link) != NULL ? m : NULL;
}

static void follow_topic(struct mirror_fetchers *f, struct image *i, const struct uuid *id)
{
    const struct mirror_image *m = running_mirror(i, id);
    const struct topic_image *topic = m != NULL ? image_topic_by_id(i, id) : NULL;
    struct led_topic *t = NULL;

    for (int32_t p = 0; topic != NULL && p < topic->partition_count; p++) {
        const struct partition_image *part = topic_partition(topic, p);
        bool leads = part->leader == f->shared.node->config->node_id;

        if (t == NULL && (leads || (p == 0 && find_topic(f, id) != NULL)))
            t = topic_of(f, i, topic, m);
        if (leads)
            start_task(f, i, t, m, p, part->leader_epoch);
        else if (t != NULL && t->tasks[p] != NULL)
            replace_task(f, t, p, NULL);
    }
    if (t != NULL && t->count == 0)
        remove_topic(f, t);
}

static void follow_links(struct mirror_fetchers *f, const struct image *i)
{
    list_for_each (n, &f->links) {
        struct led_link *l = list_entry(n, struct led_link, node);
        const struct link_image *link = link_table_find(image_links(i), str_from(l->name));

        if (link == NULL)
            continue;
        throttle_set_limit(l->throttle, link->settings.throttle);
        for (int k = 0; k < f->shard_count; k++)
            if (l->shards[k].fetch != NULL)
                mirror_fetch_update(l->shards[k].fetch);
    }
}

void mirror_fetchers_on_delta(struct mirror_fetchers *f, const struct image_delta *delta)
{
    if (!f->is_running ||
        (list_empty(&f->links) && link_table_count(image_links(delta->after)) == 0))
        return;

    /* It is at least as new as the delta, and a new shard needs a reference. */
    struct image *i = image_slot_acquire(&f->shared.node->images);

    /* A deleted topic goes first, because its successor has the same name. */
    for (int32_t c = 0; c < delta->topic_count; c++) {
        struct led_topic *t = find_topic(f, &delta->topics[c].id);
        const struct mirror_image *m = t != NULL ? running_mirror(i, &t->id) : NULL;

        if (t != NULL && (m == NULL || !str_eq_lit(m->link, t->link->name)))
            remove_topic(f, t);
    }
    for (int32_t c = 0; c < delta->topic_count; c++)
        follow_topic(f, i, &delta->topics[c].id);
    if (delta->links_changed)
        follow_links(f, i);
    end_idle_shards(f);
    image_unref(i);
}

/* ---- lag ---- */

/* What a lag is computed from. It is copied under the lock, because the replica has its own. */
struct lag_sample {
    struct uuid topic_id;
    int32_t partition;
    struct mirror_status status;
    bool has_problem;
};

static struct lag_sample sample_of(const struct mirror_task *t)
{
    return (struct lag_sample){t->topic_id, t->partition, t->status, t->status.problem != NULL};
}

static void compute_lag(struct node *n, const struct image *i, const struct lag_sample *s,
                        struct mirror_lag *out)
{
    struct replica *r = replica_manager_find(n->replicas, &s->topic_id, s->partition);
    const struct mirror_image *m = link_table_mirror(image_links(i), &s->topic_id);
    uint64_t now_ns = env_now_ns(n->env);
    const bool is_heard = mirror_is_fetching(m) && !s->has_problem && s->status.heard_ns != 0 &&
                          elapsed_ns(now_ns, s->status.heard_ns) < SILENCE_NS;
    /* Y19: a round may have stored an end that this leader has not heard. */
    const int64_t stored_end =
        is_heard ? 0 : link_table_partition(image_links(i), &s->topic_id, s->partition).source_end;
    const int64_t source_end =
        stored_end > 0 ? MAX(stored_end, s->status.source_end) : s->status.source_end;
    struct replica_view view;

    out->source_end_offset = s->status.source_end;
    out->skipped_offsets = s->status.skipped_offsets;
    out->source_start_offset = s->status.source_end >= 0 ? s->status.source_start : -1;
    out->complete_unix_ms = s->status.complete.ns != 0 ? s->status.complete.unix_ms : -1;
    out->records = -1;
    if (r != NULL && source_end >= 0) {
        replica_look(r, &view);
        out->records = MAX(source_end - view.high_watermark, 0);
    }
    replica_unref(r);
    if (out->records == 0 && is_heard)
        out->ms = 0;
    else if (s->status.complete.ns != 0)
        out->ms = MAX((int64_t)(elapsed_ns(now_ns, s->status.complete.ns) / 1000000), 1);
    else
        out->ms = m != NULL ? MAX(env_unix_ms(n->env) - m->caught_up_unix_ms, 1) : 0;
}

bool mirror_fetchers_lag(struct mirror_fetchers *f, const struct uuid *topic_id, int32_t partition,
                         struct mirror_lag *out)
{
    struct lag_sample sample;

    mutex_lock(&f->shared.lock);

    const struct led_topic *t = find_topic(f, topic_id);
    const struct mirror_task *task =
        t != NULL && partition >= 0 && partition < t->capacity ? t->tasks[partition] : NULL;

    if (task != NULL) {
        sample = sample_of(task);
        (void)snprintf(out->problem, sizeof out->problem, "%s",
                       sample.has_problem ? task->status.problem : "");
    }
    mutex_unlock(&f->shared.lock);
    if (task == NULL)
        return false;

    struct image *i = image_slot_acquire(&f->shared.node->images);

    compute_lag(f->shared.node, i, &sample, out);
    image_unref(i);
    return true;
}

/* ---- metrics ---- */

enum { BYTES, RECORDS, SKIPPED, LAG_RECORDS, LAG_SECONDS, FAILING, BUFFER, METRICS };

static const struct metric_description descriptions[METRICS] = {
    [BYTES] = {METRIC_COUNTER, "fluxmq_link_bytes_total",
               "Record bytes that this node has copied from the source of a cluster link"},
    [RECORDS] = {METRIC_COUNTER, "fluxmq_link_records_total",
                 "Records that this node has copied from the source of a cluster link"},
    [SKIPPED] = {METRIC_COUNTER, "fluxmq_link_skipped_offsets_total",
                 "Offsets that the source deleted before this node had copied them"},
    [LAG_RECORDS] = {METRIC_GAUGE, "fluxmq_link_lag_records",
                     "Offsets by which the mirrored partitions that this node leads are behind the "
                     "source's last known end. It is absent if it would be 0 and the source has "
                     "not just confirmed that"},
    [LAG_SECONDS] = {METRIC_GAUGE, "fluxmq_link_lag_seconds",
                     "Longest time for which a mirrored partition that this node leads may have "
                     "lacked a record of the source"},
    [FAILING] = {METRIC_GAUGE, "fluxmq_link_failing_partitions",
                 "Mirrored partitions that this node leads and currently fails to fetch"},
    [BUFFER] =
        {METRIC_GAUGE, "fluxmq_link_buffer_bytes",
         "Bytes of link.buffer.bytes that hold responses whose records are not appended yet"},
};

/* One topic, or all topics of a link beyond metrics.topic.series.max. */
struct series {
    char labels[LABELS_SIZE];
    struct mirror_counts counts;
    size_t samples_end;
};

struct scrape {
    struct series *series;
    struct lag_sample *samples;
    size_t series_count, sample_count;
};

static void scrape_link(const struct mirror_fetchers *f, const struct led_link *l, struct scrape *x)
{
    struct series *s = NULL;
    bool is_rest = false;

    list_for_each (n, &l->topics) {
        const struct led_topic *t = list_entry(n, struct led_topic, node);

        if (!is_rest) {
            is_rest = (int64_t)x->series_count >= f->series_max;
            s = &x->series[x->series_count++];
            (void)snprintf(s->labels, sizeof s->labels, "link=\"%s\",topic=\"%s\"", l->name,
                           is_rest ? "" : t->name);
        }
        s->counts.bytes += t->counts.bytes;
        s->counts.records += t->counts.records;
        s->counts.skipped_offsets += t->counts.skipped_offsets;
        for (int32_t p = 0; p < t->capacity; p++)
            if (t->tasks[p] != NULL)
                x->samples[x->sample_count++] = sample_of(t->tasks[p]);
        s->samples_end = x->sample_count;
    }
}

static void take_scrape(struct mirror_fetchers *f, struct scrape *x)
{
    size_t tasks = 0;

    mutex_lock(&f->shared.lock);
    for (struct hmap_node *n = hmap_begin(&f->topics); n != NULL; n = hmap_after(&f->topics, n))
        tasks += (size_t)CONTAINER_OF(n, struct led_topic, by_id)->count;
    x->series = xcalloc(f->topics.count + 1, sizeof *x->series);
    x->samples = xcalloc(tasks + 1, sizeof *x->samples);
    list_for_each (n, &f->links)
        scrape_link(f, list_entry(n, struct led_link, node), x);
    mutex_unlock(&f->shared.lock);
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    struct mirror_fetchers *f = ctx;
    struct image *i = image_slot_acquire(&f->shared.node->images);
    struct scrape x = {0};
    size_t at = 0;

    take_scrape(f, &x);
    for (const struct series *s = x.series; s < x.series + x.series_count; s++) {
        int64_t records = 0, ms = 0, failing = 0;
        struct mirror_lag lag;

        for (; at < s->samples_end; at++) {
            compute_lag(f->shared.node, i, &x.samples[at], &lag);
            records += MIN(MAX(lag.records, 0), INT64_MAX - records);
            ms = MAX(ms, lag.ms);
            failing += x.samples[at].has_problem;
        }
        metric_count(out[BYTES], s->labels, (int64_t)s->counts.bytes);
        metric_count(out[RECORDS], s->labels, (int64_t)s->counts.records);
        metric_count(out[SKIPPED], s->labels, (int64_t)s->counts.skipped_offsets);
        if (records > 0 || ms == 0) /* Y19: unknown is not zero */
            metric_count(out[LAG_RECORDS], s->labels, records);
        metric_line(out[LAG_SECONDS], (double)ms / 1000, "%s", s->labels);
        metric_count(out[FAILING], s->labels, failing);
    }
    metric_value(out[BUFFER], (double)atomic_load(&f->shared.buffer.held_bytes));
    free(x.series);
    free(x.samples);
    image_unref(i);
}

/* ---- lifecycle ---- */

struct mirror_fetchers *mirror_fetchers_new(struct node *n)
{
    struct mirror_fetchers *f = xcalloc(1, sizeof *f);

    f->shared.node = n;
    f->shared.buffer.bytes_max = (size_t)config_number(n->config, NULL, "link.buffer.bytes");
    f->shared.on_report = on_report;
    mutex_init(&f->shared.lock, n->env);
    f->shard_count = (int)config_number(n->config, NULL, "link.connections");
    f->series_max = config_number(n->config, NULL, "metrics.topic.series.max");
    list_init(&f->links);
    list_init(&f->reports);
    list_init(&f->proposed_reports);
    hmap_init(&f->topics, 0); /* the controller chooses the ids at random */
    metrics_add_set(n->metrics, descriptions, METRICS, collect, f);
    return f;
}

void mirror_fetchers_start(struct mirror_fetchers *f)
{
    struct image *i = image_slot_acquire(&f->shared.node->images);

    f->is_running = f->over == NULL;
    for (const struct mirror_image *m = link_table_mirror_next(image_links(i), STR_NULL, NULL);
         m != NULL && f->is_running; m = link_table_mirror_next(image_links(i), STR_NULL, m))
        follow_topic(f, i, &m->topic_id);
    image_unref(i);
}

void mirror_fetchers_end(struct mirror_fetchers *f, struct message *over)
{
    f->is_running = false;
    f->over = over;
    if (list_empty(&f->links))
        loop_post(f->shared.node->meta_loop, over);
    list_for_each (l, &f->links) {
        list_for_each_safe (n, &list_entry(l, struct led_link, node)->topics)
            remove_topic(f, list_entry(n, struct led_topic, node));
    }
    return_reports(&f->reports);
    end_idle_shards(f);
}

void mirror_fetchers_free(struct mirror_fetchers *f)
{
    hmap_deinit(&f->topics);
    mutex_deinit(&f->shared.lock);
    free(f);
}
