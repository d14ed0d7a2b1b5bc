#include "raft-meta/fsm/fsm_link.h"

#include "raft-meta/fsm/command_table.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_schema.h"
#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/image/link_notes.h"

/* ---- the fence ---- */

static bool may_have_fence(const MetaCommand *c)
{
    return command_has_flag(c, COMMAND_LINK_MAY_SEND);
}

MetaOutcome *fsm_check_link_fence(const struct fsm_step *s, const MetaCommand *c)
{
    struct str name = proto_view(c->link->name);
    const struct link_image *l = link_table_find(image_links(s->after), name);

    if (!may_have_fence(c))
        return outcome_new(ERR_INVALID_REQUEST, "A cluster link cannot send this command.");
    if (l == NULL || l->id != c->link->id ||
        fsm_check_coordinator(s, c->node, name, c->link->coordinator_epoch) != ERR_NONE)
        return outcome_new(ERR_NOT_COORDINATOR, "This node does not coordinate the link any more.");
    return NULL;
}

static const struct link_image *fenced_link(const struct fsm_step *s)
{
    return s->link != NULL ? link_table_find(image_links(s->after), proto_view(s->link->name))
                           : NULL;
}

const struct mirror_image *fsm_running_mirror(const struct fsm_step *s, const struct uuid *topic)
{
    const struct mirror_image *m = link_table_mirror(image_links(s->after), topic);

    return s->link != NULL && mirror_is_running(m) && str_eq(m->link, proto_view(s->link->name))
               ? m
               : NULL;
}

/* ---- links ---- */

MetaOutcome *outcome_of_unknown_link(struct str name)
{
    return outcome_new(ERR_RESOURCE_NOT_FOUND, "There is no link '%.*s'.",
                       MIN(name.len, LINK_NAME_BYTES_MAX), name.ptr);
}

struct link_settings link_settings_from_proto(const MetaLinkSettings *m)
{
    const MetaLinkSettings none = META_LINK_SETTINGS__INIT;

    m = m != NULL ? m : &none;
    return (struct link_settings){.source = proto_view(m->source),
                                  .source_config = proto_view(m->source_config),
                                  .topics = proto_view(m->topics),
                                  .groups = proto_view(m->groups),
                                  .excluded_topics = proto_view(m->excluded_topics),
                                  .excluded_groups = proto_view(m->excluded_groups),
                                  .schema_source = proto_view(m->schema_source),
                                  .copies_acls = m->copies_acls,
                                  .copies_schemas = m->copies_schemas,
                                  .throttle = m->throttle};
}

const char *link_settings_problem(const struct link_settings *settings)
{
    if ((settings->source.len > 0) == (settings->source_config.len > 0))
        return "A link needs either the source's address or the name of a file, and not both.";
    if (settings->source_config.len > 0 && !link_name_is_valid(settings->source_config))
        return "The source's config must be the name of a file in link.config.dir, not a path.";
    if (settings->source.len > LINK_TEXT_BYTES_MAX || settings->topics.len > LINK_TEXT_BYTES_MAX ||
        settings->groups.len > LINK_TEXT_BYTES_MAX ||
        settings->excluded_topics.len > LINK_TEXT_BYTES_MAX ||
        settings->excluded_groups.len > LINK_TEXT_BYTES_MAX ||
        settings->schema_source.len > LINK_TEXT_BYTES_MAX)
        return "An address or a pattern of a link is longer than 16 KiB.";
    return settings->throttle < 0 ? "The throttle of a link cannot be negative." : NULL;
}

