/* broker/registry/routes_settings.c -- the routes of configs and modes.
 *
 * The path's subject may have an empty name. It then stands for a context or the whole registry.
 */
#include "broker/registry/routes.h"

#include "broker/registry/route_access.h"
#include "broker/registry/settings.h"
#include "raft-meta/fsm/command.h"

static struct subject own_settings(const struct route *r)
{
    const struct subject *s = schema_table_subject(r->table, r->subject);

    return s != NULL ? *s : (struct subject){.config = STR_EMPTY};
}

static bool is_global(const struct route *r)
{
    return str_eq(r->subject, SUBJECT_KEY_GLOBAL);
}

/* Whether a read gives the inherited value if the subject has none. */
static bool shows_inherited(const struct route *r)
{
    return is_global(r) || route_flag(r, "defaultToGlobal");
}

static void set_settings(MetaChangeSubject *c, struct str config, enum subject_mode mode)
{
    c->change_case = META_CHANGE_SUBJECT__CHANGE_SETTINGS;
    c->settings = xmalloc(sizeof *c->settings);
    meta_change_subject__settings__init(c->settings);
    c->settings->config = proto_str(config);
    c->settings->mode = (int32_t)mode;
}

/* ---- configs ---- */

enum value_kind { LEVEL, POLICY, ALIAS, TEXT, BOOLEAN, METADATA, RULE_SET };

/* A client sets the level as `compatibility`, and reads it as `compatibilityLevel`. */
static const struct setting_key {
    const char *name;
    enum value_kind kind;
} setting_keys[] = {
    {"compatibilityLevel", LEVEL},
    {"compatibility", LEVEL},
    {"compatibilityPolicy", POLICY},
    {"compatibilityGroup", TEXT},
    {"alias", ALIAS},
    {"normalize", BOOLEAN},
    {"validateFields", BOOLEAN},
    {"validateNewSchemas", BOOLEAN},
    {"validateRules", BOOLEAN},
    {"defaultMetadata", METADATA},
    {"overrideMetadata", METADATA},
    {"defaultRuleSet", RULE_SET},
    {"overrideRuleSet", RULE_SET},
};

static bool check_alias(struct route *r, struct str alias)
{
    struct str key;

    if (alias.len == 0) /* this removes the alias */
        return true;
    if (!route_key(r, subject_key_context(r->subject), alias, &key))
        return false;
    return (subject_key_name(r->subject).len > 0 && subject_key_name(key).len > 0) ||
           route_fail(r, API_INVALID_CONFIG, "Only a subject can be or have an alias.");
}

static bool check_level(struct route *r, struct json_node *value)
{
    const struct compatibility_level *level = settings_level_named(value->text);

    if (value->kind != JSON_NODE_STRING || level == NULL)
        return route_fail(r, API_INVALID_CONFIG,
                          "Invalid compatibility level. Valid values are none, backward, forward, "
                          "full, backward_transitive, forward_transitive, and full_transitive");
    value->key = STR_LIT("compatibilityLevel");
    value->text = str_from(level->name);
    return true;
}

static bool check_policy(struct route *r, struct json_node *value)
{
    bool is_strict = settings_name_is(value->text, "STRICT");

    if (!is_strict && !settings_name_is(value->text, "LENIENT"))
        return route_fail(r, API_INVALID_CONFIG,
                          "Invalid compatibility policy. Valid values are strict and lenient");
    value->text = is_strict ? STR_LIT("STRICT") : STR_LIT("LENIENT");
    return true;
}

/* Also brings the value into the spelling that is stored. */
static bool check_value(struct route *r, const struct setting_key *key, struct json_node *value)
{
    const struct json_node *checked = NULL;

    switch (key->kind) {
    case LEVEL:
        return check_level(r, value);
    case POLICY:
        return check_policy(r, value);
    case METADATA:
        return settings_metadata(r, value, &checked);
    case RULE_SET:
        return settings_rule_set(r, value, &checked);
    case BOOLEAN:
        return value->kind == JSON_NODE_TRUE || value->kind == JSON_NODE_FALSE ||
               route_fail(r, API_INVALID_CONFIG, "%s must be true or false.", key->name);
    default:
        if (value->kind != JSON_NODE_STRING)
            return route_fail(r, API_INVALID_CONFIG, "%s must be a string.", key->name);
        return key->kind != ALIAS || check_alias(r, value->text);
    }
}

