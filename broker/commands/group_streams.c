#include "broker/commands/group_streams.h"

#include "broker/cli/output.h"
#include "broker/client/configs.h"
#include "broker/client/streams_topics.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "protocol/wire/own_tags.h"

/* ---- the description ---- */

static json_t *problems_of(const struct group_view *g)
{
    const struct bytes *tag = own_tag_find(g->streams->unknown_tags, OWN_TAG_STREAMS_PROBLEMS);
    struct str rest = tag != NULL ? (struct str){(const char *)tag->ptr, tag->len} : STR_NULL, line;
    json_t *problems = json_array();

    while (words_split(&rest, '\n', &line))
        if (line.len > 0)
            json_array_append_new(problems, json_of_text(line));
    return problems;
}

static json_t *names_of(struct str_array topics)
{
    json_t *names = json_array();

    for (int32_t i = 0; i < topics.n; i++)
        json_array_append_new(names, json_of_text(topics.v[i]));
    return names;
}

static json_t *internal_names_of(const struct streams_group_describe_response_topic_info *topics,
                                 int32_t count)
{
    json_t *names = json_array();

    for (int32_t i = 0; i < count; i++)
        json_array_append_new(names, json_of_text(topics[i].name));
    return names;
}

static json_t *subtopologies_of(const struct group_view *g)
{
    const struct streams_group_describe_response_subtopology *s;
    int32_t count = streams_topics_subtopologies(g, &s);
    json_t *rows = json_array();

    for (int32_t i = 0; i < count; i++)
        rows_add(
            rows, "{so so so so so}", "subtopology", json_of_text(s[i].subtopology_id),
            "source_topics", names_of(s[i].source_topics), "repartition_source_topics",
            internal_names_of(s[i].repartition_source_topics.v, s[i].repartition_source_topics.n),
            "repartition_sink_topics", names_of(s[i].repartition_sink_topics), "changelog_topics",
            internal_names_of(s[i].state_changelog_topics.v, s[i].state_changelog_topics.n));
    rows_sort(rows, "subtopology");
    return rows;
}

void group_streams_add_to_group(struct admin *a, const struct group_view *g, json_t *group)
{
    const struct streams_group_describe_response_topology *topology = g->streams->topology;

    json_object_update_new(
        group,
        json_pack("{so si si so so so}", "problems", problems_of(g), "group_epoch",
                  g->streams->group_epoch, "assignment_epoch", g->streams->assignment_epoch,
                  "topology_epoch", json_of_count(topology != NULL ? topology->epoch : -1),
                  "subtopologies", subtopologies_of(g), "settings", groups_own_settings(a, g->id)));
}

/* The rows are sorted, so two equal sets of tasks have equal rows. */
static json_t *tasks_of(struct admin *a,
                        const struct streams_group_describe_response_task_ids *tasks, int32_t count)
{
    struct partition_list l = {0};
    json_t *rows = json_array(), *partitions = NULL;

    for (int32_t i = 0; i < count; i++)
        for (int32_t k = 0; k < tasks[i].partitions.n; k++)
            (void)partitions_add(a, &l, tasks[i].subtopology_id, tasks[i].partitions.v[k]);
    partitions_sort(&l);
    for (int32_t i = 0; i < l.n; i++) {
        if (i == 0 || !str_eq(l.v[i].topic, l.v[i - 1].topic)) {
            partitions = json_array();
            rows_add(rows, "{so so}", "subtopology", json_of_text(l.v[i].topic), "partitions",
                     partitions);
        }
        json_array_append_new(partitions, json_integer(l.v[i].index));
    }
    return rows;
}

static json_t *assignment_of(struct admin *a,
                             const struct streams_group_describe_response_assignment *x)
{
    return json_pack("{so so so}", "active", tasks_of(a, x->active_tasks.v, x->active_tasks.n),
                     "standby", tasks_of(a, x->standby_tasks.v, x->standby_tasks.n), "warmup",
                     tasks_of(a, x->warmup_tasks.v, x->warmup_tasks.n));
}

static struct str endpoint_of(struct admin *a,
                              const struct streams_group_describe_response_endpoint *e)
{
    if (e == NULL)
        return STR_NULL;

    bool needs_brackets =
        e->host.len > 0 && e->host.ptr[0] != '[' && memchr(e->host.ptr, ':', (size_t)e->host.len);

    return admin_printf(a, "%s%.*s%s:%d", needs_brackets ? "[" : "", STR_ARG(e->host),
                        needs_brackets ? "]" : "", e->port);
}

