#include "broker/commands/schema/schema_indexes.h"

#include "broker/cli/output.h"
#include "broker/commands/schema/schema_call.h"
#include "broker/commands/schema/schema_show.h"
#include "broker/schemas/protobuf_index.h"
#include "broker/text/rows.h"

struct survey {
    bool lists_all;
    const struct registry_schema *version;
    json_t *conflicts, *unchecked;
    int checked_count;
};

static void add_conflict(void *ctx, const struct protobuf_conflict *c)
{
    const struct survey *survey = ctx;
    const struct registry_schema *s = survey->version;
    const char *protoc = c->indexes[PROTOBUF_COUNT_PROTOC];
    const char *java = c->indexes[PROTOBUF_COUNT_WRITTEN];

    if (!survey->lists_all && strcmp(protoc, java) == 0)
        return;
    json_array_append_new(survey->conflicts,
                          json_pack("{si so si sb ss ss ss ss ss}", "id", s->id, "subject",
                                    json_of_text(s->subject), "version", s->version, "deleted",
                                    s->is_deleted, "message", c->message, "java", java, "protoc",
                                    protoc, "javascript", c->indexes[PROTOBUF_COUNT_NO_ENTRIES],
                                    "counts_as", s->counts_as_written ? "java" : "protoc"));
}

static bool check_version(struct cli *cli, const struct registry_schema *s, void *ctx)
{
    struct survey *survey = ctx;
    struct registry_client client = schema_call_client(cli->admin);
    struct schema *parsed = NULL;
    struct arena references;
    struct errmsg why;

    if (s->format != SCHEMA_PROTOBUF)
        return true;
    arena_init(&references, ADMIN_ARENA_BYTES_MAX);

    enum err e = registry_schema_parse(&client, s, &references, &parsed, &why);

    arena_deinit(&references);
    survey->version = s;
    if (e == ERR_NONE)
        e = protobuf_index_conflicts(parsed, add_conflict, survey, &why);
    schema_unref(parsed);
    survey->checked_count += e == ERR_NONE;
    if (e == ERR_NONE)
        return true;
    if (e == ERR_CLOSED)
        return schema_call_fail(cli->admin, e, &why, "get the references of a schema");
    admin_warn(cli->admin, "cannot check version %d of subject %.*s: %s", s->version,
               STR_ARG(s->subject), why.text);
    json_array_append_new(survey->unchecked,
                          json_pack("{si so si so}", "id", s->id, "subject",
                                    json_of_text(s->subject), "version", s->version, "error",
                                    json_of_text(str_from(why.text))));
    return true;
}

bool schema_indexes_disagree(struct admin *a, const struct registry_schema *s)
{
    if (s->format != SCHEMA_PROTOBUF)
        return false;

    struct survey survey = {.version = s, .conflicts = json_array()};
    struct registry_client client = schema_call_client(a);
    struct schema *parsed = NULL;
    struct arena scratch, *outer = a->arena;
    struct errmsg why;

    arena_init(&scratch, ADMIN_ARENA_BYTES_MAX);
    a->arena = &scratch;

    bool disagree = registry_schema_parse(&client, s, &scratch, &parsed, &why) == ERR_NONE &&
                    protobuf_index_conflicts(parsed, add_conflict, &survey, &why) == ERR_NONE &&
                    json_array_size(survey.conflicts) > 0;

    a->arena = outer;
    arena_deinit(&scratch);
    schema_unref(parsed);
    json_decref(survey.conflicts);
    return disagree;
}

static void print_survey(struct cli *cli, const struct survey *survey)
{
    if (json_array_size(survey->conflicts) == 0) {
        cli_say(cli, "%s count the messages alike. Protobuf versions checked: %d.",
                survey->lists_all ? "All clients" : "Java and protoc", survey->checked_count);
        return;
    }
    cli_print_table(cli, survey->conflicts,
                    "id subject version message java protoc javascript counts_as");
    cli_say(cli, "If a record has one of these messages as its own type, a client with another "
                 "count reads it as another message. Python, .NET and Go count as protoc does. A "
                 "message that is only the type of a field is not affected.");
    cli_say(cli, "Read such records with a client that counts as their producer did. For new "
                 "records, declare these messages above the maps and groups beside them, register "
                 "that file, and generate the producers' code again.");
}

int schema_indexes_run(struct cli *cli)
{
    struct survey survey = {
        .lists_all = cli_has(cli, "--all"), .conflicts = json_array(), .unchecked = json_array()};
    bool ok = schema_list_visit(cli, cli_operand(cli, 0), check_version, &survey);
    bool has_findings = json_array_size(survey.conflicts) + json_array_size(survey.unchecked) > 0;

    if (ok) {
        cli->result = json_pack("{si sO sO}", "checked", survey.checked_count, "conflicts",
                                survey.conflicts, "unchecked", survey.unchecked);
        print_survey(cli, &survey);
        admin_fail(cli->admin, has_findings ? EXIT_FINDING : EXIT_OK, "%s", "");
    }
    json_decref(survey.conflicts);
    json_decref(survey.unchecked);
    return cli->admin->failure;
}

const struct cli_flag schema_indexes_flags[] = {
    {"--all", NULL, .help = "also list the messages on which only JavaScript disagrees"},
    {0},
};
