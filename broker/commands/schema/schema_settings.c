#include "broker/commands/schema/schema_settings.h"

#include "broker/cli/output.h"
#include "broker/commands/schema/schema_call.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define HTTP_NOT_FOUND 404
#define NOT_PERMITTED  42205 /* an error code */
#define GLOBAL         STR_LIT(":.__GLOBAL:")

struct setting {
    const char *route, *noun, *values;
    const char *key; /* in a reply */
};

static struct str text_of(const struct json_node *object, const char *key)
{
    const struct json_node *n = json_node_get(object, key);

    return n != NULL && n->kind == JSON_NODE_STRING ? n->text : STR_NULL;
}

/* Without this check, `schema mode READONLY` would show the mode of a subject of that name. */
static bool check_subject(struct cli *cli, const struct setting *s)
{
    struct str subject = cli_operand(cli, 0);

    if (subject.len == 0)
        admin_fail(cli->admin, EXIT_USAGE, "the subject is empty; omit it for the global %s",
                   s->noun);
    else if (words_have(s->values, subject))
        admin_fail(cli->admin, EXIT_USAGE,
                   "%s is a %s; write --set %s, or :.:%s for a subject of that name", subject.ptr,
                   s->noun, subject.ptr, subject.ptr);
    return cli->admin->failure == EXIT_OK;
}

/* `body` is null if the setting is only shown or unset. */
static bool change(struct cli *cli, const struct setting *s, struct str subject, struct str body)
{
    struct admin *a = cli->admin;
    struct str target = schema_call_setting(a, s->route, subject);
    struct registry_reply reply;

    if (cli_has(cli, "--unset"))
        return schema_call(a, (struct registry_request){.method = "DELETE", .target = target},
                           &reply, "unset the %s", s->noun) ||
               reply.status == HTTP_NOT_FOUND;
    if (cli_has(cli, "--force"))
        target = admin_printf(a, "%s?force=true", target.ptr);
    if (str_is_null(body) || schema_call(a, (struct registry_request){"PUT", target, body}, &reply,
                                         "set the %s", s->noun))
        return true;
    if (reply.error_code == NOT_PERMITTED && strcmp(s->route, "/mode") == 0)
        admin_fail(a, EXIT_FINDING, "schemas exist already; add --force to set IMPORT anyway");
    return false;
}

static bool get(struct admin *a, const struct setting *s, struct str subject,
                struct registry_reply *out)
{
    struct str target =
        admin_printf(a, "%s?defaultToGlobal=true", schema_call_setting(a, s->route, subject).ptr);

    return schema_call(a, (struct registry_request){.method = "GET", .target = target}, out,
                       "get the %s", s->noun);
}

/* The body that withdraws each key that `body` sets. */
static struct str withdrawal_of(struct admin *a, struct str body)
{
    const struct json_node *keys = NULL;
    struct str members = STR_LIT("");
    struct errmsg why;

    if (str_is_null(body) || json_node_parse(a->arena, body, 0, &keys, &why) != ERR_NONE)
        return body;
    for (int32_t i = 0; i < keys->count; i++)
        members = admin_printf(a, "%s%s\"%.*s\":null", members.ptr, i > 0 ? "," : "",
                               STR_ARG(keys->children[i].key));
    return admin_printf(a, "{%s}", members.ptr);
}

/* A change without a subject also reaches the default context, so a value of its own is withdrawn.
 * If a cluster keeps one setting for both, the two replies are equal. */
static bool change_globally(struct cli *cli, const struct setting *s, struct str body)
{
    struct admin *a = cli->admin;
    struct registry_reply global, by_default;

    if (!change(cli, s, GLOBAL, body) || !get(a, s, GLOBAL, &global) ||
        !get(a, s, STR_NULL, &by_default))
        return false;
    if (str_eq(global.body, by_default.body))
        return true;
    if (!str_is_null(body) || cli_has(cli, "--unset"))
        return change(cli, s, STR_NULL, withdrawal_of(a, body));
    admin_warn(a,
               "note: the default context has settings of its own, which are shown here. Other "
               "contexts inherit the %s %.*s from :.__GLOBAL:",
               s->noun, STR_ARG(text_of(global.json, s->key)));
    return true;
}

/* Changes the setting if that is asked for, begins the result, and returns what applies now. */
static const struct json_node *change_and_get(struct cli *cli, const struct setting *s,
                                              struct str body)
{
    struct admin *a = cli->admin;
    struct str subject = cli_operand(cli, 0);
    struct registry_request q = {.method = "GET",
                                 .target = schema_call_setting(a, s->route, subject)};
    struct registry_reply reply;

    if (!cli_at_most_one(cli, "--set --unset") || !check_subject(cli, s) ||
        !(subject.len > 0 ? change(cli, s, subject, body) : change_globally(cli, s, body)))
        return NULL;

    bool is_own = schema_call(a, q, &reply, "get the %s", s->noun);

    if (!is_own && reply.status != HTTP_NOT_FOUND)
        return NULL;
    if (!get(a, s, subject, &reply))
        return NULL;
    cli->result = json_pack("{so sb}", "subject", json_of_text(subject), "inherited", !is_own);
    return reply.json;
}

