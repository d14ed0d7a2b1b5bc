#include "raft-meta/fsm/maintenance.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/fsm_internal.h"

#define ENTRY_SIZE sizeof("-2147483648" MAINTENANCE_FORCE)

/* ---- the list ---- */

struct str maintenance_nodes(const struct image *i)
{
    struct str nodes;

    if (image_feature(i, "fluxmq.version") < MAINTENANCE_LEVEL)
        return STR_NULL;
    return image_config_get(i, CONFIG_BROKER, STR_EMPTY, STR_LIT(MAINTENANCE_KEY), &nodes)
               ? nodes
               : STR_EMPTY;
}

struct entry {
    struct str text;
    int32_t node; /* -1: the text is no entry */
    bool is_forced;
};

static bool next_entry(struct str *rest, struct entry *out)
{
    const int32_t force = (int32_t)strlen(MAINTENANCE_FORCE);

    if (rest->len <= 0)
        return false;

    const char *comma = memchr(rest->ptr, ',', (size_t)rest->len);
    struct str id = {rest->ptr, comma != NULL ? (int32_t)(comma - rest->ptr) : rest->len};

    *rest = comma != NULL ? (struct str){comma + 1, rest->len - id.len - 1} : STR_EMPTY;
    for (; id.len > 0 && id.ptr[0] == ' '; id.len--)
        id.ptr++;
    out->text = id;
    out->is_forced =
        id.len > force && memcmp(id.ptr + id.len - force, MAINTENANCE_FORCE, (size_t)force) == 0;
    id.len -= out->is_forced ? force : 0;
    if (!parse_int32(id, &out->node) || out->node < 0)
        out->node = -1;
    return true;
}

static bool lists(struct str nodes, int32_t node, bool only_forced)
{
    for (struct entry e; node >= 0 && next_entry(&nodes, &e);)
        if (e.node == node && (e.is_forced || !only_forced))
            return true;
    return false;
}

bool maintenance_has(struct str nodes, int32_t node)
{
    return lists(nodes, node, false);
}

/* Stores the registered nodes of the list, each once and in the order of their ids. */
static void store(struct image *i, struct str nodes)
{
    char *text = xcalloc((size_t)image_broker_count(i) + 1, ENTRY_SIZE);
    int32_t size = 0;

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        if (maintenance_has(nodes, b->id))
            size += snprintf(text + size, ENTRY_SIZE, "%s%d", size > 0 ? "," : "", b->id);
    if (size > 0)
        image_put_config(i, CONFIG_BROKER, STR_EMPTY, STR_LIT(MAINTENANCE_KEY),
                         (struct str){text, size});
    else
        (void)image_remove_config(i, CONFIG_BROKER, STR_EMPTY, STR_LIT(MAINTENANCE_KEY));
    free(text);
}

bool maintenance_drop_unregistered(struct image *i)
{
    struct str nodes = maintenance_nodes(i), rest = nodes;

    for (struct entry e; next_entry(&rest, &e);) {
        if (image_broker(i, e.node) == NULL) {
            store(i, nodes);
            return true;
        }
    }
    return false;
}

/* ---- what the cluster can do without (Q41) ---- */

struct votes {
    int32_t all, in_maintenance, available;
};

static void count_vote(const struct image *i, struct str nodes, int32_t node, bool is_settled,
                       struct votes *v)
{
    const struct broker_image *b = image_broker(i, node);

    v->all++;
    if (maintenance_has(nodes, node))
        v->in_maintenance++;
    else if (is_settled && b != NULL && !b->fenced && !b->in_controlled_shutdown &&
             metadata_directory_state(i, node) != DIRECTORY_STALLED)
        v->available++;
}

static const char *stall_hint(const struct image *i)
{
    return image_demoted_directory_count(i) > 0 ? " A node with a stalled disk does not count."
                                                : "";
}

bool maintenance_spares_quorum(const struct image *i, int32_t leaving, int32_t joining,
                               struct errmsg *why)
{
    struct str nodes = maintenance_nodes(i);
    struct votes votes = {0};

    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id))
        if (v->node_id != leaving)
            count_vote(i, nodes, v->node_id, v->stage == VOTER_MEMBER, &votes);
    if (joining >= 0)
        count_vote(i, nodes, joining, true, &votes);
    if (votes.in_maintenance == 0 || 2 * votes.available > votes.all)
        return true;
    errmsg_set(why,
               "Only %d of %d voters would be running and not in maintenance, which is no "
               "majority. Start the other voters, or end their maintenance first.%s",
               votes.available, votes.all, stall_hint(i));
    return false;
}

/* Whether `member` can take over the writes from `leaving`. A full replica is no worse than another
 * full one, so a node can enter maintenance to get a larger disk while all disks are full. */
static bool can_stand_in(const struct image *i, const struct partition_image *p, int32_t member,
                         int32_t leaving)
{
    enum directory_state state = replica_directory_state(i, p, member);

    return state == DIRECTORY_FULL ? replica_is_stuck(i, p, leaving) : state != DIRECTORY_STALLED;
}

static bool spares_partitions(const struct image *i, struct str nodes, int32_t node,
                              struct errmsg *why)
{
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t index = 0; index < t->partition_count; index++) {
            const struct partition_image *p = topic_partition(t, index);
            int32_t left = 0;

            if (!contains(p->isr, p->isr_count, node))
                continue;
            for (int16_t k = 0; k < p->isr_count; k++)
                left += !maintenance_has(nodes, p->isr[k]) && can_stand_in(i, p, p->isr[k], node);
            if (left >= p->effective_min_isr)
                continue;
            errmsg_set(why,
                       "Partition %.*s-%d would have %d in-sync replica(s) on nodes that are not "
                       "in maintenance, and min.insync.replicas needs %d.%s",
                       STR_ARG(t->name), index, left, p->effective_min_isr,
                       image_demoted_directory_count(i) > 0
                           ? " A replica on a stalled or full disk does not count."
                           : "");
            return false;
        }
    }
    return true;
}

bool maintenance_admit(const struct image *before, struct image *after, struct errmsg *why)
{
    struct str old = maintenance_nodes(before), asked = maintenance_nodes(after), rest = asked;
    bool ok = true;

    if (str_eq(old, asked))
        return true;
    for (struct entry e; next_entry(&rest, &e);) {
        if (e.node < 0 || image_broker(after, e.node) == NULL) {
            errmsg_set(why, "'%.*s' in " MAINTENANCE_KEY " is not the id of a registered node.",
                       MIN(e.text.len, 40), e.text.ptr);
            return false;
        }
    }

    /* The checks read the plain list, whose length the number of nodes bounds. */
    char *copy = xmalloc((size_t)asked.len + 1);

    if (asked.ptr != NULL)
        asked.ptr = memcpy(copy, asked.ptr, (size_t)asked.len);
    store(after, asked);
    for (const struct broker_image *b = image_broker_next(after, -1); ok && b != NULL;
         b = image_broker_next(after, b->id)) {
        struct str nodes = maintenance_nodes(after);

        if (!maintenance_has(nodes, b->id) || maintenance_has(old, b->id) ||
            lists(asked, b->id, true))
            continue;
        ok = (image_voter_of_node(after, b->id) == NULL ||
              maintenance_spares_quorum(after, -1, -1, why)) &&
             spares_partitions(after, nodes, b->id, why);
    }
    free(copy);
    return ok;
}