void group_streams_add_to_member(struct admin *a, const struct group_view *g, int32_t index,
                                 json_t *row)
{
    const struct streams_group_describe_response_member *m = &g->streams->members.v[index];

    json_object_update_new(row, json_pack("{si so so so so}", "member_epoch", m->member_epoch,
                                          "process_id", json_of_text(m->process_id), "endpoint",
                                          json_of_text(endpoint_of(a, m->user_endpoint)), "tasks",
                                          assignment_of(a, &m->assignment), "target_tasks",
                                          assignment_of(a, &m->target_assignment)));
}

/* ---- printing ---- */

void group_streams_print_problems(struct cli *cli, const json_t *group)
{
    const json_t *problems = json_object_get(group, "problems");

    for (size_t i = 0; i < json_array_size(problems); i++)
        cli_say(cli, "%.*s", STR_ARG(row_value_text(json_array_get(problems, i))));
    /* Apache Kafka gives the cause only to the members. On fluxmq, the cause has just ended. */
    if (json_array_size(problems) == 0 && str_eq_lit(row_text(group, "state"), "NotReady"))
        cli_say(cli, "The group gets no tasks until all topics of its topology exist with the "
                     "right partition counts. If they do now, it goes on at a member's next "
                     "heartbeat. Otherwise the application's log names the topic.");
}

/* Kafka Streams calls the task of subtopology 1 and partition 4 "1_4". A run is "1_4-7". */
static json_t *runs_of(struct admin *a, const json_t *tasks)
{
    json_t *runs = json_array();

    for (size_t i = 0; i < json_array_size(tasks); i++) {
        struct str id = row_text(json_array_get(tasks, i), "subtopology");
        const json_t *partitions = json_object_get(json_array_get(tasks, i), "partitions");

        for (size_t k = 0; k < json_array_size(partitions);) {
            json_int_t first = json_integer_value(json_array_get(partitions, k++)), last = first;

            for (; k < json_array_size(partitions) &&
                   json_integer_value(json_array_get(partitions, k)) == last + 1;
                 k++)
                last++;
            json_array_append_new(
                runs, json_of_text(last > first
                                       ? admin_printf(a, "%.*s_%lld-%lld", STR_ARG(id), first, last)
                                       : admin_printf(a, "%.*s_%lld", STR_ARG(id), first)));
        }
    }
    return runs;
}

static void print_table(struct cli *cli, const json_t *rows, const char *columns)
{
    if (json_array_size(rows) == 0)
        return;
    cli_say(cli, "%s", "");
    cli_print_table(cli, rows, columns);
}

/* Appends a row with the tasks under `key`, and returns whether it has warm-up tasks. */
static bool add_task_row(struct admin *a, json_t *rows, const json_t *member, const char *key,
                         const char *label)
{
    const json_t *tasks = json_object_get(member, key);

    rows_add(rows, "{sO ss so so so}", "member_id", json_object_get(member, "member_id"), "tasks",
             label, "active", runs_of(a, json_object_get(tasks, "active")), "standby",
             runs_of(a, json_object_get(tasks, "standby")), "warmup",
             runs_of(a, json_object_get(tasks, "warmup")));
    return json_array_size(json_object_get(tasks, "warmup")) > 0;
}

static void print_tasks(struct cli *cli, const json_t *members)
{
    json_t *rows = json_array();
    bool has_warmup = false;

    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *m = json_array_get(members, i);

        has_warmup |= add_task_row(cli->admin, rows, m, "tasks", "current");
        if (!json_equal(json_object_get(m, "tasks"), json_object_get(m, "target_tasks")))
            has_warmup |= add_task_row(cli->admin, rows, m, "target_tasks", "target");
    }
    print_table(cli, rows,
                has_warmup ? "member_id tasks active standby warmup"
                           : "member_id tasks active standby");
    json_decref(rows);
}

void group_streams_print_tables(struct cli *cli, const json_t *group)
{
    const json_t *members = json_object_get(group, "members");

    print_table(cli, json_object_get(group, "subtopologies"),
                "subtopology SOURCES=source_topics REPARTITION_SOURCES=repartition_source_topics "
                "REPARTITION_SINKS=repartition_sink_topics CHANGELOGS=changelog_topics");
    print_table(cli, members, "member_id instance_id client_id host PROCESS=process_id endpoint");
    print_tasks(cli, members);
    print_table(cli, json_object_get(group, "settings"), "SETTING=key value");
}
