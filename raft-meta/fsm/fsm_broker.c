/* raft-meta/fsm/fsm_broker.c -- registrations, fencing, leaving.
 *
 * A registration makes a new incarnation, fenced until its node says that it serves. What the old
 * incarnation led or kept in sync is given up in the same apply, so that nobody acts on a promise
 * of a process that is gone [H5, H21b].
 */
#include "raft-meta/fsm/fsm_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_tier_topic.h"
#include "raft-meta/fsm/recovery.h"

#define DIRECTORIES_MAX 256
#define ENDPOINTS_MAX   64
#define FEATURES_MAX    64
#define NAME_MAX_BYTES  1024
/* What is beyond that is damage, and there are enough behind it. */
#define LEADER_EPOCH_RAISED_MAX (1 << 30)

static bool replicates(const struct partition_image *p, int32_t node)
{
    for (int16_t r = 0; r < p->replica_count; r++) {
        if (p->replicas[r] == node)
            return true;
    }
    return false;
}

/* Calls `visit` for every partition that has a replica on the node, by topic name and index. A
 * visit changes its own partition alone: `t` shows the others as they are, and if it is not changed
 * in place it stays with the image before the step. */
static void for_each_replica_of(struct fsm_step *s, int32_t node,
                                void (*visit)(struct fsm_step *s, const struct topic_image *t,
                                              int32_t partition, void *ctx),
                                void *ctx)
{
    for (const struct topic_image *t = image_topic_next(s->after, STR_NULL); t != NULL;
         t = image_topic_next(s->after, t->name)) {
        for (int32_t i = 0; i < t->partition_count; i++) {
            if (replicates(topic_partition(t, i), node))
                visit(s, t, i, ctx);
        }
    }
}

static void visit_apply(struct fsm_step *s, const struct topic_image *t, int32_t partition,
                        void *ctx)
{
    (void)partition_apply(s, t, partition, ctx);
}

static void put_broker(struct fsm_step *s, const struct broker_image *b)
{
    image_put_broker(s->after, b);
    s->brokers_changed = true;
    settle_coordinators(s);
}

/* Fenced, unfenced or shutting down from now on. */
static void put_broker_state(struct fsm_step *s, struct broker_image *b)
{
    b->state_ms = image_time_ms(s->after);
    put_broker(s, b);
}

/* ---- registration ---- */

/* What is left of what the incarnation before had acknowledged [H2]. */
enum tail { TAIL_LOST, TAIL_SYNCED, TAIL_KEPT };

struct registration {
    const MetaRegisterBroker *c;
    struct uuid *directories;
    uint8_t *tails; /* enum tail, of each directory */
    int32_t directory_count;
    bool directory_is_gone;            /* one that the incarnation before had */
    const struct broker_image *broker; /* as it is registered now */
};

static bool among(const struct uuid *list, int32_t count, const struct uuid *id)
{
    for (int32_t i = 0; i < count; i++) {
        if (uuid_eq(&list[i], id))
            return true;
    }
    return false;
}

static bool names(const ProtobufCBinaryData *ids, size_t count, const struct uuid *id)
{
    struct uuid other;

    for (size_t i = 0; i < count; i++) {
        if (proto_uuid(&ids[i], &other) && uuid_eq(&other, id))
            return true;
    }
    return false;
}

static enum tail tail_since(const MetaDirectoryLife *l, const struct uuid *incarnation)
{
    if (names(l->whole, l->n_whole, incarnation))
        return TAIL_KEPT;
    return names(l->synced, l->n_synced, incarnation) ? TAIL_SYNCED : TAIL_LOST;
}

/* The directory vouches for lives; which of them counts, only the cluster knows: the one that was
 * registered last, or that last had the directory (LD3). One that no life is told of has lost
 * everything. */
static enum tail tail_of(const MetaRegisterBroker *c, const struct uuid *directory,
                         const struct broker_image *old)
{
    const struct late_directory *late = old != NULL ? broker_late_directory(old, directory) : NULL;

    for (size_t i = 0; old != NULL && i < c->n_lives; i++)
        if (names(&c->lives[i]->directory, 1, directory))
            return tail_since(c->lives[i], late != NULL ? &late->incarnation : &old->incarnation);
    return TAIL_LOST;
}

