/* broker/commands/link/link_check_streams.c -- what `fluxmq link check` says about streams groups.
 * A link copies their offsets as those of any group. */
#include "broker/client/streams_topics.h"
#include "broker/commands/link/link_check_internal.h"

#define STREAMS_GROUPS_ASKED_MAX 500

static int32_t count_matching(const struct link_check *c, struct str_array topics)
{
    int32_t count = 0;

    for (int32_t i = 0; i < topics.n; i++)
        count += link_pattern_matches(c->topic_pattern, topics.v[i]);
    return count;
}

static void check_topics(struct link_check *c, const struct group_view *g)
{
    struct str_array sources = streams_topics_list(c->source, g, STREAMS_TOPICS_SOURCE);
    struct str_array internal = streams_topics_list(c->source, g, STREAMS_TOPICS_INTERNAL);

    if (count_matching(c, sources) > 0 && count_matching(c, internal) < internal.n)
        link_check_add(c, CHECK_WARNING, "streams_group", g->id,
                       "--topics matches source topics of these streams groups, but not all their "
                       "changelog and repartition topics. Their applications would continue here "
                       "without their state. `fluxmq group describe` names the topics.");
}

static void check_settings(struct link_check *c, struct str id)
{
    json_t *settings = groups_own_settings(c->source, id);

    if (json_array_size(settings) > 0)
        link_check_add(c, CHECK_WARNING, "streams_group", id,
                       "These streams groups have configs of their own, which a link does not "
                       "copy. Set them here with `fluxmq config set --group`.");
    else if (json_is_null(settings))
        link_check_add(c, CHECK_WARNING, "not_checked", id,
                       "The source does not describe the configs of these streams groups, which a "
                       "link does not copy. The check needs DescribeConfigs on the group.");
    json_decref(settings);
}

void link_check_streams_group(struct link_check *c, struct str id)
{
    struct group_view g = {0};

    if (c->lacks_streams)
        link_check_add(c, CHECK_WARNING, "streams_group", id,
                       "These are streams groups, but streams.version is 0 in this cluster. Raise "
                       "its feature level with `fluxmq feature`, or start their applications here "
                       "with group.protocol=classic.");
    if (c->streams_groups_asked++ < STREAMS_GROUPS_ASKED_MAX &&
        !groups_describe_streams(c->source, id, &g) && c->source->failure == EXIT_UNREACHABLE)
        c->streams_groups_asked = STREAMS_GROUPS_ASKED_MAX; /* the next one might take as long */
    if (g.exists) {
        check_topics(c, &g);
        check_settings(c, id);
        return;
    }
    link_check_add(c, CHECK_WARNING, "streams_group", id,
                   "The topologies of these streams groups were not read. Make sure that --topics "
                   "matches their changelog and repartition topics, and set their configs here.");
}