/* Newer clients may send keys that this registry does not know, so those are skipped. But if a body
 * has only such keys, they are probably misspelt. */
static bool read_config(struct route *r, struct json_node *out)
{
    const struct json_node *body = NULL;
    bool has_known_key = false;

    *out = (struct json_node){.kind = JSON_NODE_OBJECT, .key = STR_NULL};
    out->children = route_alloc(r, ARRAY_COUNT(setting_keys), sizeof *out->children);
    if (out->children == NULL || !route_body(r, &body))
        return false;
    for (size_t i = 0; i < ARRAY_COUNT(setting_keys); i++) {
        const struct json_node *value = route_member(body, setting_keys[i].name);

        has_known_key |= json_node_get(body, setting_keys[i].name) != NULL;
        if (value == NULL)
            continue;
        if (setting_keys[i].kind == LEVEL)
            out->count = 0; /* the second spelling wins */
        out->children[out->count] = *value;
        if (!check_value(r, &setting_keys[i], &out->children[out->count++]))
            return false;
    }
    return has_known_key || body->count == 0 ||
           route_fail(r, API_INVALID_CONFIG,
                      "The request has no known key. To set the level, send `compatibility`.");
}

void route_put_config(struct route *r)
{
    const struct subject own = own_settings(r);
    const struct json_node *config = NULL;
    struct json_node update;
    struct str text;

    if (!read_config(r, &update) || !settings_is_writable(r) ||
        !route_stored_json(r, own.config, &config) ||
        !settings_merge(r, config, update.count > 0 ? &update : NULL, false, &config) ||
        !route_json_text(r, config, &text))
        return;
    if (json_node_get(&update, "compatibilityLevel") != NULL)
        update.children[0].key = STR_LIT("compatibility");
    json_node_print(&update, JSON_NODE_COMPACT, r->out);
    set_settings(route_change(r, "config=%.*s", STR_ARG(buffer_str(r->out))), text, own.mode);
}

/* The subject's own config always shows a level, which clients expect. */
static bool put_config(struct route *r, bool with_inherited)
{
    const struct json_node *config = NULL, *own = NULL;

    if (!settings_config(r, &config))
        return false;

    struct json_node level = *json_node_get(config, "compatibilityLevel");
    const struct json_node only_level = {.kind = JSON_NODE_OBJECT, .count = 1, .children = &level};

    if (!with_inherited && (!route_stored_json(r, own_settings(r).config, &own) ||
                            !settings_merge(r, &only_level, own, false, &config)))
        return false;
    json_node_print(config, JSON_NODE_COMPACT, r->out);
    return true;
}

void route_get_config(struct route *r)
{
    if (own_settings(r).config.len == 0 && !shows_inherited(r))
        (void)route_fail(r, API_CONFIG_NOT_SET,
                         "Subject '%.*s' does not have subject-level compatibility configured",
                         STR_ARG(subject_key_shown(r->subject)));
    else
        (void)put_config(r, shows_inherited(r));
}

void route_delete_config(struct route *r)
{
    const struct subject own = own_settings(r);

    if (own.config.len == 0 && !is_global(r))
        (void)route_fail_subject(r);
    else if (settings_is_writable(r) && put_config(r, false))
        set_settings(route_change(r, "config=deleted"), STR_EMPTY, own.mode);
}

/* ---- modes ---- */

static const char *const mode_names[SUBJECT_MODES] = {
    [SUBJECT_MODE_READWRITE] = "READWRITE",
    [SUBJECT_MODE_READONLY] = "READONLY",
    [SUBJECT_MODE_READONLY_OVERRIDE] = "READONLY_OVERRIDE",
    [SUBJECT_MODE_IMPORT] = "IMPORT",
};

