#include "broker/tier/tier_watch.h"

#include <inttypes.h>
#include <stdlib.h>

#include "broker/tier/tier_keeper_internal.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/feature_levels.h"

#define HOUR_MS   (INT64_C(3600) * 1000)
#define RECENT_NS UINT64_C(600000000000)

void tier_watch_deinit(struct tier_watch *w)
{
    free(w->failure);
}

static bool has_loss(const struct tier_check_result *r)
{
    return r->losses[TIER_MISSING].end_offset > 0 || r->losses[TIER_ARCHIVED].end_offset > 0 ||
           r->damage.end_offset > 0;
}

static bool is_inside(const struct tier_loss *l, int64_t start_offset)
{
    return l->end_offset <= start_offset && start_offset < l->last_end_offset;
}

/* ---- when a check is due ---- */

/* After the first upload, the check learns of the bucket's rules. If the start offset has passed
 * the first run of lost offsets, it finds the next one. */
static bool is_overtaken(const struct led_partition *p, const struct image *i)
{
    const struct tier_check_result *r = &p->watch.result;

    if (p->watch.checked_ms == 0 || p->watch.failure != NULL || (r->generation > 0 && !has_loss(r)))
        return false;

    struct tier_partition now =
        tier_table_partition(image_tiers(i), &p->topic_id, p->place.partition);

    for (const struct tier_loss *l = r->losses; l < r->losses + ARRAY_COUNT(r->losses); l++)
        if (is_inside(l, now.start_offset))
            return true;
    return is_inside(&r->damage, now.start_offset) || (r->generation == 0 && now.generation > 0);
}

/* The nodes read the owner object anyway, and its expiry shows when a rule comes or goes. */
void tier_watch_tick(struct tier_keeper *k, const struct image *i)
{
    int64_t expiry_day = tier_bucket_owner_expiry_ms(k->bucket) / (24 * HOUR_MS);
    uint64_t now_ns = env_now_ns(k->node->env);

    mutex_lock(&k->lock);
    list_for_each (n, &k->partitions) {
        struct led_partition *p = list_entry(n, struct led_partition, node);
        struct duty *sweep = &p->duties[DUTY_SWEEP];

        if (expiry_day != k->owner_expiry_day || (!sweep->is_active && is_overtaken(p, i)))
            p->watch.due_ns = 0;
        if (!sweep->is_active && p->watch.due_ns <= now_ns)
            sweep->due_ns = 0;
    }
    list_for_each (n, &k->borrowed) {
        struct led_partition *p = list_entry(n, struct led_partition, node);

        if (!p->duties[DUTY_SWEEP].is_active && p->watch.due_ns <= now_ns)
            tier_duty_enqueue(&p->duties[DUTY_SWEEP]);
    }
    mutex_unlock(&k->lock);
    k->owner_expiry_day = expiry_day;
}

bool tier_watch_ask(struct tier_keeper *k, const struct uuid *topic_id, int32_t partition,
                    bool only_if_old)
{
    uint64_t now_ns = env_now_ns(k->node->env);

    mutex_lock(&k->lock);

    struct led_partition *p = tier_keeper_find(k, topic_id, partition);
    bool asks = p != NULL && !p->watch.is_asked &&
                (only_if_old ? p->watch.result.generation > 0 &&
                                   elapsed_ns(now_ns, p->watch.checked_ns) > RECENT_NS
                             : p->watch.checked_ms != 0 || p->watch.failure != NULL);

    if (asks) {
        p->watch.is_asked = true;
        p->watch.due_ns = 0;
    }
    mutex_unlock(&k->lock);
    return asks;
}

bool tier_watch_suspect(struct tier_keeper *k, const struct uuid *topic_id, int32_t partition,
                        const struct tier_suspects *suspects)
{
    mutex_lock(&k->lock);

    struct led_partition *p = tier_keeper_find(k, topic_id, partition);

    if (p != NULL) {
        p->watch.suspects = *suspects;
        p->watch.is_asked = p->watch.is_suspected = true;
        p->watch.due_ns = 0;
    }
    mutex_unlock(&k->lock);
    return p != NULL;
}

/* ---- around a sweep ---- */

bool tier_watch_begin(struct led_partition *p, struct tier_check *check)
{
    struct tier_keeper *k = p->keeper;

    mutex_lock(&k->lock);

    bool is_due = p->watch.due_ns <= env_now_ns(k->node->env);

    if (is_due)
        p->watch.due_ns = UINT64_MAX;
    check->suspects = p->watch.suspects;
    mutex_unlock(&k->lock);
    return is_due;
}

