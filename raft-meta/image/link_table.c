#include "raft-meta/image/link_table.h"

#include <stdlib.h>
#include <string.h>

#define UUID_BYTES          ((int32_t)sizeof(struct uuid))
#define PARTITION_KEY_BYTES (UUID_BYTES + 4)
/* What an entry takes in a snapshot at most, without its texts. */
#define LINK_BYTES      128
#define MIRROR_BYTES    192
#define PARTITION_BYTES 80
#define FINDINGS_BYTES  36 /* more for a partition that has the fields of Y19 */

struct link_item {
    struct pmap_item item;
    struct link_image link;
    int64_t bytes;
    char texts[];
};

struct mirror_item {
    struct pmap_item item;
    struct mirror_image mirror;
    int64_t bytes;
    char texts[];
};

struct partition_item {
    struct pmap_item item;
    struct mirror_partition partition;
    uint8_t key[PARTITION_KEY_BYTES];
};

static void free_item(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type item_type = {.free = free_item};

const char *mirror_state_name(enum mirror_state state)
{
    static const char *const names[] = {"mirroring", "paused",  "stopped",  "draining",
                                        "sealing",   "sealing", "promoted", "reversing"};

    CHECK((size_t)state < ARRAY_COUNT(names));
    return names[state];
}

/* Reasons are stored, so these words of the rounds and the fetchers must stay as they are. */
bool mirror_reason_is_deletion(struct str reason)
{
    static const char *const signs[] = {"topic was deleted at the source",
                                        "topic was deleted and created again at the source",
                                        "topic no longer exists at the source"};

    for (size_t k = 0; k < ARRAY_COUNT(signs) && reason.len > 0; k++)
        if (memmem(reason.ptr, (size_t)reason.len, signs[k], strlen(signs[k])) != NULL)
            return true;
    return false;
}

bool link_name_is_valid(struct str name)
{
    if (name.len < 1 || name.len > LINK_NAME_BYTES_MAX || name.ptr[0] == '.' || name.ptr[0] == '-')
        return false;
    for (int32_t i = 0; i < name.len; i++) {
        char c = name.ptr[i];

        if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') && !(c >= '0' && c <= '9') &&
            c != '.' && c != '_' && c != '-')
            return false;
    }
    return true;
}

/* ---- keys and texts ---- */

static struct bytes name_key(struct str name)
{
    return (struct bytes){(const uint8_t *)name.ptr, MAX(name.len, 0)};
}

static struct bytes topic_key(const struct uuid *id)
{
    return (struct bytes){(const uint8_t *)id, UUID_BYTES};
}

static struct bytes partition_key(const struct uuid *id, int32_t partition, uint8_t *out)
{
    memcpy(out, id, UUID_BYTES);
    for (int i = 0; i < 4; i++)
        out[UUID_BYTES + i] = (uint8_t)((uint32_t)partition >> (24 - 8 * i));
    return (struct bytes){out, PARTITION_KEY_BYTES};
}

/* The bytes that copy_texts() needs. */
static size_t texts_size(struct str *const *texts, size_t count)
{
    size_t size = 0;

    for (size_t i = 0; i < count; i++)
        size += (size_t)MAX(texts[i]->len, 0) + 1;
    return size;
}

/* Points each text to a copy in `memory`, which is zeroed. So each copy ends with a NUL. */
static void copy_texts(struct str *const *texts, size_t count, char *memory)
{
    for (size_t i = 0; i < count; i++) {
        int32_t length = MAX(texts[i]->len, 0);

        if (length > 0)
            memcpy(memory, texts[i]->ptr, (size_t)length);
        *texts[i] = (struct str){memory, length};
        memory += length + 1;
    }
}

/* ---- looking up ---- */

static const struct link_image *link_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct link_item, item)->link : NULL;
}

static const struct mirror_image *mirror_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct mirror_item, item)->mirror : NULL;
}

const struct link_image *link_table_find(const struct link_table *t, struct str name)
{
    return link_of(pmap_find(&t->links, name_key(name)));
}

const struct link_image *link_table_next(const struct link_table *t, struct str after)
{
    return link_of(pmap_next(&t->links, name_key(after), false));
}

int32_t link_table_count(const struct link_table *t)
{
    return pmap_count(&t->links);
}

const struct mirror_image *link_table_mirror(const struct link_table *t,
                                             const struct uuid *topic_id)
{
    return t->mirrors.root != NULL ? mirror_of(pmap_find(&t->mirrors, topic_key(topic_id))) : NULL;
}

const struct mirror_image *link_table_mirror_next(const struct link_table *t, struct str link,
                                                  const struct mirror_image *after)
{
    do {
        struct bytes key = after != NULL ? topic_key(&after->topic_id) : name_key(STR_NULL);

        after = mirror_of(pmap_next(&t->mirrors, key, false));
    } while (after != NULL && link.len >= 0 && !str_eq(after->link, link));
    return after;
}

struct mirror_partition link_table_partition(const struct link_table *t,
                                             const struct uuid *topic_id, int32_t partition)
{
    uint8_t key[PARTITION_KEY_BYTES];
    struct pmap_item *item = pmap_find(&t->partitions, partition_key(topic_id, partition, key));

    return item != NULL ? CONTAINER_OF(item, struct partition_item, item)->partition
                        : MIRROR_PARTITION_NEW;
}

bool link_table_is_active(const struct link_table *t, const struct link_image *l)
{
    bool is_active = l->is_taken_over || l->source_mirrors_us;

    for (const struct mirror_image *m = NULL;
         (m = link_table_mirror_next(t, l->name, m)) != NULL;) {
        if (m->state == MIRROR_PROMOTED)
            is_active = true;
        else if (m->state != MIRROR_STOPPED)
            return false;
    }
    return is_active;
}

