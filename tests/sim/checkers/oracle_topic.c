/* tests/sim/checkers/oracle_topic.c -- what nodes must show of topics, partitions and settings
 * (P8).
 *
 * Whoever has acknowledged something, or has shown it, shows it from then on. The others follow
 * soon: once nothing has disturbed the cluster for SETTLE_NS, everybody knows what is older.
 */
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/oracle_internal.h"

/* ---- since when ---- */

static void note_shown(const struct oracle *o, struct shown_since *s, int node)
{
    CHECK(node >= 1 && node <= o->nodes);
    if (s->ns[node] == 0)
        s->ns[node] = sim_now(o->sim) + 1;
    if (s->first_ns == 0)
        s->first_ns = sim_now(o->sim) + 1;
}

static bool must_show(const struct oracle *o, const struct shown_since *s, int node,
                      uint64_t asked_ns)
{
    if (s->ns[node] != 0 && s->ns[node] <= asked_ns)
        return true;
    return s->first_ns != 0 &&
           !excused(o->sim, EXCUSE_METADATA_LAG, !oracle_was_settled(o, s->first_ns, asked_ns));
}

/* ---- topics ---- */

int oracle_topic_creating(struct oracle *o, const char *name, int partitions)
{
    struct topic *t = xcalloc(1, sizeof *t);

    CHECK(o->topic_count < TOPICS_MAX && strlen(name) < sizeof t->name &&
          partitions <= ORACLE_PARTITIONS_MAX);
    memcpy(t->name, name, strlen(name) + 1);
    t->partitions_asked = partitions;
    o->topics[o->topic_count] = t;
    return o->topic_count++;
}

static void note_partitions(const struct oracle *o, struct topic *t, int node, int count)
{
    CHECK(t->grown_count < GROWN_MAX);
    t->partitions = count;
    t->grown[t->grown_count].count = count;
    note_shown(o, &t->grown[t->grown_count++].since, node);
}

void oracle_topic_created(struct oracle *o, int topic, int node, const struct uuid *id)
{
    struct topic *t = topic_at(o, topic);

    if (t->state != TOPIC_CREATING)
        return;
    for (int i = 0; i < o->topic_count; i++)
        if (i != topic && uuid_eq(&o->topics[i]->id, id))
            sim_violation(o->sim, "P8", "topics %s and %s have the same id", o->topics[i]->name,
                          t->name);
    t->state = TOPIC_THERE;
    t->id = *id;
    note_shown(o, &t->there, node);
    note_partitions(o, t, node, t->partitions_asked);
}

void oracle_topic_deleting(struct oracle *o, int topic)
{
    topic_at(o, topic)->state = TOPIC_DELETING;
}

void oracle_topic_deleted(struct oracle *o, int topic, int node)
{
    topic_at(o, topic)->state = TOPIC_GONE;
    note_shown(o, &topic_at(o, topic)->gone, node);
}

bool oracle_may_mean_predecessor(const struct oracle *o, int topic, int node, uint64_t asked_ns)
{
    const struct topic *t = topic_at(o, topic);

    if (o->final || must_show(o, &t->there, node, asked_ns + 1))
        return false;
    for (int i = 0; i < topic; i++)
        if (excused(o->sim, EXCUSE_NAMESAKE, strcmp(o->topics[i]->name, t->name) == 0))
            return true;
    return false;
}

int oracle_topic_count(const struct oracle *o)
{
    return o->topic_count;
}

enum oracle_topic_state oracle_topic_state(const struct oracle *o, int topic)
{
    return topic_at(o, topic)->state;
}

void oracle_set_apart(struct oracle *o, int topic)
{
    topic_at(o, topic)->is_apart = true;
    for (int32_t i = 0; i < topic_at(o, topic)->partitions_asked; i++)
        oracle_need_not_be_read(o, topic, i);
}

bool oracle_is_shared(const struct oracle *o, int topic)
{
    return topic_at(o, topic)->state == TOPIC_THERE && !topic_at(o, topic)->is_apart;
}

bool oracle_was_ever_damaged(const struct oracle *o, int topic, int32_t partition)
{
    const struct part *p = topic_at(o, topic)->parts[partition];

    return p != NULL && (p->damaged || p->ever_damaged_on != 0);
}

const char *oracle_topic_name(const struct oracle *o, int topic)
{
    return topic_at(o, topic)->name;
}

const struct uuid *oracle_topic_id(const struct oracle *o, int topic)
{
    return &topic_at(o, topic)->id;
}

int oracle_topic_partitions(const struct oracle *o, int topic)
{
    return topic_at(o, topic)->partitions;
}

void oracle_partitions_adding(struct oracle *o, int topic, int count)
{
    struct topic *t = topic_at(o, topic);

    t->partitions_asked = MAX(t->partitions_asked, count);
}

