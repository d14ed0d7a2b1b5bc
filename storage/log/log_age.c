#include "storage/log/log_age.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"

#define NS_PER_MS 1000000U
/* Of the records that only the bucket has, an age may be too low by this part. */
#define AGE_PER_ERROR 32
/* An offer waits this long for its records. */
#define OFFER_KEPT_MS 60000

/* The claims of the leader's last response that had any. */
struct age_offer {
    int64_t received_ms;
    int32_t size;
    uint8_t claims[];
};

static int64_t now_ms(const struct log *l)
{
    return (int64_t)(env_now_ns(l->env) / NS_PER_MS);
}

static struct log_ages *own_ages(struct log *l) REQUIRES(l->lock)
{
    if (l->ages == NULL)
        l->ages = xcalloc(1, sizeof *l->ages);
    return l->ages;
}

void log_age_free(struct log *l)
{
    if (l->ages == NULL)
        return;
    age_marks_deinit(&l->ages->marks);
    free(l->ages->offer);
    free(l->ages);
}

/* ---- adding marks ---- */

/* Whether a segment begins at one of the two offsets, or between them. */
static bool has_boundary(const struct log *l, int64_t from, int64_t to) REQUIRES(l->lock)
{
    int low = 0, high = l->segment_count;

    while (low < high) {
        int middle = low + (high - low) / 2;

        if (l->segments[middle]->base_offset >= from)
            high = middle;
        else
            low = middle + 1;
    }
    return low < l->segment_count && l->segments[low]->base_offset <= to;
}

/* Retention deletes whole segments, so it needs only the marks of their first and last records. */
static void thin_out(struct log *l) REQUIRES(l->lock)
{
    struct age_marks *m = &l->ages->marks;
    int64_t now = now_ms(l);
    int32_t kept = 1;

    for (int32_t i = 1; i < m->count - 1; i++) {
        const struct age_mark *before = &m->v[kept - 1], *after = &m->v[i + 1];
        bool is_needed =
            before->offset < l->start_offset
                ? (after->time_ms - before->time_ms) * AGE_PER_ERROR > now - after->time_ms
                : has_boundary(l, before->offset, m->v[i].offset);

        if (is_needed)
            m->v[kept++] = m->v[i];
    }
    m->v[kept++] = m->v[m->count - 1];
    m->count = kept;
    l->ages->thinned_count = kept;
}

static bool add_mark(struct log *l, int64_t offset, int64_t time_ms) REQUIRES(l->lock)
{
    if (offset <= 0 || !age_marks_add(&own_ages(l)->marks, (struct age_mark){offset, time_ms}))
        return false;

    struct log_ages *a = l->ages;

    DCHECK(offset <= l->end_offset); /* AG2 */
    if (a->marks.count > MAX(a->thinned_count + a->thinned_count / 8, 2))
        thin_out(l);
    atomic_store(&l->dir->has_new_ages, true);
    return true;
}

/* Below the log start offset, no epochs can confirm a claim. Only a tiered log needs those. */
static void take_claims(struct log *l, struct bytes claims, int64_t shift_ms, bool trusts_earlier)
    REQUIRES(l->lock)
{
    struct byte_reader r = reader_of(claims);
    struct age_claim claim;
    int64_t now = now_ms(l) + 1;

    while (age_claim_take(&r, &claim)) {
        bool is_earlier = claim.mark.offset <= l->start_offset;
        int64_t end = is_earlier ? claim.mark.offset
                                 : age_claim_shared_end(&claim, &l->epochs, l->end_offset);

        if (is_earlier ? trusts_earlier : end > l->start_offset)
            (void)add_mark(l, end, MIN(MAX(claim.mark.time_ms + shift_ms, -AGE_TIME_MS_MAX), now));
    }
}

static void follow_offer(struct log *l) REQUIRES(l->lock)
{
    struct age_offer *o = l->ages != NULL ? l->ages->offer : NULL;

    if (o == NULL)
        return;
    if (now_ms(l) - o->received_ms <= OFFER_KEPT_MS) {
        take_claims(l, (struct bytes){o->claims, o->size}, o->received_ms, true);
        return;
    }
    free(o);
    l->ages->offer = NULL;
}

int64_t log_age_span_ms(const struct log *l, int64_t first_offset, int64_t last_offset)
{
    if (l->ages == NULL)
        return 0;

    const struct age_marks *m = &l->ages->marks;
    int32_t first = age_marks_find(m, first_offset), last = age_marks_find(m, last_offset);

    return first < m->count ? m->v[MIN(last, m->count - 1)].time_ms - m->v[first].time_ms : 0;
}

/* If the timestamps do not rise, segment.ms never rolls the log. Each append would then keep the
 * whole active segment from expiring. */
static void roll_if_stuck(struct log *l) REQUIRES(l->lock)
{
    const struct log_config *c = l->config;
    const struct segment *s = log_active(l);

    if (c->counts_arrival && c->cleanup_delete && c->retention_ms >= 0 && s != NULL &&
        s->size_bytes > 0 &&
        log_age_span_ms(l, s->base_offset, l->end_offset - 1) > c->segment_ms - l->roll_jitter_ms &&
        env_unix_ms(l->env) - log_youngest_ms(s) > c->retention_ms)
        l->roll_wanted = true;
}

