/* raft-meta/groups/group_texts.c -- see group_texts.h. */
#include "raft-meta/groups/group_texts.h"

#include <stdlib.h>
#include <string.h>

#define LIST_HEADER_BYTES 6 /* version, count */
/* What a name of a KIP-848 list counts beside its text. Each assignment looks every name up, so
 * this bounds its time, too. */
#define NAME_BYTES 64

void group_texts_init(struct group_texts *t, bool wide, uint64_t seed)
{
    *t = (struct group_texts){.wide = wide};
    hmap_init(&t->lists, seed);
    group_changes_init(&t->gone);
}

void group_texts_deinit(struct group_texts *t)
{
    CHECK(t->lists.count == 0);
    hmap_deinit(&t->lists);
    group_changes_deinit(&t->gone);
}

/* ---- limits ---- */

const char *group_texts_refusal(const struct group_texts *t, size_t before, size_t after)
{
    if (after > MEMBER_BYTES_MAX)
        return "The member's subscription is larger than 3 MiB. Subscribe to fewer topics, or by a "
               "regular expression.";
    if (!t->wide && t->said_bytes + after > NARROW_GROUP_BYTES_MAX + before)
        return "The subscriptions of the group's members are larger than 3 MiB together. To allow "
               "more, raise the feature fluxmq.version to 7.";
    if (t->said_bytes + after > GROUP_SAID_BYTES_MAX + before)
        return "The subscriptions of the group's members are larger than 512 MiB together. Split "
               "the group, or subscribe by a regular expression.";
    if (t->held_bytes + after > GROUP_HELD_BYTES_MAX + before)
        return "The different subscriptions of the group's members are larger than 256 MiB "
               "together. Split the group, or give its members the same list of topics.";
    return NULL;
}

void group_texts_resize(struct group_texts *t, struct member_size *size, struct member_size to)
{
    t->said_bytes += to.said - size->said;
    t->held_bytes += to.own - size->own;
    *size = to;
}

/* ---- lists ---- */

static size_t length(int32_t len)
{
    return (size_t)MAX(len, 0);
}

static uint8_t *put(uint8_t *to, const void *from, int32_t len)
{
    if (len > 0)
        memcpy(to, from, (size_t)len);
    return to + length(len);
}

/* How many of the first bytes are a list; 0 if they are none. A client chooses the bytes. */
static int32_t list_length(struct bytes b)
{
    int32_t at = LIST_HEADER_BYTES;

    if (b.len < LIST_HEADER_BYTES)
        return 0;
    for (uint32_t left = load_be32(b.ptr + 2); left > 0; left--) {
        int32_t len;

        if (b.len - at < 2)
            return 0;
        len = load_be16(b.ptr + at);
        if (len > INT16_MAX || len > b.len - at - 2)
            return 0;
        at += 2 + len;
    }
    return at;
}

bool topic_list_next(const struct topic_list *l, int32_t *at, struct str *name)
{
    *at = MAX(*at, LIST_HEADER_BYTES);
    if (*at == l->bytes.len)
        return false;
    *name = (struct str){(const char *)l->memory + *at + 2, load_be16(l->memory + *at)};
    *at += 2 + name->len;
    return true;
}

void topic_list_record_each(struct bytes value, topic_name_fn *fn, void *ctx)
{
    int32_t end = list_length(value);

    for (int32_t at = LIST_HEADER_BYTES; at < end; at += 2 + load_be16(value.ptr + at))
        fn(ctx, (struct str){(const char *)value.ptr + at + 2, load_be16(value.ptr + at)});
}

/* `b` is exactly one list. */
static struct topic_list *share(struct group_texts *t, struct bytes b)
{
    struct text_node *n = hmap_find_text(&t->lists, (struct str){(const char *)b.ptr, b.len});
    struct topic_list *l;

    if (n != NULL) {
        l = CONTAINER_OF(n, struct topic_list, node);
        l->users++;
        return l;
    }
    l = xmalloc(sizeof *l + length(b.len));
    *l = (struct topic_list){
        .bytes = {l->memory, b.len}, .count = (int32_t)load_be32(b.ptr + 2), .users = 1};
    (void)put(l->memory, b.ptr, b.len);
    hmap_insert_text(&t->lists, &l->node, (struct str){(const char *)l->memory, b.len});
    t->held_bytes += length(b.len);
    return l;
}

static struct str record_id(uint8_t id[8], uint64_t number)
{
    store_be64(id, number);
    return (struct str){(const char *)id, 8};
}

void group_texts_release(struct group_texts *t, struct topic_list *l)
{
    uint8_t id[8];

    if (l == NULL || --l->users > 0)
        return;
    /* The members that used it have changed or left, so the same decision ends their references. */
    if (l->number != 0)
        group_changes_remove(&t->gone, GROUP_RECORD_TOPIC_LIST, record_id(id, l->number));
    t->held_bytes -= length(l->bytes.len) + (l->names != NULL ? NAME_BYTES * length(l->count) : 0);
    hmap_remove(&t->lists, &l->node.node);
    free((struct str *)(uintptr_t)l->names);
    free(l);
}

