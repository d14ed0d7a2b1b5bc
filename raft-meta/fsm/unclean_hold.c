#include "raft-meta/fsm/unclean_hold.h"

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/image/image_edit.h"

#define KEY  STR_LIT("unclean.leader.election.enable")
#define ON   STR_LIT("true")
#define HELD STR_LIT("TRUE")

/* Here, the empty name stands for the cluster's default. */
static enum config_resource type_of(struct str name)
{
    return name.len > 0 ? CONFIG_TOPIC : CONFIG_BROKER;
}

static struct str value_of(const struct image *i, struct str name)
{
    struct str value;

    return image_config_get(i, type_of(name), name, KEY, &value) ? value : STR_EMPTY;
}

static void hold(struct image *i, struct str name)
{
    if (str_eq(value_of(i, name), ON))
        image_put_config(i, type_of(name), name, KEY, HELD);
}

void unclean_hold_begin(const struct image *base, struct image *recovered)
{
    if (image_feature(base, "fluxmq.version") >= COMPARED_LOGS_LEVEL || MUTANT(220))
        return;
    hold(recovered, STR_EMPTY);
    for (const struct topic_image *t = image_topic_next(base, STR_NULL); t != NULL;
         t = image_topic_next(base, t->name))
        hold(recovered, t->name);
}

bool unclean_is_held(const struct image *i, struct str topic)
{
    struct str own = value_of(i, topic);

    return str_eq(own.len > 0 ? own : value_of(i, STR_EMPTY), HELD);
}

static bool has_lost_partition(const struct topic_image *t)
{
    for (int32_t p = 0; p < t->partition_count; p++) {
        if (partition_is_lost(topic_partition(t, p)))
            return true;
    }
    return false;
}

static void add_release(MetaSetConfigs *c, struct str name)
{
    if (c->n_resources == UNCLEAN_RELEASES_MAX)
        return;

    MetaSetConfigs__Resource *r = c->resources[c->n_resources++] = xmalloc(sizeof *r);
    MetaSetConfigs__Entry *e = xmalloc(sizeof *e);

    meta_set_configs__entry__init(e);
    e->key = proto_str(KEY);
    e->value = proto_str(ON);
    meta_set_configs__resource__init(r);
    r->type = (int32_t)type_of(name);
    r->name = proto_str(name);
    r->entries = xmalloc(sizeof(void *));
    r->entries[r->n_entries++] = e;
}

MetaCommand *unclean_hold_release(const struct image *i, bool *any)
{
    MetaCommand *c = xmalloc(sizeof *c);
    MetaSetConfigs *body = xmalloc(sizeof *body);

    meta_set_configs__init(body);
    body->resources = xcalloc(UNCLEAN_RELEASES_MAX, sizeof(void *));
    meta_command__init(c);
    c->body_case = META_COMMAND__BODY_SET_CONFIGS;
    c->set_configs = body;
    body->ends_unclean_hold = true;
    *any = str_eq(value_of(i, STR_EMPTY), HELD);
    if (*any && image_lost_partition_count(i) == 0)
        add_release(body, STR_EMPTY);
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        if (!str_eq(value_of(i, t->name), HELD))
            continue;
        *any = true;
        if (!has_lost_partition(t))
            add_release(body, t->name);
    }
    if (body->n_resources > 0)
        return c;
    meta_command__free_unpacked(c, NULL);
    return NULL;
}

void unclean_hold_recheck(const struct image *i, MetaSetConfigs *release)
{
    size_t kept = 0;

    for (size_t k = 0; k < release->n_resources; k++) {
        MetaSetConfigs__Resource *r = release->resources[k];

        if (str_eq(value_of(i, proto_view(r->name)), HELD))
            release->resources[kept++] = r;
        else
            protobuf_c_message_free_unpacked(&r->base, NULL);
    }
    release->n_resources = kept;
}
