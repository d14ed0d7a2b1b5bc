#include "broker/planner/factor.h"

#include <stdlib.h>

#include "broker/planner/evening.h"

/* A later pass chooses again with the result of the others in view, which evens out the rest. */
#define DROP_PASSES 3

/* ---- fewer replicas ---- */

struct dropping {
    struct balance b; /* for its racks and sums */
    int32_t *load;    /* by node: its replicas after the choices so far */
    int64_t *bytes;   /* likewise */
};

static void count_load(struct dropping *d, const struct layout_partition *p, struct int32_array ids,
                       int32_t change)
{
    for (int32_t i = 0; i < ids.n; i++) {
        int32_t node = layout_find(d->b.layout, ids.v[i]);

        d->load[node] += change;
        d->bytes[node] += change * p->bytes;
    }
}

static bool is_fuller(const struct dropping *d, const struct layout_partition *p, int32_t x,
                      int32_t y)
{
    if (p->bytes <= d->b.replicas.light_max)
        return d->load[x] > d->load[y];
    return (double)d->bytes[x] / d->b.capacity[x] > (double)d->bytes[y] / d->b.capacity[y];
}

/* The replica with the highest rank is dropped. */
static int64_t rank(const struct dropping *d, const struct layout_partition *p,
                    struct int32_array kept, int32_t id)
{
    const struct layout *l = d->b.layout;
    int32_t node = layout_find(l, id);
    int64_t in_rack = 0, emptier = 0;

    if (!l->nodes[node].up)
        return INT64_MAX;
    if (l->nodes[node].maintenance)
        return INT64_MAX - 1;
    if (!layout_holds(p->isr, id))
        return INT64_MAX - 2;
    if (id == p->replicas.v[0])
        return -1;
    for (int32_t i = 0; i < kept.n; i++) {
        int32_t other = layout_find(l, kept.v[i]);

        in_rack += d->b.rack[other] == d->b.rack[node];
        emptier += is_fuller(d, p, node, other);
    }
    return in_rack * INT32_MAX + emptier;
}

/* If the preferred leader is dropped, a node in maintenance must not take its place. */
static void choose_first(const struct layout *l, struct int32_array ids)
{
    for (int32_t i = 0; i < ids.n; i++) {
        int32_t id = ids.v[i];

        if (l->nodes[layout_find(l, id)].maintenance)
            continue;
        ids.v[i] = ids.v[0];
        ids.v[0] = id;
        return;
    }
}

static void drop_from(struct dropping *d, const struct layout_partition *p, int32_t factor,
                      struct int32_array *kept)
{
    count_load(d, p, *kept, -1);
    kept->n = p->replicas.n;
    memcpy(kept->v, p->replicas.v, (size_t)kept->n * sizeof *kept->v);
    for (; kept->n > factor; kept->n--) {
        int32_t worst = 0;

        for (int32_t i = 1; i < kept->n; i++)
            if (rank(d, p, *kept, kept->v[i]) >= rank(d, p, *kept, kept->v[worst]))
                worst = i;
        memmove(&kept->v[worst], &kept->v[worst + 1],
                (size_t)(kept->n - worst - 1) * sizeof *kept->v);
    }
    choose_first(d->b.layout, *kept);
    count_load(d, p, *kept, 1);
}

static void drop_replicas(const struct layout *l, int32_t factor, struct int32_array *targets)
{
    struct dropping d;

    balance_init(&d.b, l);
    d.load = d.b.replicas.of_node;
    d.bytes = d.b.replicas.weight;
    for (int pass = 0; pass < DROP_PASSES; pass++)
        for (int32_t p = 0; p < l->partition_count; p++)
            if (targets[p].n > 0 && l->partitions[p].replicas.n > factor)
                drop_from(&d, &l->partitions[p], factor, &targets[p]);
    balance_deinit(&d.b);
}

/* ---- more replicas ---- */

/* Each new slot starts as a copy of the partition's first one, and is then given a node. */
static bool add_replicas(const struct layout *l, int32_t factor, struct int32_array *targets)
{
    struct layout wide = *l;
    struct balance b;
    bool fits = true;

    wide.partitions = xcalloc((size_t)l->partition_count + 1, sizeof *wide.partitions);
    for (int32_t p = 0; p < l->partition_count; p++) {
        wide.partitions[p] = l->partitions[p];
        while (targets[p].n > 0 && targets[p].n < factor)
            targets[p].v[targets[p].n++] = l->partitions[p].replicas.v[0];
        if (targets[p].n > 0)
            wide.partitions[p].replicas = targets[p];
    }
    balance_init(&b, &wide);
    for (int32_t p = 0; p < l->partition_count && fits; p++) {
        for (int32_t s = b.first[p] + l->partitions[p].replicas.n; s < b.first[p + 1] && fits;
             s++) {
            int32_t node = balance_best_node(&b, s);

            fits = node >= 0;
            b.slots[s].open = true;
            if (fits)
                balance_assign(&b, s, node);
        }
    }
    if (fits) {
        balance_racks(&b);
        evening_replicas(&b);
    }
    for (int32_t p = 0; p < l->partition_count; p++)
        for (int32_t i = 0; i < targets[p].n; i++)
            targets[p].v[i] = l->nodes[b.slots[b.first[p] + i].node].id;
    balance_deinit(&b);
    free(wide.partitions);
    return fits;
}

bool factor_plan(struct plan *out, const struct layout *l, int32_t topic, int32_t factor)
{
    CHECK(factor >= 1);
    *out = (struct plan){0};
    if (factor > l->node_count)
        return false;

    struct int32_array *targets = xcalloc((size_t)l->partition_count + 1, sizeof *targets);

    for (int32_t p = 0; p < l->partition_count; p++) {
        struct int32_array now = l->partitions[p].replicas;

        if (l->partitions[p].topic != topic)
            continue;
        targets[p].v = xcalloc((size_t)MAX(now.n, factor), sizeof *now.v);
        targets[p].n = now.n;
        memcpy(targets[p].v, now.v, (size_t)now.n * sizeof *now.v);
    }
    drop_replicas(l, factor, targets);

    bool fits = add_replicas(l, factor, targets);

    if (fits)
        plan_assign(out, l, targets);
    for (int32_t p = 0; p < l->partition_count; p++)
        free(targets[p].v);
    free(targets);
    return fits;
}
