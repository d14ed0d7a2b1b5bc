#include "broker/cluster/adopt.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/config/config.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"
#include "protocol/records/record_batch.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_log_loss.h"
#include "raft-meta/fsm/fsm_tier_topic.h"
#include "storage/format/share_topic_id.h"

#define METADATA_FOLDER  "__cluster_metadata-0"
#define OFFSETS_FOLDER   "__consumer_offsets-"
#define OFFSETS_MARKER   "fluxmq-adopted"
#define FILE_BYTES_MAX   ((size_t)1 << 30)
#define PATH_BYTES_MAX   4096
#define DECOMPRESSED_MAX ((size_t)256 << 20)

/* ---- which topics ---- */

static int by_topic(const void *x, const void *y)
{
    const struct adopted_log *a = x, *b = y;
    int c = strcmp(a->id.topic, b->id.topic);

    return c != 0 ? c : (a->id.partition > b->id.partition) - (a->id.partition < b->id.partition);
}

static struct adopted_topic *add_topic(struct adoption *a, const struct log_identity *id)
{
    a->v = xrealloc(a->v, (a->count + 1) * sizeof *a->v);

    struct adopted_topic *t = &a->v[a->count++];

    *t = (struct adopted_topic){.id = id->topic_id};
    (void)snprintf(t->name, sizeof t->name, "%s", id->topic);
    return t;
}

/* Readers and followers take an epoch that goes back for damage. */
static void add_partition(struct adopted_topic *t, int32_t latest_epoch)
{
    t->leader_epochs =
        xrealloc(t->leader_epochs, ((size_t)t->partition_count + 1) * sizeof *t->leader_epochs);
    t->leader_epochs[t->partition_count++] = MIN(latest_epoch, INT32_MAX - 1) + 1;
}

static enum err gather_topics(struct adopted_log *logs, size_t count, bool fills_gaps,
                              struct adoption *out, struct errmsg *why)
{
    struct adopted_topic *t = NULL;

    *out = (struct adoption){.v = NULL};
    if (count > 0)
        qsort(logs, count, sizeof *logs, by_topic);
    for (size_t i = 0; i < count; i++) {
        const struct log_identity *id = &logs[i].id;

        if (t == NULL || strcmp(t->name, id->topic) != 0)
            t = add_topic(out, id);
        if (!uuid_eq(&t->id, &id->topic_id)) {
            errmsg_set(why,
                       "cannot adopt topic %s: the topic id in partition.metadata of partition %d "
                       "differs from that of partition 0",
                       t->name, id->partition);
            goto fail;
        }
        while (fills_gaps && t->partition_count < MIN(id->partition, COMMAND_PARTITIONS_MAX))
            add_partition(t, -1);
        if (id->partition != t->partition_count) {
            errmsg_set(why,
                       "cannot adopt topic %s: found partition %d, expected partition %d; adoption "
                       "needs every partition, so use the data of a single-broker cluster and list "
                       "all of its directories in log.dirs",
                       t->name, id->partition, t->partition_count);
            goto fail;
        }
        add_partition(t, logs[i].latest_epoch);
        t->is_trimmed = t->is_trimmed || logs[i].start_offset > 0;
    }
    out->empty = out->count == 0;
    return ERR_NONE;

fail:
    adoption_deinit(out);
    return ERR_CONFIG;
}

enum err adoption_from(struct adopted_log *logs, size_t count, struct adoption *out,
                       struct errmsg *why)
{
    return gather_topics(logs, count, false, out, why);
}

struct adopted_logs {
    struct adopted_log *v;
    size_t count, capacity;
};

static void take_log(void *ctx, struct log *l)
{
    struct adopted_logs *all = ctx;

    /* Its state epochs are Raft indexes of the lost metadata, and would be used again. It
     * becomes a stray, from which share_import.h takes the start offsets. */
    if (share_topic_id_matches(&log_identity(l)->topic_id))
        return;
    if (all->count == all->capacity) {
        all->capacity = all->capacity == 0 ? 64 : all->capacity * 2;
        all->v = xrealloc(all->v, all->capacity * sizeof *all->v);
    }
    all->v[all->count++] =
        (struct adopted_log){*log_identity(l), log_latest_epoch(l), log_start_offset(l)};
}

