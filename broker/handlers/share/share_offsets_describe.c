/* broker/handlers/share/share_offsets_describe.c -- DescribeShareGroupOffsets.
 *
 * The worker authorizes what the request names, the pool lists the share partitions, and the worker
 * then looks each of them up. If a lookup fails, its partition gets an error instead of an older
 * figure. As in Kafka, an unknown group, topic or partition has the start offset -1 and no error.
 */
#include "broker/handlers/handlers.h"
#include "broker/handlers/share/share_lookup.h"
#include "broker/handlers/share/share_offsets.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "broker/share/share_progress.h"
#include "protocol/base/elapsed.h"
#include "protocol/wire/own_tags.h"

#define RUNNING_LOOKUPS_MAX 128
/* No lookup starts after this time, so that the response comes before clients give up at 30 s. */
#define LOOKUPS_MS_MAX 15000

struct item {
    struct item *next;
    struct request *request;
    struct str group;
    const struct share_image *share;
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_partition
        *out;
};

struct description {
    const struct image *image;
    struct item *waiting;
    int32_t running_count;
    int64_t visited_count; /* of partitions; a request may name a large group many times */
    bool wants_progress, overflows;
};

/* ---- lookups ---- */

static void set_error(
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_partition
        *out,
    enum err e)
{
    out->error_code = err_to_wire(e);
    out->error_message =
        e == ERR_COORDINATOR_NOT_AVAILABLE
            ? STR_LIT("The partition of __share_group_state that holds its state is not available.")
            : share_offsets_message(e);
}

/* Kafka shows no start offset in a partition that has never had a record, unless an operator has
 * set one. fluxmq's own tools also show that the group has started there. */
static bool shows_start(const struct description *d, const struct item *item,
                        const struct share_progress *progress)
{
    return d->wants_progress || item->share->was_reset || progress->start_offset != 0 ||
           progress->lag != 0;
}

static void run_lookups(struct request *r);

static void on_looked_up(void *ctx, enum err e, const struct share_progress *progress)
{
    struct item *item = ctx;
    struct request *r = item->request;
    struct description *d = r->handler_state;

    set_error(item->out, e);
    if (progress != NULL && shows_start(d, item, progress)) {
        item->out->start_offset = progress->start_offset;
        item->out->leader_epoch = progress->leader_epoch;
        item->out->lag = progress->lag;
    }
    if (progress != NULL && d->wants_progress) {
        struct peer_share_progress message;

        share_progress_to_wire(progress, &message);
        if (!own_tag_put(&r->arena, &item->out->unknown_tags, OWN_TAG_SHARE_PROGRESS,
                         &peer_share_progress_desc, &message))
            d->overflows = true;
    }
    d->running_count--;
    run_lookups(r);
}

static void run_lookups(struct request *r)
{
    struct description *d = r->handler_state;
    const bool is_over = d->overflows || r->conn == NULL || r->worker->closing ||
                         elapsed_ns(request_now_ns(r), r->started_ns) > ns_of_ms(LOOKUPS_MS_MAX);

    while (d->running_count < RUNNING_LOOKUPS_MAX && d->waiting != NULL) {
        struct item *item = d->waiting;

        d->waiting = item->next;
        if (is_over) {
            set_error(item->out, ERR_REQUEST_TIMED_OUT);
            continue;
        }
        d->running_count++;
        share_lookup_start(r->worker, item->group, item->share, on_looked_up, item);
    }
    if (d->running_count > 0)
        return;
    if (d->overflows)
        request_overflow(r);
    else
        request_send_large(r);
}

/* ---- the listing, on the pool; false means that the request is too large ---- */

static void init_partition(
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_partition
        *out,
    int32_t partition)
{
    out->partition_index = partition;
    out->start_offset = -1;
    out->leader_epoch = -1;
}

static bool add_item(
    struct request *r, struct str group, const struct share_image *share,
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_partition
        *out)
{
    struct description *d = r->handler_state;
    const struct share_drops drops =
        share_table_drops(image_shares(d->image), group, &share->place);
    struct item *item = arena_alloc(&r->arena, sizeof *item);

    if (item == NULL)
        return false;
    if (d->wants_progress && drops.count > 0 &&
        !own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_SHARE_DROPS, &peer_share_drops_desc,
                     &(struct peer_share_drops){.count = drops.count,
                                                .first_offset = drops.first_offset,
                                                .last_offset = drops.last_offset}))
        return false;
    *item =
        (struct item){.next = d->waiting, .request = r, .group = group, .share = share, .out = out};
    d->waiting = item;
    return true;
}

static bool may_visit(struct description *d, int32_t partition_count)
{
    d->visited_count += partition_count;
    return d->visited_count <= SHARE_PARTITIONS_MAX;
}

static bool list_named(
    struct request *r,
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_group *out)
{
    const struct description *d = r->handler_state;

    for (int32_t t = 0; t < out->topics.n; t++) {
        struct describe_share_group_offsets_response_describe_share_group_offsets_response_topic
            *topic = &out->topics.v[t];

        /* A topic that is unknown or denied has no id, so nothing is found for it. */
        for (int32_t p = 0; p < topic->partitions.n; p++) {
            const struct topic_partition place = {topic->topic_id,
                                                  topic->partitions.v[p].partition_index};
            const struct share_image *share =
                share_table_find(image_shares(d->image), out->group_id, &place);

            if (share != NULL && !add_item(r, out->group_id, share, &topic->partitions.v[p]))
                return false;
        }
    }
    return true;
}

