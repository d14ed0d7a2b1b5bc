#include "broker/commands/salvage_choice.h"

#include "broker/client/quorum.h"
#include "broker/client/salvage_calls.h"
#include "broker/commands/files.h"
#include "broker/planner/layout.h"
#include "broker/os/env_uv.h"
#include "broker/text/rows.h"
#include "storage/format/partition_files.h"

/* ---- from directories ---- */

struct scan {
    struct admin *a;
    struct salvage_choice *choice;
    const char *path;
    bool has_segments, is_log_directory;
};

static void add_directory(const struct scan *s, const char *path)
{
    struct salvage_choice *c = s->choice;
    struct salvage_entry e;
    struct errmsg why = {""};
    bool is_described = salvage_describe(c->env, path, &e, &why) == ERR_NONE;

    /* If the end cannot be read, the records before it may still be exported. */
    if (is_described && e.manifest.end_offset < 0 &&
        salvage_find_end(c->env, path, &e.manifest, &why) != ERR_NONE)
        admin_warn(s->a, "cannot find the end of %s: %s", path, why.text);
    if (is_described && salvage_list_add(&c->list, -1, path, &e, &why))
        return;
    admin_warn(s->a, "cannot read %s: %s", path, why.text);
    c->is_incomplete = true;
}

static void on_name(void *ctx, const struct dir_entry *e)
{
    struct scan *s = ctx;
    bool is_entry = e->is_dir && salvage_is_entry_name(e->name);
    int64_t base_offset;

    if (is_entry)
        add_directory(s, admin_printf(s->a, "%s/%s", s->path, e->name).ptr);
    s->is_log_directory |= is_entry || strcmp(e->name, "meta.properties") == 0;
    s->has_segments |= segment_name_offset(e->name, ".log", &base_offset);
}

static bool scan_directory(struct admin *a, struct salvage_choice *c, struct str path)
{
    while (path.len > 1 && path.ptr[path.len - 1] == '/')
        path.len--;

    struct scan s = {.a = a, .choice = c, .path = admin_printf(a, "%.*s", STR_ARG(path)).ptr};
    struct errmsg why;

    if (dir_list(c->env, s.path, on_name, &s, &why) != ERR_NONE) {
        admin_fail(a, EXIT_FINDING, "--dir: %s", why.text);
        return false;
    }
    if (s.has_segments)
        add_directory(&s, s.path);
    else if (!s.is_log_directory)
        admin_fail(a, EXIT_FINDING,
                   "--dir: %.300s has neither meta.properties nor a segment; name a directory of "
                   "log.dirs, or one directory in it",
                   s.path);
    return s.has_segments || s.is_log_directory;
}

static bool list_directories(struct cli *cli, struct salvage_choice *c)
{
    const char *path;

    c->env = cli_open_env(1);
    if (c->env == NULL) {
        admin_fail(cli->admin, EXIT_FINDING, "cannot read the directories");
        return false;
    }
    for (int at = 0; (path = cli_options_next(&cli->options, "--dir", &at)) != NULL;)
        if (!scan_directory(cli->admin, c, str_from(path)))
            return false;
    salvage_list_sort(&c->list);
    return true;
}

/* ---- from the brokers ---- */

/* If all operands are ids, only their brokers need to respond. None means all. */
static struct int32_array nodes_to_ask(struct cli *cli)
{
    struct int32_array nodes = {
        admin_alloc(cli->admin, (size_t)cli->options.operand_count + 1, sizeof *nodes.v), 0};

    if (cli_has(cli, "--node")) {
        nodes.v[nodes.n++] = (int32_t)cli_number(cli, "--node", 0);
        return nodes;
    }
    for (int i = 0; i < cli->options.operand_count; i++) {
        const char *id = cli->options.operands[i], *colon = strchr(id, ':');
        int32_t node;

        if (colon == NULL || !parse_int32((struct str){id, (int32_t)(colon - id)}, &node))
            return (struct int32_array){0};
        if (!layout_holds(nodes, node))
            nodes.v[nodes.n++] = node;
    }
    return nodes;
}