static void put_mode(struct route *r, enum subject_mode mode)
{
    buffer_printf(r->out, "{\"mode\":\"%s\"}", mode_names[mode]);
}

void route_get_mode(struct route *r)
{
    enum subject_mode mode = settings_mode(r, r->subject);

    if (own_settings(r).mode != SUBJECT_MODE_NONE || shows_inherited(r) ||
        mode == SUBJECT_MODE_READONLY_OVERRIDE)
        put_mode(r, mode);
    else
        (void)route_fail(r, API_MODE_NOT_SET,
                         "Subject '%.*s' does not have subject-level mode configured",
                         STR_ARG(subject_key_shown(r->subject)));
}

/* Finds a subject with versions: the path's subject, or one in the path's context. */
static bool find_subject_within(struct route *r, bool deleted, bool *is_found)
{
    *is_found = route_has_subject(r, r->subject, deleted);
    if (subject_key_name(r->subject).len > 0)
        return true;
    for (const struct subject *s = NULL;
         !*is_found && (s = schema_table_next_subject(r->table, r->subject, s)) != NULL;) {
        if (!route_spend(r, ROUTE_ITEM_COST))
            return false;
        *is_found = (deleted ? s->version_count : s->live_count) > 0;
    }
    return true;
}

static bool may_import(struct route *r)
{
    bool has_subjects = false;

    if (!route_authorize_cluster(r) || !find_subject_within(r, false, &has_subjects))
        return false;
    if (!has_subjects || route_flag(r, "force") ||
        settings_mode(r, r->subject) == SUBJECT_MODE_IMPORT)
        return true;
    return route_fail(r, API_NOT_PERMITTED,
                      "Cannot import since found existing subjects. Set force=true to import "
                      "beside them.");
}

void route_put_mode(struct route *r)
{
    const struct json_node *body = NULL;
    enum subject_mode mode = SUBJECT_MODE_READWRITE;

    if (!route_body(r, &body))
        return;
    while (mode < SUBJECT_MODES && !settings_name_is(settings_text(body, "mode"), mode_names[mode]))
        mode++;
    if (mode == SUBJECT_MODES) {
        (void)route_fail(r, API_INVALID_MODE,
                         "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE "
                         "and IMPORT.");
    } else if (mode != SUBJECT_MODE_IMPORT || may_import(r)) {
        put_mode(r, mode);
        set_settings(route_change(r, "mode=%s", mode_names[mode]), own_settings(r).config, mode);
    }
}

void route_delete_mode(struct route *r)
{
    const struct subject own = own_settings(r);

    if (own.mode == SUBJECT_MODE_NONE && !is_global(r)) {
        (void)route_fail_subject(r);
        return;
    }
    put_mode(r, own.mode != SUBJECT_MODE_NONE ? own.mode : SUBJECT_MODE_READWRITE);
    set_settings(route_change(r, "mode=deleted"), own.config, SUBJECT_MODE_NONE);
}

/* A context without subjects is not listed, so only its settings are left to delete. */
void route_delete_context(struct route *r)
{
    struct str context;
    bool has_subjects = false;

    if (!route_authorize_cluster(r) || !settings_context(r, r->variable, &context) ||
        !route_key(r, context, STR_EMPTY, &r->subject) ||
        !find_subject_within(r, true, &has_subjects))
        return;
    if (is_global(r)) {
        (void)route_fail(r, API_NOT_PERMITTED, "The default context cannot be deleted.");
    } else if (has_subjects) {
        (void)route_fail(r, API_CONTEXT_NOT_EMPTY,
                         "The context '%.*s' is not empty. Delete its subjects permanently first.",
                         STR_ARG(context));
    } else {
        r->call->status = 204;
        set_settings(route_change(r, "context=deleted"), STR_EMPTY, SUBJECT_MODE_NONE);
    }
}