/* Lists the directories that the broker had or awaited, and does not name now. */
static int32_t find_absent(const struct registration *r, const struct broker_image *old,
                           struct late_directory out[LATE_DIRECTORIES_MAX])
{
    int32_t count = 0;

    for (int32_t i = 0; old != NULL && i < old->late_count + old->directory_count; i++) {
        struct late_directory d =
            i < old->late_count
                ? old->late[i]
                : (struct late_directory){old->directories[i - old->late_count], old->incarnation};

        if (count < LATE_DIRECTORIES_MAX && !among(r->directories, r->directory_count, &d.id))
            out[count++] = d;
    }
    return count;
}

static bool has_kept(const struct partition_image *p, enum tail tail)
{
    return tail == TAIL_KEPT || (tail == TAIL_SYNCED && p->durable);
}

/* Returns the topic as it is afterwards. */
static const struct topic_image *set_directory(struct fsm_step *s, const struct topic_image *t,
                                               int32_t partition, int32_t node,
                                               struct uuid directory)
{
    struct partition_image n = *topic_partition(t, partition);
    struct uuid directories[REPLICAS_MAX], id = t->id;

    for (int16_t k = 0; k < n.replica_count; k++)
        directories[k] = n.replicas[k] == node ? directory : n.directories[k];
    n.directories = directories;
    partition_store(s, &id, partition, &n);
    return image_topic_by_id(s->after, &id);
}

static bool is_unknown(const struct uuid *directory)
{
    return uuid_is_zero(directory) || late_directory_is_unplaced(directory);
}

/* Where a replica's directory is not known: the worst of all, those that are gone included. */
static enum tail replica_tail(const struct registration *r, const struct uuid *directory)
{
    enum tail worst = r->directory_is_gone ? TAIL_LOST : TAIL_KEPT;

    for (int32_t i = 0; i < r->directory_count; i++) {
        if (uuid_eq(&r->directories[i], directory))
            return (enum tail)r->tails[i];
        worst = MIN(worst, (enum tail)r->tails[i]);
    }
    if (broker_late_directory(r->broker, directory) != NULL && !MUTANT(640))
        return TAIL_KEPT; /* LD2: fsm_add_directory() judges it */
    return is_unknown(directory) ? worst : TAIL_LOST;
}

/* The incarnation before is gone. A replica whose page cache may have gone with it, or whose
 * directory is not there any more, leaves ISR and ELR; the others may lead again, and so may those
 * that had synced all that they acknowledged (H2, H3). */
static void visit_supersede(struct fsm_step *s, const struct topic_image *t, int32_t partition,
                            void *ctx)
{
    const struct registration *r = ctx;
    const struct partition_image *p = topic_partition(t, partition);
    struct replica_change change = REPLICA_CHANGE_NONE;
    const struct uuid *directory = replica_directory(p, r->c->node);
    const struct uuid unknown =
        r->c->has_late_directories ? late_directory_unplaced() : (struct uuid){{0}};

    CHECK(directory != NULL);
    if (has_kept(p, replica_tail(r, directory)))
        change.remove = r->c->node;
    else
        change.lost = r->c->node;
    if (is_unknown(directory) && !uuid_eq(directory, &unknown)) { /* LD4 */
        t = set_directory(s, t, partition, r->c->node, unknown);
        p = topic_partition(t, partition);
    }

    struct uuid id = t->id;
    struct partition_image n;
    int32_t offline[REPLICAS_MAX];
    int16_t kept = 0;
    bool was_offline = contains(p->offline, p->offline_count, r->c->node);

    (void)partition_apply(s, t, partition, &change);
    if (!was_offline)
        return;
    /* A new life begins without old verdicts: it reports again what it cannot read. It does so
     * before it is unfenced, and had left ISR and ELR when it was reported. */
    n = *topic_partition(image_topic_by_id(s->after, &id), partition);
    for (int16_t i = 0; i < n.offline_count; i++) {
        if (n.offline[i] != r->c->node)
            offline[kept++] = n.offline[i];
    }
    if (kept == n.offline_count)
        return;
    n.offline = offline;
    n.offline_count = kept;
    partition_store(s, &id, partition, &n);
}