enum err adoption_collect(struct log_manager *m, bool fills_gaps, struct adoption *out,
                          struct errmsg *why)
{
    struct adopted_logs all = {.v = NULL};

    log_manager_each(m, take_log, &all);

    enum err e = gather_topics(all.v, all.count, fills_gaps, out, why);

    free(all.v);
    return e;
}

static void drop_configs(struct adopted_topic *t)
{
    for (size_t i = 0; i < t->config_count; i++) {
        free(t->configs[i].key);
        free(t->configs[i].value);
    }
    free(t->configs);
    t->configs = NULL;
    t->config_count = 0;
}

void adoption_deinit(struct adoption *a)
{
    for (size_t i = 0; i < a->offset_count; i++)
        free(a->offsets[i]);
    free(a->offsets);
    for (size_t i = 0; i < a->count; i++) {
        drop_configs(&a->v[i]);
        free(a->v[i].leader_epochs);
    }
    free(a->v);
    *a = (struct adoption){.v = NULL};
}

/* ---- Kafka's internal logs ---- */

static struct str take_text(struct byte_reader *c, int64_t n)
{
    const uint8_t *p = n >= 0 && n <= INT16_MAX ? take_span(c, (size_t)n) : NULL;

    c->failed = p == NULL;
    return p != NULL ? (struct str){(const char *)p, (int32_t)n} : STR_NULL;
}

/* A compact string; the null one when it is null, or when there is none. */
static struct str take_string(struct byte_reader *c)
{
    uint32_t n = take_uvarint32(c);

    return c->failed || n == 0 ? STR_NULL : take_text(c, (int64_t)n - 1);
}

struct log_reader {
    struct env *env;
    void (*on_record)(void *ctx, const struct record_batch *b, const struct record *r);
    void *ctx;
};

static enum err read_batches(const struct log_reader *l, const char *path, struct errmsg *why)
{
    struct record_batch_iterator batches;
    struct record_iterator records;
    struct record_batch b;
    struct record r;
    uint8_t *p;
    size_t size;
    enum err e = file_slurp(l->env, path, FILE_BYTES_MAX, &p, &size, why);

    if (e != ERR_NONE)
        return e;
    batches = (struct record_batch_iterator){p, size};
    while ((e = record_batch_next(&batches, &b)) == ERR_NONE) {
        if (!record_batch_crc_ok(&b)) {
            errmsg_set(why, "%s: a batch at offset %lld has a wrong CRC", path,
                       (long long)b.base_offset);
            e = ERR_CORRUPT;
            break;
        }
        if (record_iterator_init(&records, &b, RECORDS_WHOLE, NULL, DECOMPRESSED_MAX) != ERR_NONE)
            continue;
        while (record_iterator_next(&records, &r) == ERR_NONE)
            l->on_record(l->ctx, &b, &r);
        record_iterator_deinit(&records);
    }
    free(p);
    /* What ends it otherwise is the end, or room that was made for more. */
    return e == ERR_CORRUPT ? e : ERR_NONE;
}

struct log_files {
    char snapshot[256]; /* the youngest; the metadata log alone has any */
    char **logs;
    size_t log_count;
};

static void list_file(void *ctx, const struct dir_entry *e)
{
    struct log_files *f = ctx;
    size_t n = strlen(e->name);

    if (e->is_dir)
        return;
    if (n > 11 && n < sizeof f->snapshot && strcmp(e->name + n - 11, ".checkpoint") == 0) {
        (void)snprintf(f->snapshot, sizeof f->snapshot, "%s", e->name); /* names ascend */
    } else if (n == 24 && strcmp(e->name + 20, ".log") == 0) {
        f->logs = xrealloc(f->logs, (f->log_count + 1) * sizeof *f->logs);
        f->logs[f->log_count++] = xstrdup(e->name);
    }
}

