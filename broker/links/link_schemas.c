#include "broker/links/link_schemas.h"

#include <stdlib.h>

#include "broker/links/link_schema_copy.h"
#include "protocol/base/utf8.h"
#include "raft-meta/image/group_table.h"

#define LOG_PAUSE_MS   60000
#define RETRY_START_MS 5000

struct copier {
    struct list_node node;
    struct link_schemas *all;
    char name[LINK_NAME_BYTES_MAX + 1];
    uint64_t id, revision; /* of the link */
    struct loop *thread;
    struct message stop;
    atomic_bool cancelled;

    /* These belong to the thread. */
    struct link_schema_copy *copy;
    struct loop_timer timer;
    uint64_t next_log_ns;

    /* These need the lock. */
    struct link_schema_result result;
    int64_t in_step_unix_ms;
    uint64_t complete_ns; /* the start of the last complete round that left all in step; 0: none */
    uint64_t wanted_ns;   /* a promotion needs such a round from this time on */
    struct message hurry;
    bool is_hurried;
};

struct link_schemas {
    struct node *node;
    struct mutex lock;
    struct list copiers; /* only the meta thread changes it, with the lock */
    int thread_count;    /* with those that are stopping */
    bool has_started;
    struct loop_timer retry;
    struct message *over;
};

/* ---- a copier's thread ---- */

static const char *first_trouble(const struct link_schema_result *r)
{
    return r->problem.text[0] != '\0' ? r->problem.text
           : r->conflicts.count > 0   ? r->conflicts.kept[0].text
                                      : NULL;
}

static void log_trouble(struct copier *c, const char *trouble, uint64_t now_ns)
{
    char text[sizeof(struct errmsg)];

    if (trouble == NULL || now_ns < c->next_log_ns || atomic_load(&c->cancelled))
        return;
    c->next_log_ns = after_ms(now_ns, LOG_PAUSE_MS);
    (void)utf8_escape(str_from(trouble), UTF8_PLAIN, text, sizeof text);
    log_warn(c->all->node->logger, "link",
             "the link %s cannot copy all schemas: %s; see `fluxmq link describe` (logged once a "
             "minute)",
             c->name, text);
}

static void on_round(struct loop_timer *t)
{
    struct copier *c = CONTAINER_OF(t, struct copier, timer);
    const struct node *n = c->all->node;
    uint64_t began_ns = env_now_ns(n->env);
    int64_t began_unix_ms = env_unix_ms(n->env);

    mutex_lock(&c->all->lock);

    bool is_complete = c->wanted_ns > c->complete_ns;

    c->wanted_ns = 0; /* a promotion that still waits asks again */
    mutex_unlock(&c->all->lock);

    const struct link_schema_result *r = link_schema_copy_run(c->copy, is_complete);

    mutex_lock(&c->all->lock);
    c->result = *r;
    if (first_trouble(r) == NULL) {
        c->in_step_unix_ms = began_unix_ms;
        c->complete_ns = is_complete ? began_ns : c->complete_ns;
    }
    mutex_unlock(&c->all->lock);
    log_trouble(c, first_trouble(r), began_ns);
    loop_timer_set(
        t, after_ms(env_now_ns(n->env), config_number(n->config, NULL, "link.sync.interval.ms")));
}

/* While rounds fail, they keep their interval. */
static void on_hurry(struct message *m)
{
    struct copier *c = CONTAINER_OF(m, struct copier, hurry);

    mutex_lock(&c->all->lock);

    bool is_due = c->wanted_ns > c->complete_ns && first_trouble(&c->result) == NULL;

    c->is_hurried = false;
    mutex_unlock(&c->all->lock);
    if (is_due)
        loop_timer_set(&c->timer, 0);
}

static void on_thread_start(struct loop *loop, void *ctx)
{
    struct copier *c = ctx;

    loop_timer_init(&c->timer, loop, on_round);
    loop_timer_set(&c->timer, 0);
}

static void on_stopped(struct message *m);

static void on_stop(struct message *m)
{
    struct copier *c = CONTAINER_OF(m, struct copier, stop);

    loop_timer_stop(&c->timer);
    link_schema_copy_free(c->copy);
    m->run = on_stopped;
    loop_post(c->all->node->meta_loop, m);
}

/* ---- starting and stopping ---- */

/* The thread is idle, so the join is short. */
static void on_stopped(struct message *m)
{
    struct copier *c = CONTAINER_OF(m, struct copier, stop);
    struct link_schemas *s = c->all;

    env_loop_stop(c->thread);
    free(c);
    if (--s->thread_count == 0 && s->over != NULL)
        loop_post(s->node->meta_loop, s->over);
}

static void stop_copier(struct copier *c)
{
    mutex_lock(&c->all->lock);
    list_remove(&c->node);
    mutex_unlock(&c->all->lock);
    atomic_store(&c->cancelled, true);
    c->stop.run = on_stop;
    loop_post(c->thread, &c->stop);
}

static void start_copier(struct link_schemas *s, const struct link_image *link)
{
    struct copier *c = xcalloc(1, sizeof *c);
    struct errmsg why = {""};

    c->all = s;
    memcpy(c->name, link->name.ptr, (size_t)link->name.len);
    c->id = link->id;
    c->revision = link->revision;
    c->hurry.run = on_hurry;
    c->copy = link_schema_copy_new(s->node, link, &c->cancelled);
    if (env_loop_new(s->node->env, "fluxmq-link-sr", on_thread_start, c, &c->thread, &why) !=
        ERR_NONE) {
        log_error(s->node->logger, "link", "the link %s cannot begin to copy schemas: %s", c->name,
                  why.text);
        link_schema_copy_free(c->copy);
        free(c);
        loop_timer_set(&s->retry, after_ms(env_now_ns(s->node->env), RETRY_START_MS));
        return;
    }
    s->thread_count++;
    mutex_lock(&s->lock);
    list_push_back(&s->copiers, &c->node);
    mutex_unlock(&s->lock);
}

