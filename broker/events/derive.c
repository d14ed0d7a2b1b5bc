#include "broker/events/derive_internal.h"

#include <stdlib.h>

#include "raft-meta/fsm/command.h"

struct event_summary {
    int32_t count, topic_count, partition_count;
    struct sentence names;
    uint32_t hashes[EVENT_TOPIC_HASHES_MAX];
};

static void deliver(struct derivation *d, struct event *e, struct str names)
{
    e->id = event_id_mix_text(d->id, str_from(event_kind_name(e->kind)));
    e->id = event_id_mix(e->id, (uint64_t)d->emitted[e->kind]++);
    e->index = image_index(d->after);
    e->principal = d->principal;
    d->sink(d->ctx, e, names);
}

void derive_add_to_summary(struct derivation *d, const struct event *e)
{
    if (d->summaries[e->kind] == NULL)
        d->summaries[e->kind] = xcalloc(1, sizeof(struct event_summary));

    struct event_summary *s = d->summaries[e->kind];

    if (e->topic_count > 0 && s->topic_count < EVENT_TOPIC_HASHES_MAX)
        s->hashes[s->topic_count] = event_topic_hash(e->name);
    if (e->name.len > 0)
        sentence_add(&s->names, "%s%.*s", s->names.size > 0 ? ", " : "", STR_ARG(e->name));
    s->count++;
    s->topic_count += e->topic_count;
    s->partition_count += e->partition_count;
}

void derive_emit(struct derivation *d, struct event e, const struct sentence *text)
{
    e.text = sentence_str(text);
    if (d->emitted[e.kind] < DERIVE_EVENTS_MAX)
        deliver(d, &e, STR_EMPTY);
    else
        derive_add_to_summary(d, &e);
}

static void deliver_summary(struct derivation *d, enum event_kind kind)
{
    const struct event_summary *s = d->summaries[kind];
    const char *verb = derive_partition_verb(kind);
    struct sentence text = {0};

    if (verb != NULL)
        sentence_add(&text, "%d partitions of %d more topics %s", s->partition_count,
                     s->topic_count, verb);
    else
        sentence_add(&text, "the same request made %d more change%s of this kind", s->count,
                     words_plural(s->count));
    deliver(
        d,
        &(struct event){.kind = kind,
                        .scope = s->topic_count > 0 ? EVENT_SCOPE_MANY_TOPICS : EVENT_SCOPE_CLUSTER,
                        .node = -1,
                        .partition_count = s->partition_count,
                        .topic_count = s->topic_count,
                        .text = sentence_str(&text),
                        .topic_hashes = s->hashes,
                        .topic_hash_count = MIN(s->topic_count, EVENT_TOPIC_HASHES_MAX)},
        sentence_str(&s->names));
}

void derive_events(const struct applied_command *c, derive_sink *sink, void *ctx)
{
    struct sentence link = {0};
    struct derivation d = {.command = c->command,
                           .outcome = c->outcome,
                           .delta = c->delta,
                           .before = c->delta->before,
                           .after = c->delta->after,
                           .principal = proto_bytes_view(&c->command->principal),
                           .sink = sink,
                           .ctx = ctx};

    if (c->command->body_case == META_COMMAND__BODY_FORM_CLUSTER)
        return;
    if (c->command->link != NULL) {
        sentence_add(&link, "Link:%s", c->command->link->name);
        d.principal = sentence_str(&link);
    }
    /* After a recovery of the metadata, an index may be used again. Request ids are random. */
    d.id = event_id_mix(event_id_mix(0, image_index(d.after)), c->command->request_id);
    d.id = event_id_mix(d.id, (uint64_t)c->position);
    derive_nodes(&d);
    derive_changes(&d);
    derive_links(&d);
    derive_shares(&d);
    derive_tiers(&d);
    derive_partitions(&d);
    derive_rewinds(&d);
    derive_reversals(&d);
    for (int k = 0; k < EVENT_KIND_COUNT; k++) {
        if (d.summaries[k] != NULL)
            deliver_summary(&d, (enum event_kind)k);
        free(d.summaries[k]);
    }
}