static MetaOutcome *check_new_link(const struct fsm_step *s, const MetaPutLink *c)
{
    struct str name = proto_view(c->name);

    if (!link_name_is_valid(name))
        return outcome_new(ERR_INVALID_REQUEST,
                           "A link's name has 1 to %d letters, digits, '.', '_' and '-', and does "
                           "not begin with '.' or '-'.",
                           LINK_NAME_BYTES_MAX);
    if (link_table_find(image_links(s->after), name) != NULL)
        return outcome_new(ERR_DUPLICATE_RESOURCE, "The link '%.*s' already exists.",
                           STR_ARG(name));
    if (link_table_count(image_links(s->after)) >= LINKS_MAX)
        return outcome_new(ERR_POLICY_VIOLATION, "A cluster can have at most %d links.", LINKS_MAX);
    if (!budget_allows(s->after, BUDGET_TOPICS, 4 * (int64_t)LINK_TEXT_BYTES_MAX))
        return outcome_new(ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
    return NULL;
}

MetaOutcome *fsm_put_link(struct fsm_step *s, const MetaPutLink *c)
{
    struct link_image l = {.name = proto_view(c->name), .id = s->index};
    const struct link_image *old = link_table_find(image_links(s->after), l.name);
    struct link_settings settings = link_settings_from_proto(c->settings);
    const char *problem = link_settings_problem(&settings);
    MetaOutcome *o = NULL;

    if (c->revision == 0)
        o = check_new_link(s, c);
    else if (old == NULL)
        o = outcome_of_unknown_link(l.name);
    else if (old->revision != c->revision)
        o = outcome_new(ERR_INVALID_UPDATE_VERSION, "The link has changed meanwhile. Try again.");
    else
        l = *old;
    if (o != NULL)
        return o;
    if (problem != NULL)
        return outcome_new(ERR_INVALID_CONFIG, "%s", problem);
    if (c->producer_id_floor > LINK_PRODUCER_ID_FLOOR_MAX)
        return outcome_new(ERR_INVALID_REQUEST, "The floor of the producer ids is too high.");

    bool begins_schemas = settings.copies_schemas && !l.settings.copies_schemas;

    /* Y18: other topics are the next stage of a move. */
    if (!str_eq(settings.topics, l.settings.topics) ||
        !str_eq(settings.excluded_topics, l.settings.excluded_topics))
        l.is_taken_over = false;
    l.settings = settings;
    l.revision++;
    link_table_put_link(image_edit_links(s->after), &l);
    if (begins_schemas)
        fsm_reserve_schema_ids(s->after);
    image_set_next_producer_id(s->after, /* Y6 */
                               MAX(image_next_producer_id(s->after), c->producer_id_floor));
    s->links_changed = true;
    o = outcome_new(ERR_NONE, NULL);
    o->value = (int64_t)l.id;
    return o;
}

MetaOutcome *fsm_delete_link(struct fsm_step *s, const MetaDeleteLink *c)
{
    struct link_table *t = image_edit_links(s->after);
    struct str name = proto_view(c->name);

    if (link_table_find(t, name) == NULL)
        return outcome_of_unknown_link(name);
    for (const struct mirror_image *m = NULL; (m = link_table_mirror_next(t, name, m)) != NULL;) {
        if (mirror_is_read_only(m)) /* Y3 */
            return outcome_new(ERR_POLICY_VIOLATION,
                               "The topic '%.*s' is still a mirror of this link. Promote, fail "
                               "over or delete its mirrors first.",
                               STR_ARG(image_topic_by_id(s->after, &m->topic_id)->name));
    }
    for (const struct mirror_image *m = NULL; (m = link_table_mirror_next(t, name, m)) != NULL;) {
        struct mirror_image released = *m;

        released.link = STR_EMPTY;
        link_table_put_mirror(t, &released);
        m = link_table_mirror(t, &released.topic_id);
    }
    link_notes_remove_all(t, name);
    link_table_remove_link(t, name);
    s->links_changed = true;
    return outcome_new(ERR_NONE, NULL);
}

MetaOutcome *fsm_link_round(struct fsm_step *s, const MetaLinkRound *c)
{
    const struct link_image *l = fenced_link(s);
    struct str id = proto_view(c->source_cluster_id);

    if (l == NULL || id.len > LINK_TEXT_BYTES_MAX)
        return outcome_new(ERR_INVALID_REQUEST, "The round has no fence, or too long an id.");
    if (str_eq(id, image_cluster_id(s->after)))
        return outcome_new(ERR_INCONSISTENT_CLUSTER_ID, "The source has the id of this cluster.");
    if (id.len > 0 && l->source_cluster_id.len > 0 && !str_eq(id, l->source_cluster_id)) /* Y3 */
        return outcome_new(ERR_INCONSISTENT_CLUSTER_ID, "The source has another cluster id.");
    if (id.len > 0 && l->source_cluster_id.len == 0) {
        struct link_image known = *l;

        known.source_cluster_id = id;
        link_table_put_link(image_edit_links(s->after), &known);
        s->links_changed = true;
    }
    if (c->offsets_unix_ms != 0) {
        struct link_image noted = *fenced_link(s);

        noted.offsets_unix_ms = c->offsets_unix_ms; /* Y5 */
        link_table_put_link(image_edit_links(s->after), &noted);
    }
    if (c->source_mirrors_us != 0) {
        struct link_image noted = *fenced_link(s);

        noted.source_mirrors_us = c->source_mirrors_us > 0; /* Y18 */
        link_table_put_link(image_edit_links(s->after), &noted);
    }
    for (size_t i = 0; i < c->n_caught_up; i++) {
        struct uuid topic;
        const struct mirror_image *m =
            proto_uuid(&c->caught_up[i], &topic) ? fsm_running_mirror(s, &topic) : NULL;

        if (m == NULL)
            continue;

        struct mirror_image current = *m;

        current.has_caught_up = true;
        current.caught_up_unix_ms = c->caught_up_unix_ms; /* Y9 */
        link_table_put_mirror(image_edit_links(s->after), &current);
    }
    return outcome_new(ERR_NONE, NULL);
}

/* ---- topics ---- */

bool fsm_link_admits_topic(const struct fsm_step *s, const MetaCreateTopics__Topic *t,
                           MetaItemOutcome *item)
{
    const struct link_image *l = fenced_link(s);
    struct uuid source;

    if (l != NULL && proto_uuid(&t->source_topic_id, &source) &&
        link_deletions_topic(&image_links(s->after)->deletions, &source) != NULL) { /* Y16 */
        item_set(item, ERR_POLICY_VIOLATION, "The topic was deleted here after its promotion.");
        return false;
    }
    if (l == NULL || (l->source_cluster_id.len > 0 && proto_uuid(&t->source_topic_id, &source) &&
                      !uuid_is_zero(&source)))
        return true;
    item_set(item, ERR_INVALID_REQUEST, "A mirror needs the ids of its source cluster and topic.");
    return false;
}

void fsm_link_on_topic(struct fsm_step *s, const MetaCreateTopics__Topic *t, const struct uuid *id)
{
    if (s->link == NULL)
        return;

    struct mirror_image m = {
        .topic_id = *id, .link = proto_view(s->link->name), .caught_up_unix_ms = s->link->unix_ms};

    CHECK(proto_uuid(&t->source_topic_id, &m.source_topic_id));
    fsm_store_mirror(s, &m);
}

/* A coordinator that is behind must not change a topic that has been promoted or replaced. */
static bool admits_change_by_link(const struct fsm_step *s, const struct topic_image *t,
                                  MetaItemOutcome *item)
{
    if (t != NULL && fsm_running_mirror(s, &t->id) != NULL)
        return true;
    item_set(item, ERR_POLICY_VIOLATION, "The link can change only its running mirrors.");
    return false;
}

bool fsm_link_admits_growth(const struct fsm_step *s, const struct topic_image *t,
                            MetaItemOutcome *item)
{
    const struct mirror_image *m = link_table_mirror(image_links(s->after), &t->id);

    if (s->link != NULL)
        return admits_change_by_link(s, t, item);
    if (!mirror_is_read_only(m))
        return true;
    item_set(item, ERR_POLICY_VIOLATION, /* Y4 */
             "The topic is a read-only mirror of the link '%.*s'. Add partitions at the source.",
             STR_ARG(m->link));
    return false;
}

bool fsm_link_admits_configs(const struct fsm_step *s, const MetaSetConfigs__Resource *r,
                             MetaItemOutcome *item)
{
    return s->link == NULL ||
           (r->type == CONFIG_GROUP &&
            (link_owns_share_group(s->after, proto_view(s->link->name), proto_view(r->name)) ||
             link_may_add_group_configs(s->after, proto_view(r->name)))) ||
           admits_change_by_link(
               s, r->type == CONFIG_TOPIC ? image_topic(s->after, proto_view(r->name)) : NULL,
               item);
}