void oracle_partitions_added(struct oracle *o, int topic, int node, int count)
{
    struct topic *t = topic_at(o, topic);

    if (count <= t->partitions)
        return;
    note_partitions(o, t, node, count);
}

void oracle_setting_changing(struct oracle *o, int topic, enum oracle_setting s, bool on)
{
    struct topic *t = topic_at(o, topic);

    if (s == SETTING_FLUSH && t->setting_on[s] != on)
        t->flush_version++;
    /* P1: from now on who joins the ISR need not have synced what was acknowledged before, and may
     * be all that is left of it. */
    for (int i = 0; s == SETTING_FLUSH && !on && t->replicas > 1 && i < ORACLE_PARTITIONS_MAX; i++)
        if (t->parts[i] != NULL &&
            excused(o->sim, EXCUSE_FLUSH_ENDED, t->parts[i]->durable_end > 0))
            t->parts[i]->durable_end = 0;
    if (s == SETTING_FLUSH)
        t->setting_on[s] = false;
    if (s == SETTING_FLUSH || !on)
        return;
    t->setting_on[s] = true;
    t->retentions++;
    t->had_retention_ms |= s == SETTING_RETENTION_MS;
    if (s == SETTING_RETENTION_BYTES)
        t->retentions_by_bytes = t->retentions;
}

void oracle_setting_changed(struct oracle *o, int topic, enum oracle_setting s, bool on)
{
    struct topic *t = topic_at(o, topic);

    t->setting_on[s] = on;
    if (s != SETTING_FLUSH && !on)
        t->retention_off_ns = sim_now(o->sim);
}

/* ---- Metadata ---- */

void oracle_metadata_begin(struct oracle *o)
{
    for (int i = 0; i < o->topic_count; i++)
        o->topics[i]->shown = false;
}

/* How many partitions `node` must show to who asked then. */
static int partitions_at(const struct oracle *o, const struct topic *t, int node, uint64_t asked_ns)
{
    int count = 0;

    for (int i = 0; i < t->grown_count; i++)
        if (must_show(o, &t->grown[i].since, node, asked_ns))
            count = t->grown[i].count;
    return count;
}

void oracle_metadata_topic(struct oracle *o, int node, uint64_t asked_ns, const char *name,
                           const struct uuid *id, int partitions)
{
    for (int i = 0; i < o->topic_count; i++) {
        struct topic *t = o->topics[i];

        if (strcmp(t->name, name) != 0 ||
            (!uuid_is_zero(id) && !uuid_is_zero(&t->id) && !uuid_eq(&t->id, id)))
            continue;
        if (uuid_is_zero(id) && t->state == TOPIC_GONE)
            continue; /* by its name alone it may be its successor */
        t->shown = true;
        if (t->state == TOPIC_GONE && must_show(o, &t->gone, node, asked_ns))
            sim_violation(o->sim, "P8", "topic %s is shown after its deletion was acknowledged",
                          name);
        if (t->state != TOPIC_THERE)
            continue;
        if (!must_show(o, &t->there, node, asked_ns)) {
            if (!uuid_is_zero(id))
                note_shown(o, &t->there, node);
            continue;
        }
        sim_checked(o->sim, "P8");
        if (partitions < partitions_at(o, t, node, asked_ns) || partitions > t->partitions_asked)
            sim_violation(
                o->sim, "P8", "topic %s is shown by m%d with %d partitions; it has %d to %d", name,
                node, partitions, partitions_at(o, t, node, asked_ns), t->partitions_asked);
        for (int g = 0; g < t->grown_count && t->grown[g].count <= partitions; g++)
            note_shown(o, &t->grown[g].since, node);
    }
}

void oracle_metadata_end(struct oracle *o, int node, uint64_t asked_ns)
{
    for (int i = 0; i < o->topic_count; i++) {
        const struct topic *t = o->topics[i];

        if (t->state != TOPIC_THERE || !must_show(o, &t->there, node, asked_ns))
            continue;
        sim_checked(o->sim, "P8");
        if (!t->shown)
            sim_violation(o->sim, "P8",
                          "m%d does not show topic %s, whose creation it acknowledged or showed "
                          "before",
                          node, t->name);
    }
}

void oracle_topic_unknown(struct oracle *o, int node, uint64_t asked_ns, int topic,
                          int32_t partition)
{
    const struct topic *t = topic_at(o, topic);

    if (t->state == TOPIC_THERE && must_show(o, &t->there, node, asked_ns) &&
        partition < partitions_at(o, t, node, asked_ns))
        sim_violation(o->sim, "P8",
                      "m%d does not know %s-%d, whose creation it acknowledged or showed before",
                      node, t->name, partition);
}