/* What lies in the log below the snapshot's end is in it too, and reading it again in order comes
 * to the same end. */
static enum err read_folder(const struct log_reader *l, const char *folder, struct errmsg *why)
{
    struct log_files f = {.snapshot = ""};
    char path[PATH_BYTES_MAX + sizeof f.snapshot + 1];
    enum err e = dir_list(l->env, folder, list_file, &f, why);

    if (e == ERR_NONE && f.log_count == 0 && f.snapshot[0] == '\0')
        e = ERR_NOT_FOUND;
    if (e == ERR_NONE && f.snapshot[0] != '\0') {
        (void)snprintf(path, sizeof path, "%s/%s", folder, f.snapshot);
        e = read_batches(l, path, why);
    }
    for (size_t i = 0; i < f.log_count; i++) {
        (void)snprintf(path, sizeof path, "%s/%.24s", folder, f.logs[i]);
        if (e == ERR_NONE)
            e = read_batches(l, path, why);
        free(f.logs[i]);
    }
    free(f.logs);
    return e;
}

/* ---- their settings, from Kafka's metadata log ----
 *
 * A record's value: uvarint frame version (1), uvarint kind, uvarint version, and the message, of
 * which two kinds matter: TopicRecord (2): name, topic id; ConfigRecord (4): int8 resource type,
 * name, key, nullable value; the strings are compact. */

enum { FRAME_VERSION = 1, KIND_CONFIG = 4, KIND_TOPIC = 2 };

static char *copy(struct str s)
{
    char *p = xmalloc((size_t)s.len + 1);

    memcpy(p, s.ptr, (size_t)s.len);
    p[s.len] = '\0';
    return p;
}

static void set_config(struct adopted_topic *t, struct str key, struct str value)
{
    size_t i = 0;

    while (i < t->config_count && !str_eq_lit(key, t->configs[i].key))
        i++;
    if (i < t->config_count) {
        free(t->configs[i].value);
        t->configs[i].value = NULL;
        if (!str_is_null(value)) {
            t->configs[i].value = copy(value);
            return;
        }
        free(t->configs[i].key);
        t->configs[i] = t->configs[--t->config_count];
    } else if (!str_is_null(value)) {
        t->configs = xrealloc(t->configs, (t->config_count + 1) * sizeof *t->configs);
        t->configs[t->config_count++] = (struct adopted_config){copy(key), copy(value)};
    }
}

