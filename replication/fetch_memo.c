#include "replication/fetch_memo.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "replication/replica_manager.h"
#include "replication/replica_watch.h"

#define TOPIC_NAME_BYTES_MAX 249

/* How many idle partitions one request checks for R22. */
#ifdef NDEBUG
#define VERIFIED_MAX 0
#else
#define VERIFIED_MAX 4
#endif

enum entry_state { ENTRY_TAKEN, ENTRY_DUE, ENTRY_IDLE };

/* The fields that every request touches come first, so that they share few cache lines. */
struct entry {
    int64_t high_watermark, last_stable_offset, log_start_offset; /* as of becoming idle */
    int32_t position;
    enum entry_state state;
    struct fetch_partition at;  /* topic_name is `name` or null */
    struct replica_watch watch; /* while it is idle */
    struct hmap_node node;
    struct list_node due_node;
    char name[];
};

struct fetch_memo {
    int refs;
    _Atomic int32_t *room; /* it has been charged for `capacity` */
    bool by_topic_id;
    struct fetch_reader reader;
    /* The entries in the order of the request. A new request moves them from `order` to `spare` as
     * it names them, and then the two arrays change places. */
    struct entry **order, **spare;
    int32_t count, capacity;
    struct hmap entries;
    struct list due;
    int32_t due_count;
    struct watch_set watches;
    uint32_t verified;
};

/* ---- entries ---- */

static bool is_entry_of(const struct fetch_memo *m, const struct entry *e,
                        const struct fetch_request_fetch_topic *t, int32_t partition)
{
    if (e->at.partition != partition)
        return false;
    if (m->by_topic_id)
        return memcmp(&e->at.topic_id, &t->topic_id, sizeof t->topic_id) == 0;
    return e->at.topic_name.len == t->topic.len &&
           memcmp(e->name, t->topic.ptr, (size_t)t->topic.len) == 0;
}

/* A new entry has the position -1. */
static struct entry *find_or_add(struct fetch_memo *m, const struct fetch_request_fetch_topic *t,
                                 int32_t partition)
{
    size_t name_size = m->by_topic_id ? 0 : (size_t)t->topic.len;
    uint64_t seed = m->entries.seed + (uint32_t)partition * UINT64_C(0x9e3779b97f4a7c15);
    uint64_t hash = m->by_topic_id ? hash_bytes(seed, &t->topic_id, sizeof t->topic_id)
                                   : hash_bytes(seed, t->topic.ptr, name_size);

    for (struct hmap_node *n = hmap_first_with_hash(&m->entries, hash); n != NULL;
         n = hmap_next_with_hash(n))
        if (is_entry_of(m, CONTAINER_OF(n, struct entry, node), t, partition))
            return CONTAINER_OF(n, struct entry, node);

    struct entry *e = xcalloc(1, sizeof *e + name_size);

    e->position = -1;
    e->at.topic_id = t->topic_id;
    e->at.topic_name = STR_NULL;
    e->at.partition = partition;
    if (!m->by_topic_id) {
        memcpy(e->name, t->topic.ptr, name_size);
        e->at.topic_name = (struct str){e->name, t->topic.len};
    }
    hmap_insert(&m->entries, &e->node, hash);
    return e;
}

static void entry_free(struct entry *e)
{
    replica_watch_stop(&e->watch);
    free(e);
}

static void make_due(struct fetch_memo *m, struct entry *e)
{
    replica_watch_stop(&e->watch);
    e->state = ENTRY_DUE;
    list_push_back(&m->due, &e->due_node);
    m->due_count++;
}

/* ---- life ---- */

static void set_capacity(struct fetch_memo *m, int32_t capacity)
{
    size_t size = (size_t)MAX(capacity, 1) * sizeof(struct entry *);

    m->capacity = capacity;
    m->order = xrealloc(m->order, size);
    m->spare = xrealloc(m->spare, size);
}

static void forget_all(struct fetch_memo *m)
{
    uint64_t seed = m->entries.seed;

    for (struct hmap_node *n; (n = hmap_pop(&m->entries)) != NULL;)
        entry_free(CONTAINER_OF(n, struct entry, node));
    hmap_deinit(&m->entries);
    hmap_init(&m->entries, seed);
    list_init(&m->due);
    m->count = m->due_count = 0;
    if (m->capacity > 0)
        atomic_fetch_add(m->room, m->capacity);
    set_capacity(m, 0);
}

