/* broker/commands/tier_topics.c -- what `fluxmq topic` says of tiered topics. */
#include "broker/cli/output.h"
#include "broker/client/tier_calls.h"
#include "broker/commands/tier.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"

static void mark_topic(const struct tier_rows *rows, json_t *topic)
{
    const json_t *partitions = json_object_get(topic, "partitions");
    struct str name = row_text(topic, "topic");
    int64_t size = 0;

    if (tier_rows_find(rows, name, 0) == NULL)
        return;
    for (size_t n = 0; n < json_array_size(partitions); n++) {
        json_t *partition = json_array_get(partitions, n);
        const struct peer_tier_result_peer_tier_partition *p = tier_rows_find(
            rows, name, (int32_t)json_integer_value(json_object_get(partition, "partition")));

        json_object_set_new(partition, "tiered_end_offset",
                            json_of_count(p != NULL ? p->end_offset : -1));
        json_object_set_new(partition, "tiered_size_bytes",
                            json_of_count(p != NULL ? p->size_bytes : -1));
        if (p == NULL || size < 0 || __builtin_add_overflow(size, p->size_bytes, &size))
            size = -1;
    }
    json_object_set_new(topic, "tiered_size_bytes", json_of_count(size));
}

void tier_mark_topics(struct admin *a, json_t *topics)
{
    size_t count = json_array_size(topics);
    struct str_array names = {admin_alloc(a, count + 1, sizeof *names.v), 0};
    const struct errmsg why = a->why;
    struct tier_rows rows = {0};

    /* For many topics, it asks for all of them. */
    for (; count <= TIER_CALLS_ITEMS_MAX && (size_t)names.n < count; names.n++)
        names.v[names.n] = row_text(json_array_get(topics, (size_t)names.n), "topic");
    if (count > 0 && tier_calls_status(a, names, &rows))
        for (size_t n = 0; n < count; n++)
            mark_topic(&rows, json_array_get(topics, n));
    a->why = why;
}

void tier_say_deletion(struct cli *cli, const json_t *topics)
{
    for (size_t n = 0; n < json_array_size(topics); n++) {
        const json_t *topic = json_array_get(topics, n);
        const json_t *size = json_object_get(topic, "tiered_size_bytes");
        char text[UNITS_TEXT_SIZE];

        if (size != NULL)
            cli_say(cli,
                    "Topic %.*s also has %s in the bucket, which is deleted after "
                    "remote.log.delete.delay.ms. Until then, `fluxmq tier restore` brings back the "
                    "uploaded records.",
                    STR_ARG(row_text(topic, "topic")),
                    json_is_integer(size) ? units_format_bytes(json_integer_value(size), text)
                                          : "records");
    }
}
