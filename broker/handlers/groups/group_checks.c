/* broker/handlers/groups/group_checks.c -- the checks and helpers that all group handlers share. */
#include "broker/handlers/groups/group.h"

#include "broker/context/node_context.h"
#include "broker/network/authorize.h"
#include "raft-meta/image/commit_history.h"

bool group_id_is_sound(struct str id)
{
    return id.len >= 0 && memchr(id.ptr, 0, (size_t)id.len) == NULL;
}

void group_remember_offsets(const struct group_call *call)
{
    struct node *n = call->request->home;
    struct image *i = image_slot_acquire(&n->images);

    commit_history_mark(n->commit_history, i);
    image_unref(i);
}

bool group_copy_bytes(struct arena *a, struct bytes b, struct bytes *out)
{
    struct str copy;

    if (!arena_str(a, (struct str){(const char *)b.ptr, MAX(b.len, 0)}, &copy))
        return false;
    *out = (struct bytes){(const uint8_t *)copy.ptr, copy.len};
    return true;
}

bool group_copy_names(struct arena *a, const struct str *names, int32_t count,
                      struct copied_names *last)
{
    size_t used = a->bytes_used;

    /* The encoded answer repeats them, so they count against the request's budget each time. */
    if (names == last->from) {
        if (a->bytes_max - used < last->bytes)
            return false;
        a->bytes_max -= last->bytes;
        return true;
    }
    if (!CODEC_ARRAY_PLAIN(a, last->copy, count))
        return false;
    last->from = names;
    last->bytes = 0;
    for (int32_t i = 0; i < count; i++) {
        if (!arena_str(a, names[i], &last->copy.v[i]))
            return false;
        last->bytes += 1 + (size_t)names[i].len;
    }
    return true;
}

struct str group_draw_uuid(struct request *r)
{
    uint8_t b[16];

    env_random(r->home->env, b, sizeof b);
    b[6] = (uint8_t)((b[6] & 0x0f) | 0x40); /* version 4 */
    b[8] = (uint8_t)((b[8] & 0x3f) | 0x80);
    return arena_printf(&r->arena,
                        "%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x",
                        b[0], b[1], b[2], b[3], b[4], b[5], b[6], b[7], b[8], b[9], b[10], b[11],
                        b[12], b[13], b[14], b[15]);
}

enum err group_check_coordinator(const struct request *r, const struct image *i, struct str id)
{
    int32_t node = image_groups(i)->shards[group_shard_of(id)].node;

    if (node < 0)
        return ERR_COORDINATOR_NOT_AVAILABLE;
    return node == r->home->config->node_id ? ERR_NONE : ERR_NOT_COORDINATOR;
}

bool group_hides_topic(const struct request *r, const struct live_group *g, struct str topic)
{
    return !authorize_allows_on(group_worker(g), r, ACL_DESCRIBE, ACL_TOPIC, topic);
}

static bool hides_id(const struct request *r, const struct live_group *g, const struct uuid *id)
{
    const struct topic_image *t = image_topic_by_id(group_image_now(g), id);

    return t != NULL && group_hides_topic(r, g, t->name);
}

bool group_hides_any(const struct request *r, const struct live_group *g,
                     const struct partition_set *s)
{
    for (int32_t i = 0; authorize_is_enabled(r) && i < s->n; i = partition_set_topic_end(s, i))
        if (hides_id(r, g, &s->v[i].topic))
            return true;
    return false;
}

struct partition_set group_visible_partitions(const struct request *r, const struct live_group *g,
                                              const struct partition_set *s)
{
    struct partition_set visible = {0};

    for (int32_t i = 0, end; i < s->n; i = end) {
        bool hidden = authorize_is_enabled(r) && hides_id(r, g, &s->v[i].topic);

        end = partition_set_topic_end(s, i);
        for (int32_t p = i; p < end && !hidden; p++)
            partition_set_add(&visible, &s->v[p]);
    }
    partition_set_end(&visible);
    return visible;
}