static MetaOutcome *check_directories(const struct fsm_step *s, const MetaRegisterBroker *c,
                                      const struct uuid *directories)
{
    for (size_t i = 0; i < c->n_directories; i++) {
        if (uuid_is_zero(&directories[i]))
            return outcome_new(ERR_INVALID_REGISTRATION, "Reserved directory ID in request");
        if (among(directories, (int32_t)i, &directories[i]))
            return outcome_new(ERR_INVALID_REGISTRATION, "Duplicate directory ID in request");
    }
    for (const struct broker_image *b = image_broker_next(s->after, -1); b != NULL;
         b = image_broker_next(s->after, b->id)) {
        for (size_t i = 0; b->id != c->node && i < c->n_directories; i++) {
            char text[UUID_TEXT_SIZE];

            if (!among(b->directories, b->directory_count, &directories[i]))
                continue;
            uuid_format(&directories[i], text);
            return outcome_new(ERR_INVALID_REGISTRATION,
                               "Broker %d is already registered with directory %s", b->id, text);
        }
    }
    return NULL;
}

static MetaOutcome *check_features(const struct fsm_step *s, const MetaRegisterBroker *c)
{
    const struct feature_image *finalized;
    int32_t count = image_features(s->after, &finalized);

    for (int32_t f = 0; f < count; f++) {
        int32_t min = 0, max = 0;

        for (size_t i = 0; i < c->n_features; i++) {
            if (str_eq(proto_view(c->features[i]->name), finalized[f].name)) {
                min = c->features[i]->min;
                max = c->features[i]->max;
            }
        }
        if (finalized[f].level < min || finalized[f].level > max)
            return outcome_new(ERR_UNSUPPORTED_VERSION,
                               "Unable to register because the broker does not support finalized "
                               "version %d of %.*s. The broker wants a version between %d and %d, "
                               "inclusive.",
                               finalized[f].level, STR_ARG(finalized[f].name), min, max);
    }
    return NULL;
}

static MetaOutcome *check_shape(const struct fsm_step *s, const MetaRegisterBroker *c)
{
    struct str cluster = image_cluster_id(s->after), theirs = proto_view(c->cluster_id);

    if (theirs.len > 0 && !str_eq(theirs, cluster))
        return outcome_new(ERR_INCONSISTENT_CLUSTER_ID,
                           "Expected cluster ID %.*s, but got cluster ID %.*s", STR_ARG(cluster),
                           STR_ARG(theirs));
    if (c->node < 0 || c->n_endpoints > ENDPOINTS_MAX || c->n_features > FEATURES_MAX ||
        c->n_lives > DIRECTORIES_MAX || proto_view(c->rack).len > NAME_MAX_BYTES)
        return outcome_new(ERR_INVALID_REGISTRATION, "The registration exceeds a limit");
    if (c->n_directories == 0)
        return outcome_new(ERR_INVALID_REGISTRATION, "No directories specified in request");
    if (c->n_directories > DIRECTORIES_MAX)
        return outcome_new(ERR_INVALID_REGISTRATION, "Too many directories in request");
    for (size_t i = 0; i < c->n_endpoints; i++) {
        if (c->endpoints[i]->port < 0 || c->endpoints[i]->port > 65535 ||
            proto_view(c->endpoints[i]->host).len > NAME_MAX_BYTES)
            return outcome_new(ERR_INVALID_REGISTRATION, "An endpoint is not valid");
    }
    return NULL;
}