static bool list_brokers(struct cli *cli, struct salvage_choice *c)
{
    struct admin *a = cli->admin;

    if (!admin_choose_current_node(a) ||
        !salvage_calls_list(a, nodes_to_ask(cli), &c->list, c->unknown))
        return false;
    for (size_t i = 0; i < json_array_size(c->unknown); i++) {
        const json_t *row = json_array_get(c->unknown, i);

        admin_warn(a, "the entries of node %d are not known: %s",
                   (int)json_integer_value(json_object_get(row, "node")), row_text(row, "why").ptr);
        c->is_incomplete = true;
    }
    if (c->list.hidden_count > 0)
        admin_warn(a, "note: the principal may not describe the topics of %lld of the entries",
                   (long long)c->list.hidden_count);
    return true;
}

/* ---- selecting ---- */

static bool matches(const char *operand, const struct salvage_item *item)
{
    return strcmp(operand, item->id) == 0 || strcmp(operand, item->entry.manifest.topic) == 0;
}

static bool flag_allows(const struct cli *cli, const char *flag, const char *value)
{
    return !cli_has(cli, flag) || strcmp(cli_flag(cli, flag), value) == 0;
}

static bool is_selected(const struct cli *cli, const struct salvage_item *item)
{
    const struct salvage_manifest *m = &item->entry.manifest;
    bool is_named = cli->options.operand_count == 0;
    char topic_id[UUID_TEXT_SIZE];

    for (int i = 0; !is_named && i < cli->options.operand_count; i++)
        is_named = matches(cli->options.operands[i], item);
    uuid_format(&m->topic_id, topic_id);
    return is_named && cli_number(cli, "--partition", m->partition) == m->partition &&
           flag_allows(cli, "--cause", salvage_cause_name(m->cause)) &&
           flag_allows(cli, "--topic-id", topic_id);
}

static bool check_usage(struct cli *cli)
{
    for (int i = 0; i < cli->options.operand_count; i++) {
        const char *operand = cli->options.operands[i];

        if (operand[0] != '\0' && strchr(operand, '/') == NULL)
            continue;
        admin_fail(cli->admin, EXIT_USAGE,
                   "found \"%.200s\", expected a topic or an id; `list` and `export` read a "
                   "directory with --dir",
                   operand);
        return false;
    }
    return cli_at_most_one(cli, "--dir --node");
}

bool salvage_choice_init(struct salvage_choice *c, struct cli *cli)
{
    size_t kept = 0;

    *c = (struct salvage_choice){.unknown = json_array()};
    if (!check_usage(cli) || !(cli_has(cli, "--dir") ? list_directories : list_brokers)(cli, c))
        return false;
    for (size_t i = 0; i < c->list.count; i++)
        if (is_selected(cli, &c->list.v[i]))
            c->list.v[kept++] = c->list.v[i];
    c->other_count = c->list.count - kept;
    c->list.count = kept;
    return true;
}

void salvage_choice_deinit(struct salvage_choice *c)
{
    salvage_list_deinit(&c->list);
    json_decref(c->unknown);
    if (c->env != NULL)
        env_uv_free(c->env);
}

bool salvage_choice_check_operands(const struct salvage_choice *c, struct cli *cli)
{
    for (int i = 0; i < cli->options.operand_count; i++) {
        size_t at = 0;

        while (at < c->list.count && !matches(cli->options.operands[i], &c->list.v[at]))
            at++;
        if (at < c->list.count)
            continue;
        admin_fail(cli->admin, EXIT_FINDING,
                   "found no entry for %.250s; `fluxmq salvage list` shows the topics and the ids",
                   cli->options.operands[i]);
        return false;
    }
    return true;
}

bool salvage_choice_is_named(const struct cli *cli, const struct salvage_item *item)
{
    for (int i = 0; i < cli->options.operand_count; i++)
        if (strcmp(cli->options.operands[i], item->id) == 0)
            return true;
    return false;
}