static struct str config_body(struct cli *cli)
{
    struct admin *a = cli->admin;
    const char *level = cli_flag(cli, "--set"), *policy = cli_flag(cli, "--policy");
    const char *validates = cli_flag(cli, "--validate-new-schemas");
    struct str members = admin_printf(
        a, "%s%s%s", level != NULL ? admin_printf(a, ",\"compatibility\":\"%s\"", level).ptr : "",
        policy != NULL ? admin_printf(a, ",\"compatibilityPolicy\":\"%s\"", policy).ptr : "",
        validates != NULL ? admin_printf(a, ",\"validateNewSchemas\":%s", validates).ptr : "");

    return members.len > 0 ? admin_printf(a, "{%s}", members.ptr + 1) : STR_NULL;
}

static void note_unknown_context(struct admin *a, struct str context, const char *consequence)
{
    struct registry_request q = {.method = "GET",
                                 .target = admin_printf(a, "/subjects?limit=1&subjectPrefix=%s",
                                                        schema_call_escape(a, context))};
    struct registry_reply reply;

    if (schema_call(a, q, &reply, "list the subjects") && reply.json->count == 0)
        admin_warn(a, "note: %s, because context %.*s has no subject that you can see", consequence,
                   STR_ARG(context));
    admin_fail(a, EXIT_OK, "%s", "");
}

/* The registry takes a setting for any name, so a typing error would go unnoticed. */
static void note_unknown_subject(struct cli *cli, const char *consequence)
{
    struct str subject = cli_operand(cli, 0);

    /* The registry also takes a context without its last colon. */
    if (subject.len >= 2 && memcmp(subject.ptr, ":.", 2) == 0 &&
        strchr(subject.ptr + 1, ':') == NULL)
        subject = admin_printf(cli->admin, "%s:", subject.ptr);
    if (subject.len <= 0 || str_eq_lit(subject, ":.:") || str_eq(subject, GLOBAL))
        return;
    if (subject.len == registry_subject_context(subject).len)
        note_unknown_context(cli->admin, subject, consequence);
    else
        schema_call_note_unknown(cli->admin, subject, consequence);
}

int schema_compatibility_run(struct cli *cli)
{
    static const struct setting CONFIG = {"/config", "compatibility level", REGISTRY_LEVELS,
                                          "compatibilityLevel"};
    const struct json_node *now = cli_at_most_one(cli, "--policy --unset") &&
                                          cli_at_most_one(cli, "--validate-new-schemas --unset")
                                      ? change_and_get(cli, &CONFIG, config_body(cli))
                                      : NULL;

    if (now == NULL)
        return cli->admin->failure;

    struct str policy = text_of(now, "compatibilityPolicy");
    const struct json_node *validates = json_node_get(now, "validateNewSchemas");

    json_object_set_new(cli->result, "compatibility",
                        json_of_text(text_of(now, "compatibilityLevel")));
    json_object_set_new(cli->result, "policy",
                        json_of_text(str_is_null(policy) ? STR_LIT("STRICT") : policy));
    json_object_set_new(cli->result, "validate_new_schemas",
                        json_boolean(validates == NULL || validates->kind != JSON_NODE_FALSE));
    cli_print_fields(cli, cli->result,
                     cli->options.operand_count > 0
                         ? "subject compatibility policy validate_new_schemas inherited"
                         : "compatibility policy validate_new_schemas");
    note_unknown_subject(cli, "this config applies to no schema yet");
    return EXIT_OK;
}

int schema_mode_run(struct cli *cli)
{
    static const struct setting MODE = {"/mode", "mode", REGISTRY_MODES, "mode"};
    const char *mode = cli_flag(cli, "--set");
    const struct json_node *now = change_and_get(
        cli, &MODE, mode != NULL ? admin_printf(cli->admin, "{\"mode\":\"%s\"}", mode) : STR_NULL);

    if (now == NULL)
        return cli->admin->failure;
    json_object_set_new(cli->result, "mode", json_of_text(text_of(now, "mode")));
    cli_print_fields(cli, cli->result,
                     cli->options.operand_count > 0 ? "subject mode inherited" : "mode");
    if (mode != NULL && strcmp(mode, "READONLY_OVERRIDE") != 0 &&
        str_eq_lit(text_of(now, "mode"), "READONLY_OVERRIDE"))
        admin_warn(cli->admin,
                   "warning: the mode %s is stored, but it has no effect while the global mode or "
                   "that of the context is READONLY_OVERRIDE",
                   mode);
    if (!str_eq_lit(text_of(now, "mode"), "IMPORT")) /* which is meant for a new subject */
        note_unknown_subject(cli, "this mode applies to no schema yet");
    return EXIT_OK;
}

const struct cli_flag schema_compatibility_flags[] = {
    {"--set", "LEVEL", "set the level", "--level", .choices = REGISTRY_LEVELS},
    {"--policy", "POLICY", "set how strictly JSON schemas are compared",
     .choices = "STRICT LENIENT"},
    {"--validate-new-schemas", "BOOLEAN",
     "set whether a new Avro schema must have valid defaults and namespaces",
     .choices = "true false"},
    {"--unset", NULL, .help = "remove the whole config, so that the inherited one applies"},
    {0},
};

const struct cli_flag schema_mode_flags[] = {
    {"--set", "MODE", "set the mode", "--mode", .choices = REGISTRY_MODES},
    {"--force", NULL, .help = "set IMPORT even if schemas exist"},
    {"--unset", NULL, .help = "remove the mode, so that the inherited one applies"},
    {0},
};