static void log_news(const struct led_partition *p, const struct image *i,
                     const struct tier_check_result *now)
{
    static const char *const words[] = {
        [TIER_MISSING] = "missing from", [TIER_ARCHIVED] = "archived in"};
    const struct topic_image *t = image_topic_by_id(i, &p->topic_id);
    struct tier_keeper *k = p->keeper;
    struct logger *l = k->node->logger;

    for (size_t n = 0; t != NULL && n < ARRAY_COUNT(words); n++)
        if (now->losses[n].end_offset > 0 && p->watch.result.losses[n].end_offset == 0)
            logger_write(l, line_budget_take(&k->loss_lines, l, LOG_ERROR, "lack readable objects"),
                         "tier",
                         "%.*s-%d: objects between the offsets %" PRId64 " and %" PRId64
                         " are %s the bucket. See `fluxmq tier status`",
                         STR_ARG(t->name), p->place.partition, now->losses[n].offset,
                         now->losses[n].last_end_offset - 1, words[n]);
}

/* While something is wrong, the pause doubles up to an hour. A rule alone needs no such pauses,
 * because the owner object shows its end. */
static int64_t next_pause_ms(struct tier_watch *w, const struct node *n, const struct image *i,
                             bool has_result)
{
    int64_t interval_ms = MIN(config_number(n->config, i, TIER_INTERVAL), HOUR_MS);
    int64_t delay_ms = config_number(n->config, i, TIER_DELETE_DELAY);

    if (has_result && !has_loss(&w->result)) {
        w->pause_ms = 0;
        return MIN(MAX(delay_ms, 10 * interval_ms), 24 * HOUR_MS);
    }
    w->pause_ms = MIN(MAX(2 * w->pause_ms, interval_ms), has_result ? HOUR_MS : 10 * interval_ms);
    return w->pause_ms;
}

void tier_watch_end(struct led_partition *p, const struct tier_check *check)
{
    struct tier_keeper *k = p->keeper;
    struct tier_watch *w = &p->watch;
    struct image *i = image_slot_acquire(&k->node->images);
    uint64_t now_ns = env_now_ns(k->node->env);
    bool has_result = check->stage == TIER_CHECK_DONE;

    if (has_result && !p->is_dropped)
        log_news(p, i, &check->result);
    mutex_lock(&k->lock);
    if (check->stage != TIER_CHECK_SKIPPED) {
        free(w->failure);
        w->failure = has_result ? NULL : xstrdup(check->why.text);
    }
    if (has_result) {
        w->result = check->result;
        w->checked_ms = env_unix_ms(k->node->env);
        w->checked_ns = now_ns;
    }
    if (has_result && w->due_ns != 0) {
        w->suspects = check->suspects;
        w->is_suspected = false;
    }
    /* If the check has become due during the sweep, it stays due. */
    if (w->due_ns != 0 && (check->stage != TIER_CHECK_SKIPPED || w->due_ns == UINT64_MAX)) {
        w->due_ns = after_ms(now_ns, next_pause_ms(w, k->node, i, has_result));
        w->is_asked = false;
    }
    mutex_unlock(&k->lock);
    image_unref(i);
}

static bool has_unstored(const struct led_partition *p, const struct image *i)
{
    const struct tier_suspects *own = &p->watch.suspects;
    const struct tier_suspects *stored =
        tier_table_suspects(image_tiers(i), &p->topic_id, p->place.partition);

    if (stored == NULL)
        return own->count > 0 && image_feature(i, "fluxmq.version") >= TIER_LOANS_LEVEL;
    return own->count != stored->count ||
           memcmp(own->offsets, stored->offsets, (size_t)own->count * sizeof *own->offsets) != 0;
}

bool tier_watch_unstored(struct led_partition *p, struct tier_suspects *out)
{
    struct image *i = image_slot_acquire(&p->keeper->node->images);

    mutex_lock(&p->keeper->lock);

    bool is_due = !p->is_dropped && has_unstored(p, i);

    *out = p->watch.suspects;
    mutex_unlock(&p->keeper->lock);
    image_unref(i);
    return is_due;
}

void tier_watch_look(struct tier_keeper *k, const struct image *i, const struct topic_image *topic,
                     int32_t partition, struct tier_watch_view *out)
{
    *out = (struct tier_watch_view){.checked_ms = -1, .is_pending = true};
    mutex_lock(&k->lock);

    const struct led_partition *p = tier_keeper_find(k, &topic->id, partition);

    if (p != NULL && tier_is_led(k->node, i, &p->topic_id, &p->place, p->leader_epoch)) {
        const struct tier_watch *w = &p->watch;

        out->result = w->result;
        out->is_suspected = w->is_suspected;
        out->checked_ms = w->checked_ms != 0 ? w->checked_ms : -1;
        out->is_pending =
            w->is_asked || has_unstored(p, i) || (w->result.generation == 0 && w->failure == NULL);
        if (w->failure != NULL)
            errmsg_set(&out->why, "%s", w->failure);
    }
    mutex_unlock(&k->lock);
}