/* Broker ids are not shared: a second directory under the id of a live one is a mistake. */
static MetaOutcome *check_incarnation(const struct fsm_step *s, const MetaRegisterBroker *c,
                                      const struct uuid *incarnation,
                                      const struct uuid *metadata_directory)
{
    const struct broker_image *old = image_broker(s->after, c->node);

    if (old == NULL || uuid_eq(&old->incarnation, incarnation))
        return NULL;
    if (old->epoch == (int64_t)s->index)
        return outcome_new(ERR_DUPLICATE_BROKER_REGISTRATION,
                           "Another incarnation registered at the same moment.");
    if (uuid_eq(&old->metadata_directory, metadata_directory)) /* [H21b] */
        return NULL;
    if (!old->fenced && !c->old_session_over)
        return outcome_new(ERR_DUPLICATE_BROKER_REGISTRATION,
                           "Another broker is registered with that broker id. If the broker was "
                           "recently restarted this should self-resolve once the heartbeat "
                           "manager expires the broker's session.");
    return NULL;
}

/* Invariant: a dedicated controller is in no replica list. This check keeps it when a broker
 * changes its role, and image_may_hold_replicas() keeps it when replicas are assigned. */
static MetaOutcome *check_role(const struct fsm_step *s, const MetaRegisterBroker *c)
{
    int64_t replicas = c->controller_only ? image_replica_count_of(s->after, c->node) : 0;

    if (replicas == 0)
        return NULL;
    return outcome_new(ERR_INVALID_REGISTRATION,
                       "Node %d cannot become a dedicated controller while it has replicas of %lld "
                       "partition(s).",
                       c->node, (long long)replicas);
}

static void store_registration(struct fsm_step *s, const MetaRegisterBroker *c,
                               const struct broker_image *old, bool same_incarnation,
                               struct broker_image *b)
{
    struct endpoint_image endpoints[ENDPOINTS_MAX];
    struct broker_feature features[FEATURES_MAX];
    struct str rack = proto_view(c->rack);

    for (size_t i = 0; i < c->n_endpoints; i++)
        endpoints[i] = (struct endpoint_image){
            .listener = proto_view(c->endpoints[i]->listener),
            .host = proto_view(c->endpoints[i]->host),
            .port = c->endpoints[i]->port,
            .security_protocol = (int16_t)c->endpoints[i]->security_protocol,
        };
    for (size_t i = 0; i < c->n_features; i++)
        features[i] = (struct broker_feature){.name = proto_view(c->features[i]->name),
                                              .min = (int16_t)c->features[i]->min,
                                              .max = (int16_t)c->features[i]->max};
    b->id = c->node;
    b->controller_only = c->controller_only;
    b->is_cordoned = c->is_cordoned;
    b->epoch = same_incarnation ? old->epoch : (int64_t)s->index;
    b->fenced = same_incarnation ? old->fenced : true;
    b->in_controlled_shutdown = same_incarnation && old->in_controlled_shutdown;
    b->state_ms = same_incarnation ? old->state_ms : image_time_ms(s->after);
    b->fence_cause = same_incarnation ? old->fence_cause : STR_NULL;
    b->rack = rack.len > 0 ? rack : STR_NULL;
    b->endpoints = endpoints;
    b->endpoint_count = (int32_t)c->n_endpoints;
    b->features = features;
    b->feature_count = (int32_t)c->n_features;
    put_broker(s, b);
}

static MetaOutcome *register_broker(struct fsm_step *s, const MetaRegisterBroker *c,
                                    struct registration *r)
{
    const struct broker_image *old = image_broker(s->after, c->node);
    struct broker_image b = {0};
    MetaOutcome *o;
    bool same;

    if (!proto_uuid(&c->incarnation, &b.incarnation) ||
        !proto_uuid(&c->metadata_directory, &b.metadata_directory))
        return outcome_new(ERR_INVALID_REGISTRATION, "An id is not 16 bytes long");
    for (size_t i = 0; i < c->n_directories; i++) {
        if (!proto_uuid(&c->directories[i], &r->directories[i]))
            return outcome_new(ERR_INVALID_REGISTRATION, "A directory id is not 16 bytes long");
    }
    if ((o = check_directories(s, c, r->directories)) != NULL ||
        (o = check_features(s, c)) != NULL || (o = check_role(s, c)) != NULL ||
        (o = fsm_tier_check_registration(s, c)) != NULL ||
        (o = check_incarnation(s, c, &b.incarnation, &b.metadata_directory)) != NULL)
        return o;

