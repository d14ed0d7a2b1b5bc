/* tests/sim/recovery/rescue.h -- a run in which disasters strike a cluster, and an operator rescues
 * it as the guides describe.
 *
 * The clients and topics are those of tests/sim/links/. The disasters strike the site HOME. With
 * RESCUE_LINK, the site PARTNER has one node and the topic OUTPUT, which HOME mirrors.
 *
 * A set of nodes has bit N for node N. The nodes of HOME have the numbers of their machines.
 *
 * Thread: the simulator's fibers.
 */
#ifndef FLUXMQ_TESTS_SIM_RESCUE_H
#define FLUXMQ_TESTS_SIM_RESCUE_H

#include "tests/sim/links/site_client.h"

#define RESCUE_RUN       "rescue: disasters" /* is counted once in each such run */
#define RECOVERY_WAIT_MS 8000                /* unclean.recovery.wait.ms */
#define BACKUPS_MAX      8
#define DATA_DIRECTORY   "/data"
#define RAFT_DIRECTORY   DATA_DIRECTORY "/fluxmq-raft"

enum { HOME, PARTNER };

/* NOLINTBEGIN(bugprone-macro-parentheses): `node`, `t` and `p` are names of new variables. */
#define EACH_NODE(node, set)                                                                       \
    for (int node = 1; node <= NODES_MAX; node++)                                                  \
        if (((set) >> node & 1) != 0)
#define EACH_PARTITION(t, p, w, site)                                                              \
    for (struct site_topic *t = (w)->topics; t < (w)->topics + SITE_TOPICS; t++)                   \
        for (int32_t p = 0; p < site_partition_count(w, site, t); p++)
/* NOLINTEND(bugprone-macro-parentheses) */

struct saved_backup {
    uint8_t *bytes; /* of the file */
    size_t size;
    bool was_restored;
};

struct rescue {
    struct sites w;
    struct site_client *admin;
    unsigned nodes, voters; /* of HOME; the voters are those that its configuration names */

    struct saved_backup backups[BACKUPS_MAX]; /* the oldest first */
    int backup_count;

    /* By node: the process that served when the metadata was last replaced. Its image is obsolete.
     */
    const struct process *obsolete[NODES_MAX + 1];
    bool needs_image;   /* HOME's image is from before that */
    unsigned returning; /* lost voters that still have their obsolete metadata log */
    bool has_schemas;   /* the first schema may come after a backup */

    struct last_copy *copies;
    struct unique_ids *ids;
    struct known_epochs *epochs;
};

/* Runs the plan of `run`, which has disasters, to its end. */
void rescue_run(struct run *run);

static inline struct rescue *rescue_of(const struct site_client *a)
{
    return CONTAINER_OF(a->w, struct rescue, w);
}
bool rescue_has(const struct rescue *r, enum rescue_kind k);
void rescue_count(struct rescue *r, const char *what);
struct machine *rescue_machine(const struct rescue *r, int node);
unsigned rescue_running_nodes(const struct rescue *r);
/* The nodes of which any one can be down while the quorum works. */
unsigned rescue_dispensable_nodes(const struct rescue *r);
void rescue_await_ready(struct rescue *r, unsigned nodes);
/* Call this before a node starts with repaired or restored metadata. */
void rescue_forget_image(struct rescue *r);

bool rescue_chance(struct rescue *r, double p);
int rescue_below(struct rescue *r, int n);
/* The set must not be empty. */
int rescue_draw_node(struct rescue *r, unsigned nodes);
void rescue_sleep_up_to(struct rescue *r, int ms);

#endif
