#include "broker/cluster/kept_reports.h"

#include <stdlib.h>
#include <string.h>

#include "broker/cluster/own_proposal.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"

#define PAGE_ENTRIES 256
#define ITEMS_MAX    5000 /* in one command; the next tick proposes the rest */

static void on_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct kept_reports *m = o->owner;

    m->is_in_flight = false;
    m->is_due = p->err != ERR_NONE;
    own_free(o);
}

/* KP7: an entry that may lack its last records could make the partition seem empty. */
static bool is_awaited(const struct image *i, int32_t node, const struct salvage_manifest *e)
{
    const struct kept_topic *t = kept_table_topic(image_kept(i), &e->topic_id);

    return t != NULL && e->cause == SALVAGE_KEPT_TOPIC && e->partition < t->partition_count &&
           t->reporters[e->partition] == node && !e->is_doubtful && e->start_offset >= 0 &&
           e->end_offset >= e->start_offset;
}

static void add_item(struct own_proposal *o, MetaMeasureKept *c, const struct salvage_manifest *e)
{
    MetaMeasureKept__Item *item = own_array(o, 1, sizeof *item);
    struct uuid *topic_id = own_array(o, 1, sizeof *topic_id);

    if (c->n_items == 0)
        c->items = (MetaMeasureKept__Item **)own_array(o, ITEMS_MAX, sizeof(void *));
    *topic_id = e->topic_id;
    meta_measure_kept__item__init(item);
    item->topic_id = binary_of(topic_id);
    item->partition = e->partition;
    item->start_offset = e->start_offset;
    item->end_offset = MUTANT(620) ? e->start_offset : e->end_offset;
    c->items[c->n_items++] = item;
}

static int compare_items(const void *left, const void *right)
{
    const MetaMeasureKept__Item *a = *(MetaMeasureKept__Item *const *)left;
    const MetaMeasureKept__Item *b = *(MetaMeasureKept__Item *const *)right;
    int order = memcmp(a->topic_id.data, b->topic_id.data, a->topic_id.len);

    return order != 0 ? order : a->partition - b->partition;
}

static void add_items(struct own_proposal *o, const struct image *i, MetaMeasureKept *c)
{
    struct salvage_entry *page = xmalloc(PAGE_ENTRIES * sizeof *page);
    char after[SALVAGE_ID_SIZE] = "";
    size_t count;

    while (c->n_items < ITEMS_MAX &&
           (count = log_manager_restorable(o->node->logs, STR_EMPTY, after, page, PAGE_ENTRIES)) >
               0) {
        for (size_t k = 0; k < count && c->n_items < ITEMS_MAX; k++) {
            if (is_awaited(i, c->node, &page[k].manifest))
                add_item(o, c, &page[k].manifest);
        }
        memcpy(after, page[count - 1].id, sizeof after);
    }
    free(page);
}

static void report(struct kept_reports *m, const struct image *i)
{
    struct own_proposal *o = own_new(m->node, m, NODE_LANE_KEPT, on_outcome);
    MetaMeasureKept *c = own_array(o, 1, sizeof *c);

    meta_measure_kept__init(c);
    c->node = m->node->config->node_id;
    add_items(o, i, c);
    m->is_due = false;
    if (c->n_items == 0) {
        own_free(o);
        return;
    }
    qsort((void *)c->items, c->n_items, sizeof *c->items, compare_items);
    o->proposal.command->body_case = META_COMMAND__BODY_MEASURE_KEPT;
    o->proposal.command->measure_kept = c;
    m->is_in_flight = true;
    raft_node_propose(m->node->raft, &o->proposal);
}

void kept_reports_tick(struct kept_reports *m)
{
    struct node *n = m->node;
    struct image *i = image_slot_acquire(&n->images);

    if (!m->is_in_flight && image_feature(i, "fluxmq.version") >= KEPT_SIZES_LEVEL &&
        node_is_registered(n, i) &&
        (kept_review_is_due(&m->review, i, log_manager_kept_changes(n->logs)) || m->is_due) &&
        image_kept(i)->awaited_count > 0)
        report(m, i);
    image_unref(i);
}

void kept_reports_deinit(struct kept_reports *m)
{
    kept_review_deinit(&m->review);
}
