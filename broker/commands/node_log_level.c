/* The level is that of the logger "root" in Kafka's config resource BROKER_LOGGER (KIP-412). */
#include "broker/commands/node_log_level.h"

#include <strings.h>

#include "broker/cli/output.h"
#include "broker/client/router.h"
#include "broker/moves/survey.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "raft-meta/image/image.h"

#define LOGGER STR_LIT("root")
#define LEVELS "error, warn, info, debug or trace"

/* Kafka's spelling of the typed level, or NULL. */
static const char *parse_level(struct admin *a, struct str typed)
{
    static const char *const levels[] = {"FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"};
    struct nearest nearest = {.typed = typed};

    for (size_t i = 0; i < ARRAY_COUNT(levels); i++)
        if (strcasecmp(typed.ptr, levels[i]) == 0)
            return levels[i];
    nearest_offer_words(&nearest, "error warn info debug trace");
    admin_fail(a, EXIT_USAGE, "found \"%.100s\", expected " LEVELS "%s", typed.ptr,
               nearest_hint(&nearest));
    return NULL;
}

/* The null string after a failure. */
static struct str read_level(struct admin *a, int32_t node)
{
    struct str key = LOGGER;
    struct describe_configs_request_describe_configs_resource logger = {
        .resource_type = CONFIG_BROKER_LOGGER,
        .resource_name = admin_printf(a, "%d", node),
        .configuration_keys = {&key, 1}};
    struct describe_configs_request q = {.resources = {&logger, 1}};
    const struct describe_configs_response *r = admin_call(
        a, TO_NODE(node), API_DESCRIBE_CONFIGS, &q, "read the log level of node %d", node);

    if (r == NULL)
        return STR_NULL;
    for (int32_t i = 0; r->results.n == 1 && i < r->results.v[0].configs.n; i++)
        if (str_eq(r->results.v[0].configs.v[i].name, key) &&
            !str_is_null(r->results.v[0].configs.v[i].value))
            return r->results.v[0].configs.v[i].value;
    admin_fail(a, EXIT_FINDING, "node %d did not describe its root logger", node);
    return STR_NULL;
}

static bool set_level(struct admin *a, int32_t node, const char *level)
{
    struct incremental_alter_configs_request_alterable_config root = {.name = LOGGER,
                                                                      .value = str_from(level)};
    struct incremental_alter_configs_request_alter_configs_resource logger = {
        .resource_type = CONFIG_BROKER_LOGGER,
        .resource_name = admin_printf(a, "%d", node),
        .configs = {&root, 1}};
    struct incremental_alter_configs_request q = {.resources = {&logger, 1}};

    return admin_call(a, TO_NODE(node), API_INCREMENTAL_ALTER_CONFIGS, &q,
                      "set the log level of node %d", node) != NULL;
}

/* `level` is NULL if the level is only shown. */
static bool visit(struct admin *a, const struct layout_node *n, const char *level, json_t *rows)
{
    if (!n->broker || (!n->up && !admin_reaches(a, n->id))) {
        admin_fail(a, EXIT_FINDING,
                   n->up
                       ? "node %d is a dedicated controller, which this command cannot reach; set "
                         "log.level in its file and send it SIGHUP"
                       : "node %d is down; it starts with the log.level of its file",
                   n->id);
        return false;
    }

    struct str before = read_level(a, n->id), now = before;

    if (!str_is_null(before) && level != NULL)
        now = set_level(a, n->id, level) ? read_level(a, n->id) : STR_NULL;
    if (str_is_null(now))
        return false;
    rows_add(rows, "{s:i,s:o,s:o}", "node", n->id, "level", json_of_text(now), "before",
             json_of_text(before));
    return true;
}

int node_log_level(struct cli *cli)
{
    struct admin *a = cli->admin;
    bool is_all = cli->options.operand_count == 0 || str_eq_lit(cli_operand(cli, 0), "all");
    const char *level = NULL;
    struct survey survey;
    int32_t id = -1;
    int result = EXIT_OK;

    if (!is_all && (!parse_int32(cli_operand(cli, 0), &id) || id < 0))
        return admin_fail(a, EXIT_USAGE,
                          "found \"%.100s\", expected a node's id or \"all\", as in `fluxmq node "
                          "log-level all debug`",
                          cli->options.operands[0]);
    if ((cli->options.operand_count == 2 &&
         (level = parse_level(a, cli_operand(cli, 1))) == NULL) ||
        !survey_nodes(a, &survey) || (!is_all && !survey_check_known(a, &survey.layout, id, "")))
        return a->failure;

    const struct layout *l = &survey.layout;
    json_t *rows = json_array();

    cli->result = json_pack("{s:o}", "nodes", rows);
    for (const struct layout_node *n = l->nodes; n < l->nodes + l->node_count; n++) {
        if ((!is_all && n->id != id) || visit(a, n, level, rows))
            continue;
        if (!is_all)
            return a->failure;
        if (n->broker && n->up)
            result = a->failure;
        admin_warn(a, "%s", a->why.text);
    }
    cli_print_table(cli, rows, level != NULL ? "node level before" : "node level");
    if (level != NULL && json_array_size(rows) > 0)
        cli_say(cli, "The level lasts until the node restarts or gets SIGHUP.");
    return result == EXIT_OK
               ? EXIT_OK
               : admin_fail(a, result, "the request failed on some of the running brokers");
}