static struct adopted_topic *find_topic(const struct adoption *a, struct str name)
{
    for (size_t low = 0, high = a->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        int c = str_cmp(str_from(a->v[middle].name), name);

        if (c == 0)
            return &a->v[middle];
        if (c < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

/* Settings of a topic of the same name that went before belong to it alone: they are forgotten
 * when the topic that is here begins. Kafka writes a topic's record before its settings'. */
static void on_topic(struct adoption *a, struct byte_reader *c)
{
    struct str name = take_string(c);
    struct adopted_topic *t = c->failed || str_is_null(name) ? NULL : find_topic(a, name);

    if (t != NULL && bytes_left(c) >= sizeof t->id.b)
        drop_configs(t);
}

static void on_config(struct adoption *a, struct byte_reader *c)
{
    const uint8_t *type = take_span(c, 1);
    struct str name = take_string(c), key = take_string(c), value = take_string(c);
    struct adopted_topic *t =
        c->failed || *type != CONFIG_TOPIC || str_is_null(name) || str_is_null(key)
            ? NULL
            : find_topic(a, name);

    /* Kafka's objects cannot be read, so a topic that Kafka has tiered keeps only its local log. */
    if (t != NULL)
        set_config(t, key, tier_config_enables(key, value) ? STR_NULL : value);
}

static void on_metadata(void *ctx, const struct record_batch *b, const struct record *r)
{
    struct adoption *a = ctx;
    struct byte_reader c = reader_of(r->value);
    uint32_t frame = take_uvarint32(&c), kind = take_uvarint32(&c);

    (void)take_uvarint32(&c);
    if (c.failed || frame != FRAME_VERSION || record_batch_is_control(b))
        return;
    if (kind == KIND_TOPIC)
        on_topic(a, &c);
    else if (kind == KIND_CONFIG)
        on_config(a, &c);
}

enum err adoption_read_configs(struct adoption *a, struct env *env, const char *const *dirs,
                               int dir_count, struct errmsg *why)
{
    struct log_reader l = {env, on_metadata, a};
    char folder[PATH_BYTES_MAX];
    enum err e = ERR_NOT_FOUND;

    for (int i = 0; i < dir_count && e == ERR_NOT_FOUND; i++) {
        (void)snprintf(folder, sizeof folder, "%s/" METADATA_FOLDER, dirs[i]);
        e = read_folder(&l, folder, why);
    }
    if (e == ERR_NOT_FOUND)
        errmsg_set(why, "no log directory holds " METADATA_FOLDER
                        ": the adopted topics get the default settings");
    return e;
}

/* ---- what consumer groups have committed, from __consumer_offsets ----
 *
 * A record's key: int16 kind, of which 0 and 1 matter (the others are of the groups themselves);
 * group and topic, strings behind an int16 length; int32 partition. Its value: int16 version; int64
 * offset; from version 3 on int32 leader epoch; metadata, such a string, a compact one from version
 * 4 on; int64 time of the commit; in version 1 int64 end of its life.
 *
 * The last value of a key counts, and null removes it. What belongs to a transaction counts from
 * its commit on, in the place of its record. */

enum { KIND_OFFSET_MAX = 1, OFFSET_VERSION_MAX = 4, MARKER_COMMIT = 1 };

struct adopted_offset {
    struct text_node by_key;
    struct list_node pending;
    int64_t at, producer_id;
    struct bytes value;
    uint8_t data[]; /* key and value */
};

struct offset_reader {
    struct hmap by_key;
    struct list pending; /* of open transactions */
};

static struct adopted_offset *offset_new(const struct record_batch *b, const struct record *r)
{
    size_t key_size = (size_t)r->key.len, value_size = (size_t)MAX(r->value.len, 0);
    struct adopted_offset *o = xmalloc(sizeof *o + key_size + value_size);

    *o = (struct adopted_offset){.at = r->offset, .producer_id = b->producer_id};
    memcpy(o->data, r->key.ptr, key_size);
    if (value_size > 0)
        memcpy(o->data + key_size, r->value.ptr, value_size);
    o->by_key.text = (struct str){(const char *)o->data, r->key.len};
    o->value = (struct bytes){o->data + key_size, r->value.len};
    return o;
}

static void put_offset(struct offset_reader *s, struct adopted_offset *o)
{
    struct text_node *n = hmap_find_text(&s->by_key, o->by_key.text);
    struct adopted_offset *old = n != NULL ? CONTAINER_OF(n, struct adopted_offset, by_key) : NULL;

    if (old != NULL && old->at > o->at) { /* newer than the transaction's */
        free(o);
        return;
    }
    if (old != NULL)
        hmap_remove(&s->by_key, &n->node);
    free(old);
    if (o->value.len >= 0)
        hmap_insert_text(&s->by_key, &o->by_key, o->by_key.text);
    else
        free(o);
}

static void end_transaction(struct offset_reader *s, int64_t producer_id, bool committed)
{
    list_for_each_safe (n, &s->pending) {
        struct adopted_offset *o = list_entry(n, struct adopted_offset, pending);

        if (o->producer_id != producer_id)
            continue;
        list_remove(n);
        if (committed)
            put_offset(s, o);
        else
            free(o);
    }
}

static void on_offset(void *ctx, const struct record_batch *b, const struct record *r)
{
    struct offset_reader *s = ctx;

    if (record_batch_is_control(b)) { /* its key: int16 version, int16 type */
        if (r->key.len >= 4)
            end_transaction(s, b->producer_id, load_be16(r->key.ptr + 2) == MARKER_COMMIT);
        return;
    }
    if (r->key.len < 2 || load_be16(r->key.ptr) > KIND_OFFSET_MAX)
        return;
    if (record_batch_is_transactional(b))
        list_push_back(&s->pending, &offset_new(b, r)->pending);
    else
        put_offset(s, offset_new(b, r));
}

static int by_key(const void *x, const void *y)
{
    const struct adopted_offset *const *a = x, *const *b = y;

    return str_cmp((*a)->by_key.text, (*b)->by_key.text);
}

/* Moves what counts to `a`. */
static void take_offsets(struct adoption *a, struct offset_reader *s)
{
    struct list_node *open;

    while ((open = list_pop_front(&s->pending)) != NULL) /* never committed */
        free(list_entry(open, struct adopted_offset, pending));
    a->offsets = xrealloc(a->offsets, (a->offset_count + s->by_key.count + 1) * sizeof(void *));
    for (struct hmap_node *n = hmap_begin(&s->by_key); n != NULL; n = hmap_after(&s->by_key, n)) {
        hmap_remove(&s->by_key, n);
        a->offsets[a->offset_count++] = CONTAINER_OF(n, struct adopted_offset, by_key.node);
    }
}

struct offset_folders {
    struct adoption *adoption;
    struct log_reader reader;
    const char *dir;
    struct errmsg *why;
    enum err failed;
};

/* All of a group is in one folder. */
static void read_offset_folder(void *ctx, const struct dir_entry *e)
{
    struct offset_folders *f = ctx;
    char folder[PATH_BYTES_MAX];

    if (!e->is_dir || strncmp(e->name, OFFSETS_FOLDER, strlen(OFFSETS_FOLDER)) != 0 ||
        f->failed != ERR_NONE)
        return;
    (void)snprintf(folder, sizeof folder, "%s/%s", f->dir, e->name);
    f->failed = read_folder(&f->reader, folder, f->why);
    if (f->failed == ERR_NOT_FOUND)
        f->failed = ERR_NONE;
    take_offsets(f->adoption, f->reader.ctx);
}

static bool was_adopted(struct env *env, const char *dir)
{
    char path[PATH_BYTES_MAX];
    struct errmsg ignored;
    struct file *f;

    (void)snprintf(path, sizeof path, "%s/" OFFSETS_MARKER, dir);
    if (file_open(env, path, FILE_READ_ONLY, &f, &ignored) != ERR_NONE)
        return false;
    file_unref(f);
    return true;
}

bool adoption_has_ended(struct env *env, const char *const *dirs, int dir_count)
{
    for (int i = 0; i < dir_count; i++)
        if (was_adopted(env, dirs[i]))
            return true;
    return false;
}

enum err adoption_read_offsets(struct adoption *a, struct env *env, const char *const *dirs,
                               int dir_count, struct errmsg *why)
{
    struct offset_reader s;
    struct offset_folders f = {
        .adoption = a, .reader = {env, on_offset, &s}, .why = why, .failed = ERR_NONE};
    enum err e = ERR_NONE;

    hmap_init(&s.by_key, env_random_u64(env));
    list_init(&s.pending);
    for (int i = 0; i < dir_count && e == ERR_NONE; i++) {
        f.dir = dirs[i];
        if (!was_adopted(env, f.dir))
            e = dir_list(env, f.dir, read_offset_folder, &f, why);
        if (e == ERR_NONE)
            e = f.failed;
    }
    hmap_deinit(&s.by_key);
    if (a->offset_count > 0)
        qsort(a->offsets, a->offset_count, sizeof *a->offsets, by_key);
    a->offsets_read_ms = env_unix_ms(env);
    return e;
}

enum err adoption_end_offsets(struct env *env, const char *const *dirs, int dir_count,
                              struct errmsg *why)
{
    char path[PATH_BYTES_MAX];
    enum err e = ERR_NONE;

    for (int i = 0; i < dir_count && e == ERR_NONE; i++) {
        (void)snprintf(path, sizeof path, "%s/" OFFSETS_MARKER, dirs[i]);
        if (!was_adopted(env, dirs[i]))
            e = file_replace(env, path, "version=1\n", strlen("version=1\n"), why);
    }
    return e;
}

/* ---- telling the cluster ---- */

static MetaCreateTopics__Topic *topic_message(const struct adopted_topic *t, int32_t node)
{
    MetaCreateTopics__Topic *m = xmalloc(sizeof *m);

    meta_create_topics__topic__init(m);
    proto_set_str(&m->name, str_from(t->name));
    proto_set_bytes(&m->topic_id, t->id.b, sizeof t->id.b);
    m->num_partitions = m->replication_factor = -1; /* the assignment says it */
    m->manual = xcalloc((size_t)t->partition_count, sizeof(void *));
    m->n_manual = (size_t)t->partition_count;
    for (int32_t i = 0; i < t->partition_count; i++) {
        MetaCreateTopics__Topic__ManualAssignment *manual = xmalloc(sizeof *manual);

        meta_create_topics__topic__manual_assignment__init(manual);
        manual->partition = i;
        manual->n_replicas = 1;
        manual->replicas = xmalloc(sizeof *manual->replicas);
        manual->replicas[0] = node;
        manual->leader_epoch = t->leader_epochs[i];
        m->manual[i] = manual;
    }
    m->configs = xcalloc(t->config_count + 1, sizeof(void *));
    m->n_configs = t->config_count;
    for (size_t i = 0; i < t->config_count; i++) {
        m->configs[i] = xmalloc(sizeof **m->configs);
        meta_config_entry__init(m->configs[i]);
        proto_set_str(&m->configs[i]->key, str_from(t->configs[i].key));
        proto_set_str(&m->configs[i]->value,
                      config_canonical(CONFIG_TOPIC, str_from(t->configs[i].key),
                                       str_from(t->configs[i].value)));
    }
    return m;
}

enum err adopt_topics(const struct adoption *a, const struct image *image, int32_t node, size_t *at,
                      MetaCommand **out, struct errmsg *why)
{
    MetaCreateTopics *body = NULL;
    int64_t partitions = 0;

    *out = NULL;
    for (; *at < a->count && partitions < ADOPT_PARTITIONS_PER_COMMAND; (*at)++) {
        const struct adopted_topic *t = &a->v[*at];
        const struct topic_image *known = image_topic(image, str_from(t->name));

        if (known != NULL && uuid_eq(&known->id, &t->id))
            continue; /* adopted before */
        if (known != NULL) {
            errmsg_set(why,
                       "cannot adopt topic %s: the cluster has another topic of that name, with a "
                       "different topic id",
                       t->name);
            if (body != NULL)
                meta_create_topics__free_unpacked(body, NULL);
            return ERR_EXISTS;
        }
        if (body == NULL) {
            body = xmalloc(sizeof *body);
            meta_create_topics__init(body);
            body->topics = xcalloc(a->count, sizeof(void *));
        }
        body->topics[body->n_topics] = topic_message(t, node);
        body->topics[body->n_topics++]->may_lack_end =
            a->may_lack_end && log_loss_is_cautious(image);
        partitions += t->partition_count;
    }
    if (body == NULL)
        return ERR_NONE;
    *out = xmalloc(sizeof **out);
    meta_command__init(*out);
    (*out)->body_case = META_COMMAND__BODY_CREATE_TOPICS;
    (*out)->create_topics = body;
    return ERR_NONE;
}

/* False: it cannot be read, its time is over, or its topic is not here. */
static bool read_offset(const struct adoption *a, const struct adopted_offset *o, struct str *group,
                        struct topic_partition *place, struct committed_offset *out)
{
    struct byte_reader k =
        reader_of((struct bytes){(const uint8_t *)o->by_key.text.ptr, o->by_key.text.len});
    struct byte_reader v = reader_of(o->value);
    const struct adopted_topic *t;
    int64_t expire_ms = -1;

    (void)take_int16(&k);
    *group = take_text(&k, take_int16(&k));

    struct str topic = take_text(&k, take_int16(&k));

    place->partition = take_int32(&k);

    int16_t version = take_int16(&v);

    out->offset = take_int64(&v);
    out->leader_epoch = version >= 3 ? take_int32(&v) : -1;
    out->metadata = version >= 4 ? take_string(&v) : take_text(&v, take_int16(&v));
    (void)take_int64(&v);
    if (version == 1)
        expire_ms = take_int64(&v);
    t = k.failed || v.failed || version > OFFSET_VERSION_MAX ? NULL : find_topic(a, topic);
    if (t == NULL || place->partition < 0 || place->partition >= t->partition_count ||
        out->offset < 0 || (expire_ms >= 0 && expire_ms <= a->offsets_read_ms))
        return false;
    place->topic = t->id;
    return true;
}

static MetaGroupBatch__Item *offset_message(struct str group, const struct topic_partition *place,
                                            const struct committed_offset *o)
{
    MetaGroupBatch__Item *item = xmalloc(sizeof *item);
    MetaCommitOffsets *c = xmalloc(sizeof *c);
    MetaCommitOffsets__Topic *t = xmalloc(sizeof *t);

    meta_group_batch__item__init(item);
    item->body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT;
    item->commit = c;
    meta_commit_offsets__init(c);
    proto_set_str(&c->group, group);
    c->adopted = true;
    c->retention_ms = -1;
    c->topics = xmalloc(sizeof *c->topics);
    c->topics[c->n_topics++] = t;
    meta_commit_offsets__topic__init(t);
    proto_set_bytes(&t->topic_id, place->topic.b, sizeof place->topic.b);
    t->n_partitions = t->n_offsets = t->n_leader_epochs = t->n_metadata = 1;
    t->partitions = xmalloc(sizeof *t->partitions);
    t->partitions[0] = place->partition;
    t->offsets = xmalloc(sizeof *t->offsets);
    t->offsets[0] = o->offset;
    t->leader_epochs = xmalloc(sizeof *t->leader_epochs);
    t->leader_epochs[0] = o->leader_epoch;
    t->metadata = xcalloc(1, sizeof *t->metadata);
    proto_set_bytes(&t->metadata[0], o->metadata.ptr, (size_t)MAX(o->metadata.len, 0));
    return item;
}

MetaCommand *adopt_offsets(const struct adoption *a, size_t *at, size_t *count)
{
    MetaGroupBatch *body = xmalloc(sizeof *body);
    MetaCommand *command = xmalloc(sizeof *command);
    size_t bytes = 0;

    meta_group_batch__init(body);
    body->items = xcalloc(ADOPT_OFFSETS_PER_COMMAND, sizeof(void *));
    for (; *at < a->offset_count && body->n_items < ADOPT_OFFSETS_PER_COMMAND &&
           bytes < ADOPT_OFFSET_BYTES_PER_COMMAND;
         (*at)++) {
        const struct adopted_offset *o = a->offsets[*at];
        struct committed_offset value;
        struct topic_partition place;
        struct str group;

        if (!read_offset(a, o, &group, &place, &value))
            continue;
        bytes += (size_t)o->by_key.text.len + (size_t)o->value.len;
        body->items[body->n_items++] = offset_message(group, &place, &value);
    }
    *count += body->n_items;
    meta_command__init(command);
    command->body_case = META_COMMAND__BODY_GROUP_BATCH;
    command->group_batch = body;
    if (body->n_items > 0)
        return command;
    meta_command__free_unpacked(command, NULL);
    return NULL;
}