/* ---- changing ---- */

struct link_table link_table_share(const struct link_table *t)
{
    return (struct link_table){.links = pmap_share(&t->links),
                               .mirrors = pmap_share(&t->mirrors),
                               .partitions = pmap_share(&t->partitions),
                               .notes = pmap_share(&t->notes),
                               .deletions = link_deletions_share(&t->deletions),
                               .bytes = t->bytes};
}

void link_table_drop(struct link_table *t)
{
    pmap_drop(&t->links);
    pmap_drop(&t->mirrors);
    pmap_drop(&t->partitions);
    link_deletions_drop(&t->deletions);
    pmap_drop(&t->notes);
}

static int64_t link_bytes(const struct link_table *t, struct str name)
{
    struct pmap_item *item = pmap_find(&t->links, name_key(name));

    return item != NULL ? CONTAINER_OF(item, struct link_item, item)->bytes : 0;
}

static int64_t mirror_bytes(const struct link_table *t, const struct uuid *topic_id)
{
    struct pmap_item *item = pmap_find(&t->mirrors, topic_key(topic_id));

    return item != NULL ? CONTAINER_OF(item, struct mirror_item, item)->bytes : 0;
}

void link_table_put_link(struct link_table *t, const struct link_image *l)
{
    struct link_image copy = *l;
    struct link_settings *s = &copy.settings;
    struct str *const texts[] = {
        &copy.name, &copy.source_cluster_id, &s->source,          &s->source_config,  &s->topics,
        &s->groups, &s->schema_source,       &s->excluded_topics, &s->excluded_groups};
    size_t size = texts_size(texts, ARRAY_COUNT(texts));
    struct link_item *n = xcalloc(1, sizeof *n + size);

    copy_texts(texts, ARRAY_COUNT(texts), n->texts);
    n->link = copy;
    n->bytes = LINK_BYTES + (int64_t)size;
    pmap_item_init(&n->item, &item_type);
    n->item.key = name_key(copy.name);
    t->bytes += n->bytes - link_bytes(t, copy.name);
    pmap_put(&t->links, &n->item);
}

void link_table_put_mirror(struct link_table *t, const struct mirror_image *m)
{
    struct mirror_image copy = *m;
    struct str *const texts[] = {&copy.link, &copy.reason, &copy.former_link};
    size_t size = texts_size(texts, ARRAY_COUNT(texts));
    struct mirror_item *n = xcalloc(1, sizeof *n + size);

    copy_texts(texts, ARRAY_COUNT(texts), n->texts);
    n->mirror = copy;
    n->bytes = MIRROR_BYTES + (int64_t)size;
    pmap_item_init(&n->item, &item_type);
    n->item.key = topic_key(&n->mirror.topic_id);
    t->bytes += n->bytes - mirror_bytes(t, &copy.topic_id);
    pmap_put(&t->mirrors, &n->item);
}

static int64_t findings_bytes(struct mirror_partition p)
{
    return p.source_end != 0 || p.skipped_offsets != 0 || p.skipped_end != 0 ? FINDINGS_BYTES : 0;
}

bool mirror_partition_is_new(const struct mirror_partition *p)
{
    return p->source_epoch == -1 && p->previous_source_epoch == -1 && p->source_epoch_offset == 0 &&
           p->cut == -1 && !p->has_aborted && p->writable_epoch == 0 && p->truncation_epoch == 0 &&
           p->truncation_offset == 0 && !p->needs_proof && p->copied_below_epoch == 0 &&
           findings_bytes(*p) == 0;
}

void link_table_put_partition(struct link_table *t, const struct uuid *topic_id, int32_t partition,
                              const struct mirror_partition *p)
{
    struct partition_item *n = xcalloc(1, sizeof *n);
    int32_t count = pmap_count(&t->partitions);

    t->bytes += findings_bytes(*p) - findings_bytes(link_table_partition(t, topic_id, partition));
    n->partition = *p;
    pmap_item_init(&n->item, &item_type);
    n->item.key = partition_key(topic_id, partition, n->key);
    if (mirror_partition_is_new(p)) {
        (void)pmap_remove(&t->partitions, n->item.key);
        free(n);
    } else {
        pmap_put(&t->partitions, &n->item);
    }
    t->bytes += (int64_t)PARTITION_BYTES * (pmap_count(&t->partitions) - count);
}

void link_table_remove_link(struct link_table *t, struct str name)
{
    t->bytes -= link_bytes(t, name);
    (void)pmap_remove(&t->links, name_key(name));
}

void link_table_remove_mirror(struct link_table *t, const struct uuid *topic_id)
{
    const struct uuid id = *topic_id; /* It may lie in the entry. */
    struct pmap_item *item;

    if (link_table_mirror(t, &id) == NULL)
        return;
    while ((item = pmap_next(&t->partitions, topic_key(&id), true)) != NULL &&
           memcmp(item->key.ptr, &id, UUID_BYTES) == 0) {
        uint8_t key[PARTITION_KEY_BYTES];

        memcpy(key, item->key.ptr, sizeof key);
        t->bytes -= findings_bytes(CONTAINER_OF(item, struct partition_item, item)->partition);
        (void)pmap_remove(&t->partitions, (struct bytes){key, sizeof key});
        t->bytes -= PARTITION_BYTES;
    }
    t->bytes -= mirror_bytes(t, &id);
    (void)pmap_remove(&t->mirrors, topic_key(&id));
}
