#include "broker/share/share_store.h"

#include <stdlib.h>

#include "broker/share/share_client.h"
#include "broker/share/share_record.h"
#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/image/share_table.h"

#define BATCH_BYTES_MAX ((size_t)1 << 20)
#define SWEEP_BYTES_MAX ((size_t)64 << 10)

struct entry {
    struct text_node by_key;
    struct list_node turn;
    struct share_version version;
    bool is_damaged; /* its value cannot be decoded */
    int64_t offset;  /* of its record */
    uint8_t *state;
    int32_t state_size;
    uint8_t key[];
};

struct share_store {
    struct hmap entries;
    struct list turns;    /* the entries, with the one first that the sweep looks at next */
    uint64_t image_index; /* SH3: of the newest image that was used */
    size_t unswept_count; /* entries that the sweep has not seen with that image */
    struct record_batch_builder builder;
};

struct share_store *share_store_new(uint64_t hash_seed)
{
    struct share_store *s = xcalloc(1, sizeof *s);

    hmap_init(&s->entries, hash_seed);
    list_init(&s->turns);
    s->image_index = UINT64_MAX;
    record_batch_builder_init(&s->builder, 0);
    return s;
}

static void remove_entry(struct share_store *s, struct entry *e)
{
    hmap_remove(&s->entries, &e->by_key.node);
    list_remove(&e->turn);
    free(e->state);
    free(e);
}

void share_store_free(struct share_store *s)
{
    if (s == NULL)
        return;
    list_for_each_safe (n, &s->turns)
        remove_entry(s, list_entry(n, struct entry, turn));
    hmap_deinit(&s->entries);
    record_batch_builder_deinit(&s->builder);
    free(s);
}

size_t share_store_key_count(const struct share_store *s)
{
    return s->entries.count;
}

static struct entry *find_entry(const struct share_store *s, struct bytes key)
{
    struct text_node *n = hmap_find_text(&s->entries, (struct str){(const char *)key.ptr, key.len});

    return n != NULL ? CONTAINER_OF(n, struct entry, by_key) : NULL;
}

static struct bytes key_of(const struct entry *e)
{
    return (struct bytes){e->key, e->by_key.text.len};
}

/* ---- following the log ---- */

static struct entry *add_entry(struct share_store *s, struct bytes key)
{
    struct entry *e = xcalloc(1, sizeof *e + (size_t)key.len);

    memcpy(e->key, key.ptr, (size_t)key.len);
    hmap_insert_text(&s->entries, &e->by_key, (struct str){(const char *)e->key, key.len});
    list_push_back(&s->turns, &e->turn);
    return e;
}

static bool set_value(struct entry *e, const struct record *r)
{
    struct bytes state;

    e->offset = r->offset;
    e->is_damaged = !share_record_decode_value(r->value, &e->version, &state);
    if (e->is_damaged)
        return false;
    if (e->state == NULL || e->state_size != state.len)
        e->state = xrealloc(e->state, (size_t)state.len + 1);
    e->state_size = state.len;
    memcpy(e->state, state.ptr, (size_t)state.len);
    return true;
}

static bool learn_record(struct share_store *s, const struct record *r)
{
    struct share_state_key key;

    if (!share_record_decode_key(r->key, &key))
        return false;

    struct entry *e = find_entry(s, r->key);

    if (r->value.len >= 0)
        return set_value(e != NULL ? e : add_entry(s, r->key), r);
    if (e != NULL)
        remove_entry(s, e);
    return true;
}

int32_t share_store_learn(struct share_store *s, const struct record_batch *b)
{
    struct record_iterator it;
    struct record r;
    int32_t learned = 0;

    if (record_batch_is_control(b))
        return 0;
    if (record_iterator_init(&it, b, RECORDS_WHOLE, NULL, BATCH_BYTES_MAX) != ERR_NONE)
        return b->record_count;
    while (record_iterator_next(&it, &r) == ERR_NONE)
        learned += learn_record(s, &r);
    record_iterator_deinit(&it);
    return b->record_count - learned;
}

void share_store_open(struct share_store *s, const struct image *i)
{
    s->image_index = image_index(i);
    s->unswept_count = s->entries.count;
}

/* ---- decisions ---- */

/* SH3. Workers see a new image at different moments. */
static bool accept_image(struct share_store *s, const struct image *i)
{
    if (image_index(i) > s->image_index)
        share_store_open(s, i);
    return image_index(i) == s->image_index;
}

static enum share_standing standing_of(const struct entry *e, const struct image *i)
{
    struct share_state_key key;

    if (e->is_damaged || !share_record_decode_key(key_of(e), &key))
        return SHARE_STANDING_OBSOLETE;
    return share_table_standing(i, key.group,
                                &(struct topic_partition){key.topic_id, key.partition},
                                e->version.state_epoch);
}

static bool is_well_formed(const struct peer_share_request_peer_share_call *call)
{
    if (call->kind == SHARE_CALL_READ)
        return true;
    if (call->leader_epoch < 0 || call->sequence < 0 || call->sequence > SHARE_SEQUENCE_MAX)
        return false;
    return call->kind == SHARE_CALL_LOAD ||
           (call->kind == SHARE_CALL_WRITE && share_record_is_state(call->state));
}