void log_age_note(struct log *l)
{
    if (l->phase != LOG_PHASE_SERVING || log_offline_reason(l) != NULL)
        return;
    follow_offer(l);
    if (l->ages != NULL && l->config->is_tiered)
        age_marks_drop_below(&l->ages->marks, l->config->tier_start_offset);
    if ((l->end_offset > l->start_offset || l->config->is_tiered) &&
        add_mark(l, l->end_offset, now_ms(l) + 1))
        roll_if_stuck(l);
}

void log_age_by_timestamps(struct log *l)
{
    int64_t now = now_ms(l), now_unix_ms = env_unix_ms(l->env), age_ms = AGE_TIME_MS_MAX / 2;

    mutex_lock(&l->lock);
    (void)add_mark(l, MIN(log_start_offset(l), log_end_offset(l)), now - age_ms);
    for (int i = 0; i < l->segment_count && log_offline_reason(l) == NULL; i++) {
        const struct segment *s = l->segments[i];

        if (s->size_bytes == 0)
            continue;
        age_ms = MIN(age_ms, now_unix_ms - MIN(log_youngest_ms(s), now_unix_ms));
        (void)add_mark(l, s->next_offset, now - age_ms);
    }
    log_unlock(l);
}

/* ---- the log changes ---- */

void log_age_on_start(struct log *l)
{
    if (l->ages != NULL && !l->config->is_tiered)
        age_marks_drop_below(&l->ages->marks, l->start_offset);
}

void log_age_on_truncation(struct log *l)
{
    if (l->ages != NULL)
        age_marks_truncate(&l->ages->marks, l->end_offset);
}

void log_age_on_restart(struct log *l)
{
    own_ages(l)->has_restarted = true;
    l->ages->marks.count = l->ages->thinned_count = 0;
    atomic_store(&l->dir->has_new_ages, true);
}

/* ---- asking ---- */

int64_t log_age_end_locked(const struct log *l, int64_t age_ms)
{
    if (age_ms < 0 || MUTANT(940))
        return INT64_MAX;
    return l->ages != NULL
               ? age_marks_end_before(&l->ages->marks, now_ms(l) - MIN(age_ms, AGE_TIME_MS_MAX))
               : 0;
}

int64_t log_age_end(struct log *l, int64_t age_ms)
{
    mutex_lock(&l->lock);

    int64_t end = log_age_end_locked(l, age_ms);

    log_unlock(l);
    return end;
}

/* ---- claims ---- */

/* Adds the claims of the marks that cover the records in [from, to). */
static void put_claims(const struct log *l, int64_t from, int64_t to, int64_t shift_ms,
                       struct buffer *out) REQUIRES(l->lock)
{
    if (l->ages == NULL)
        return;

    const struct age_marks *m = &l->ages->marks;
    int32_t last = MIN(age_marks_find(m, to - 1), m->count - 1);

    for (int32_t i = age_marks_find(m, from); i <= last; i++) {
        struct age_mark mark = {m->v[i].offset, MAX(m->v[i].time_ms + shift_ms, -AGE_TIME_MS_MAX)};

        age_claim_put(out, (struct age_claim){mark, leader_epochs_at(&l->epochs, mark.offset - 1)});
    }
}

void log_age_export(struct log *l, int64_t shift_ms, struct buffer *out)
{
    mutex_lock(&l->lock);
    log_age_note(l);
    put_claims(l, 0, INT64_MAX, shift_ms, out);
    log_unlock(l);
}

void log_age_import(struct log *l, struct bytes claims, int64_t shift_ms)
{
    mutex_lock(&l->lock);
    if (log_offline_reason(l) == NULL)
        take_claims(l, claims, shift_ms, l->ages == NULL || !l->ages->has_restarted);
    log_unlock(l);
}

/* A read ends with its segment. */
void log_age_offer(struct log *l, int64_t fetch_offset, bool has_earlier, struct buffer *out)
{
    mutex_lock(&l->lock);

    int i = log_find_segment(l, fetch_offset);

    put_claims(l, has_earlier ? 0 : fetch_offset,
               i < l->segment_count ? l->segments[i]->next_offset : log_end_offset(l), -now_ms(l),
               out);
    log_unlock(l);
}

void log_age_take_offer(struct log *l, struct bytes claims)
{
    if (claims.len <= 0 || (size_t)claims.len > LOG_AGE_OFFER_BYTES_MAX || MUTANT(942))
        return;

    struct age_offer *o = xmalloc(sizeof *o + (size_t)claims.len);

    o->received_ms = now_ms(l) + 2; /* both nodes round their clocks down */
    o->size = claims.len;
    memcpy(o->claims, claims.ptr, (size_t)claims.len);
    mutex_lock(&l->lock);
    if (l->phase == LOG_PHASE_SERVING && log_offline_reason(l) == NULL)
        follow_offer(l);
    free(own_ages(l)->offer);
    l->ages->offer = o;
    log_unlock(l);
}