static int by_text(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* The names of `l` are ascending and distinct. */
static struct topic_list *index_names(struct group_texts *t, struct topic_list *l)
{
    struct str *names;

    if (l->names != NULL)
        return l;
    names = xcalloc(length(l->count) + 1, sizeof *names);
    for (int32_t at = 0, n = 0; topic_list_next(l, &at, &names[n]);)
        n++;
    l->names = names;
    t->held_bytes += NAME_BYTES * length(l->count);
    return l;
}

struct topic_list *group_texts_names(struct group_texts *t, const struct str *names, int32_t count)
{
    struct str *sorted = xcalloc(length(count) + 1, sizeof *sorted);
    size_t size = LIST_HEADER_BYTES;
    bool ascending = true;
    struct topic_list *l;
    uint32_t distinct = 0;
    uint8_t *bytes, *at;

    for (int32_t i = 0; i < count; i++) {
        /* No topic has a name of that length, so a truncated one matches none either. */
        sorted[i] =
            names[i].len > 0 ? (struct str){names[i].ptr, MIN(names[i].len, INT16_MAX)} : STR_EMPTY;
        size += 2 + length(sorted[i].len);
        ascending = ascending && (i == 0 || str_cmp(sorted[i - 1], sorted[i]) <= 0);
    }
    if (!ascending)
        qsort(sorted, length(count), sizeof *sorted, by_text);
    bytes = xmalloc(size);
    at = bytes + LIST_HEADER_BYTES;
    for (int32_t i = 0; i < count; i++) {
        if (i > 0 && str_eq(sorted[i - 1], sorted[i]))
            continue;
        store_be16(at, (uint16_t)sorted[i].len);
        at = put(at + 2, sorted[i].ptr, sorted[i].len);
        distinct++;
    }
    store_be16(bytes, 0);
    store_be32(bytes + 2, distinct);
    l = index_names(t, share(t, (struct bytes){bytes, (int32_t)(at - bytes)}));
    free(bytes);
    free(sorted);
    return l;
}

bool group_texts_have_name(const struct group_texts *t, struct str name)
{
    for (struct hmap_node *n = hmap_begin(&t->lists); n != NULL; n = hmap_after(&t->lists, n)) {
        const struct topic_list *l = CONTAINER_OF(n, struct topic_list, node.node);

        if (l->names != NULL &&
            bsearch(&name, l->names, length(l->count), sizeof name, by_text) != NULL)
            return true;
    }
    return false;
}

/* ---- lists as records ---- */

uint64_t group_texts_store(struct group_texts *t, struct topic_list *l, struct group_changes *c)
{
    uint8_t id[8];

    if (l == NULL || !t->wide)
        return 0;
    if (l->number == 0) {
        l->number = ++t->last_number;
        group_changes_put_bytes(c, GROUP_RECORD_TOPIC_LIST, record_id(id, l->number), l->bytes);
    }
    return l->number;
}

static struct topic_list *load(struct group_texts *t, const struct group_image *stored,
                               uint64_t number)
{
    uint8_t key[9] = {GROUP_RECORD_TOPIC_LIST};
    struct bytes value;

    (void)record_id(key + 1, number);
    value = group_image_record(stored, (struct bytes){key, sizeof key});
    return value.len > 0 && list_length(value) == value.len ? share(t, value) : NULL;
}

struct topic_list *group_texts_load(struct group_texts *t, const struct group_image *stored,
                                    uint64_t number)
{
    struct topic_list *l = load(t, stored, number);
    struct str before = STR_NULL, name;

    if (l == NULL || l->names != NULL)
        return l;
    for (int32_t at = 0; topic_list_next(l, &at, &name); before = name) {
        if (str_cmp(before, name) >= 0) {
            group_texts_release(t, l);
            return NULL;
        }
    }
    return index_names(t, l);
}

/* ---- protocols ---- */

static struct bytes head_of(const struct classic_protocol *p)
{
    return p->topics != NULL ? p->topics->bytes : (struct bytes){NULL, 0};
}

size_t protocols_size(const struct classic_protocol *list, int32_t count)
{
    size_t size = length(count) * (sizeof(struct str) + sizeof(struct bytes));

    for (int32_t i = 0; i < count; i++)
        size +=
            length(list[i].name.len) + length(head_of(&list[i]).len) + length(list[i].metadata.len);
    return size;
}

/* The same protocol, with its topic list taken from the group's. */
static struct classic_protocol split(struct group_texts *t, struct classic_protocol p)
{
    int32_t head = p.topics == NULL ? list_length(p.metadata) : 0;

    if (p.topics != NULL) {
        p.topics = share(t, p.topics->bytes);
    } else if (head > 0) {
        p.topics = share(t, (struct bytes){p.metadata.ptr, head});
        p.metadata = (struct bytes){p.metadata.ptr + head, p.metadata.len - head};
    }
    return p;
}

/* Takes over `list` and its references. The result is one allocation with copies of the texts. */
static const struct classic_protocol *own_texts(struct classic_protocol *list, int32_t count,
                                                size_t *own)
{
    size_t size = length(count) * sizeof *list;
    char *at;

    for (int32_t i = 0; i < count; i++)
        size += length(list[i].name.len) + length(list[i].metadata.len);
    list = xrealloc(list, size + 1);
    at = (char *)(list + count);
    for (int32_t i = 0; i < count; i++) {
        struct bytes rest = list[i].metadata;

        list[i].metadata.ptr = (const uint8_t *)at;
        at = (char *)put((uint8_t *)at, rest.ptr, rest.len);
        list[i].name = str_put(&at, list[i].name);
    }
    *own += size;
    return list;
}

const struct classic_protocol *protocols_copy(struct group_texts *t,
                                              const struct classic_protocol *list, int32_t count,
                                              size_t *own)
{
    struct classic_protocol *copy = xcalloc(length(count) + 1, sizeof *copy);

    for (int32_t i = 0; i < count; i++)
        copy[i] = split(t, list[i]);
    return own_texts(copy, count, own);
}

void protocols_free(struct group_texts *t, const struct classic_protocol *copy, int32_t count)
{
    for (int32_t i = 0; i < count; i++)
        group_texts_release(t, copy[i].topics);
    free((struct classic_protocol *)(uintptr_t)copy);
}

MetaClassicMember__Protocol **protocols_store(struct group_texts *t,
                                              const struct classic_protocol *copy, int32_t count,
                                              struct group_changes *c)
{
    size_t n = length(count), joined = t->wide ? 0 : protocols_size(copy, count);
    MetaClassicMember__Protocol **list = xmalloc(n * (sizeof(void *) + sizeof **list) + joined + 1);
    MetaClassicMember__Protocol *records = (MetaClassicMember__Protocol *)(list + n);
    uint8_t *at = (uint8_t *)(records + n);

    for (size_t i = 0; i < n; i++) {
        const struct classic_protocol *p = &copy[i];
        MetaClassicMember__Protocol *r = list[i] = &records[i];

        meta_classic_member__protocol__init(r);
        r->name = (ProtobufCBinaryData){length(p->name.len), (uint8_t *)(uintptr_t)p->name.ptr};
        r->metadata =
            (ProtobufCBinaryData){length(p->metadata.len), (uint8_t *)(uintptr_t)p->metadata.ptr};
        r->topic_list = group_texts_store(t, p->topics, c);
        if (p->topics == NULL || r->topic_list != 0)
            continue;
        r->metadata = (ProtobufCBinaryData){r->metadata.len + length(p->topics->bytes.len), at};
        at = put(at, p->topics->bytes.ptr, p->topics->bytes.len);
        at = put(at, p->metadata.ptr, p->metadata.len);
    }
    return list;
}

const struct classic_protocol *protocols_load(struct group_texts *t,
                                              const struct group_image *stored,
                                              MetaClassicMember__Protocol *const *list,
                                              int32_t count)
{
    struct classic_protocol *copy = xcalloc(length(count) + 1, sizeof *copy);
    size_t ignored = 0;

    for (int32_t i = 0; i < count; i++) {
        const MetaClassicMember__Protocol *r = list[i];

        copy[i].name = (struct str){(const char *)r->name.data, (int32_t)r->name.len};
        copy[i].metadata = (struct bytes){r->metadata.data, (int32_t)r->metadata.len};
        if (r->topic_list == 0)
            continue;
        copy[i].topics = load(t, stored, r->topic_list);
        if (copy[i].topics == NULL) {
            protocols_free(t, copy, i);
            return NULL;
        }
    }
    return own_texts(copy, count, &ignored);
}

bool protocol_metadata(const struct classic_protocol *p, struct arena *a, struct bytes *out)
{
    struct bytes head = head_of(p);
    size_t size = length(head.len) + length(p->metadata.len);
    uint8_t *whole = arena_alloc(a, size);

    if (whole == NULL)
        return false;
    (void)put(put(whole, head.ptr, head.len), p->metadata.ptr, p->metadata.len);
    *out = (struct bytes){whole, (int32_t)size};
    return true;
}

bool protocol_metadata_eq(const struct classic_protocol *p, struct bytes metadata)
{
    struct bytes head = head_of(p), rest = p->metadata;

    return length(head.len) + length(rest.len) == length(metadata.len) &&
           (head.len <= 0 || memcmp(head.ptr, metadata.ptr, length(head.len)) == 0) &&
           (rest.len <= 0 || memcmp(rest.ptr, metadata.ptr + head.len, length(rest.len)) == 0);
}

int16_t protocol_metadata_version(const struct classic_protocol *p)
{
    struct bytes first = p->topics != NULL ? p->topics->bytes : p->metadata;

    return first.len >= 2 ? (int16_t)load_be16(first.ptr) : 0;
}