/* Adds the topic whose first share partition is `first`, if the principal may describe it. */
static bool list_topic(
    struct request *r, const struct share_image *first,
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_group *group)
{
    struct description *d = r->handler_state;
    const struct share_table *table = image_shares(d->image);
    const struct topic_image *t = image_topic_by_id(d->image, &first->place.topic);
    const struct share_image *share = first;
    int32_t count = 0;

    for (; share != NULL && uuid_eq(&share->place.topic, &t->id); count++)
        share = share_table_next(table, group->group_id, &share->place);
    if (!may_visit(d, count))
        return false;
    if (!authorize_allows_in(r, d->image, ACL_DESCRIBE, ACL_TOPIC, t->name))
        return true;

    struct describe_share_group_offsets_response_describe_share_group_offsets_response_topic *out =
        &group->topics.v[group->topics.n++];

    out->topic_name = t->name;
    out->topic_id = t->id;
    if (!CODEC_ARRAY(
            &r->arena, out->partitions, count,
            describe_share_group_offsets_response_describe_share_group_offsets_response_partition))
        return false;
    share = first;
    for (int32_t p = 0; p < count; p++) {
        init_partition(&out->partitions.v[p], share->place.partition);
        if (!add_item(r, group->group_id, share, &out->partitions.v[p]))
            return false;
        share = share_table_next(table, group->group_id, &share->place);
    }
    return true;
}

static const struct share_image *next_topic(const struct share_table *t, struct str group,
                                            const struct share_image *after)
{
    return share_table_next(t, group, &(struct topic_partition){after->place.topic, INT32_MAX});
}

static bool list_all(
    struct request *r,
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_group *out)
{
    const struct description *d = r->handler_state;
    const struct share_table *t = image_shares(d->image);
    const struct share_image *first = share_table_next(t, out->group_id, NULL);
    int32_t count = 0;

    for (const struct share_image *s = first; s != NULL; s = next_topic(t, out->group_id, s))
        count++;
    if (!CODEC_ARRAY(
            &r->arena, out->topics, count,
            describe_share_group_offsets_response_describe_share_group_offsets_response_topic))
        return false;
    out->topics.n = 0;
    for (const struct share_image *s = first; s != NULL; s = next_topic(t, out->group_id, s)) {
        if (!list_topic(r, s, out))
            return false;
    }
    return true;
}

static void list_groups(struct request *r)
{
    const struct describe_share_group_offsets_request *in = r->body;
    struct describe_share_group_offsets_response *out = r->response;
    struct description *d = r->handler_state;

    for (int32_t g = 0; g < out->groups.n && !d->overflows; g++) {
        if (out->groups.v[g].error_code != 0)
            continue;
        if (in->groups.v[g].topics.n < 0)
            d->overflows = !list_all(r, &out->groups.v[g]);
        else
            d->overflows = !list_named(r, &out->groups.v[g]);
    }
}

/* ---- what the request names ---- */

static bool admit_topic(
    struct request *r,
    const struct describe_share_group_offsets_request_describe_share_group_offsets_request_topic
        *in,
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_topic *out)
{
    struct description *d = r->handler_state;
    const enum err e = authorize(r, ACL_DESCRIBE, ACL_TOPIC, in->topic_name);
    const struct topic_image *t = e == ERR_NONE ? image_topic(d->image, in->topic_name) : NULL;

    out->topic_name = in->topic_name;
    if (t != NULL)
        out->topic_id = t->id;
    if (!may_visit(d, MAX(in->partitions.n, 1)) ||
        !CODEC_ARRAY(
            &r->arena, out->partitions, in->partitions.n,
            describe_share_group_offsets_response_describe_share_group_offsets_response_partition))
        return false;
    for (int32_t p = 0; p < in->partitions.n; p++) {
        init_partition(&out->partitions.v[p], in->partitions.v[p]);
        set_error(&out->partitions.v[p], e);
    }
    return true;
}

static bool admit_group(
    struct request *r, enum err barrier_error,
    const struct describe_share_group_offsets_request_describe_share_group_offsets_request_group
        *in,
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_group *out)
{
    const struct description *d = r->handler_state;
    enum err e = authorize_item(r, in->group_id);

    if (e == ERR_NONE)
        e = barrier_error;
    if (e == ERR_NONE)
        e = share_offsets_check_group(r, d->image, in->group_id);
    out->group_id = in->group_id;
    out->error_code = err_to_wire(e);
    out->error_message = share_offsets_message(e);
    if (e != ERR_NONE || in->topics.n < 0)
        return true;
    if (!CODEC_ARRAY(
            &r->arena, out->topics, in->topics.n,
            describe_share_group_offsets_response_describe_share_group_offsets_response_topic))
        return false;
    for (int32_t t = 0; t < in->topics.n; t++) {
        if (!admit_topic(r, &in->topics.v[t], &out->topics.v[t]))
            return false;
    }
    return true;
}

static void on_caught_up(struct request *r, enum err e)
{
    const struct describe_share_group_offsets_request *in = r->body;
    struct describe_share_group_offsets_response *out = r->response;
    struct description *d = arena_alloc(&r->arena, sizeof *d);

    if (d == NULL) {
        request_overflow(r);
        return;
    }
    *d = (struct description){
        .image = request_keep_image(r),
        .wants_progress = own_tag_find(in->unknown_tags, OWN_TAG_SHARE_PROGRESS) != NULL,
    };
    r->handler_state = d;
    REQUEST_ARRAY(
        r, out->groups, in->groups.n,
        describe_share_group_offsets_response_describe_share_group_offsets_response_group);
    for (int32_t g = 0; g < in->groups.n && !d->overflows; g++)
        d->overflows = !admit_group(r, e, &in->groups.v[g], &out->groups.v[g]);
    request_on_pool(r, JOB_REQUEST, list_groups, run_lookups);
}

void handle_describe_share_group_offsets(struct request *r)
{
    request_response(r);
    share_offsets_catch_up(r, on_caught_up);
}
