/* broker/commands/feature.c -- `fluxmq feature`: shows, raises and lowers feature levels (KIP-584).
 *
 * A running broker says in ApiVersions which levels it knows. For a dedicated controller or a node
 * that is down, fluxmq reports the registered level of fluxmq.version. The controller knows the
 * rest, so it validates every change before the plan is printed.
 */
#include "broker/cli/output.h"
#include "broker/client/quorum.h"
#include "broker/client/router.h"
#include "broker/commands/commands.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "raft-meta/fsm/feature_levels.h"

enum { UPGRADE = 1, SAFE_DOWNGRADE = 2 }; /* the upgrade types of UpdateFeatures */
#define LEVEL_HIGHEST (-1)

struct broker_levels {
    int32_t id;
    const struct api_versions_response *versions;
};

struct levels {
    struct broker_levels *brokers; /* those that have responded; at least one */
    int32_t count;
    const struct api_versions_response *newest; /* by the epoch of the finalized levels */
    struct peer_members registered;             /* none in Apache Kafka */
};

/* ---- asking ---- */

static bool ask_levels(struct admin *a, struct levels *out)
{
    const struct metadata_response *m = admin_metadata(a, NULL, 0);
    struct api_versions_request q;

    if (m == NULL)
        return false;
    codec_init(&api_versions_request_desc, &q);
    q.client_software_name = STR_LIT("fluxmq");
    q.client_software_version = STR_LIT("cli");
    *out = (struct levels){.brokers = admin_alloc(a, (size_t)m->brokers.n, sizeof *out->brokers)};
    for (int32_t b = 0; b < m->brokers.n; b++) {
        int32_t id = m->brokers.v[b].node_id;
        const struct api_versions_response *r =
            admin_call(a, TO_NODE(id), API_API_VERSIONS, &q, "ask node %d for its features", id);

        if (r == NULL) {
            admin_warn(a, "warning: %s", a->why.text);
            continue;
        }
        out->brokers[out->count++] = (struct broker_levels){id, r};
        if (out->newest == NULL ||
            r->finalized_features_epoch > out->newest->finalized_features_epoch)
            out->newest = r;
    }
    if (out->newest == NULL)
        admin_fail(a, EXIT_UNREACHABLE, "no broker has described its features");
    return out->newest != NULL && admin_members(a, &out->registered);
}

static int32_t finalized_level(const struct levels *l, struct str name)
{
    for (int32_t i = 0; i < l->newest->finalized_features.n; i++)
        if (str_eq(l->newest->finalized_features.v[i].name, name))
            return l->newest->finalized_features.v[i].max_version_level;
    return 0;
}

static int32_t known_level(const struct broker_levels *b, struct str name)
{
    for (int32_t i = 0; i < b->versions->supported_features.n; i++)
        if (str_eq(b->versions->supported_features.v[i].name, name))
            return b->versions->supported_features.v[i].max_version;
    return 0;
}

/* The highest level that some running broker knows. */
static int32_t highest_level(const struct levels *l, struct str name)
{
    int32_t highest = 0;

    for (int32_t b = 0; b < l->count; b++)
        highest = MAX(highest, known_level(&l->brokers[b], name));
    return highest;
}

static bool has_responded(const struct levels *l, int32_t id)
{
    for (int32_t b = 0; b < l->count; b++)
        if (l->brokers[b].id == id)
            return true;
    return false;
}

/* Returns the nodes that do not know `level`, and in `*common` the highest level up to
 * that one which all of them know. */
static struct int32_array nodes_below(struct admin *a, const struct levels *l, struct str name,
                                      int32_t level, int32_t *common)
{
    int32_t registered = str_eq_lit(name, "fluxmq.version") ? l->registered.members.n : 0;
    struct int32_array ids = {admin_alloc(a, (size_t)l->count + (size_t)registered, sizeof *ids.v),
                              0};

    *common = level;
    for (int32_t b = 0; b < l->count; b++) {
        *common = MIN(*common, known_level(&l->brokers[b], name));
        if (known_level(&l->brokers[b], name) < level)
            ids.v[ids.n++] = l->brokers[b].id;
    }
    for (int32_t i = 0; i < registered; i++) {
        const struct peer_members_peer_member *m = &l->registered.members.v[i];

        if (m->highest_level < 0 || m->highest_level >= level || has_responded(l, m->node_id))
            continue;
        *common = MIN(*common, (int32_t)m->highest_level);
        ids.v[ids.n++] = m->node_id;
    }
    return ids;
}

