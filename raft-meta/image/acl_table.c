/* raft-meta/image/acl_table.c -- see acl_table.h.
 *
 * Each ACL is in both maps. A key holds the whole ACL, and a NUL ends each string in it:
 *
 *     by_resource    resource, pattern, name, principal, host, operation, permission
 *     by_principal   principal, resource, pattern, name, host, operation, permission
 *
 * A search visits ranges of keys with a common beginning, and acl_filter_matches() has the last
 * word on each ACL in them.
 */
#include "raft-meta/image/acl_table.h"

#include <stdlib.h>

#define KEY_BYTES_MAX (ACL_NAME_BYTES_MAX + ACL_PRINCIPAL_BYTES_MAX + ACL_HOST_BYTES_MAX + 7)

struct key {
    int32_t size;
    uint8_t bytes[KEY_BYTES_MAX];
};

struct acl_item {
    struct pmap_item item;
    struct acl acl; /* its strings are in `key` */
    struct acl_network network;
    uint64_t link_id;
    uint8_t key[];
};

static void free_item(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type acl_item_type = {.free = free_item};

/* ---- keys ---- */

static struct bytes key_bytes(const struct key *k)
{
    return (struct bytes){k->bytes, k->size};
}

static void add_byte(struct key *k, unsigned byte)
{
    CHECK(k->size < KEY_BYTES_MAX);
    k->bytes[k->size++] = (uint8_t)byte;
}

/* Returns where the text starts in the key. */
static int32_t add_text(struct key *k, struct str s)
{
    int32_t start = k->size;

    if (s.len > 0) {
        CHECK(s.len < KEY_BYTES_MAX - start);
        memcpy(k->bytes + start, s.ptr, (size_t)s.len);
        k->size += s.len;
    }
    add_byte(k, 0);
    return start;
}

struct text_offsets {
    int32_t name, principal, host;
};

static struct text_offsets make_key(struct key *k, const struct acl *a, bool principal_first)
{
    struct text_offsets at;

    k->size = 0;
    if (principal_first)
        at.principal = add_text(k, a->principal);
    add_byte(k, a->resource);
    add_byte(k, a->pattern);
    at.name = add_text(k, a->name);
    if (!principal_first)
        at.principal = add_text(k, a->principal);
    at.host = add_text(k, a->host);
    add_byte(k, a->operation);
    add_byte(k, a->permission);
    return at;
}

/* ---- changes ---- */

struct acl_table acl_table_share(const struct acl_table *t)
{
    return (struct acl_table){pmap_share(&t->by_resource), pmap_share(&t->by_principal),
                              t->text_bytes};
}

void acl_table_drop(struct acl_table *t)
{
    pmap_drop(&t->by_resource);
    pmap_drop(&t->by_principal);
    *t = (struct acl_table){0};
}

/* A root that two tables hold is copied before it is changed. */
bool acl_table_is_same(const struct acl_table *a, const struct acl_table *b)
{
    return a->by_resource.root == b->by_resource.root;
}

int32_t acl_table_count(const struct acl_table *t)
{
    return pmap_count(&t->by_resource);
}

const struct acl *acl_table_get(const struct acl_table *t, const struct acl *a)
{
    struct key k;

    make_key(&k, a, false);

    struct pmap_item *item = pmap_find(&t->by_resource, key_bytes(&k));

    return item != NULL ? &CONTAINER_OF(item, struct acl_item, item)->acl : NULL;
}

bool acl_table_has(const struct acl_table *t, const struct acl *a)
{
    return acl_table_get(t, a) != NULL;
}

static int64_t text_bytes_of(const struct acl *a)
{
    return (int64_t)a->name.len + a->principal.len + MAX(a->host.len, 0);
}

static struct pmap_item *item_new(const struct acl *a, const struct acl_network *network,
                                  bool principal_first)
{
    struct key k;
    struct text_offsets at = make_key(&k, a, principal_first);
    struct acl_item *n = xmalloc(sizeof *n + (size_t)k.size);
    const char *text = memcpy(n->key, k.bytes, (size_t)k.size);

    pmap_item_init(&n->item, &acl_item_type);
    n->item.key = (struct bytes){n->key, k.size};
    n->acl = *a;
    n->acl.name.ptr = text + at.name;
    n->acl.principal.ptr = text + at.principal;
    n->acl.host = (struct str){text + at.host, MAX(a->host.len, 0)};
    n->network = *network;
    n->link_id = 0;
    return &n->item;
}

bool acl_table_put(struct acl_table *t, const struct acl *a)
{
    if (acl_table_has(t, a))
        return true;
    if (acl_table_count(t) >= ACL_TABLE_COUNT_MAX ||
        t->text_bytes + text_bytes_of(a) > ACL_TABLE_TEXT_BYTES_MAX)
        return false;

    struct acl_network network = acl_network_parse(a->host);

    pmap_put(&t->by_resource, item_new(a, &network, false));
    pmap_put(&t->by_principal, item_new(a, &network, true));
    t->text_bytes += text_bytes_of(a);
    return true;
}

void acl_table_set_link(struct acl_table *t, const struct acl *a, uint64_t link_id)
{
    struct key k;

    make_key(&k, a, false);

    const struct acl_item *old =
        CONTAINER_OF(pmap_find(&t->by_resource, key_bytes(&k)), struct acl_item, item);

    if (old->link_id == link_id)
        return;

    struct pmap_item *items[] = {item_new(a, &old->network, false),
                                 item_new(a, &old->network, true)};

    for (size_t i = 0; i < ARRAY_COUNT(items); i++)
        CONTAINER_OF(items[i], struct acl_item, item)->link_id = link_id;
    pmap_put(&t->by_resource, items[0]);
    pmap_put(&t->by_principal, items[1]);
}

uint64_t acl_table_link(const struct acl *a)
{
    return CONTAINER_OF(a, struct acl_item, acl)->link_id;
}

void acl_table_remove(struct acl_table *t, const struct acl *a)
{
    struct key by_resource, by_principal;
    int64_t text_bytes = text_bytes_of(a);

    make_key(&by_resource, a, false);
    make_key(&by_principal, a, true);
    if (!pmap_remove(&t->by_resource, key_bytes(&by_resource)))
        return;
    CHECK(pmap_remove(&t->by_principal, key_bytes(&by_principal)));
    t->text_bytes -= text_bytes;
}

const struct acl_network *acl_table_network(const struct acl *a)
{
    return &CONTAINER_OF(a, struct acl_item, acl)->network;
}

/* ---- searching ---- */

struct search {
    const struct acl_table *table;
    const struct acl *filter;
    const struct str *principals, *principals_end; /* of acl_table_find_for(); or NULL */
    acl_visitor *visit;
    void *ctx;
    int64_t looked_at;
    bool ended;
    struct key key;
};

/* Returns the item if it begins with the search's key, and otherwise NULL. */
static const struct acl_item *in_range(const struct search *s, const struct pmap_item *item)
{
    if (item == NULL || item->key.len < s->key.size ||
        memcmp(item->key.ptr, s->key.bytes, (size_t)s->key.size) != 0)
        return NULL;
    return CONTAINER_OF(item, struct acl_item, item);
}

static void visit_range(struct search *s, const struct pmap *m)
{
    const struct acl_item *n = in_range(s, pmap_next(m, key_bytes(&s->key), true));

    for (; n != NULL && !s->ended; n = in_range(s, pmap_next(m, n->item.key, false))) {
        s->looked_at++;
        if (acl_filter_matches(s->filter, &n->acl))
            s->ended = !s->visit(s->ctx, &n->acl);
    }
}

static void start_key(struct search *s, enum acl_resource resource, enum acl_pattern pattern,
                      struct str name)
{
    s->key.size = 0;
    add_byte(&s->key, resource);
    add_byte(&s->key, pattern);
    add_text(&s->key, name);
}

/* The first of the sorted names from `low` on that is not below `name`. */
static const struct str *first_from(const struct str *low, const struct str *end, struct str name)
{
    while (low < end) {
        const struct str *middle = low + (end - low) / 2;

        if (str_cmp(*middle, name) < 0)
            low = middle + 1;
        else
            end = middle;
    }
    return low;
}

/* The key ends where a principal follows. The map and the search's principals take turns to skip
 * what the other one lacks. */
static void visit_principals(struct search *s, const struct pmap *m)
{
    const int32_t start = s->key.size;

    for (const struct str *p = s->principals; p < s->principals_end && !s->ended;) {
        s->key.size = start;
        add_text(&s->key, (struct str){p->ptr, MIN(p->len, ACL_PRINCIPAL_BYTES_MAX)});

        const struct pmap_item *item = pmap_next(m, key_bytes(&s->key), true);

        s->key.size = start;

        const struct acl_item *next = in_range(s, item);

        if (next == NULL)
            return;
        s->looked_at++;
        if (str_eq(next->acl.principal, *p)) {
            add_text(&s->key, *p);
            visit_range(s, m);
        }
        p = first_from(p + 1, s->principals_end, next->acl.principal);
    }
}

static void visit_pattern(struct search *s, enum acl_resource resource, enum acl_pattern pattern,
                          struct str name)
{
    if (name.len > ACL_NAME_BYTES_MAX)
        return;
    start_key(s, resource, pattern, name);
    if (!str_is_null(s->filter->principal))
        add_text(&s->key, s->filter->principal);
    if (s->principals != NULL)
        visit_principals(s, &s->table->by_resource);
    else
        visit_range(s, &s->table->by_resource);
}

static int32_t common_length(struct str a, struct str b)
{
    int32_t n = 0;

    while (n < a.len && n < b.len && a.ptr[n] == b.ptr[n])
        n++;
    return n;
}

/* Visits every prefixed pattern that `name` begins with. Of the patterns that begin with the first
 * `length` bytes of the name, the shortest match sorts first. So if the first of them is no match,
 * the next match is longer than what that pattern has in common with the name. */
static void visit_prefixes(struct search *s, enum acl_resource resource, struct str name)
{
    for (int32_t length = 1; length <= MIN(name.len, ACL_NAME_BYTES_MAX) && !s->ended;) {
        start_key(s, resource, ACL_PREFIXED, (struct str){name.ptr, length});
        s->key.size--; /* without the NUL */

        const struct acl_item *first =
            in_range(s, pmap_next(&s->table->by_resource, key_bytes(&s->key), true));

        if (first == NULL)
            return;

        int32_t common = common_length(first->acl.name, name);

        if (common < length) /* the name has a NUL, and no pattern has one */
            return;
        if (common == first->acl.name.len)
            visit_pattern(s, resource, ACL_PREFIXED, first->acl.name);
        s->looked_at++;
        length = common + 1;
    }
}

static void visit_name(struct search *s, enum acl_resource resource)
{
    const struct acl *f = s->filter;

    if (f->pattern != ACL_PREFIXED)
        visit_pattern(s, resource, ACL_LITERAL, f->name);
    if (f->pattern == ACL_PATTERN_MATCH) {
        if (!str_eq(f->name, ACL_WILDCARD))
            visit_pattern(s, resource, ACL_LITERAL, ACL_WILDCARD);
        visit_prefixes(s, resource, f->name);
    } else if (f->pattern != ACL_LITERAL) {
        visit_pattern(s, resource, ACL_PREFIXED, f->name);
    }
}

void acl_table_visit_by_principal(const struct acl_table *t, acl_visitor *visit, void *ctx)
{
    struct search s = {.table = t, .filter = &ACL_FILTER_ALL, .visit = visit, .ctx = ctx};

    visit_range(&s, &t->by_principal);
}

int64_t acl_table_find(const struct acl_table *t, const struct acl *filter, acl_visitor *visit,
                       void *ctx)
{
    return acl_table_find_for(t, filter, NULL, 0, visit, ctx);
}

int64_t acl_table_find_for(const struct acl_table *t, const struct acl *filter,
                           const struct str *principals, int32_t count, acl_visitor *visit,
                           void *ctx)
{
    struct search s; /* its large key is not cleared */

    s.table = t;
    s.filter = filter;
    s.principals = principals;
    s.principals_end = principals != NULL ? principals + count : NULL;
    s.visit = visit;
    s.ctx = ctx;
    s.looked_at = 0;
    s.ended = false;
    s.key.size = 0;
    if (filter->principal.len > ACL_PRINCIPAL_BYTES_MAX)
        return 0;
    if (!str_is_null(filter->name)) {
        for (enum acl_resource r = ACL_TOPIC; r <= ACL_USER; r++)
            if (filter->resource == r || filter->resource == ACL_RESOURCE_ANY)
                visit_name(&s, r);
        return s.looked_at;
    }
    if (principals != NULL) {
        visit_principals(&s, &t->by_principal);
        return s.looked_at;
    }
    if (!str_is_null(filter->principal))
        add_text(&s.key, filter->principal);
    if (filter->resource != ACL_RESOURCE_ANY)
        add_byte(&s.key, filter->resource);
    visit_range(&s, str_is_null(filter->principal) ? &t->by_resource : &t->by_principal);
    return s.looked_at;
}
