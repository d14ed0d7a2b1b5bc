/* broker/commands/quota.c -- `fluxmq quota`: client quotas (KIP-546). */
#include "broker/cli/output.h"
#include "broker/client/router.h"
#include "broker/commands/commands.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define QUOTA_KEYS                                                                                 \
    "producer_byte_rate consumer_byte_rate request_percentage controller_mutation_rate "           \
    "connection_creation_rate"
#define SETTINGS_MAX 5 /* one for each key */
#define TYPE_COUNT   3

enum { MATCH_NAME = 0, MATCH_DEFAULT = 1 };

static const struct {
    const char *type, *flag, *default_flag, *member;
} types[TYPE_COUNT] = {
    {"user", "--user", "--user-defaults", "user"},
    {"client-id", "--client-id", "--client-defaults", "client_id"},
    {"ip", "--ip", "--ip-defaults", "ip"},
};

/* The null name is the default of its type. */
struct entity {
    struct alter_client_quotas_request_entity_data v[TYPE_COUNT];
    int32_t n;
};

static bool read_entity(struct cli *cli, bool is_required, struct entity *out)
{
    out->n = 0;
    for (int i = 0; i < TYPE_COUNT; i++) {
        if (!cli_at_most_one(
                cli, admin_printf(cli->admin, "%s %s", types[i].flag, types[i].default_flag).ptr))
            return false;
        if (cli_has(cli, types[i].flag) || cli_has(cli, types[i].default_flag))
            out->v[out->n++] = (struct alter_client_quotas_request_entity_data){
                .entity_type = str_from(types[i].type),
                .entity_name = str_from(cli_flag(cli, types[i].flag))};
    }
    if (out->n == 0 && is_required)
        admin_fail(cli->admin, EXIT_USAGE,
                   "say whose quota it is, with --user, --client-id or --ip");
    return out->n > 0 || !is_required;
}

static void add_quota(json_t *rows, const struct describe_client_quotas_response_entry_data *entry,
                      const struct describe_client_quotas_response_value_data *quota)
{
    json_t *row =
        rows_add(rows, "{sn sn sn so}", "user", "client_id", "ip", "key", json_of_text(quota->key));
    bool is_whole = quota->value >= 0 && quota->value < 1e18 &&
                    (double)(json_int_t)quota->value == quota->value;

    json_object_set_new(
        row, "value", is_whole ? json_integer((json_int_t)quota->value) : json_real(quota->value));
    for (int32_t e = 0; e < entry->entity.n; e++) {
        struct str name = entry->entity.v[e].entity_name;

        for (int i = 0; i < TYPE_COUNT; i++)
            if (str_eq_lit(entry->entity.v[e].entity_type, types[i].type))
                json_object_set_new(row, types[i].member,
                                    json_of_text(str_is_null(name) ? STR_LIT("<default>") : name));
    }
}

/* Returns a new array of the quotas whose entity has these parts, and with `is_exact` no others. */
static json_t *describe(struct admin *a, const struct entity *entity, bool is_exact)
{
    struct describe_client_quotas_request_component_data parts[TYPE_COUNT];
    const struct describe_client_quotas_request q = {.components = {parts, entity->n},
                                                     .strict = is_exact};

    for (int32_t i = 0; i < entity->n; i++)
        parts[i] = (struct describe_client_quotas_request_component_data){
            .entity_type = entity->v[i].entity_type,
            .match_type = str_is_null(entity->v[i].entity_name) ? MATCH_DEFAULT : MATCH_NAME,
            .match = entity->v[i].entity_name};

    const struct describe_client_quotas_response *r =
        admin_call(a, TO_ANY_NODE, API_DESCRIBE_CLIENT_QUOTAS, &q, "list the quotas");

    if (r == NULL)
        return NULL;

    json_t *rows = json_array();

    for (int32_t i = 0; i < r->entries.n; i++)
        for (int32_t k = 0; k < r->entries.v[i].values.n; k++)
            add_quota(rows, &r->entries.v[i], &r->entries.v[i].values.v[k]);
    rows_sort(rows, "ip user client_id key");
    return rows;
}

static int run_list(struct cli *cli)
{
    struct entity entity;

    cli->result = read_entity(cli, false, &entity) ? describe(cli->admin, &entity, false) : NULL;
    if (cli->result == NULL)
        return cli->admin->failure;
    cli_print_table(cli, cli->result, "user client_id ip key value");
    return EXIT_OK;
}

static bool check_key(struct admin *a, struct str key)
{
    struct nearest nearest = {.typed = key};

    nearest_offer_words(&nearest, QUOTA_KEYS);
    if (nearest.found && str_eq(nearest.best, key))
        return true;
    admin_fail(a, EXIT_USAGE, "there is no quota %.*s%s", MIN(key.len, 100), key.ptr,
               nearest.found ? nearest_hint(&nearest) : "; expected one of: " QUOTA_KEYS);
    return false;
}

static bool read_setting(struct admin *a, struct str text,
                         struct alter_client_quotas_request_op_data *out)
{
    int64_t bytes;

    if (!words_split(&text, '=', &out->key) || !check_key(a, out->key))
        return false;
    if (memmem(out->key.ptr, (size_t)out->key.len, "byte", 4) != NULL &&
        units_parse_bytes(text, &bytes))
        out->value = (double)bytes;
    else if (text.len <= 0 || !parse_double(text, &out->value))
        out->value = 0;
    if (out->value > 0 && out->value < 1e19)
        return true;
    admin_fail(a, EXIT_USAGE,
               "%.*s: found \"%.*s\", expected a number above 0, as in producer_byte_rate=10MiB",
               STR_ARG(out->key), STR_ARG(text));
    return false;
}

