#include "broker/commands/schema/schema_show.h"

#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/commands/schema/schema_call.h"
#include "broker/schemas/schema_frame.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define PAGE_SCHEMAS_MAX  1000
#define PRINTED_BYTES_MAX ((size_t)64 << 20)

static json_t *row_of(const struct registry_schema *s)
{
    return json_pack("{so so so so ss sb}", "subject", json_of_text(s->subject), "version",
                     json_of_count(s->version), "id", json_of_count(s->id), "guid",
                     json_of_text(s->guid), "type", schema_format_name(s->format), "deleted",
                     s->is_deleted);
}

/* ---- list ---- */

struct listing {
    struct str only; /* a subject, or null for all */
    bool (*visit)(struct cli *cli, const struct registry_schema *s, void *ctx);
    void *ctx;
    bool has_visited;
};

static bool add_row(struct cli *cli, const struct registry_schema *s, void *ctx)
{
    (void)ctx;
    json_array_append_new(cli->result, row_of(s));
    return true;
}

/* Returns the size of the page, or -1 after a failure. */
static int32_t add_page(struct cli *cli, struct str target, struct listing *l, int *status)
{
    struct admin *a = cli->admin;
    struct registry_reply reply;
    bool ok = schema_call(a, (struct registry_request){.method = "GET", .target = target}, &reply,
                          "list the schemas");

    *status = ok ? 0 : reply.status; /* a page is never visited twice */
    for (int32_t i = 0; ok && i < reply.json->count; i++) {
        struct registry_schema s;
        struct errmsg why;
        enum err e = registry_schema_read(&reply.json->children[i], a->arena, &s, &why);

        ok = e == ERR_NONE || schema_call_fail(a, e, &why, "list the schemas");
        if (ok && (str_is_null(l->only) || str_eq(l->only, s.subject))) {
            l->has_visited = true;
            ok = l->visit(cli, &s, l->ctx);
        }
    }
    return ok ? reply.json->count : -1;
}

/* A page holds the schemas' texts. If it is refused, perhaps as too large, a smaller one is tried.
 */
static bool add_pages(struct cli *cli, const char *query, struct listing *l)
{
    struct admin *a = cli->admin;
    struct arena page, *outer = a->arena;
    int32_t offset = 0, limit = PAGE_SCHEMAS_MAX, count;
    int status;

    arena_init(&page, ADMIN_ARENA_BYTES_MAX);
    a->arena = &page;
    do {
        arena_reset(&page);
        count =
            add_page(cli, admin_printf(a, "/schemas?%s&offset=%d&limit=%d", query, offset, limit),
                     l, &status);
        offset += MAX(count, 0);
        limit /= count < 0 ? 10 : 1;
    } while (count > 0 || (count < 0 && status != 0 && limit > 1));
    a->arena = outer;
    arena_deinit(&page);
    return count == 0;
}

bool schema_list_visit(struct cli *cli, struct str subject,
                       bool (*visit)(struct cli *cli, const struct registry_schema *s, void *ctx),
                       void *ctx)
{
    struct admin *a = cli->admin;
    bool is_one = !str_is_null(subject);
    struct listing l = {.only = is_one ? registry_subject_resolve(a->arena, STR_EMPTY, subject)
                                       : STR_NULL,
                        .visit = visit,
                        .ctx = ctx};
    struct str query = admin_printf(a, "subjectPrefix=%s&deleted=true",
                                    schema_call_escape(a, is_one ? l.only : STR_LIT(":*:")));

    if (!add_pages(cli, query.ptr, &l))
        return false;
    if (is_one && !l.has_visited)
        schema_call_name_nearest(a, l.only);
    return !is_one || l.has_visited;
}

int schema_list_run(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct str subject = cli_operand(cli, 0), prefix = str_from(cli_flag(cli, "--prefix"));
    bool is_one = !str_is_null(subject), has_deleted = cli_has(cli, "--deleted");

    if (is_one && !str_is_null(prefix))
        return admin_fail(a, EXIT_USAGE, "a SUBJECT and --prefix exclude each other");
    if (is_one)
        prefix = subject = registry_subject_resolve(a->arena, STR_EMPTY, subject);

    const char *query =
        admin_printf(a, "subjectPrefix=%s&deleted=%s&latestOnly=%s",
                     schema_call_escape(a, str_is_null(prefix) ? STR_LIT(":*:") : prefix),
                     has_deleted ? "true" : "false", is_one ? "false" : "true")
            .ptr;

    cli->result = json_array();

    bool ok = add_pages(cli, query, &(struct listing){.only = subject, .visit = add_row});

    if (ok && is_one && json_array_size(cli->result) == 0) {
        schema_call_name_nearest(a, subject);
        ok = false;
    }
    if (!ok) {
        json_decref(cli->result);
        cli->result = NULL;
        return a->failure;
    }
    rows_sort(cli->result, "subject version");
    cli_print_table(cli, cli->result,
                    admin_printf(a, "%s%s",
                                 is_one ? "version id type guid" : "subject latest=version id type",
                                 has_deleted ? " deleted" : "")
                        .ptr);
    return EXIT_OK;
}

/* ---- show ---- */

static bool get_by_target(struct admin *a, struct str target, const char *name,
                          struct registry_schema *out)
{
    struct registry_client client = schema_call_client(a);
    struct errmsg why;
    enum err e = registry_schema_get(&client, target, a->arena, out, &why);

    return e == ERR_NONE ||
           schema_call_fail(a, e, &why, admin_printf(a, "get schema %s", name).ptr);
}