/* Returns the user's partition, or NULL if its share partition does not have this state epoch. */
static const struct partition_image *find_partition(const struct image *i,
                                                    const struct share_state_key *key,
                                                    uint64_t state_epoch)
{
    const struct share_image *share = share_table_find(
        image_shares(i), key->group, &(struct topic_partition){key->topic_id, key->partition});
    const struct topic_image *t = image_topic_by_id(i, &key->topic_id);

    if (share == NULL || share->state_epoch != state_epoch || t == NULL)
        return NULL;
    return topic_partition(t, key->partition);
}

/* SH2. `e` may be NULL. A leader epoch is stored only after the image has reached it. So if the
 * stored one is ahead, a recovery has lost it, and it must not fence the leaders of today. */
static enum err check_version(const struct entry *e, const struct share_version *v,
                              int32_t image_leader_epoch)
{
    struct share_version fence = {.leader_epoch = image_leader_epoch};

    if (v->leader_epoch > image_leader_epoch)
        return ERR_COORDINATOR_LOAD_IN_PROGRESS;
    if (e != NULL && e->version.state_epoch == v->state_epoch &&
        e->version.leader_epoch <= image_leader_epoch)
        fence = e->version;
    if (v->leader_epoch < fence.leader_epoch && !MUTANT(302))
        return ERR_FENCED_LEADER_EPOCH;
    if (v->leader_epoch == fence.leader_epoch && v->sequence < fence.sequence)
        return ERR_OUT_OF_ORDER_SEQUENCE_NUMBER;
    return ERR_NONE;
}

static struct iobuf *finish_batch(struct share_store *s)
{
    struct iobuf *batch = NULL;

    CHECK(record_batch_builder_finish(&s->builder, &batch) == ERR_NONE);
    return batch;
}

static struct iobuf *make_batch(struct share_store *s, struct bytes key,
                                const struct share_version *v, struct bytes state,
                                int64_t now_unix_ms)
{
    uint8_t *value = xmalloc(SHARE_RECORD_VERSION_BYTES_MAX + (size_t)state.len);
    size_t size = share_record_encode_version(v, value);

    if (state.len > 0)
        memcpy(value + size, state.ptr, (size_t)state.len);
    record_batch_builder_add(&s->builder, now_unix_ms, key,
                             (struct bytes){value, (int32_t)size + state.len}, NULL, 0);
    free(value);
    return finish_batch(s);
}

enum err share_store_decide(struct share_store *s, const struct image *i,
                            const struct peer_share_request_peer_share_call *call,
                            uint64_t caller_index, int64_t now_unix_ms, struct share_decision *out)
{
    struct share_version v = {(uint64_t)call->state_epoch, call->leader_epoch, call->sequence};
    struct share_state_key key;

    *out = (struct share_decision){0};
    if (!share_record_decode_key(call->key, &key) || !is_well_formed(call))
        return ERR_INVALID_REQUEST;
    if (!accept_image(s, i))
        return ERR_COORDINATOR_LOAD_IN_PROGRESS;

    const struct partition_image *p = find_partition(i, &key, v.state_epoch);
    const struct entry *e = find_entry(s, call->key);

    if (p == NULL)
        return image_index(i) < caller_index ? ERR_COORDINATOR_LOAD_IN_PROGRESS
                                             : ERR_FENCED_STATE_EPOCH;
    if (e != NULL && standing_of(e, i) == SHARE_STANDING_OBSOLETE)
        e = NULL;
    if (e != NULL && call->kind != SHARE_CALL_WRITE)
        *out = (struct share_decision){.state = {e->state, e->state_size},
                                       .required_offset = e->offset + 1,
                                       .stored_sequence = e->version.sequence};
    if (call->kind == SHARE_CALL_READ)
        return ERR_NONE;

    enum err refusal = check_version(e, &v, p->leader_epoch);

    if (refusal == ERR_NONE)
        out->batch =
            make_batch(s, call->key, &v, call->kind == SHARE_CALL_WRITE ? call->state : out->state,
                       now_unix_ms);
    return refusal;
}

struct iobuf *share_store_sweep(struct share_store *s, const struct image *i, int64_t now_unix_ms)
{
    if (!accept_image(s, i))
        return NULL;

    size_t left = MIN(s->entries.count, (size_t)SHARE_STORE_SWEEP_KEYS);

    for (; left > 0 && s->unswept_count > 0 && s->builder.records_size < SWEEP_BYTES_MAX; left--) {
        struct entry *e = list_entry(list_pop_front(&s->turns), struct entry, turn);

        list_push_back(&s->turns, &e->turn);
        s->unswept_count--;
        if (standing_of(e, i) == SHARE_STANDING_OBSOLETE)
            record_batch_builder_add(&s->builder, now_unix_ms, key_of(e), BYTES_NULL, NULL, 0);
    }
    if (s->builder.record_count == 0)
        return NULL;
    s->unswept_count = s->entries.count; /* because the append may fail */
    return finish_batch(s);
}
