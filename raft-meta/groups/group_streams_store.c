/* raft-meta/groups/group_streams_store.c -- stores a streams group as records, and loads it. */
#include "raft-meta/groups/group_streams_internal.h"

#include "protocol/base/mutant.h"

void group_streams_store(struct group_streams *g, int64_t now_ms, struct group_changes *c)
{
    MetaStreamsGroup r = META_STREAMS_GROUP__INIT;

    r.is_ready = g->is_ready;
    r.standby_replicas = g->standby_replicas;
    r.endpoint_changes = g->endpoint_changes;
    r.shutdown_member = streams_bytes(g->notes.shutdown_member);
    r.refused_difference = streams_bytes(str_from(g->notes.refused_difference.text));
    r.may_replace_topology = g->may_replace_topology;
    group_changes_put(c, GROUP_RECORD_STREAMS, STR_EMPTY, &r.base, &g->stored_hash);
    if (!g->is_topology_stored)
        group_changes_put_bytes(c, GROUP_RECORD_TOPOLOGY, STR_EMPTY, g->topology->encoded);
    consumer_store(g->members, now_ms, c);
    g->is_topology_stored = true;
    g->is_changed = false;
}

static struct bytes record_of(const struct group_image *stored, uint8_t key)
{
    return group_image_record(stored, (struct bytes){&key, 1});
}

/* NULL: it is missing or invalid. */
static MetaStreamsGroup *unpack_group(const struct group_image *stored)
{
    struct bytes value = record_of(stored, GROUP_RECORD_STREAMS);

    return value.len >= 0 ? meta_streams_group__unpack(NULL, (size_t)value.len, value.ptr) : NULL;
}

struct streams_topology *group_streams_stored_topology(const struct group_image *stored)
{
    struct streams_topology *t;
    struct errmsg why;
    enum err e = streams_topology_decode(record_of(stored, GROUP_RECORD_TOPOLOGY), &t, &why);

    return e == ERR_NONE ? t : NULL;
}

bool group_streams_stored_is_ready(const struct group_image *stored)
{
    MetaStreamsGroup *r = unpack_group(stored);
    bool is_ready = r != NULL && r->is_ready;

    if (r != NULL)
        meta_streams_group__free_unpacked(r, NULL);
    return is_ready;
}

static bool are_tasks(const struct group_streams *g, const struct streams_member *m,
                      const struct partition_set *s)
{
    for (int32_t k = 0; k < s->n; k++) {
        struct task t = task_of(&s->v[k]);
        struct topic_partition key = task_key(t, task_role_of(&s->v[k]), m->process);

        if (t.subtopology < 0 || t.subtopology >= g->topology->subtopology_count ||
            t.partition < 0 || topic_partition_cmp(&key, &s->v[k]) != 0)
            return false;
    }
    return true;
}

static bool has_valid_members(const struct group_streams *g)
{
    list_for_each (n, &g->members->members) {
        const struct consumer_member *m = &member_at(n)->pub;

        if (g->may_replace_topology || m->streams == NULL || m->classic_session_ms != 0 ||
            !are_tasks(g, m->streams, &m->assigned) || !are_tasks(g, m->streams, &m->revoking) ||
            !are_tasks(g, m->streams, &m->target))
            return false;
    }
    return true;
}

static bool load_group(struct group_streams *g, const struct group_image *stored)
{
    MetaStreamsGroup *r = unpack_group(stored);

    if (r == NULL)
        return false;
    g->is_ready = r->is_ready;
    g->standby_replicas = r->standby_replicas;
    g->endpoint_changes = MUTANT(313) ? 0 : r->endpoint_changes;
    g->may_replace_topology = r->may_replace_topology;
    group_streams_set_shutdown(g, streams_text(r->shutdown_member));
    errmsg_set(&g->notes.refused_difference, "%.*s", STR_ARG(streams_text(r->refused_difference)));
    meta_streams_group__free_unpacked(r, NULL);
    return has_valid_members(g);
}

enum err group_streams_load(const struct group_streams_options *o, const struct group_image *stored,
                            uint64_t now_ns, struct group_streams **out)
{
    struct consumer_options member_options = group_streams_member_options(o);
    struct streams_topology *topology = group_streams_stored_topology(stored);
    struct group_consumer *members;

    *out = NULL;
    if (topology == NULL)
        return ERR_CORRUPT;
    if (consumer_load(&member_options, stored, now_ns, &members) != ERR_NONE) {
        streams_topology_free(topology);
        return ERR_CORRUPT;
    }
    *out = group_streams_wrap(o, members, topology);
    if (load_group(*out, stored))
        return ERR_NONE;
    group_streams_free(*out);
    *out = NULL;
    return ERR_CORRUPT;
}
