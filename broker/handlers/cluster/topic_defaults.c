#include "broker/handlers/cluster/topic_defaults.h"

#include "broker/context/node_context.h"

static struct config_described *min_isr_line(const struct topic_defaults *d)
{
    for (int32_t i = 0; i < d->count; i++)
        if (str_eq_lit(d->lines[i].name, "min.insync.replicas"))
            return &d->lines[i];
    return NULL;
}

static struct topic_defaults *describe_configured(struct request *r)
{
    struct topic_defaults *d = arena_alloc(&r->arena, sizeof *d);
    const struct config_described *line;

    if (d == NULL || config_describe_plain_topic(r->home->config, request_image(r), &r->arena,
                                                 &d->lines, &d->count) != ERR_NONE)
        return NULL;
    line = min_isr_line(d);
    if (line == NULL || !parse_int32(line->value, &d->min_isr))
        d->min_isr = 1;
    return d;
}

/* The list starts with the configured values; the lowered copies follow. */
struct topic_defaults *topic_defaults_get(struct request *r, struct topic_defaults **known,
                                          int32_t min_isr_max)
{
    if (*known == NULL)
        *known = describe_configured(r);
    if (*known == NULL)
        return NULL;

    struct topic_defaults *configured = *known, *d;
    int32_t min_isr = MIN(configured->min_isr, MAX(min_isr_max, 1));

    for (d = configured; d != NULL; d = d->next)
        if (d->min_isr == min_isr)
            return d;

    size_t size = (size_t)configured->count * sizeof *configured->lines;
    struct config_described *lines = arena_alloc(&r->arena, size);
    struct str value = request_text(r, "%d", min_isr);

    d = arena_alloc(&r->arena, sizeof *d);
    if (d == NULL || lines == NULL || str_is_null(value))
        return NULL;
    memcpy(lines, configured->lines, size);
    *d = (struct topic_defaults){
        .lines = lines, .count = configured->count, .min_isr = min_isr, .next = configured->next};
    min_isr_line(d)->value = value;
    configured->next = d;
    return d;
}

int32_t topic_defaults_min_isr(const struct topic_image *t)
{
    int32_t lowest = INT32_MAX;

    for (int32_t p = 0; p < t->partition_count && lowest > 1; p++)
        lowest = MIN(lowest, (int32_t)topic_partition(t, p)->effective_min_isr);
    return lowest;
}
