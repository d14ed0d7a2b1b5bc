/* tests/support/c/model_node.h -- a node with one replica, for the real code of tiered storage.
 *
 * The linker sends the product's calls of each function below to its fake. CMakeLists.txt takes
 * their names from this file. The log is an array in the model's state, with one batch for each
 * record. It is always synced, and all its records are due. The quorum responds at once.
 */
#ifndef FLUXMQ_TESTS_MODEL_NODE_H
#define FLUXMQ_TESTS_MODEL_NODE_H

#include "broker/context/node_context.h"
#include "broker/network/request.h"
#include "replication/replica_internal.h"
#include "replication/replica_tier.h"
#include "storage/log/log_link.h"
#include "storage/log/log_replay.h"
#include "storage/log/log_salvage_copy.h"
#include "storage/log/log_tier.h"
#include "storage/log/log_upload.h"
#include "tests/support/c/log_fixture.h"
#include "tests/support/c/model_images.h"

#define MODEL_RECORDS   5
#define MODEL_BATCH_MAX 128

/* A record is one bit, so a set of records is a byte. Its batch has that bit as its timestamp. */
struct model_node {
    uint32_t image;
    int32_t epochs[MODEL_RECORDS];
    uint8_t at[MODEL_RECORDS];
    uint8_t start, end;
    uint8_t salvaged;
};

static struct {
    struct model_node *node; /* the caller points it into the state */
    struct model_images images;
    int32_t leader_epoch;
    bool loses_adoption; /* the node crashes before it proposes a TierAdopt */
    struct replica replica;
    struct log_identity identity;
    size_t batch_size;
    uint8_t batches[MODEL_RECORDS][MODEL_BATCH_MAX];
} fake;

static void model_node_init(void)
{
    for (int k = 0; k < MODEL_RECORDS; k++) {
        struct iobuf *b = log_fixture_batch(&(struct batch_spec){.timestamp_ms = 1 << k});

        fake.batch_size = b->len;
        CHECK(fake.batch_size <= MODEL_BATCH_MAX);
        memcpy(fake.batches[k], b->ptr, fake.batch_size);
        iobuf_unref(b);
    }
}

/* The record at `offset` among these batches, or 0. It reads Kafka's format by itself. */
static uint8_t model_record_in(const uint8_t *batches, size_t size, int64_t offset)
{
    for (const uint8_t *b = batches; b < batches + size; b += fake.batch_size) {
        if ((int64_t)load_be64(b) == offset)
            return (uint8_t)load_be64(b + 27);
    }
    return 0;
}

static void model_node_batch(int64_t offset, uint8_t *out)
{
    memcpy(out, fake.batches[__builtin_ctz(fake.node->at[offset])], fake.batch_size);
    store_be64(out, (uint64_t)offset);
    store_be32(out + 12, (uint32_t)fake.node->epochs[offset]);
}

#define FAKE(NAME) __wrap_##NAME

/* ---- the metadata and the request ---- */

struct image *FAKE(image_slot_acquire)(UNUSED struct image_slot *s)
{
    return image_ref(fake.images.images[fake.node->image]);
}

const struct image *FAKE(request_image)(UNUSED const struct request *r)
{
    return fake.images.images[fake.node->image];
}

struct image *FAKE(request_keep_image)(UNUSED struct request *r)
{
    return fake.images.images[fake.node->image];
}

uint64_t FAKE(request_now_ns)(const struct request *r)
{
    return env_now_ns(r->home->env);
}

void FAKE(raft_node_barrier)(UNUSED struct raft_node *n, struct barrier_wait *w)
{
    w->done(w);
}

void FAKE(request_propose)(struct request *r, MetaCommand *command, UNUSED int32_t timeout_ms,
                           void (*done)(struct request *r))
{
    if (fake.loses_adoption && command->body_case == META_COMMAND__BODY_TIER_ADOPT)
        return;
    r->proposal.outcome = model_images_apply(&fake.images, &fake.node->image, command, 0);
    done(r);
}

void FAKE(request_send)(struct request *r)
{
    r->state = REQUEST_ANSWERED;
}

/* ---- the replica ---- */

struct replica *FAKE(replica_manager_find)(UNUSED struct replica_manager *m,
                                           UNUSED const struct uuid *topic_id,
                                           UNUSED int32_t partition)
{
    return &fake.replica;
}

void FAKE(replica_unref)(UNUSED struct replica *r)
{
}

void FAKE(replica_look)(UNUSED struct replica *r, struct replica_view *out)
{
    const int64_t end = fake.node->end;

    *out = (struct replica_view){.role = PARTITION_LEADER,
                                 .leader = 1,
                                 .leader_epoch = fake.leader_epoch,
                                 .log_start_offset = fake.node->start,
                                 .high_watermark = end,
                                 .last_stable_offset = end,
                                 .log_end_offset = end,
                                 .durable_end_offset = end};
}