    same = old != NULL && uuid_eq(&old->incarnation, &b.incarnation);
    for (int32_t i = 0; i < r->directory_count; i++)
        r->tails[i] = (uint8_t)tail_of(c, &r->directories[i], old);

    struct late_directory absent[LATE_DIRECTORIES_MAX];
    int32_t absent_count = find_absent(r, old, absent);

    b.has_late_directories = c->has_late_directories;
    b.late = absent;
    b.late_count = c->has_late_directories ? absent_count : 0;
    r->broker = &b;
    r->directory_is_gone = image_feature(s->after, "fluxmq.version") >= MISSING_DIRECTORY_LEVEL &&
                           absent_count > b.late_count;
    b.directories = r->directories;
    b.directory_count = r->directory_count;
    store_registration(s, c, old, same, &b);
    if (!same) {
        image_drop_lanes(s->after, c->node);
        for_each_replica_of(s, c->node, visit_supersede, r);
    }
    o = outcome_new(ERR_NONE, NULL);
    o->value = image_broker(s->after, c->node)->epoch;
    return o;
}

MetaOutcome *fsm_register_broker(struct fsm_step *s, const MetaRegisterBroker *c)
{
    struct uuid directories[DIRECTORIES_MAX];
    uint8_t tails[DIRECTORIES_MAX];
    struct registration r = {.c = c, .directories = directories, .tails = tails};
    MetaOutcome *o = check_shape(s, c);

    if (o != NULL)
        return o;
    r.directory_count = (int32_t)c->n_directories;
    return register_broker(s, c, &r);
}

/* ---- a late directory ---- */

struct arrival {
    int32_t node;
    struct uuid directory; /* zero if it has failed */
    enum tail tail;
    bool is_last;
    const struct broker_image *gone; /* its late directories will not arrive any more */
};

/* LD3. A replica whose directory is not known gets the worst verdict of all, as at a registration.
 */
static void visit_arrival(struct fsm_step *s, const struct topic_image *t, int32_t partition,
                          void *ctx)
{
    const struct arrival *a = ctx;
    const struct partition_image *p = topic_partition(t, partition);
    const struct uuid *directory = replica_directory(p, a->node);
    struct replica_change change = REPLICA_CHANGE_NONE;
    bool is_unplaced = late_directory_is_unplaced(directory);
    bool is_gone =
        is_unplaced ? a->gone->late_count > 0 : broker_late_directory(a->gone, directory) != NULL;

    if (uuid_is_zero(directory) || !(is_unplaced || is_gone || uuid_eq(directory, &a->directory)))
        return;
    if ((is_gone || !has_kept(p, a->tail)) && !MUTANT(641))
        change.lost = a->node;
    if (is_unplaced && a->is_last)
        t = set_directory(s, t, partition, a->node, (struct uuid){{0}});
    (void)partition_apply(s, t, partition, &change);
}

static bool is_registered_directory(const struct image *i, const struct uuid *id)
{
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        if (broker_has_directory(b, id))
            return true;
    return false;
}

MetaOutcome *fsm_add_directory(struct fsm_step *s, const MetaAddDirectory *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);
    struct late_directory late[LATE_DIRECTORIES_MAX];
    struct uuid directories[DIRECTORIES_MAX];
    struct broker_image b, gone = {.late = late};
    struct arrival a = {.node = c->node, .tail = TAIL_KEPT, .is_last = c->is_last, .gone = &gone};
    int32_t late_count = 0;

    if (o != NULL)
        return o;
    b = *image_broker(s->after, c->node);
    if (c->life != NULL &&
        (!proto_uuid(&c->life->directory, &a.directory) || is_unknown(&a.directory)))
        return outcome_new(ERR_INVALID_REGISTRATION, "A directory id is not valid");
    if (!b.has_late_directories || broker_has_directory(&b, &a.directory))
        return outcome_new(ERR_NONE, NULL); /* a repetition */
    if (b.directory_count >= DIRECTORIES_MAX || is_registered_directory(s->after, &a.directory))
        return outcome_new(ERR_INVALID_REGISTRATION,
                           "Another broker has this directory, or this one has too many");
    memcpy(directories, b.directories, (size_t)b.directory_count * sizeof *directories);
    b.directories = directories;
    if (c->life != NULL) {
        const struct late_directory *known = broker_late_directory(&b, &a.directory);

        a.tail = known != NULL ? tail_since(c->life, &known->incarnation) : TAIL_LOST;
        directories[b.directory_count++] = a.directory;
    }
    for (int32_t i = 0; i < b.late_count; i++)
        if (!uuid_eq(&b.late[i].id, &a.directory))
            late[late_count++] = b.late[i];
    gone.late_count = c->is_last ? late_count : 0;
    b.late = late;
    b.late_count = late_count - gone.late_count;
    b.has_late_directories = !c->is_last;
    put_broker(s, &b);
    for_each_replica_of(s, c->node, visit_arrival, &a);
    return outcome_new(ERR_NONE, NULL);
}