/* A row for each feature that some running broker knows. */
static json_t *feature_rows(struct admin *a, const struct levels *l)
{
    json_t *rows = json_array(), *seen = json_object();

    for (int32_t b = 0; b < l->count; b++) {
        for (int32_t i = 0; i < l->brokers[b].versions->supported_features.n; i++) {
            struct str name = l->brokers[b].versions->supported_features.v[i].name;
            int32_t highest = highest_level(l, name), common;

            if (json_object_getn(seen, name.ptr, (size_t)name.len) != NULL)
                continue;
            json_object_setn_new_nocheck(seen, name.ptr, (size_t)name.len, json_true());

            struct int32_array behind = nodes_below(a, l, name, highest, &common);

            rows_add(rows, "{so si si si so}", "feature", json_of_text(name), "level",
                     finalized_level(l, name), "known_to_all", common, "highest", highest,
                     "held_back_by", json_of_ids(behind));
        }
    }
    json_decref(seen);
    rows_sort(rows, "feature");
    return rows;
}

static int run_describe(struct cli *cli)
{
    struct levels l;

    if (!ask_levels(cli->admin, &l))
        return cli->admin->failure;
    cli->result = feature_rows(cli->admin, &l);
    cli_print_table(cli, cli->result, "feature level known_to_all highest held_back_by");
    return EXIT_OK;
}

/* ---- changing ---- */

struct change {
    struct cli *cli;
    int8_t type;
    struct str name; /* null: the cluster's main feature */
    int32_t before, after;
    struct levels levels;
};

static bool read_operand(struct change *c)
{
    struct str all = cli_operand(c->cli, 0), level = all;

    c->name = STR_NULL;
    c->after = LEVEL_HIGHEST;
    (void)words_split(&level, '=', &c->name);
    if (str_is_null(level)
            ? c->type == UPGRADE
            : parse_int32(level, &c->after) && c->after >= 0 && c->after <= INT16_MAX)
        return true;
    admin_fail(c->cli->admin, EXIT_USAGE, "found \"%.100s\", expected FEATURE=LEVEL, as in %s",
               all.ptr, c->type == UPGRADE ? "fluxmq.version=11" : "transaction.version=1");
    return false;
}

static bool find_feature(struct change *c)
{
    const struct api_versions_response *r = c->levels.newest;

    if (str_is_null(c->name))
        c->name = highest_level(&c->levels, STR_LIT("fluxmq.version")) > 0
                      ? STR_LIT("fluxmq.version")
                      : STR_LIT("metadata.version");
    c->before = finalized_level(&c->levels, c->name);
    if (highest_level(&c->levels, c->name) > 0)
        return true;

    struct nearest nearest = {.typed = c->name};

    for (int32_t i = 0; i < r->supported_features.n; i++)
        nearest_offer(&nearest, r->supported_features.v[i].name);
    admin_fail(c->cli->admin, EXIT_FINDING, "the cluster has no feature %.*s%s",
               MIN(c->name.len, 100), c->name.ptr,
               nearest.found ? nearest_hint(&nearest) : "; `fluxmq feature describe` lists them");
    return false;
}

static bool update(const struct change *c, int32_t level, bool validate_only)
{
    struct admin *a = c->cli->admin;
    struct update_features_request_feature_update_key key = {
        .feature = c->name, .max_version_level = (int16_t)level, .upgrade_type = c->type};
    struct update_features_request q = {.timeout_ms = (int32_t)a->timeout_ms,
                                        .feature_updates = {&key, 1},
                                        .validate_only = validate_only};

    return admin_call(a, TO_CONTROLLER, API_UPDATE_FEATURES, &q, "set %.*s to %d", STR_ARG(c->name),
                      level) != NULL;
}

/* Whether the cluster would accept the level. If not, the failure names the nodes in the way. */
static bool check_level(const struct change *c, int32_t level)
{
    struct admin *a = c->cli->admin;
    int32_t highest = highest_level(&c->levels, c->name), common;
    struct int32_array behind = nodes_below(a, &c->levels, c->name, level, &common);
    struct str ids = STR_LIT("");

    if (behind.n == 0)
        return update(c, level, true);
    for (int32_t i = 0; i < behind.n && ids.len < 200; i++)
        ids = admin_printf(a, "%s%s%d", ids.ptr, i > 0 ? ", " : "", behind.v[i]);
    if (level > highest)
        admin_fail(a, EXIT_FINDING, "no running broker knows level %d of %.*s; the highest is %d",
                   level, STR_ARG(c->name), highest);
    else
        admin_fail(
            a, EXIT_FINDING,
            "level %d of %.*s is held back by node%s %s; restart %s with the new binary first",
            level, STR_ARG(c->name), words_plural(behind.n), ids.ptr, behind.n > 1 ? "them" : "it");
    a->error_code = ERR_INVALID_UPDATE_VERSION;
    return false;
}