struct fetch_memo *fetch_memo_new(struct env *env, uint64_t seed, _Atomic int32_t *room)
{
    struct fetch_memo *m = xcalloc(1, sizeof *m);

    m->refs = 1;
    m->room = room;
    hmap_init(&m->entries, seed);
    list_init(&m->due);
    watch_set_init(&m->watches, env);
    return m;
}

struct fetch_memo *fetch_memo_ref(struct fetch_memo *m)
{
    m->refs++;
    return m;
}

void fetch_memo_unref(struct fetch_memo *m)
{
    if (m == NULL || --m->refs > 0)
        return;
    forget_all(m);
    watch_set_deinit(&m->watches);
    hmap_deinit(&m->entries);
    free(m->order);
    free(m->spare);
    free(m);
}

/* ---- the request ---- */

static bool charge(_Atomic int32_t *room, int32_t count)
{
    int32_t left = atomic_load(room);

    while (left >= count && !atomic_compare_exchange_weak(room, &left, left - count))
        continue;
    return left >= count;
}

static bool make_room(struct fetch_memo *m, const struct fetch_request *in)
{
    int64_t count = 0;

    for (int32_t t = 0; t < in->topics.n; t++) {
        int32_t length = in->topics.v[t].topic.len;

        if (!m->by_topic_id && (length <= 0 || length > TOPIC_NAME_BYTES_MAX))
            return false;
        count += in->topics.v[t].partitions.n;
    }
    if (count > FETCH_MEMO_PARTITIONS_MAX)
        return false;
    if (MAX(count, m->count) < m->capacity / 4) /* The consumer has given up most partitions. */
        forget_all(m);
    if (count <= m->capacity)
        return true;
    if (!charge(m->room, (int32_t)count - m->capacity))
        return false;
    set_capacity(m, (int32_t)count);
    return true;
}

static void take_request(struct fetch_memo *m, struct entry *e,
                         const struct fetch_request_fetch_partition *p)
{
    e->at.partition_max_bytes = p->partition_max_bytes;
    if (e->state == ENTRY_IDLE && e->at.fetch_offset == p->fetch_offset &&
        e->at.current_leader_epoch == p->current_leader_epoch &&
        e->at.last_fetched_epoch == p->last_fetched_epoch)
        return;
    e->at.fetch_offset = p->fetch_offset;
    e->at.current_leader_epoch = p->current_leader_epoch;
    e->at.last_fetched_epoch = p->last_fetched_epoch;
    make_due(m, e);
}

/* A partition usually follows the same one as before, also if the client rotates the order. */
static bool match(struct fetch_memo *m, const struct fetch_request *in)
{
    struct entry **before = m->order, **now = m->spare;
    const int32_t count_before = m->count;
    int32_t count = 0, expected = 0;

    for (int32_t i = 0; i < in->topics.n; i++) {
        const struct fetch_request_fetch_topic *t = &in->topics.v[i];

        for (int32_t j = 0, n = t->partitions.n; j < n; j++) {
            const struct fetch_request_fetch_partition *p = &t->partitions.v[j];
            struct entry *e = expected < count_before ? before[expected] : NULL;

            if (e == NULL || !is_entry_of(m, e, t, p->partition)) {
                e = find_or_add(m, t, p->partition);
                if (e->position >= 0 && e->position < count && now[e->position] == e)
                    return false;
            }
            if (p->unknown_tags != NULL)
                return false;
            if (e->position >= 0) {
                before[e->position] = NULL;
                expected = e->position + 1;
            }
            e->position = count;
            now[count++] = e;
            take_request(m, e, p);
        }
    }
    for (int32_t i = 0; m->entries.count > (size_t)count; i++) {
        if (before[i] == NULL)
            continue;
        hmap_remove(&m->entries, &before[i]->node);
        entry_free(before[i]);
    }
    m->order = now;
    m->spare = before;
    m->count = count;
    return true;
}

static void verify_idle(struct fetch_memo *m)
{
    for (int i = 0; i < VERIFIED_MAX && i < m->count; i++) {
        struct entry *e = m->order[m->verified++ % (uint32_t)m->count];
        const struct replica_read q = {
            .log = {.offset = e->at.fetch_offset},
            .leader_epoch = e->at.current_leader_epoch,
            .last_fetched_epoch = e->at.last_fetched_epoch,
            .read_committed = m->reader.read_committed,
            .replica_id = -1,
            .from_any = m->reader.from_any,
        };
        const struct known_offsets known = {e->high_watermark, e->log_start_offset};

        if (e->state == ENTRY_IDLE)
            replica_watch_verify(&e->watch, &q, NULL, &known);
    }
}