/* ---- fencing and leaving ---- */

/* The log is from another recovery, which had jumped further and may have used still higher epochs
 * (Q37). No leader of a lower epoch could tell this replica where its log diverges. */
static void jump_over_epoch(struct fsm_step *s, const struct uuid *id, int32_t partition,
                            int32_t epoch, const struct partition_image *p)
{
    struct partition_image n = *p;

    n.leader_epoch = recovery_epoch_above(p->leader_epoch, epoch);
    if (p->leader >= 0) {
        partition_store_as_recovering(s, id, partition, n);
        return;
    }
    /* This neither begins nor ends the wait for the first leader. */
    n.recovering_epoch = partition_awaits_recovery(p) ? n.leader_epoch : n.leader_epoch - 1;
    partition_store(s, id, partition, &n);
}

/* Of a partition without a leader; who leads it next does so in a later one. */
static void raise_epoch(struct fsm_step *s, const MetaUnfenceBroker__Epoch *e)
{
    const struct topic_image *t;
    const struct partition_image *p;
    struct partition_image n;
    struct uuid id;

    if (!proto_uuid(&e->topic_id, &id) || (t = image_topic_by_id(s->after, &id)) == NULL ||
        (p = topic_partition(t, e->partition)) == NULL || e->leader_epoch <= p->leader_epoch ||
        e->leader_epoch > LEADER_EPOCH_RAISED_MAX)
        return;
    if (recovery_raises_epochs_of(s->after, p) && !MUTANT(227)) {
        jump_over_epoch(s, &id, e->partition, e->leader_epoch, p);
        return;
    }
    if (p->leader >= 0)
        return;
    n = *p;
    n.leader_epoch = e->leader_epoch;
    partition_store(s, &id, e->partition, &n);
}

/* Q49. A topic whose epochs have never jumped is newer than every recovery, so it needs nothing. */
static void jump_over_lost_epoch(struct fsm_step *s, int32_t epoch)
{
    if (epoch <= 0 || epoch > LEADER_EPOCH_RAISED_MAX || MUTANT(378) || MUTANT(227))
        return;
    for (const struct topic_image *t = image_topic_next(s->after, STR_NULL); t != NULL;
         t = image_topic_next(s->after, t->name)) {
        const struct uuid id = t->id;

        for (int32_t k = 0; k < t->partition_count; k++) {
            const struct partition_image *p = topic_partition(t, k);

            if (p->leader_epoch > epoch || !recovery_raises_epochs_of(s->after, p))
                continue;
            jump_over_epoch(s, &id, k, epoch, p);
            t = image_topic_by_id(s->after, &id);
        }
    }
}

MetaOutcome *fsm_unfence_broker(struct fsm_step *s, const MetaUnfenceBroker *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);
    struct replica_change change = REPLICA_CHANGE_NONE;
    struct broker_image b;

    if (o != NULL)
        return o;
    b = *image_broker(s->after, c->node);
    if (!b.fenced)
        return outcome_new(ERR_NONE, NULL);
    if (b.in_controlled_shutdown)
        return outcome_new(ERR_INVALID_REQUEST, "Broker %d is shutting down", c->node);
    jump_over_lost_epoch(s, c->lost_leader_epoch);
    for (size_t i = 0; i < c->n_epochs; i++)
        raise_epoch(s, c->epochs[i]);
    b.fenced = false;
    b.fence_cause = STR_NULL;
    put_broker_state(s, &b);
    for_each_replica_of(s, c->node, visit_apply, &change);
    return outcome_new(ERR_NONE, NULL);
}

