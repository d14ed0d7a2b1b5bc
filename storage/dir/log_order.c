/* Many logs do not fit into the processor's cache. So they are first grouped by topic, which reads
 * each log once, and then each topic is sorted by itself. */
#include "storage/dir/log_order.h"

#include <stdlib.h>
#include <string.h>

#include "storage/log/log_internal.h"

struct group {
    struct text_node name;
    size_t count, end; /* its places in the result */
};

struct place {
    struct log *log;
    struct group *group;
    int32_t partition;
};

static int by_topic(const void *a, const void *b)
{
    return strcmp((*(struct group *const *)a)->name.text.ptr,
                  (*(struct group *const *)b)->name.text.ptr);
}

static int by_partition(const void *a, const void *b)
{
    const struct place *x = a, *y = b;

    if (x->partition != y->partition)
        return x->partition < y->partition ? -1 : 1;

    int order = uuid_cmp(&x->log->id.topic_id, &y->log->id.topic_id);

    return order != 0 ? order : x->log->dir->index - y->log->dir->index;
}

static struct group *group_of(struct hmap *by_name, struct group **groups, struct str topic)
{
    struct text_node *n = hmap_find_text(by_name, topic);

    if (n != NULL)
        return CONTAINER_OF(n, struct group, name);

    struct group *g = xcalloc(1, sizeof *g);

    groups[by_name->count] = g;
    hmap_insert_text(by_name, &g->name, topic);
    return g;
}

void log_order_sort(struct log **logs, size_t count, uint64_t seed)
{
    struct place *found = xcalloc(2 * count + 1, sizeof *found), *sorted = found + count;
    struct group **groups = xmalloc((count + 1) * sizeof(struct group *));
    struct hmap by_name;

    hmap_init(&by_name, seed);
    for (size_t i = 0; i < count; i++) {
        const struct log_identity *id = &logs[i]->id;

        found[i] =
            (struct place){logs[i], group_of(&by_name, groups, str_from(id->topic)), id->partition};
        found[i].group->count++;
    }
    qsort(groups, by_name.count, sizeof(struct group *), by_topic);
    for (size_t g = 1; g < by_name.count; g++)
        groups[g]->end = groups[g - 1]->end + groups[g - 1]->count;
    for (size_t i = 0; i < count; i++)
        sorted[found[i].group->end++] = found[i];
    for (size_t g = 0; g < by_name.count; g++) {
        qsort(sorted + groups[g]->end - groups[g]->count, groups[g]->count, sizeof *sorted,
              by_partition);
        free(groups[g]);
    }
    for (size_t i = 0; i < count; i++)
        logs[i] = sorted[i].log;
    hmap_deinit(&by_name);
    free(groups);
    free(found);
}
