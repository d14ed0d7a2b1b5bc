#include "broker/events/recorder.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/utf8.h"

#define SAVE_MARK_EVERY_MS 10000 /* if only the mark has changed */
#define SAVE_RETRY_MS      10000
#define SAVES_PER_TICK_MAX 10
#define WAITING_SAVE_MS    5000 /* a start that is refused ends sooner, and writes nothing */

struct recorder {
    struct node *node;
    uint64_t started_ns;
    _Atomic uint64_t next_id;
    struct mutex lock;
    struct event_log log GUARDED_BY(lock);

    _Atomic bool has_news; /* the thread that sets it posts `wake` */
    struct message wake;
    struct message *over;
    struct journal_mark mark;
    bool may_save, is_due, is_saving, has_warned;
    int saves_in_tick;
    uint64_t saved_ns;

    /* The job has these while `is_saving`. */
    struct job job;
    struct journal_file file;
    struct journal_mark saved_mark;
    uint64_t saved_sequence; /* of the last event when that mark was taken */
    enum err error;
    struct errmsg why;
};

/* ---- saving ---- */

static void save_journal(struct job *j)
{
    struct recorder *r = CONTAINER_OF(j, struct recorder, job);
    struct journal_view v;

    journal_read(r->node->journal, &(struct journal_query){0}, &v);

    /* After a crash, the entries behind the mark give their events again. So later events must
     * wait for the next save, or the timeline would have them twice (EJ2). */
    struct journal_view marked = v;

    marked.last_sequence = r->saved_sequence;
    while (marked.count > 0 && marked.events[marked.count - 1]->sequence > r->saved_sequence)
        marked.count--;
    r->error = journal_file_save(&r->file, &marked, &r->saved_mark, &r->why);
    journal_view_release(&v);
}

static uint64_t last_sequence(struct journal *j)
{
    struct journal_view v;

    journal_read(j, &(struct journal_query){.after_sequence = UINT64_MAX}, &v);

    uint64_t sequence = v.last_sequence;

    journal_view_release(&v);
    return sequence;
}

/* A directory that has never been part of a cluster gets no file, so it can still be formatted. */
static bool is_time_to_save(struct recorder *r, uint64_t now_ns)
{
    r->may_save = r->may_save || atomic_load(&r->node->ready) ||
                  (r->mark.time_ms != 0 && now_ns >= after_ms(r->started_ns, WAITING_SAVE_MS));
    if (r->over != NULL)
        return r->is_due;
    if (!r->may_save || r->saves_in_tick >= SAVES_PER_TICK_MAX)
        return false;
    if (r->error != ERR_NONE)
        return now_ns >= after_ms(r->saved_ns, SAVE_RETRY_MS);
    return r->is_due || (r->mark.index != r->saved_mark.index &&
                         now_ns >= after_ms(r->saved_ns, SAVE_MARK_EVERY_MS));
}

static void save_if_due(struct recorder *r)
{
    uint64_t now_ns = env_now_ns(r->node->env);

    if (r->is_saving || !is_time_to_save(r, now_ns))
        return;
    r->is_due = false;
    r->is_saving = true;
    r->saves_in_tick++;
    r->saved_ns = now_ns;
    r->saved_mark = r->mark;
    r->saved_sequence = last_sequence(r->node->journal);
    r->saved_mark.time_ms = env_unix_ms(r->node->env);
    r->job.report_to = r->node->meta_loop;
    env_pool_submit(r->node->env, JOB_SYNC, &r->job);
}

static void on_journal_saved(struct job *j)
{
    struct recorder *r = CONTAINER_OF(j, struct recorder, job);

    if (r->error != ERR_NONE && !r->has_warned)
        log_warn(r->node->logger, "events",
                 "cannot save the timeline, so a restart would lose its latest events: %s",
                 r->why.text);
    r->has_warned = r->error != ERR_NONE;
    r->is_saving = false;
    save_if_due(r);
    if (r->over != NULL && !r->is_saving)
        loop_post(r->node->meta_loop, r->over);
}

static void on_news(struct message *m)
{
    struct recorder *r = CONTAINER_OF(m, struct recorder, wake);

    if (r->over != NULL)
        return;
    atomic_store(&r->has_news, false);
    r->is_due = true;
    save_if_due(r);
}

/* ---- recording ---- */

void recorder_add(struct recorder *r, const struct event_line *line)
{
    uint64_t now_ns = env_now_ns(r->node->env);

    journal_add(r->node->journal, line->event);
    mutex_lock(&r->lock);
    event_log_write(&r->log, line, now_ns);
    mutex_unlock(&r->lock);
    if (r->node->meta_loop != NULL && !atomic_exchange(&r->has_news, true))
        loop_post(r->node->meta_loop, &r->wake);
}

void recorder_observe(struct recorder *r, struct event e, const char *format, ...)
{
    char text[EVENT_TEXT_BYTES_MAX + 1];
    va_list ap;

    if (r == NULL)
        return;
    va_start(ap, format);
    (void)vsnprintf(text, sizeof text, format, ap);
    va_end(ap);
    utf8_trim(text);
    e.text = str_from(text);
    e.time_ms = env_unix_ms(r->node->env);
    if (e.id == 0)
        e.id = event_id_mix(0, atomic_fetch_add(&r->next_id, 1));
    recorder_add(r,
                 &(struct event_line){.event = &e, .is_expected = !atomic_load(&r->node->ready)});
}

/* ---- lifecycle ---- */

struct recorder *recorder_new(struct node *n, const struct uuid *incarnation)
{
    struct recorder *r = xcalloc(1, sizeof *r);

    *r = (struct recorder){.node = n,
                           .started_ns = env_now_ns(n->env),
                           .next_id = load_be64(incarnation->b),
                           .log.logger = n->logger,
                           .wake.run = on_news,
                           .job = {.work = save_journal, .done = on_journal_saved}};
    mutex_init(&r->lock, n->env);
    if (!journal_file_init(&r->file, n->env, n->config->metadata_log_dir, n->journal, &r->mark))
        recorder_observe(r, (struct event){.kind = EVENT_HISTORY_GAP, .node = n->config->node_id},
                         "node %d could not read all of its saved timeline, so it may lack earlier "
                         "events",
                         n->config->node_id);
    return r;
}

struct journal_mark *recorder_mark(struct recorder *r)
{
    return &r->mark;
}

void recorder_tick(struct recorder *r)
{
    uint64_t now_ns = env_now_ns(r->node->env);

    mutex_lock(&r->lock);
    event_log_tick(&r->log, now_ns);
    mutex_unlock(&r->lock);
    r->saves_in_tick = 0;
    save_if_due(r);
}

void recorder_end(struct recorder *r, struct message *over)
{
    mutex_lock(&r->lock);
    event_log_flush(&r->log);
    mutex_unlock(&r->lock);
    r->over = over;
    r->is_due = true;
    save_if_due(r);
}

void recorder_free(struct recorder *r)
{
    journal_file_deinit(&r->file);
    mutex_deinit(&r->lock);
    free(r);
}