MetaOutcome *fsm_fence_broker(struct fsm_step *s, const MetaFenceBroker *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);
    struct str cause = proto_view(c->cause);
    struct broker_image b;

    if (o != NULL)
        return o;
    b = *image_broker(s->after, c->node);
    if (b.fenced)
        return outcome_new(ERR_NONE, NULL);
    cause.len = MIN(cause.len, NAME_MAX_BYTES);
    b.fenced = true;
    b.fence_cause = cause.len > 0 ? cause : STR_NULL;
    put_broker_state(s, &b);
    s->fenced = xrealloc(s->fenced, ((size_t)s->fenced_count + 1) * sizeof *s->fenced);
    s->fenced[s->fenced_count++] = c->node;
    if (image_feature(s->after, "fluxmq.version") < JOINT_FENCES_LEVEL)
        partitions_drop_fenced(s);
    return outcome_new(ERR_NONE, NULL);
}

MetaOutcome *fsm_controlled_shutdown(struct fsm_step *s, const MetaControlledShutdown *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);
    struct replica_change change = REPLICA_CHANGE_NONE;
    struct broker_image b;

    if (o != NULL)
        return o;
    b = *image_broker(s->after, c->node);
    if (b.in_controlled_shutdown)
        return outcome_new(ERR_NONE, NULL);
    b.in_controlled_shutdown = true;
    put_broker_state(s, &b);
    change.remove = c->node; /* leaders move, and no acks=all waits for it any more [H30] */
    for_each_replica_of(s, c->node, visit_apply, &change);
    return outcome_new(ERR_NONE, NULL);
}

struct membership {
    int32_t node;
    int64_t count;
};

static void visit_membership(struct fsm_step *s, const struct topic_image *t, int32_t partition,
                             void *ctx)
{
    const struct partition_image *p = topic_partition(t, partition);
    struct membership *m = ctx;

    (void)s;
    for (int16_t i = 0; i < p->isr_count; i++)
        m->count += p->isr[i] == m->node;
    for (int16_t i = 0; i < p->elr_count; i++)
        m->count += p->elr[i] == m->node;
}

/* A later node with this id must not inherit the cordon of a drain. */
static void drop_cordon(struct fsm_step *s, int32_t node)
{
    char name[16];

    (void)snprintf(name, sizeof name, "%d", node);
    if (image_feature(s->after, "fluxmq.version") >= DIRECTORY_MOVES_LEVEL &&
        image_remove_config(s->after, CONFIG_BROKER, str_from(name), STR_LIT("cordoned.log.dirs")))
        step_config_changed(s, CONFIG_BROKER, str_from(name));
}

MetaOutcome *fsm_unregister_broker(struct fsm_step *s, const MetaUnregisterBroker *c)
{
    const struct broker_image *b = image_broker(s->after, c->node);
    struct membership m = {.node = c->node};

    if (b == NULL)
        return outcome_new(ERR_BROKER_ID_NOT_REGISTERED, "Broker ID %d is not currently registered",
                           c->node);
    if (c->is_voter)
        return outcome_new(ERR_INVALID_REQUEST,
                           "Broker %d is a voter of the metadata quorum; remove it there first.",
                           c->node);
    for_each_replica_of(s, c->node, visit_membership, &m);
    if (m.count > 0) /* [H42] */
        return outcome_new(ERR_INVALID_REQUEST,
                           "Broker %d is still in the ISR or ELR of %lld partition(s); reassign "
                           "them first.",
                           c->node, (long long)m.count);
    image_remove_broker(s->after, c->node);
    drop_cordon(s, c->node);
    if (maintenance_drop_unregistered(s->after))
        step_config_changed(s, CONFIG_BROKER, STR_EMPTY);
    image_drop_lanes(s->after, c->node);
    s->brokers_changed = true;
    settle_coordinators(s);
    return outcome_new(ERR_NONE, NULL);
}
