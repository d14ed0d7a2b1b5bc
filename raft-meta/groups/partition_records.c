#include "raft-meta/groups/partition_records.h"

#include <stdlib.h>
#include <string.h>

MetaPartitions **partition_records_new(const struct partition_set *s, size_t *count)
{
    MetaPartitions **list = xcalloc((size_t)s->n + 1, sizeof(void *));

    *count = 0;
    for (int32_t i = 0; i < s->n;) {
        MetaPartitions *p = list[(*count)++] = xmalloc(sizeof *p);
        int32_t end = partition_set_topic_end(s, i);

        meta_partitions__init(p);
        p->topic_id = (ProtobufCBinaryData){.len = sizeof(struct uuid), .data = s->v[i].topic.b};
        p->partitions = xcalloc((size_t)(end - i), sizeof *p->partitions);
        while (i < end)
            p->partitions[p->n_partitions++] = s->v[i++].partition;
    }
    return list;
}

void partition_records_free(MetaPartitions **list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        free(list[i]->partitions);
        free(list[i]->since);
        free(list[i]);
    }
    free(list);
}

bool partition_records_read(MetaPartitions *const *list, size_t count, struct partition_set *out)
{
    struct topic_partition p;

    for (size_t i = 0; i < count; i++) {
        if (list[i]->topic_id.len != sizeof p.topic.b)
            return false;
        memcpy(p.topic.b, list[i]->topic_id.data, sizeof p.topic.b);
        for (size_t k = 0; k < list[i]->n_partitions; k++) {
            p.partition = list[i]->partitions[k];
            partition_set_add(out, &p);
        }
    }
    partition_set_end(out);
    return true;
}
