/* broker/share/share_report.c -- the events and log lines of share partitions. Their rate is
 * bounded, because one cause can affect thousands of them. See share_leader_internal.h. */
#include "broker/share/share_leader_internal.h"

#include <stdio.h>

#include "broker/events/recorder.h"
#include "protocol/base/utf8.h"

#define WARNING_INTERVAL_MS 10000
#define EVENT_WINDOW_MS     60000
/* Losses may use only the first half, because they can be reported later. */
#define EVENTS_IN_WINDOW 10
/* An abandoned group loses records whenever retention runs. */
#define LOSS_INTERVAL_MS  3600000
#define DROPS_INTERVAL_MS 60000

struct names {
    char group[EVENT_NAME_BYTES_MAX + 1];
    char topic_id[UUID_TEXT_SIZE];
    struct str topic;
};

static void name(const struct share_entry *e, struct names *out)
{
    const struct topic_image *t =
        image_topic_by_id(worker_image(e->owner->worker), &e->place.topic);

    (void)utf8_escape(share_entry_group(e), UTF8_PLAIN, out->group, sizeof out->group);
    uuid_format(&e->place.topic, out->topic_id);
    out->topic = t != NULL ? t->name : str_from(out->topic_id);
}

static bool take_event(struct share_owner *o, int32_t limit)
{
    uint64_t now_ns = loop_now_ns(o->worker->loop);

    if (now_ns >= o->report_window_end_ns) {
        o->report_window_end_ns = after_ms(now_ns, EVENT_WINDOW_MS);
        o->reports = 0;
    }
    if (o->reports >= limit)
        return false;
    o->reports++;
    return true;
}

/* A group's event must not reveal the name of a topic, so only the log has it. */
static void record(const struct share_entry *e, enum event_kind kind, const char *what)
{
    struct node *n = share_entry_node(e);
    struct names names;

    name(e, &names);
    log_warn(n->logger, "share", "%.*s-%d: share group %s: %s", STR_ARG(names.topic),
             e->place.partition, names.group, what);
    recorder_observe(n->recorder,
                     (struct event){.kind = kind,
                                    .scope = EVENT_SCOPE_GROUP,
                                    .node = n->config->node_id,
                                    .partition_count = 1,
                                    .name = str_from(names.group)},
                     "%s (partition %d of topic id %s, share group %s)", what, e->place.partition,
                     names.topic_id, names.group);
}

void share_report_loss(struct share_entry *e)
{
    uint64_t now_ns = loop_now_ns(e->owner->worker->loop);
    char what[EVENT_TEXT_BYTES_MAX];

    if (e->unreported_loss == 0 || now_ns < e->next_report_ns ||
        !take_event(e->owner, EVENTS_IN_WINDOW / 2))
        return;
    (void)snprintf(what, sizeof what, "retention or DeleteRecords deleted %lld unfinished record%s",
                   (long long)e->unreported_loss, e->unreported_loss == 1 ? "" : "s");
    record(e, EVENT_SHARE_RECORDS_LOST, what);
    e->unreported_loss = 0;
    e->next_report_ns = after_ms(now_ns, LOSS_INTERVAL_MS);
}

void share_report_drops(struct share_entry *e)
{
    const struct share_drops *d = &e->unreported_drops;
    uint64_t now_ns = loop_now_ns(e->owner->worker->loop);
    char what[EVENT_TEXT_BYTES_MAX];

    if (d->count == 0 || now_ns < e->next_drops_report_ns ||
        !take_event(e->owner, EVENTS_IN_WINDOW / 2))
        return;
    (void)snprintf(what, sizeof what,
                   "the delivery limit dropped %lld record%s between offsets %lld and %lld; "
                   "`fluxmq group describe` shows all drops, and the reset that runs them again",
                   (long long)d->count, d->count == 1 ? "" : "s", (long long)d->first_offset,
                   (long long)d->last_offset);
    record(e, EVENT_SHARE_RECORDS_DROPPED, what);
    e->unreported_drops.count = 0;
    e->next_drops_report_ns = after_ms(now_ns, DROPS_INTERVAL_MS);
}

void share_report_truncation(struct share_entry *e, int64_t old_end_offset)
{
    char what[EVENT_TEXT_BYTES_MAX];

    if (!take_event(e->owner, EVENTS_IN_WINDOW))
        return;
    (void)snprintf(what, sizeof what,
                   "the log was truncated, so delivery continues at offset %lld instead of %lld",
                   (long long)e->core.end_offset, (long long)old_end_offset);
    record(e, EVENT_SHARE_STATE_TRUNCATED, what);
}

void share_report_failure(struct share_entry *e, const char *what, enum err why, const char *advice)
{
    uint64_t now_ns = loop_now_ns(e->owner->worker->loop);
    struct names names;

    if (now_ns < e->owner->next_warning_ns)
        return;
    e->owner->next_warning_ns = after_ms(now_ns, WARNING_INTERVAL_MS);
    name(e, &names);
    log_warn(share_entry_node(e)->logger, "share", "%.*s-%d: share group %s %s (%s). %s",
             STR_ARG(names.topic), e->place.partition, names.group, what, err_name(why), advice);
}