/* Finds the highest level that all nodes know. It fails if nodes hold back every new level. */
static bool choose_level(struct change *c)
{
    struct admin *a = c->cli->admin;
    struct errmsg obstacle = {0};

    c->after = MAX(highest_level(&c->levels, c->name), c->before);
    for (; c->after > c->before && !check_level(c, c->after); c->after--) {
        if (a->error_code != ERR_INVALID_UPDATE_VERSION || c->after == c->before + 1)
            return false;
        obstacle = a->why;
    }
    if (obstacle.text[0] != '\0')
        admin_warn(a, "note: %s", obstacle.text);
    return true;
}

static bool check_given_level(const struct change *c)
{
    if (c->after == c->before)
        return true;
    if ((c->after > c->before) == (c->type == UPGRADE))
        return check_level(c, c->after);
    if (c->type == UPGRADE && str_eq(c->name, STR_LIT("fluxmq.version"))) {
        admin_fail(c->cli->admin, EXIT_FINDING,
                   "fluxmq.version is at level %d, and cannot be lowered", c->before);
        return false;
    }
    admin_fail(c->cli->admin, EXIT_FINDING,
               "%.*s is at level %d, so level %d needs `fluxmq feature %s`", STR_ARG(c->name),
               c->before, c->after, c->type == UPGRADE ? "downgrade" : "upgrade");
    return false;
}

static int run_change(struct cli *cli, int8_t type)
{
    struct change c = {.cli = cli, .type = type};

    if (!read_operand(&c) || !ask_levels(cli->admin, &c.levels) || !find_feature(&c) ||
        !(c.after == LEVEL_HIGHEST ? choose_level(&c) : check_given_level(&c)))
        return cli->admin->failure;
    cli->result = json_pack("{so si si sb}", "feature", json_of_text(c.name), "before", c.before,
                            "after", c.after, "applied", false);
    if (c.after == c.before) {
        cli_say(cli, "%.*s is at level %d already.", STR_ARG(c.name), c.before);
        return EXIT_OK;
    }
    cli_say(cli, "%.*s will go from level %d to level %d.", STR_ARG(c.name), c.before, c.after);
    if (type == UPGRADE && !str_eq_lit(c.name, "transaction.version"))
        cli_say(cli, "This cannot be undone, and a binary that does not know the level can no "
                     "longer run in this cluster.");
    if (str_eq_lit(c.name, "fluxmq.version") && c.before < DURABLE_DEFAULT_LEVEL &&
        c.after >= DURABLE_DEFAULT_LEVEL)
        cli_say(cli, "Writes will then wait for the disks, unless their topic has a flush.messages "
                     "above 1.");
    if (!cli_confirm(cli, type == UPGRADE ? "raise the level" : "lower the level") ||
        !update(&c, c.after, false))
        return cli->admin->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "%.*s is now at level %d.", STR_ARG(c.name), c.after);
    return EXIT_OK;
}

static int run_upgrade(struct cli *cli)
{
    return run_change(cli, UPGRADE);
}

static int run_downgrade(struct cli *cli)
{
    return run_change(cli, SAFE_DOWNGRADE);
}

static const struct cli_action actions[] = {
    {.name = "describe",
     .aliases = "list",
     .summary = "show the level of each feature",
     .description =
         "Shows the level of each feature, the highest level that all nodes know, the highest that "
         "a running broker knows, and the nodes that do not know that one. Dedicated controllers "
         "and nodes that are down count only for fluxmq.version.",
     .examples = "fluxmq feature describe\n",
     .run = run_describe},
    {.name = "upgrade",
     .operands = "[FEATURE[=LEVEL]]",
     .operands_max = 1,
     .operand_flag = "--feature",
     .summary = "raise the level of a feature",
     .description =
         "Raises a feature, by default fluxmq.version. Without a level, it takes the highest that "
         "all registered nodes know, and names the nodes that hold back a higher one. Raising "
         "fluxmq.version cannot be undone.",
     .examples = "fluxmq feature upgrade --dry-run\n"
                 "fluxmq feature upgrade fluxmq.version=11 --yes\n",
     .confirms = true,
     .run = run_upgrade},
    {.name = "downgrade",
     .operands = "FEATURE=LEVEL",
     .operands_min = 1,
     .operands_max = 1,
     .operand_flag = "--feature",
     .summary = "lower the level of a feature",
     .description = "Lowers a feature if that loses no metadata. fluxmq allows it only for "
                    "transaction.version.",
     .examples = "fluxmq feature downgrade transaction.version=1 --yes\n",
     .confirms = true,
     .run = run_downgrade},
    {0},
};

const struct cli_command feature_command = {
    .name = "feature", .summary = "show and change feature levels", .actions = actions};