static struct copier *find_copier(struct link_schemas *s, struct str name)
{
    list_for_each (n, &s->copiers) {
        struct copier *c = list_entry(n, struct copier, node);

        if (str_eq(str_from(c->name), name))
            return c;
    }
    return NULL;
}

static bool is_copied_here(const struct link_schemas *s, const struct image *i,
                           const struct link_image *l)
{
    return l != NULL && l->settings.copies_schemas && !l->is_paused &&
           image_groups(i)->shards[group_shard_of(l->name)].node == s->node->config->node_id;
}

static void follow_image(struct link_schemas *s, const struct image *i)
{
    const struct link_table *t = image_links(i);

    list_for_each_safe (n, &s->copiers) {
        struct copier *c = list_entry(n, struct copier, node);
        const struct link_image *l = link_table_find(t, str_from(c->name));

        if (!is_copied_here(s, i, l) || l->id != c->id || l->revision != c->revision)
            stop_copier(c);
    }
    for (const struct link_image *l = link_table_next(t, STR_NULL); l != NULL;
         l = link_table_next(t, l->name))
        if (is_copied_here(s, i, l) && find_copier(s, l->name) == NULL)
            start_copier(s, l);
}

static void follow_newest_image(struct loop_timer *t)
{
    struct link_schemas *s = CONTAINER_OF(t, struct link_schemas, retry);
    struct image *i = image_slot_acquire(&s->node->images);

    follow_image(s, i);
    image_unref(i);
}

struct link_schemas *link_schemas_new(struct node *n)
{
    struct link_schemas *s = xcalloc(1, sizeof *s);

    s->node = n;
    mutex_init(&s->lock, n->env);
    list_init(&s->copiers);
    return s;
}

void link_schemas_start(struct link_schemas *s)
{
    if (s->over != NULL)
        return;
    s->has_started = true;
    loop_timer_init(&s->retry, s->node->meta_loop, follow_newest_image);
    follow_newest_image(&s->retry);
}

void link_schemas_on_delta(struct link_schemas *s, const struct image_delta *delta)
{
    if (s->has_started && s->over == NULL && (delta->links_changed || delta->coordinators_changed))
        follow_image(s, delta->after);
}

void link_schemas_end(struct link_schemas *s, struct message *over)
{
    s->over = over;
    if (s->has_started)
        loop_timer_stop(&s->retry);
    list_for_each_safe (n, &s->copiers)
        stop_copier(list_entry(n, struct copier, node));
    if (s->thread_count == 0)
        loop_post(s->node->meta_loop, over);
}

void link_schemas_free(struct link_schemas *s)
{
    mutex_deinit(&s->lock);
    free(s);
}

/* ---- reporting ---- */

static bool add_note(struct arena *a, const char *name, const char *text, struct link_notes *out)
{
    char printable[sizeof(struct errmsg)];
    struct link_note *note = &out->items[out->count++];

    (void)utf8_escape(str_from(text), UTF8_PLAIN, printable, sizeof printable);
    note->name = str_from(name);
    return arena_str(a, str_from(printable), &note->text);
}

static bool copy_findings(struct arena *a, const char *problem, const char *name,
                          const struct import_findings *f, struct link_notes *out)
{
    out->items = arena_array(a, IMPORT_FINDINGS_MAX + 1, sizeof *out->items);
    out->total = MIN(f->count, INT32_MAX - 1) + (problem[0] != '\0');

    bool ok = out->items != NULL && (problem[0] == '\0' || add_note(a, "problem", problem, out));

    for (int32_t i = 0; ok && i < MIN(f->count, IMPORT_FINDINGS_MAX); i++)
        ok = add_note(a, name, f->kept[i].text, out);
    return ok;
}

bool link_schemas_describe(struct link_schemas *s, struct str link, struct arena *a,
                           struct link_schemas_view *out)
{
    bool ok = true;

    *out = (struct link_schemas_view){0};
    mutex_lock(&s->lock);

    const struct copier *c = find_copier(s, link);

    if (c != NULL) {
        out->in_step_unix_ms = c->in_step_unix_ms;
        out->versions = c->result.versions;
        ok = copy_findings(a, c->result.problem.text, "conflict", &c->result.conflicts,
                           &out->not_copied) &&
             copy_findings(a, "", "note", &c->result.notes, &out->notes);
    }
    mutex_unlock(&s->lock);
    return ok;
}

bool link_schemas_are_complete(struct link_schemas *s, struct str link, uint64_t since_ns,
                               struct errmsg *why)
{
    mutex_lock(&s->lock);

    struct copier *c = find_copier(s, link);
    bool is_complete = c != NULL && c->complete_ns != 0 && c->complete_ns >= since_ns;
    const char *trouble = c != NULL ? first_trouble(&c->result) : NULL;
    char cause[300];

    (void)utf8_escape(str_from(trouble != NULL ? trouble : ""), UTF8_PLAIN, cause, sizeof cause);
    if (c != NULL && !is_complete) {
        c->wanted_ns = MAX(MAX(c->wanted_ns, since_ns), (uint64_t)1);
        if (!c->is_hurried)
            loop_post(c->thread, &c->hurry);
        c->is_hurried = true;
    }
    mutex_unlock(&s->lock);
    if (trouble != NULL)
        errmsg_set(why,
                   "The schemas cannot all be copied: %s. Correct that, or run `fluxmq link "
                   "alter --no-schemas`.",
                   cause);
    else
        errmsg_set(why, "The last schemas are being copied.");
    return is_complete;
}