bool fetch_memo_begin(struct fetch_memo *m, const struct fetch_request *in, bool by_topic_id,
                      const struct fetch_reader *reader)
{
    CHECK(reader->replica_id == -1);
    /* If partitions are still due, the last request has failed before it took them. */
    if (m->due_count > 0 || m->by_topic_id != by_topic_id)
        forget_all(m);
    m->by_topic_id = by_topic_id;
    if (!make_room(m, in) || !match(m, in)) {
        forget_all(m);
        return false;
    }
    fetch_memo_set_reader(m, reader);
    verify_idle(m);
    return true;
}

void fetch_memo_set_reader(struct fetch_memo *m, const struct fetch_reader *reader)
{
    if (m->reader.read_committed == reader->read_committed &&
        m->reader.from_any == reader->from_any &&
        m->reader.rights_and_rack == reader->rights_and_rack)
        return;
    m->reader = *reader;
    for (int32_t i = 0; i < m->count; i++)
        if (m->order[i]->state == ENTRY_IDLE)
            make_due(m, m->order[i]);
}

int32_t fetch_memo_count(const struct fetch_memo *m)
{
    return m->count;
}

int32_t fetch_memo_find_due(struct fetch_memo *m)
{
    for (struct replica_watch *w; (w = watch_set_take(&m->watches)) != NULL;) {
        *w = (struct replica_watch){.set = NULL};
        make_due(m, CONTAINER_OF(w, struct entry, watch));
    }
    return m->due_count;
}

const struct fetch_partition *fetch_memo_take(struct fetch_memo *m)
{
    CHECK(m->due_count > 0);

    struct entry *e = list_entry(list_pop_front(&m->due), struct entry, due_node);

    m->due_count--;
    e->state = ENTRY_TAKEN;
    return &e->at;
}

int32_t fetch_memo_position(const struct fetch_partition *taken)
{
    return CONTAINER_OF(taken, const struct entry, at)->position;
}

void fetch_memo_listen(struct fetch_memo *m, void (*on_changed)(void *ctx), void *ctx)
{
    watch_set_listen(&m->watches, on_changed, ctx);
}

/* ---- the response ---- */

void fetch_memo_fill(struct fetch_memo *m, int32_t first, int32_t count,
                     struct fetch_response_partition_data *out)
{
    struct entry *const *entries = m->order + first;
    const int32_t aborted_count = m->reader.read_committed ? 0 : -1;
    uint64_t filled = 0;

    CHECK(m->due_count == 0 && first + count <= m->count);
    for (int32_t i = 0; i < count; i++) {
        const struct entry *e = entries[i];

        if (e->state != ENTRY_IDLE)
            continue;
        out[i].partition_index = e->at.partition;
        out[i].high_watermark = e->high_watermark;
        out[i].last_stable_offset = e->last_stable_offset;
        out[i].log_start_offset = e->log_start_offset;
        out[i].aborted_transactions.n = aborted_count;
        out[i].records = (struct records){(const uint8_t *)"", 0, NULL};
        filled++;
    }
    /* The metric has a series for each topic, so one replica can count for all. */
    for (int32_t i = 0; i < count; i++)
        if (entries[i]->state == ENTRY_IDLE &&
            replica_watch_count_fetches(&entries[i]->watch, filled))
            return;
}

void fetch_memo_note(struct fetch_memo *m, const struct fetch_partition *taken,
                     const struct fetch_outcome *o)
{
    struct entry *e = m->order[fetch_memo_position(taken)];

    CHECK(e->state == ENTRY_TAKEN);
    if (o->at_end_of == NULL || o->err != ERR_NONE || o->preferred_read_replica >= 0 ||
        !replica_watch_start(&e->watch, &m->watches, o->at_end_of, o->moves, NULL))
        return;
    CHECK(o->records_bytes == 0 && !o->diverging);
    e->state = ENTRY_IDLE;
    e->high_watermark = o->high_watermark;
    e->last_stable_offset = o->last_stable_offset;
    e->log_start_offset = o->log_start_offset;
}