void FAKE(replica_tier_set_behind)(UNUSED struct replica *r, UNUSED int32_t leader_epoch,
                                   UNUSED bool is_behind)
{
}

enum err FAKE(replica_cut)(UNUSED struct replica *r, const struct replica_cut *cut)
{
    struct model_node *n = fake.node;

    for (int offset = n->start; cut->salvage != NULL && offset < n->end; offset++)
        n->salvaged |= n->at[offset];
    memset(n->at, 0, sizeof n->at);
    memset(n->epochs, 0, sizeof n->epochs);
    n->start = n->end = (uint8_t)cut->offset;
    return ERR_NONE;
}

/* ---- the log ---- */

const struct log_identity *FAKE(log_identity)(UNUSED const struct log *l)
{
    return &fake.identity;
}

const char *FAKE(log_offline_reason)(UNUSED const struct log *l)
{
    return NULL;
}

int64_t FAKE(log_start_offset)(UNUSED const struct log *l)
{
    return fake.node->start;
}

int64_t FAKE(log_end_offset)(UNUSED const struct log *l)
{
    return fake.node->end;
}

int32_t FAKE(log_leader_epoch_at)(UNUSED const struct log *l, int64_t offset)
{
    return offset >= fake.node->start && offset < fake.node->end ? fake.node->epochs[offset] : -1;
}

int32_t FAKE(log_latest_epoch)(UNUSED const struct log *l)
{
    const struct model_node *n = fake.node;

    return n->end > 0 && n->at[n->end - 1] != 0 ? n->epochs[n->end - 1] : -1;
}

int64_t FAKE(log_bytes_between)(UNUSED const struct log *l, int64_t from, int64_t to)
{
    return (to - from) * (int64_t)fake.batch_size;
}

enum err FAKE(log_link_read_batch)(UNUSED struct log *l, int64_t offset, uint8_t **bytes,
                                   struct record_batch *out)
{
    uint8_t own[MODEL_BATCH_MAX];
    uint8_t *batch = bytes != NULL ? *bytes = xrealloc(*bytes, MODEL_BATCH_MAX) : own;

    if (offset < fake.node->start || offset >= fake.node->end)
        return ERR_NOT_FOUND;
    model_node_batch(offset, batch);
    return record_batch_next(&(struct record_batch_iterator){batch, fake.batch_size}, out);
}

enum err FAKE(log_read_waiting)(UNUSED struct log *l, const struct log_read_options *o,
                                struct log_read_result *out)
{
    uint8_t batch[MODEL_BATCH_MAX];

    *out = (struct log_read_result){.bytes = fake.batch_size};
    ioqueue_init(&out->data);
    model_node_batch(o->offset, batch);
    ioqueue_push_copy(&out->data, batch, fake.batch_size);
    return ERR_NONE;
}

size_t FAKE(log_upload_pieces)(UNUSED struct log *l, UNUSED int64_t from, struct log_piece **out)
{
    *out = NULL;
    return 0;
}

int64_t FAKE(log_upload_due_end)(UNUSED struct log *l, int64_t limit,
                                 UNUSED bool has_lagging_replica, UNUSED int64_t now_unix_ms)
{
    return limit;
}

int64_t FAKE(log_upload_next_due_ms)(UNUSED struct log *l, UNUSED int64_t from)
{
    return INT64_MAX;
}

bool FAKE(log_upload_aborted)(UNUSED struct log *l, UNUSED int64_t from, UNUSED int64_t to,
                              struct completed_transaction **out, size_t *count)
{
    *out = NULL;
    *count = 0;
    return true;
}

void FAKE(log_upload_set_start_soon)(UNUSED struct log *l, UNUSED int64_t offset)
{
}

void FAKE(log_tier_date_segments)(UNUSED struct log *l)
{
}

/* ---- salvage entries ---- */

enum err FAKE(salvage_copy_begin)(UNUSED struct log *l, UNUSED const uint64_t id[2],
                                  struct salvage_copy **out, UNUSED struct errmsg *why)
{
    *out = NULL;
    return ERR_NONE;
}

enum err FAKE(salvage_copy_add)(UNUSED struct salvage_copy *c, int64_t offset, int64_t end_offset,
                                struct bytes batches, UNUSED struct errmsg *why)
{
    for (; offset < end_offset; offset++)
        fake.node->salvaged |= model_record_in(batches.ptr, (size_t)batches.len, offset);
    return ERR_NONE;
}

enum err FAKE(salvage_copy_end)(UNUSED struct salvage_copy *c, enum err so_far,
                                UNUSED struct errmsg *why)
{
    return so_far;
}

#endif
