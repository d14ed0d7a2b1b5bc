/* raft-meta/image/pmap.c -- see pmap.h. Functions that take a node by value consume one reference
 * to it and return one to the result. */
#include "raft-meta/image/pmap.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"

/* Fixed for ever: every node must build the same shape. */
#define PRIORITY_SEED 0x666c75786d71ull
#define SHORT_KEY_MAX 32

struct pmap_node {
    atomic_int refs;
    int32_t count; /* items in this subtree */
    uint64_t priority;
    uint64_t prefix; /* of the key: most ways down need no look at the items */
    struct pmap_item *item;
    struct pmap_node *left, *right;
};

/* The keys have the same prefix. Most keys are so short that a call of memcmp() would cost more
 * than the comparison. */
static inline int compare_rest(struct bytes a, struct bytes b)
{
    int32_t n = MIN(a.len, b.len);
    int c = n > SHORT_KEY_MAX ? memcmp(a.ptr, b.ptr, (size_t)n) : 0;

    if (c != 0)
        return c;
    for (int32_t at = 8; at < n && n <= SHORT_KEY_MAX; at += 8) {
        int32_t word = MIN(at, n - 8); /* the last word overlaps the one before */
        uint64_t x = load_be64(a.ptr + word), y = load_be64(b.ptr + word);

        if (x != y)
            return x < y ? -1 : 1;
    }
    return (a.len > b.len) - (a.len < b.len);
}

/* Numbers in the order of their keys, but for those that begin alike. */
static inline uint64_t prefix_of(struct bytes key)
{
    uint64_t prefix = 0;

    if (key.len >= 8)
        return load_be64(key.ptr);
    if (key.len >= 4) /* the two words overlap */
        return (uint64_t)load_be32(key.ptr) << 32 | (uint64_t)load_be32(key.ptr + key.len - 4)
                                                        << (64 - 8 * key.len);
    for (int32_t i = 0; i < key.len; i++)
        prefix |= (uint64_t)key.ptr[i] << (56 - 8 * i);
    return prefix;
}

static inline int compare_at(struct bytes key, uint64_t prefix, const struct pmap_node *n)
{
    if (prefix != n->prefix)
        return prefix < n->prefix ? -1 : 1;
    return compare_rest(key, n->item->key);
}

void pmap_item_init(struct pmap_item *item, const struct pmap_item_type *type)
{
    atomic_init(&item->refs, 1);
    item->type = type;
}

struct pmap_item *pmap_item_ref(struct pmap_item *item)
{
    atomic_fetch_add_explicit(&item->refs, 1, memory_order_relaxed);
    return item;
}

void pmap_item_unref(struct pmap_item *item)
{
    if (atomic_fetch_sub_explicit(&item->refs, 1, memory_order_acq_rel) == 1)
        item->type->free(item);
}

static struct pmap_node *node_ref(struct pmap_node *n)
{
    if (n != NULL)
        atomic_fetch_add_explicit(&n->refs, 1, memory_order_relaxed);
    return n;
}

static void node_unref(struct pmap_node *n)
{
    while (n != NULL && atomic_fetch_sub_explicit(&n->refs, 1, memory_order_acq_rel) == 1) {
        struct pmap_node *right = n->right;

        node_unref(n->left);
        pmap_item_unref(n->item);
        free(n);
        n = right;
    }
}

static struct pmap_node *node_new(struct pmap_item *item)
{
    struct pmap_node *n = xcalloc(1, sizeof *n);

    atomic_init(&n->refs, 1);
    n->count = 1;
    n->priority = hash_bytes(PRIORITY_SEED, item->key.ptr, (size_t)item->key.len);
    n->prefix = prefix_of(item->key);
    n->item = item;
    return n;
}

/* The node itself when nobody else can see it, else a copy. */
static struct pmap_node *own(struct pmap_node *n)
{
    if (atomic_load_explicit(&n->refs, memory_order_acquire) == 1)
        return n;

    struct pmap_node *copy = xmalloc(sizeof *copy);

    atomic_init(&copy->refs, 1);
    copy->count = n->count;
    copy->priority = n->priority;
    copy->prefix = n->prefix;
    copy->item = pmap_item_ref(n->item);
    copy->left = node_ref(n->left);
    copy->right = node_ref(n->right);
    node_unref(n);
    return copy;
}

static int32_t count_of(const struct pmap_node *n)
{
    return n != NULL ? n->count : 0;
}

static void recount(struct pmap_node *n)
{
    n->count = 1 + count_of(n->left) + count_of(n->right);
}

struct insertion {
    struct pmap_item *item;
    uint64_t prefix;
    int32_t added; /* 0 if the item has replaced another */
};

/* Of two nodes with equal priority the one with the lesser key is above. Counts are adjusted
 * instead of recounted, because a look at each sibling on the path would double the cache misses.
 */
static struct pmap_node *insert(struct pmap_node *n, struct insertion *in)
{
    if (n == NULL) {
        in->added = 1;
        return node_new(in->item);
    }
    n = own(n);

    int c = compare_at(in->item->key, in->prefix, n);

    if (c == 0) {
        pmap_item_unref(n->item);
        n->item = in->item;
        return n;
    }
    if (c < 0) {
        struct pmap_node *l = insert(n->left, in);

        n->left = l;
        n->count += in->added;
        if (l->priority < n->priority)
            return n;
        n->left = l->right;
        recount(n);
        l->right = n;
        recount(l);
        return l;
    }

    struct pmap_node *r = insert(n->right, in);

    n->right = r;
    n->count += in->added;
    if (r->priority <= n->priority)
        return n;
    n->right = r->left;
    recount(n);
    r->left = n;
    recount(r);
    return r;
}