static bool get_chosen(struct cli *cli, struct registry_schema *out)
{
    struct admin *a = cli->admin;
    struct str subject = cli_operand(cli, 0);
    const char *guid = cli_flag(cli, "--guid");
    int32_t version, id = (int32_t)cli_number(cli, "--id", -1);
    struct uuid parsed;

    if (!cli_at_most_one(cli, "--version --id --guid") ||
        !cli_at_most_one(cli, "--json --schema-only") ||
        !schema_call_version_flag(cli, "--version", &version))
        return false;
    if (id >= 0) {
        const char *query = subject.len > 0 ? "?subject=" : "";
        bool ok = get_by_target(a,
                                admin_printf(a, "/schemas/ids/%d%s%s", id, query,
                                             subject.len > 0 ? schema_call_escape(a, subject) : ""),
                                cli_flag(cli, "--id"), out);

        out->id = id;
        return ok;
    }
    if (guid != NULL && schema_guid_parse(str_from(guid), &parsed) && str_is_null(subject))
        return get_by_target(a, admin_printf(a, "/schemas/guids/%s", guid), guid, out);
    if (guid == NULL && subject.len > 0)
        return schema_call_version(a, subject, version, version > 0, out);
    admin_fail(a, EXIT_USAGE, "%s",
               guid == NULL           ? "name a SUBJECT, or give --id or --guid"
               : str_is_null(subject) ? "--guid: expected a GUID such as "
                                        "123e4567-e89b-12d3-a456-426614174000"
                                      : "a SUBJECT and --guid exclude each other");
    return false;
}

/* Jansson cannot hold every number, and then the result is the JSON's text. */
static json_t *json_of_node(const struct json_node *n)
{
    struct buffer text;

    if (n == NULL)
        return json_null();
    buffer_init(&text, PRINTED_BYTES_MAX);
    json_node_print(n, JSON_NODE_COMPACT, &text);

    json_t *value = json_loadb(buffer_str(&text).ptr, text.size, JSON_ALLOW_NUL, NULL);

    if (value == NULL)
        value = json_of_text(buffer_str(&text));
    buffer_deinit(&text);
    return value;
}

/* A file or a pipe gets the text unchanged, so that it can be registered again. */
static void print_lines(struct str text)
{
    bool escapes = terminal_is(stdout);
    struct str line;

    if (text.len > 0 && text.ptr[text.len - 1] == '\n')
        text.len--;
    while (words_split(&text, '\n', &line)) {
        if (escapes)
            cli_write_text(stdout, line);
        else
            fwrite(line.ptr, 1, (size_t)line.len, stdout);
        fputc('\n', stdout);
    }
}

static void print_indented(const struct json_node *n, struct str otherwise)
{
    struct buffer text;

    buffer_init(&text, PRINTED_BYTES_MAX);
    if (n != NULL)
        json_node_print(n, JSON_NODE_INDENTED, &text);
    print_lines(n == NULL || text.overflowed ? otherwise : buffer_str(&text));
    buffer_deinit(&text);
}

static void print_schema(struct admin *a, const struct registry_schema *s)
{
    const struct json_node *tree = NULL;
    struct errmsg why;

    if (s->format != SCHEMA_PROTOBUF &&
        json_node_parse(a->arena, s->text, 0, &tree, &why) != ERR_NONE)
        tree = NULL;
    print_indented(tree, s->text);
}

static void print_part(const char *heading, const struct json_node *n)
{
    if (n == NULL)
        return;
    printf("\n%s\n", heading);
    print_indented(n, STR_LIT("(too large to print)"));
}

int schema_show_run(struct cli *cli)
{
    struct registry_schema s;

    if (!get_chosen(cli, &s))
        return cli->admin->failure;

    json_t *references = json_array();

    for (int32_t i = 0; i < s.reference_count; i++)
        rows_add(references, "{so so si}", "name", json_of_text(s.references[i].name), "subject",
                 json_of_text(s.references[i].subject), "version", s.references[i].version);
    cli->result = row_of(&s);
    json_object_set_new(cli->result, "references", references);
    json_object_set_new(cli->result, "metadata", json_of_node(s.metadata));
    json_object_set_new(cli->result, "rule_set", json_of_node(s.rule_set));
    json_object_set_new(cli->result, "schema", json_of_text(s.text));
    if (cli->json)
        return EXIT_OK;
    if (!cli_has(cli, "--schema-only")) {
        cli_print_fields(cli, cli->result,
                         s.is_deleted ? "subject version id guid type deleted"
                                      : "subject version id guid type");
        if (s.reference_count > 0) {
            putchar('\n');
            cli_print_table(cli, references, "reference=name subject version");
        }
        print_part("METADATA", s.metadata);
        print_part("RULE-SET", s.rule_set);
        putchar('\n');
    }
    print_schema(cli->admin, &s);
    return EXIT_OK;
}

const struct cli_flag schema_list_flags[] = {
    {"--prefix", "TEXT",
     .help = "list only the subjects that start with this text; :.NAME: chooses a context"},
    {"--deleted", NULL, .help = "also list what is soft-deleted"},
    {0},
};

const struct cli_flag schema_show_flags[] = {
    {"--version", "N", "this version, even if it is soft-deleted (default: latest)",
     .aliases = "--schema-version"},
    {"--id", "N", "the schema with this id; a SUBJECT then chooses the context", "--schema-id",
     .max = INT32_MAX},
    {"--guid", "GUID", .help = "the schema with this GUID"},
    {"--schema-only", NULL, .help = "print only the schema, as for a file"},
    {0},
};
