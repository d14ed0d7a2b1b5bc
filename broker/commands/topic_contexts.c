#include "broker/commands/topic_contexts.h"

#include "broker/client/configs.h"
#include "broker/commands/schema/schema_call.h"
#include "broker/config/config_keys.h"
#include "broker/text/rows.h"
#include "raft-meta/image/subject_key.h"

#define CONTEXT_KEY "confluent.schema.validation.context.name"

bool topic_contexts_init(struct topic_contexts *c, struct cli *cli)
{
    const char *flag = cli_flag(cli, "--schema-context");

    *c = (struct topic_contexts){.admin = cli->admin, .chosen = STR_NULL};
    if (flag == NULL)
        return true;

    struct str name = strcmp(flag, "default") == 0 ? SCHEMA_CONTEXT_DEFAULT : str_from(flag);

    if (!schema_context_is_valid(name)) {
        admin_fail(c->admin, EXIT_USAGE,
                   "--schema-context: found \"%.100s\", expected default, or a dot and a name such "
                   "as .staging",
                   flag);
        return false;
    }
    c->chosen = admin_printf(c->admin, ":%.*s:", STR_ARG(name));
    return true;
}

void topic_contexts_deinit(struct topic_contexts *c)
{
    json_decref(c->known);
}

/* Most consumers may not read a topic's configs. That matters only if there are other contexts. */
static void note_hidden_config(struct admin *a, struct str topic)
{
    struct registry_request q = {.method = "GET", .target = STR_LIT("/contexts")};
    struct registry_reply reply;

    if (schema_call(a, q, &reply, "list the contexts") && reply.json->count > 1)
        admin_warn(a,
                   "note: the schema context of topic %.*s is unknown, because reading it needs "
                   "DescribeConfigs; if it is not the default one, give --schema-context",
                   STR_ARG(topic));
}

/* Returns ":.name:", the empty string if the topic names no context, or null after a failure. */
static struct str read_context(struct admin *a, struct str topic)
{
    json_t *rows = configs_describe(a, (struct configs_target){CONFIGS_TOPIC, topic});

    if (rows == NULL && schema_call_was_unavailable(a))
        return STR_NULL;
    if (rows == NULL && a->error_code == ERR_TOPIC_AUTHORIZATION_FAILED)
        note_hidden_config(a, topic);

    struct str name = config_trim(row_text(configs_row(rows, STR_LIT(CONTEXT_KEY)), "value"));
    struct str context = name.len > 1 && schema_context_is_valid(name)
                             ? admin_printf(a, ":%.*s:", STR_ARG(name))
                             : STR_EMPTY;

    json_decref(rows);
    return context;
}

static json_t *look_up(struct topic_contexts *c, struct str topic, struct errmsg *why)
{
    struct admin *a = c->admin;
    struct arena scratch, *outer = a->arena;
    int failure = a->failure;

    arena_init(&scratch, ADMIN_ARENA_BYTES_MAX);
    a->arena = &scratch;

    struct str context = str_is_null(c->chosen) ? read_context(a, topic) : c->chosen;
    json_t *name =
        str_is_null(context)
            ? NULL
            : json_of_text(admin_printf(a, "%.*s%.*s", STR_ARG(context), STR_ARG(topic)));

    if (name == NULL)
        errmsg_set(why, "cannot read the topic's schema context: %.450s", a->why.text);
    a->failure = failure;
    a->arena = outer;
    arena_deinit(&scratch);
    return name;
}

enum err topic_contexts_qualify(struct topic_contexts *c, struct str topic, bool may_call,
                                struct str *out, struct errmsg *why)
{
    json_t *name = json_object_getn(c->known, topic.ptr, (size_t)topic.len);

    if (name == NULL && !may_call)
        return ERR_AGAIN;
    if (name == NULL) {
        if ((name = look_up(c, topic, why)) == NULL)
            return ERR_CLOSED;
        if (c->known == NULL)
            c->known = json_object();
        CHECK(json_object_setn_new_nocheck(c->known, topic.ptr, (size_t)topic.len, name) == 0);
    }
    *out = str_from(json_string_value(name));
    return ERR_NONE;
}
