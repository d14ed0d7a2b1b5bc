#include "tests/sim/checkers/watch_txn.h"

#include "raft-meta/image/image.h"
#include "raft-meta/image/txn_table.h"

#define RETIRE_BOUND_NS SIM_S(40)

/* False only for a partition whose logs are too damaged to commit a marker. */
static bool must_retire(const struct run *r, const struct image *image,
                        const struct topic_partition *p)
{
    if (image_topic_by_id(image, &p->topic) == NULL)
        return true;
    for (int topic = 0; topic < oracle_topic_count(r->oracle); topic++)
        if (oracle_topic_state(r->oracle, topic) == TOPIC_THERE &&
            uuid_eq(oracle_topic_id(r->oracle, topic), &p->topic))
            return run_can_serve(r, topic, p->partition);
    return false;
}

/* NULL if the node shows nothing that is due. */
static const char *what_is_due(const struct run *r, int node, char text[80])
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    const char *due = NULL;
    struct image *image = run_image(r, node);

    if (image == NULL)
        return "its image cannot be read";
    while (due == NULL && txn_table_due_next(image_txns(image), &at)) {
        const struct topic_image *t = image_topic_by_id(image, &at.topic);
        struct str name = t != NULL ? t->name : STR_LIT("(deleted topic)");

        if (!must_retire(r, image, &at))
            continue;
        snprintf(text, 80, "%.*s-%d still has due markers", STR_ARG(name), at.partition);
        due = text;
    }
    image_unref(image);
    return due;
}

void watch_await_markers_retired(struct run *r)
{
    uint64_t deadline = sim_now(r->sim) + RETIRE_BOUND_NS;

    for (int node = 1; node <= r->node_count; node++) {
        const char *due;
        char text[80];

        sim_checked(r->sim, "TX5");
        while ((due = what_is_due(r, node, text)) != NULL) {
            if (sim_now(r->sim) >= deadline)
                sim_violation(r->sim, "TX5", "m%d, long after the last transaction: %s", node, due);
            fiber_sleep(r->sim, SIM_MS(100));
        }
    }
}
