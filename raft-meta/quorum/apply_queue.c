#include "raft-meta/quorum/apply_queue.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/command_work.h"
#include "raft-meta/quorum/application.h"
#include "raft-meta/quorum/raft_node_internal.h"

#define PUBLISHING_WORK 20

struct queued_entry {
    struct list_node node;
    uint64_t index;
    int32_t size;
    uint8_t bytes[];
};

struct long_entry {
    struct job job;
    struct raft_node *n;
    const struct image *base; /* the application holds a reference */
    const struct apply_watcher *watcher;
    struct application application;
};

static struct queued_entry *first_of(const struct apply_queue *q)
{
    return list_entry(q->entries.head.next, struct queued_entry, node);
}

bool apply_queue_is_busy(const struct raft_node *n)
{
    return n->queue.is_on_thread || n->queue.is_resume_posted;
}

bool apply_queue_is_empty(const struct raft_node *n)
{
    return list_empty(&n->queue.entries);
}

bool apply_queue_is_full(const struct raft_node *n)
{
    return n->queue.bytes > APPLY_QUEUE_BYTES_MAX;
}

uint64_t apply_queue_first_index(const struct raft_node *n)
{
    CHECK(!apply_queue_is_empty(n));
    return first_of(&n->queue)->index;
}

uint64_t apply_queue_last_index(const struct raft_node *n)
{
    if (apply_queue_is_empty(n))
        return image_index(n->image);
    return MAX(list_entry(n->queue.entries.head.prev, struct queued_entry, node)->index,
               image_index(n->image));
}

static void drop_first(struct apply_queue *q)
{
    struct queued_entry *e = list_entry(list_pop_front(&q->entries), struct queued_entry, node);

    q->bytes -= sizeof *e + (size_t)e->size;
    free(e);
}

static void publish_first(struct raft_node *n, struct application *a)
{
    n->queue.error = node_publish(n, a);
    if (n->queue.error == ERR_NONE)
        drop_first(&n->queue);
    node_on_applied(n);
}

/* ---- long entries ---- */

static void drain(struct raft_node *n);

static void work_apply(struct job *j)
{
    struct long_entry *e = CONTAINER_OF(j, struct long_entry, job);
    struct application *a = &e->application;

    CHECK(application_run(a, INT64_MAX));
    if (a->error == ERR_NONE)
        watched_entry_prepare(&a->watched, e->watcher, a->delta);
}

/* What the entry has replaced in the image can take as long to free as it took to apply. */
static void work_free(struct job *j)
{
    struct long_entry *e = CONTAINER_OF(j, struct long_entry, job);

    application_deinit(&e->application);
    free(e);
}

static void on_long_entry_applied(struct job *j)
{
    struct long_entry *e = CONTAINER_OF(j, struct long_entry, job);
    struct raft_node *n = e->n;

    n->queue.is_on_thread = false;
    /* If a snapshot has replaced the image meanwhile, drain() skips the entry or begins again. */
    if (e->base == n->image && !n->close_begun)
        publish_first(n, &e->application);
    drain(n);
    node_post_pump(n);
    e->job = (struct job){.work = work_free};
    env_pool_submit(n->o.env, JOB_APPLY, &e->job);
}

static void continue_on_thread(struct raft_node *n, const struct application *a)
{
    struct long_entry *e = xmalloc(sizeof *e);

    *e = (struct long_entry){
        .job = {.work = work_apply, .done = on_long_entry_applied, .report_to = n->o.loop},
        .n = n,
        .base = n->image,
        .watcher = n->o.watcher,
        .application = *a};
    n->queue.is_on_thread = true;
    env_pool_submit(n->o.env, JOB_APPLY, &e->job);
}

/* ---- short entries ---- */

static void on_resume(struct message *m)
{
    struct raft_node *n = CONTAINER_OF(m, struct raft_node, queue.resume);

    n->queue.is_resume_posted = false;
    n->queue.turn_work = 0;
    drain(n);
    node_post_pump(n);
}