static bool alter(struct admin *a, struct entity *entity,
                  struct alter_client_quotas_request_op_data *changes, int32_t count)
{
    struct alter_client_quotas_request_entry_data entry = {.entity = {entity->v, entity->n},
                                                           .ops = {changes, count}};
    const struct alter_client_quotas_request q = {.entries = {&entry, 1}};

    return admin_call(a, TO_CONTROLLER, API_ALTER_CLIENT_QUOTAS, &q, "change the quota") != NULL;
}

static int run_set(struct cli *cli)
{
    struct alter_client_quotas_request_op_data changes[SETTINGS_MAX] = {0};
    struct entity entity;
    int count = 0;

    for (int i = 0; i < TYPE_COUNT; i++)
        if (!cli_check_new_name(cli, types[i].flag, str_from(cli_flag(cli, types[i].flag))))
            return cli->admin->failure;
    for (int i = 0; i < cli->options.operand_count; i++) {
        struct str rest = cli_operand(cli, i), setting;

        while (words_split(&rest, ',', &setting)) {
            if (count == SETTINGS_MAX)
                return admin_fail(cli->admin, EXIT_USAGE, "a quota is given more than once");
            if (!read_setting(cli->admin, setting, &changes[count++]))
                return cli->admin->failure;
        }
    }
    if (!read_entity(cli, true, &entity) || !alter(cli->admin, &entity, changes, count))
        return cli->admin->failure;

    json_t *rows = json_array();

    for (int i = 0; i < count; i++) {
        rows_add(rows, "{so sf}", "key", json_of_text(changes[i].key), "value", changes[i].value);
        cli_say(cli, "Set %.*s to %.15g.", STR_ARG(changes[i].key), changes[i].value);
    }
    cli->result = json_pack("{so sb}", "quotas", rows, "applied", true);
    return EXIT_OK;
}

static bool is_named(const struct cli *cli, struct str key)
{
    for (int i = 0; i < cli->options.operand_count; i++)
        if (str_eq(cli_operand(cli, i), key))
            return true;
    return cli->options.operand_count == 0;
}

static int run_delete(struct cli *cli)
{
    struct entity entity;

    for (int i = 0; i < cli->options.operand_count; i++)
        if (!check_key(cli->admin, cli_operand(cli, i)))
            return cli->admin->failure;

    json_t *rows = read_entity(cli, true, &entity) ? describe(cli->admin, &entity, true) : NULL;

    if (rows == NULL)
        return cli->admin->failure;

    struct alter_client_quotas_request_op_data *changes =
        admin_alloc(cli->admin, json_array_size(rows), sizeof *changes);
    int32_t count = 0;

    for (size_t i = json_array_size(rows); i-- > 0;) {
        struct str key = row_text(json_array_get(rows, i), "key");

        if (is_named(cli, key))
            changes[count++] = (struct alter_client_quotas_request_op_data){key, .remove = true};
        else
            json_array_remove(rows, i);
    }
    cli->result = json_pack("{so sb}", "quotas", rows, "applied", false);
    if (count == 0)
        return admin_fail(cli->admin, EXIT_FINDING,
                          "no such quota is set; `fluxmq quota list` shows all");
    cli_print_table(cli, rows, "user client_id ip key value");
    if (!cli_confirm(cli, "delete these quotas") || !alter(cli->admin, &entity, changes, count))
        return cli->admin->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Deleted %d quota%s.", count, words_plural(count));
    return EXIT_OK;
}

static const struct cli_flag flags[] = {
    {"--user", "USER", .help = "the quota of this user"},
    {"--client-id", "ID", "that of this client id; it may be combined with a user",
     .aliases = "--client"},
    {"--ip", "ADDRESS", .help = "that of this address"},
    {"--user-defaults", NULL, .help = "that of each user without a quota of its own"},
    {"--client-defaults", NULL, .help = "the same for client ids"},
    {"--ip-defaults", NULL, .help = "the same for addresses"},
    {0},
};

static const struct cli_action actions[] = {
    {"list", "ls describe get", NULL, 0, 0, NULL, "list the quotas",
     "Lists all quotas, or those that the options select.",
     "fluxmq quota list\nfluxmq quota list --user billing\n", flags, .run = run_list},
    {"set", "alter", "KEY=VALUE...", 1, -1, "--add-config", "set quotas",
     "Sets quotas, which each broker applies by itself. The keys for users and client ids are "
     "producer_byte_rate, consumer_byte_rate, request_percentage and controller_mutation_rate. The "
     "key for addresses is connection_creation_rate. Rates are per second, and a byte rate may "
     "have a unit.",
     "fluxmq quota set --user billing producer_byte_rate=10MiB\n"
     "fluxmq quota set --ip-defaults connection_creation_rate=50\n",
     flags, .run = run_set},
    {"delete", "rm unset", "[KEY]...", 0, -1, "--delete-config", "delete quotas",
     "Deletes the named quotas of a user, a client id or an address, or all of its quotas. It "
     "needs "
     "--yes or a confirmation on a terminal.",
     "fluxmq quota delete --user billing producer_byte_rate --yes\n", flags, true, run_delete},
    {0},
};

const struct cli_command quota_command = {
    "quota", "limit the rates of users, client ids and addresses", .actions = actions};
