#include "broker/share/share_import.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/network/worker.h"
#include "broker/share/share_strays.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_share.h"

#define ITEMS_MAX           1000
#define GROUP_BYTES_MAX     (128 * 1024)
#define PROPOSAL_TIMEOUT_MS 5000
#define WARNINGS_MAX        100

struct share_import {
    struct worker *worker;
    struct share_strays *strays; /* NULL when the import is over */
    bool is_busy, is_read, has_met_limit;
    int32_t rank, end_rank; /* of the starts in the next or the outstanding command */
    int32_t imported_count, refused_count;
    struct job job;
    struct proposal proposal;
    MetaCommand command;
    MetaShareBases body;
    MetaShareBases__Item items[ITEMS_MAX], *item_list[ITEMS_MAX];
};

struct share_import *share_import_new(struct worker *w)
{
    struct share_strays *strays = share_strays_find(w->node);

    if (strays == NULL)
        return NULL;

    struct share_import *m = xcalloc(1, sizeof *m);

    m->worker = w;
    m->strays = strays;
    return m;
}

void share_import_free(struct share_import *m)
{
    if (m != NULL)
        share_strays_free(m->strays);
    free(m);
}

bool share_import_is_busy(const struct share_import *m)
{
    return m != NULL && m->is_busy;
}

/* ---- on the pool ---- */

static void read_some(struct job *j)
{
    struct share_import *m = CONTAINER_OF(j, struct share_import, job);

    m->is_read = !share_strays_read(m->strays);
}

static void finish(struct job *j)
{
    struct share_import *m = CONTAINER_OF(j, struct share_import, job);

    if (!m->has_met_limit) /* otherwise the next start tries again */
        share_strays_mark(m->strays);
    share_strays_free(m->strays);
    m->strays = NULL;
    log_info(m->worker->node->logger, "share",
             "imported %d of %d start offsets from the strays of " SHARE_TOPIC_NAME,
             m->imported_count, m->imported_count + m->refused_count);
}

static void on_job_done(struct job *j)
{
    struct share_import *m = CONTAINER_OF(j, struct share_import, job);

    m->is_busy = false;
    share_import_continue(m);
}

static void submit(struct share_import *m, void (*work)(struct job *j))
{
    m->is_busy = true;
    m->job = (struct job){.work = work, .report_to = m->worker->loop, .done = on_job_done};
    env_pool_submit(m->worker->node->env, JOB_READ, &m->job);
}

/* ---- proposing ---- */

static void note_refusal(struct share_import *m, const MetaShareBases__Item *item, enum err why)
{
    char group[256];
    char topic_id[UUID_TEXT_SIZE];
    struct uuid id;

    m->has_met_limit = m->has_met_limit || why == ERR_GROUP_MAX_SIZE_REACHED;
    if (m->refused_count++ >= WARNINGS_MAX || !proto_uuid(&item->topic_id, &id))
        return;
    (void)utf8_escape(proto_bytes_view(&item->group), UTF8_PLAIN, group, sizeof group);
    uuid_format(&id, topic_id);
    log_warn(m->worker->node->logger, "share",
             "share group %s cannot resume at offset %lld in partition %d of topic id %s (%s). "
             "If it needs those records, use fluxmq group reset",
             group, (long long)item->base_offset, item->partition, topic_id, err_name(why));
}

static void on_outcome(struct proposal *p)
{
    struct share_import *m = CONTAINER_OF(p, struct share_import, proposal);
    bool is_applied = p->err == ERR_NONE && p->outcome->error == ERR_NONE;

    for (size_t k = 0; is_applied && k < m->body.n_items; k++) {
        if (k < p->outcome->n_items && p->outcome->items[k]->error != ERR_NONE)
            note_refusal(m, &m->items[k], (enum err)p->outcome->items[k]->error);
        else
            m->imported_count++;
    }
    proposal_release(p);
    m->is_busy = false;
    if (is_applied) {
        m->rank = m->end_rank;
        share_import_continue(m);
    }
}

static void add_item(struct share_import *m, const struct share_start *start)
{
    MetaShareBases__Item *item = &m->items[m->body.n_items];

    meta_share_bases__item__init(item);
    item->group = proto_borrow(start->key.group);
    item->topic_id = (ProtobufCBinaryData){sizeof start->key.topic_id,
                                           (uint8_t *)(uintptr_t)start->key.topic_id.b};
    item->partition = start->key.partition;
    item->leader_epoch = SHARE_IMPORT_EPOCH;
    item->base_offset = start->offset;
    item->base_leader_epoch = start->leader_epoch;
    if (image_feature(worker_image(m->worker), "fluxmq.version") >= LOG_LOSS_LEVEL)
        item->imported_epoch = start->state_epoch;
    m->item_list[m->body.n_items++] = item;
}

/* Returns false if no start is left. */
static bool fill_command(struct share_import *m)
{
    const struct share_start *start;
    int32_t group_bytes = 0;

    meta_command__init(&m->command);
    m->command.body_case = META_COMMAND__BODY_CREATE_SHARES;
    m->command.create_shares = &m->body;
    meta_share_bases__init(&m->body);
    m->body.items = m->item_list;
    m->end_rank = m->rank;
    while (m->body.n_items < ITEMS_MAX && group_bytes < GROUP_BYTES_MAX &&
           (start = share_strays_start(m->strays, m->end_rank)) != NULL) {
        m->end_rank++;
        if (start->offset < 0)
            continue;
        add_item(m, start);
        group_bytes += start->key.group.len;
    }
    return m->body.n_items > 0;
}

static void propose(struct share_import *m)
{
    struct worker *w = m->worker;

    m->is_busy = true;
    m->proposal =
        (struct proposal){.command = &m->command,
                          .lane = NODE_LANE_SHARE_OFFSETS,
                          .deadline_ns = after_ms(loop_now_ns(w->loop), PROPOSAL_TIMEOUT_MS),
                          .loop = w->loop,
                          .done = on_outcome};
    raft_node_propose(w->node->raft, &m->proposal);
}

void share_import_continue(struct share_import *m)
{
    if (m == NULL || m->is_busy || m->strays == NULL || m->worker->closing)
        return;
    /* The backup may be older than the upgrade that has brought share groups. */
    if (image_feature(worker_image(m->worker), "fluxmq.version") < SHARE_GROUPS_LEVEL)
        return;
    if (!m->is_read)
        submit(m, read_some);
    else if (fill_command(m))
        propose(m);
    else
        submit(m, finish);
}