static void apply_first(struct raft_node *n, int64_t work_max)
{
    const struct queued_entry *e = first_of(&n->queue);
    struct application a;

    application_init(&a, n->image, e->index, (struct bytes){e->bytes, e->size}, n->o.node_id);
    a.notes_concerns = n->guard != NULL;
    if (!application_run(&a, work_max)) {
        continue_on_thread(n, &a);
        return;
    }
    n->queue.turn_work += a.work + PUBLISHING_WORK;
    publish_first(n, &a);
    application_deinit(&a);
}

/* Returns false if the first entry cannot begin a run. A voter makes no runs, because it needs the
 * concerns of each entry, and libraft may ask for a snapshot at any index. */
static bool apply_run(struct raft_node *n, int64_t work_max)
{
    struct list *entries = &n->queue.entries;
    struct application a;

    if (n->guard != NULL || entries->head.next == entries->head.prev)
        return false;
    application_init_run(&a, n->image, n->o.node_id);
    list_for_each (node, entries) {
        const struct queued_entry *e = list_entry(node, struct queued_entry, node);

        if (!application_join(&a, e->index, (struct bytes){e->bytes, e->size}, work_max))
            break;
    }

    bool has_begun = a.entry_count > 0;

    if (has_begun) {
        CHECK(application_run(&a, INT64_MAX));
        n->queue.turn_work += a.work + PUBLISHING_WORK;
        publish_first(n, &a); /* drain() drops the other entries */
    }
    application_deinit(&a);
    return has_begun;
}

static void drain(struct raft_node *n)
{
    struct apply_queue *q = &n->queue;
    /* While the log is loaded, no peer is connected, and raft_node_new() must see an error. */
    int64_t work_max = n->state == STATE_LOADING
                           ? INT64_MAX
                           : atomic_load_explicit(&q->work_max, memory_order_relaxed);
    uint64_t turn_ns = loop_now_ns(n->o.loop);

    if (q->turn_ns != turn_ns) {
        q->turn_ns = turn_ns;
        q->turn_work = 0;
    }
    while (!apply_queue_is_empty(n) && !apply_queue_is_busy(n) && q->error == ERR_NONE &&
           !n->close_begun) {
        if (first_of(q)->index <= image_index(n->image)) {
            drop_first(q);
            node_on_applied(n);
        } else if (q->turn_work > work_max) {
            q->is_resume_posted = true;
            loop_post(n->o.loop, &q->resume);
        } else if (!apply_run(n, work_max)) {
            apply_first(n, work_max);
        }
    }
}

enum err node_apply(struct raft_node *n, uint64_t index, const void *bytes, size_t size)
{
    if (n->queue.error != ERR_NONE || index <= apply_queue_last_index(n)) /* Q23 */
        return n->queue.error;

    struct queued_entry *e = xmalloc(sizeof *e + size);

    *e = (struct queued_entry){.index = index, .size = to_int32_checked((int64_t)size)};
    if (size > 0)
        memcpy(e->bytes, bytes, size);
    list_push_back(&n->queue.entries, &e->node);
    n->queue.bytes += sizeof *e + size;
    if (!n->queue.is_held)
        drain(n);
    return n->queue.error;
}

void apply_queue_hold(struct raft_node *n)
{
    n->queue.is_held = true;
}

void apply_queue_release(struct raft_node *n)
{
    n->queue.is_held = false;
    drain(n);
}

void apply_queue_init(struct raft_node *n)
{
    list_init(&n->queue.entries);
    n->queue.resume.run = on_resume;
    atomic_init(&n->queue.work_max, TURN_WORK_MAX);
}

void apply_queue_deinit(struct raft_node *n)
{
    CHECK(!apply_queue_is_busy(n));
    list_for_each_safe (node, &n->queue.entries)
        free(list_entry(node, struct queued_entry, node));
}
