#include "raft-meta/groups/protocol_choice.h"

#include <stdlib.h>
#include <string.h>

struct name {
    struct text_node node;
    uint64_t change;  /* that counted it last: a member may name a protocol twice */
    int32_t known_by; /* so many members */
    int32_t votes;
    char text[];
};

void protocol_choice_init(struct protocol_choice *c, uint64_t seed)
{
    hmap_init(&c->names, seed);
    c->member_count = 0;
    c->change = 0;
}

void protocol_choice_deinit(struct protocol_choice *c)
{
    for (struct hmap_node *n; (n = hmap_pop(&c->names)) != NULL;)
        free(CONTAINER_OF(n, struct name, node.node));
    hmap_deinit(&c->names);
}

static struct name *find(const struct protocol_choice *c, struct str text)
{
    struct text_node *n = hmap_find_text(&c->names, text);

    return n != NULL ? CONTAINER_OF(n, struct name, node) : NULL;
}

static struct name *find_shared(const struct protocol_choice *c, struct str text)
{
    struct name *n = find(c, text);

    return n != NULL && n->known_by == c->member_count ? n : NULL;
}

static struct name *name_new(struct protocol_choice *c, struct str text)
{
    size_t size = (size_t)MAX(text.len, 0);
    struct name *n = xcalloc(1, sizeof *n + size + 1);

    if (size > 0)
        memcpy(n->text, text.ptr, size);
    hmap_insert_text(&c->names, &n->node, (struct str){n->text, (int32_t)size});
    return n;
}

void protocol_choice_add(struct protocol_choice *c, const struct classic_protocol *list,
                         int32_t count)
{
    c->change++;
    for (int32_t i = 0; i < count; i++) {
        struct name *n = find(c, list[i].name);

        if (n == NULL)
            n = name_new(c, list[i].name);
        n->known_by += n->change != c->change;
        n->change = c->change;
    }
    c->member_count++;
}

void protocol_choice_remove(struct protocol_choice *c, const struct classic_protocol *list,
                            int32_t count)
{
    c->change++;
    for (int32_t i = 0; i < count; i++) {
        struct name *n = find(c, list[i].name);

        if (n == NULL || n->change == c->change)
            continue;
        n->change = c->change;
        if (--n->known_by > 0)
            continue;
        hmap_remove(&c->names, &n->node.node);
        free(n);
    }
    c->member_count--;
}

bool protocol_choice_shares(const struct protocol_choice *c, const struct classic_protocol *list,
                            int32_t count)
{
    for (int32_t i = 0; i < count; i++) {
        if (find_shared(c, list[i].name) != NULL)
            return true;
    }
    return false;
}

void protocol_choice_vote(struct protocol_choice *c, const struct classic_protocol *list,
                          int32_t count)
{
    for (int32_t i = 0; i < count; i++) {
        struct name *n = find_shared(c, list[i].name);

        if (n == NULL)
            continue;
        n->votes++;
        return;
    }
}

struct str protocol_choice_end_vote(struct protocol_choice *c, const struct classic_protocol *list,
                                    int32_t count)
{
    struct str best = STR_NULL;
    int32_t best_votes = 0;

    for (int32_t i = 0; i < count; i++) {
        struct name *n = find(c, list[i].name);

        if (n == NULL)
            continue;
        if (n->votes > best_votes) {
            best = n->node.text;
            best_votes = n->votes;
        }
        n->votes = 0; /* for the next time */
    }
    return best;
}