/* Every key of `l` is below every key of `r`. */
static struct pmap_node *merge(struct pmap_node *l, struct pmap_node *r)
{
    if (l == NULL)
        return r;
    if (r == NULL)
        return l;
    if (l->priority >= r->priority) {
        l = own(l);
        l->right = merge(l->right, r);
        recount(l);
        return l;
    }
    r = own(r);
    r->left = merge(l, r->left);
    recount(r);
    return r;
}

/* The key is present. */
static struct pmap_node *erase(struct pmap_node *n, struct bytes key)
{
    int c = compare_at(key, prefix_of(key), n);

    if (c == 0) {
        struct pmap_node *l = node_ref(n->left), *r = node_ref(n->right);

        node_unref(n);
        return merge(l, r);
    }
    n = own(n);
    if (c < 0)
        n->left = erase(n->left, key);
    else
        n->right = erase(n->right, key);
    recount(n);
    return n;
}

struct pmap pmap_share(const struct pmap *m)
{
    return (struct pmap){node_ref(m->root)};
}

void pmap_drop(struct pmap *m)
{
    node_unref(m->root);
    m->root = NULL;
}

int32_t pmap_count(const struct pmap *m)
{
    return count_of(m->root);
}

struct pmap_item *pmap_find(const struct pmap *m, struct bytes key)
{
    uint64_t prefix = prefix_of(key);

    for (struct pmap_node *n = m->root; n != NULL;) {
        int c = compare_at(key, prefix, n);

        if (c == 0)
            return n->item;
        n = c < 0 ? n->left : n->right;
    }
    return NULL;
}

struct pmap_item *pmap_next(const struct pmap *m, struct bytes after, bool or_equal)
{
    struct pmap_item *best = NULL;
    uint64_t prefix = prefix_of(after);

    for (struct pmap_node *n = m->root; n != NULL;) {
        int c = compare_at(after, prefix, n);

        if (c < 0 || (c == 0 && or_equal)) {
            best = n->item;
            n = n->left;
        } else {
            n = n->right;
        }
    }
    return best;
}

struct pmap_item *pmap_previous(const struct pmap *m, struct bytes before)
{
    struct pmap_item *best = NULL;
    uint64_t prefix = prefix_of(before);

    for (struct pmap_node *n = m->root; n != NULL;) {
        if (compare_at(before, prefix, n) > 0) {
            best = n->item;
            n = n->right;
        } else {
            n = n->left;
        }
    }
    return best;
}

struct pmap_item *pmap_at(const struct pmap *m, int32_t rank)
{
    const struct pmap_node *n = m->root;

    CHECK(rank >= 0 && rank < count_of(n));
    while (rank != count_of(n->left)) {
        if (rank < count_of(n->left)) {
            n = n->left;
        } else {
            rank -= count_of(n->left) + 1;
            n = n->right;
        }
    }
    return n->item;
}

struct change_walk {
    void (*visit)(void *ctx, const struct pmap_item *item);
    void *ctx;
};

/* The keys of `n` lie between those of `low` and `high`, which may be NULL. `old` holds all keys
 * that the other version has in that range. */
static void walk_changed(const struct change_walk *w, const struct pmap_node *old,
                         const struct pmap_node *n, const struct pmap_node *low,
                         const struct pmap_node *high)
{
    for (; n != NULL; low = n, n = n->right) {
        while (old != NULL && old != n) {
            if (low != NULL && compare_at(low->item->key, low->prefix, old) >= 0)
                old = old->right;
            else if (high != NULL && compare_at(high->item->key, high->prefix, old) <= 0)
                old = old->left;
            else
                break;
        }
        if (old == n)
            return;
        walk_changed(w, old, n->left, low, n);
        if (old == NULL || old->item != n->item)
            w->visit(w->ctx, n->item);
    }
}

void pmap_each_changed(const struct pmap *before, const struct pmap *m,
                       void (*visit)(void *ctx, const struct pmap_item *item), void *ctx)
{
    walk_changed(&(struct change_walk){visit, ctx}, before->root, m->root, NULL, NULL);
}

void pmap_put(struct pmap *m, struct pmap_item *item)
{
    m->root = insert(m->root, &(struct insertion){.item = item, .prefix = prefix_of(item->key)});
}

bool pmap_remove(struct pmap *m, struct bytes key)
{
    if (pmap_find(m, key) == NULL)
        return false;
    m->root = erase(m->root, key);
    return true;
}

struct pmap_item *pmap_modify(struct pmap *m, struct bytes key)
{
    struct pmap_node **at = &m->root;
    uint64_t prefix = prefix_of(key);
    int c = 1;

    /* After the first change of an item, no other version shares the nodes above it. */
    while (*at != NULL && atomic_load_explicit(&(*at)->refs, memory_order_acquire) == 1 &&
           (c = compare_at(key, prefix, *at)) != 0)
        at = c < 0 ? &(*at)->left : &(*at)->right;
    if (c != 0 && pmap_find(&(struct pmap){*at}, key) == NULL)
        return NULL;
    for (;;) {
        struct pmap_node *n = *at = own(*at);

        c = c != 0 ? compare_at(key, prefix, n) : 0;
        if (c != 0) {
            at = c < 0 ? &n->left : &n->right;
            continue;
        }
        if (atomic_load_explicit(&n->item->refs, memory_order_acquire) != 1) {
            struct pmap_item *copy = n->item->type->clone(n->item);

            pmap_item_unref(n->item);
            n->item = copy;
        }
        return n->item;
    }
}
