#include "broker/commands/schema/schema_import.h"

#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/import_calls.h"
#include "broker/commands/schema/import_source.h"
#include "broker/commands/schema/schema_call.h"
#include "broker/commands/schema/schema_indexes.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define BODY_BYTES_MAX ((size_t)64 << 20)
#define HTTP_NOT_FOUND 404

struct import {
    struct cli *cli;
    struct admin *admin;
    struct registry_source source;
    struct registry_copy theirs, ours;
    struct import_plan plan;
    bool *is_open;        /* for each scope: this run may have put it into IMPORT mode */
    struct arena scratch; /* of one call */
    struct buffer body;
};

static const char *name_of(struct admin *a, const struct copied_scope *s)
{
    if (s->name.len == 0)
        return "the default context";
    return copied_scope_is_global(s)
               ? "the registry"
               : admin_printf(a, "%s %.*s", copied_scope_is_subject(s) ? "subject" : "context",
                              MIN(s->name.len, 150), s->name.ptr)
                     .ptr;
}

/* ---- planning ---- */

static bool read_source(struct import *im)
{
    struct registry_client client = registry_source_client(&im->source);
    struct errmsg why;
    enum err e = registry_copy_read(&client, NULL, &im->theirs, &why);

    if (e != ERR_NONE)
        admin_fail(im->admin, im->source.has_responded ? EXIT_FINDING : EXIT_UNREACHABLE,
                   "cannot read the registry at %.*s: %s", MIN(im->source.url.len, 100),
                   im->source.url.ptr, why.text);
    return e == ERR_NONE;
}

static bool make_plan(struct import *im)
{
    struct registry_client client = schema_call_client(im->admin);
    struct errmsg why;

    import_plan_deinit(&im->plan);
    registry_copy_deinit(&im->ours);

    enum err e = registry_copy_read(&client, &im->theirs, &im->ours, &why);

    if (e != ERR_NONE)
        return schema_call_fail(im->admin, e, &why, "read the cluster's registry");
    import_plan_init(&im->plan, &im->theirs, &im->ours,
                     cli_has(im->cli, "--keep-global-mode") ? IMPORT_KEEPS_GLOBAL_MODE : 0);
    return true;
}

static json_t *report_findings(struct import *im, const char *label,
                               const struct import_findings *f)
{
    json_t *texts = json_array();

    for (int32_t i = 0; i < MIN(f->count, IMPORT_FINDINGS_MAX); i++) {
        json_array_append_new(texts, json_of_text(str_from(f->kept[i].text)));
        admin_warn(im->admin, "%s: %s", label, f->kept[i].text);
    }
    if (f->count > IMPORT_FINDINGS_MAX)
        admin_warn(im->admin, "%s: %d more are not shown", label, f->count - IMPORT_FINDINGS_MAX);
    return texts;
}

static void report_plan(struct import *im)
{
    const struct import_plan *p = &im->plan;
    struct cli *cli = im->cli;
    int32_t subjects = 0;

    for (int32_t i = 0; i < p->scope_count; i++)
        subjects += copied_scope_is_subject(&p->scopes[i].wanted);
    cli->result = json_pack(
        "{so si si si si si si si si si so sb sb}", "source", json_of_text(im->source.url),
        "subjects", subjects, "versions", p->step_count, "versions_to_add", p->additions,
        "versions_to_soft_delete", p->deletions, "versions_skipped", p->skipped,
        "versions_only_here", p->only_here, "configs_to_set", p->configs, "modes_to_set", p->modes,
        "id_counters_to_raise", p->reservations, "global_mode",
        json_of_text(p->scopes[0].wanted.effective_mode), "applied", false, "verified", false);
    cli_print_fields(cli, cli->result,
                     "source subjects versions versions_to_add versions_to_soft_delete "
                     "versions_skipped versions_only_here configs_to_set modes_to_set "
                     "id_counters_to_raise global_mode");
    json_object_set_new(cli->result, "notes", report_findings(im, "note", &p->notes));
    json_object_set_new(cli->result, "conflicts", report_findings(im, "conflict", &p->conflicts));
}

/* ---- changing ---- */

/* Each change begins with this. */
static bool may_go_on(struct import *im)
{
    arena_reset(&im->scratch);
    if (interrupt_is_pending())
        admin_fail(im->admin, EXIT_FINDING, "the command was interrupted");
    return !interrupt_is_pending();
}

/* A null mode removes the scope's own one. */
static bool put_mode(struct admin *a, const struct copied_scope *s, struct str mode)
{
    struct registry_request q = {"DELETE", schema_call_setting(a, "/mode", s->name), STR_NULL};
    struct registry_reply reply;

    if (!str_is_null(mode))
        q = (struct registry_request){"PUT", admin_printf(a, "%s?force=true", q.target.ptr),
                                      admin_printf(a, "{\"mode\":\"%.*s\"}", STR_ARG(mode))};
    return schema_call(a, q, &reply, "set the mode of %s", name_of(a, s)) ||
           (str_is_null(mode) && reply.status == HTTP_NOT_FOUND);
}

static bool open_scope(struct import *im, int32_t index)
{
    if (im->is_open[index])
        return true;
    im->is_open[index] = true; /* even a call that fails may take effect */
    return put_mode(im->admin, &im->plan.scopes[index].wanted, STR_LIT("IMPORT"));
}

static bool open_subject(struct import *im, struct str subject)
{
    return open_scope(im, (int32_t)(registry_copy_scope(&im->theirs, subject) - im->theirs.scopes));
}

/* READONLY_OVERRIDE of a context or of the registry would win over a subject's IMPORT. */
static bool lift_overrides(struct import *im)
{
    const struct import_plan *p = &im->plan;

    for (int32_t i = 0;
         i < p->scope_count && p->additions + p->deletions + p->configs + p->reservations > 0; i++)
        if (!copied_scope_is_subject(&p->scopes[i].now) &&
            str_eq_lit(p->scopes[i].now.mode, "READONLY_OVERRIDE") &&
            !(may_go_on(im) && open_scope(im, i)))
            return false;
    return true;
}

static bool add_version(struct import *im, const struct copied_version *v)
{
    const struct registry_schema *s = &v->schema;
    struct admin *a = im->admin;
    struct registry_request q = import_calls_add(a->arena, v, &im->body);
    struct registry_reply reply;

    return schema_call(a, q, &reply, "add version %d of subject %.*s", s->version,
                       STR_ARG(s->subject));
}

static bool delete_version(struct admin *a, const struct registry_schema *s)
{
    struct registry_request q = import_calls_soft_delete(a->arena, s);
    struct registry_reply reply;

    /* After a broken connection, the call's first copy may have deleted it. */
    return schema_call(a, q, &reply, "soft-delete version %d of subject %.*s", s->version,
                       STR_ARG(s->subject)) ||
           reply.status == HTTP_NOT_FOUND;
}

static bool change_versions(struct import *im)
{
    const struct import_plan *p = &im->plan;

    for (int32_t i = 0; i < p->step_count; i++) {
        const struct copied_version *v = p->steps[i].version;

        if (p->steps[i].adds &&
            !(may_go_on(im) && open_subject(im, v->schema.subject) && add_version(im, v)))
            return false;
    }
    for (int32_t i = p->step_count - 1; i >= 0; i--) {
        const struct registry_schema *s = &p->steps[i].version->schema;

        if (p->steps[i].deletes &&
            !(may_go_on(im) && open_subject(im, s->subject) && delete_version(im->admin, s)))
            return false;
    }
    return true;
}

static bool make_calls(struct admin *a, struct import_calls calls, const char *deed,
                       const struct import_scope *s)
{
    struct registry_reply reply;

    for (int i = 0; i < calls.count; i++)
        if (!schema_call(a, calls.requests[i], &reply, "%s %s", deed, name_of(a, &s->now)) &&
            (reply.status != HTTP_NOT_FOUND || strcmp(calls.requests[i].method, "DELETE") != 0))
            return false;
    return true;
}

static bool prepare_scopes(struct import *im)
{
    for (int32_t i = 0; i < im->plan.scope_count; i++) {
        const struct import_scope *s = &im->plan.scopes[i];

        if (!may_go_on(im) || (s->lifts_alias && !open_scope(im, i)) ||
            !make_calls(im->admin, import_calls_prepare(&im->scratch, &im->plan, s),
                        s->lifts_alias ? "lift the alias of" : "reserve the ids of", s))
            return false;
    }
    return true;
}

/* A context or the registry is opened only if it is read-only, so that other clients can go on. */
static bool needs_opening(const struct import_scope *s)
{
    return copied_scope_is_subject(&s->now) ||
           words_have("READONLY READONLY_OVERRIDE", s->now.effective_mode);
}

static bool change_configs(struct import *im)
{
    for (int32_t i = 0; i < im->plan.scope_count; i++) {
        const struct import_scope *s = &im->plan.scopes[i];

        if (s->sets_config &&
            !(may_go_on(im) && (!needs_opening(s) || open_scope(im, i)) &&
              make_calls(im->admin, import_calls_config(&im->scratch, &im->plan, s),
                         "set the config of", s)))
            return false;
    }
    return true;
}

/* After a failure, an opened scope gets its previous mode back, unless that was an IMPORT which an
 * earlier run left behind. Returns the number of scopes whose mode could not be set. */
static int32_t settle_modes(struct import *im, bool has_failed)
{
    bool is_reachable = true;
    int32_t unsettled = 0;

    for (int32_t i = im->plan.scope_count - 1; i >= 0; i--) {
        const struct import_scope *s = &im->plan.scopes[i];
        bool goes_back = has_failed && !str_eq_lit(s->now.mode, "IMPORT");

        if (!im->is_open[i] && (has_failed || !s->sets_mode))
            continue;
        arena_reset(&im->scratch);
        if (is_reachable && put_mode(im->admin, &s->now, goes_back ? s->now.mode : s->wanted.mode))
            continue;
        unsettled++;
        is_reachable = is_reachable && !schema_call_was_unavailable(im->admin);
    }
    return unsettled;
}

static bool carry_out(struct import *im)
{
    struct admin *a = im->admin;
    struct arena *outer = a->arena;

    im->is_open = admin_alloc(a, (size_t)im->plan.scope_count, sizeof *im->is_open);
    a->arena = &im->scratch;
    interrupt_catch();

    bool ok = lift_overrides(im) && prepare_scopes(im) && change_versions(im) && change_configs(im);
    struct errmsg cause = a->why;
    int failure = a->failure;
    int32_t unsettled = settle_modes(im, !ok);

    if (!ok)
        admin_fail(a, failure, "%s", cause.text);
    if (unsettled > 0)
        admin_fail(a, a->failure,
                   "%.350s; %d mode%s could not be set and may still be IMPORT, so run the command "
                   "again",
                   a->why.text, unsettled, words_plural(unsettled));
    else if (!ok)
        admin_fail(a, a->failure, "%.400s; what was copied stays, and the next run goes on",
                   a->why.text);
    a->arena = outer;
    return ok && unsettled == 0;
}

/* ---- verifying ---- */

static const char *differs(struct admin *a, const char *what, const struct import_scope *s,
                           struct str now, struct str wanted)
{
    return admin_printf(a, "the %s of %s is %.*s instead of %.*s", what, name_of(a, &s->now),
                        STR_ARG(now), STR_ARG(wanted))
        .ptr;
}

/* The effective settings are as each registry has reported them, so this also checks the plan. */
static const char *difference_in(struct admin *a, const struct import_scope *s)
{
    const struct copied_scope *now = &s->now, *wanted = &s->wanted;

    if (s->sets_config)
        return differs(a, "config", s, copied_config_body(a->arena, now->config, NULL),
                       copied_config_body(a->arena, wanted->config, NULL));
    if (s->sets_mode)
        return differs(a, "mode", s, now->mode, wanted->mode);
    if (!copied_config_acts_as(now->effective_config, wanted->effective_config))
        return differs(a, "effective config", s,
                       copied_config_body(a->arena, now->effective_config, NULL),
                       copied_config_body(a->arena, wanted->effective_config, NULL));
    if (!str_eq(now->effective_mode, wanted->effective_mode))
        return differs(a, "effective mode", s, now->effective_mode, wanted->effective_mode);
    if (s->reserves_ids || s->has_placeholder)
        return admin_printf(a, "the ids of %s up to %d are not reserved", name_of(a, now),
                            wanted->max_id)
            .ptr;
    return NULL;
}

/* Returns NULL if there is none. */
static const char *first_difference(struct import *im)
{
    const struct import_plan *p = &im->plan;
    struct admin *a = im->admin;

    if (p->conflicts.count > 0)
        return p->conflicts.kept[0].text;
    for (const struct import_step *s = p->steps; s < p->steps + p->step_count; s++)
        if (s->adds || s->deletes)
            return admin_printf(a, "version %d of subject %.*s is %s", s->version->schema.version,
                                STR_ARG(s->version->schema.subject),
                                s->adds ? "missing" : "not deleted")
                .ptr;

    const char *difference = NULL;

    for (int32_t i = 0; difference == NULL && i < p->scope_count; i++)
        difference = difference_in(a, &p->scopes[i]);
    return difference;
}

static void say_verified(struct import *im)
{
    int32_t versions = im->plan.step_count - im->plan.skipped;

    cli_say(im->cli,
            "Verified: the cluster has %d version%s that the source shows to this user. Each "
            "listed subject and context has the same effective config%s.",
            versions, words_plural(versions),
            cli_has(im->cli, "--keep-global-mode")
                ? ". If it has no mode of its own, it inherits this cluster's"
                : " and mode");
    if (im->plan.notes.count > 0)
        cli_say(im->cli, "The notes above name the exceptions.");
    cli_say(im->cli, "Not copied: subjects that the source hides from this user.");
    if (!im->theirs.lists_scopes)
        cli_say(im->cli, "This source cannot list all subjects and contexts without versions, so "
                         "their settings and ids may be missing. An alias is copied only if GET "
                         "/schemas?aliases=true shows it there.");
}

/* Only fluxmq tells how it counts an id's messages, so the copy may count otherwise. */
static void warn_of_indexes(struct import *im)
{
    for (int32_t i = 0; i < im->theirs.version_count && !interrupt_is_pending(); i++) {
        const struct registry_schema *s = &im->theirs.versions[i].schema;

        if (schema_indexes_disagree(im->admin, s)) {
            admin_warn(im->admin,
                       "warning: clients count the nested messages of subject %.*s differently, so "
                       "a record may be read here as another message than in the source; `fluxmq "
                       "schema indexes` lists all such schemas",
                       STR_ARG(s->subject));
            break;
        }
        if (schema_call_was_unavailable(im->admin))
            break;
    }
    admin_fail(im->admin, EXIT_OK, "%s", "");
}

/* A copied mode overrides READONLY, and a new schema could take an id that the source uses later.
 */
static void warn_of_writable_scope(struct import *im)
{
    if (!cli_has(im->cli, "--keep-global-mode") ||
        !str_eq_lit(im->plan.scopes[0].now.effective_mode, "READONLY"))
        return;
    for (int32_t i = 0; i < im->plan.scope_count; i++) {
        const struct copied_scope *s = &im->plan.scopes[i].now;

        if (!copied_scope_is_global(s) && str_eq_lit(s->mode, "READWRITE") &&
            str_eq(s->mode, s->effective_mode)) {
            admin_warn(im->admin,
                       "warning: %s has its own mode READWRITE, so it accepts new schemas here; to "
                       "stop all registrations, run `fluxmq schema mode --set READONLY_OVERRIDE`",
                       name_of(im->admin, s));
            return;
        }
    }
}

static void warn_of_context_url(struct import *im)
{
    static const char PATH[] = "/contexts/";

    if (memmem(im->source.url.ptr, (size_t)im->source.url.len, PATH, strlen(PATH)) != NULL)
        admin_warn(im->admin,
                   "warning: a context in the URL does not limit the import to that context, and "
                   "it hides the source's default context; give the URL without /contexts/NAME");
}

static int import(struct import *im)
{
    struct cli *cli = im->cli;

    if (!import_source_init(&im->source, cli) || !read_source(im) || !make_plan(im))
        return im->admin->failure;
    warn_of_context_url(im);
    report_plan(im);
    if (im->plan.conflicts.count > 0)
        return admin_fail(im->admin, EXIT_FINDING,
                          "nothing has been changed, because of %d conflict%s",
                          im->plan.conflicts.count, words_plural(im->plan.conflicts.count));
    if (!import_plan_is_empty(&im->plan)) {
        if (!cli_confirm(cli, "import these schemas and settings") || !carry_out(im))
            return im->admin->failure;
        json_object_set_new(cli->result, "applied", json_true());
        if (!make_plan(im))
            return im->admin->failure;
    }

    const char *difference = first_difference(im);

    if (difference != NULL)
        return admin_fail(im->admin, EXIT_FINDING, "the copy differs from the source: %s",
                          difference);
    json_object_set_new(cli->result, "verified", json_true());
    say_verified(im);
    if (!im->theirs.is_fluxmq)
        warn_of_indexes(im);
    warn_of_writable_scope(im);
    if (!str_eq_lit(im->plan.scopes[0].now.effective_mode, "READWRITE"))
        cli_say(cli,
                "The global mode is %.*s. To accept new schemas, run `fluxmq schema mode --set "
                "READWRITE`.",
                STR_ARG(im->plan.scopes[0].now.effective_mode));
    return EXIT_OK;
}

int schema_import_run(struct cli *cli)
{
    struct import *im = xcalloc(1, sizeof *im);

    im->cli = cli;
    im->admin = cli->admin;
    arena_init(&im->scratch, ADMIN_ARENA_BYTES_MAX);
    buffer_init(&im->body, BODY_BYTES_MAX);

    int code = import(im);

    buffer_deinit(&im->body);
    arena_deinit(&im->scratch);
    import_plan_deinit(&im->plan);
    registry_copy_deinit(&im->ours);
    registry_copy_deinit(&im->theirs);
    import_source_deinit(&im->source);
    free(im);
    return code;
}

const struct cli_flag schema_import_flags[] = {
    {"--from", "URL", .help = "the source, such as https://registry:8081"},
    {"--from-user", "USER",
     .help = "log in there with Basic authentication; on a terminal, it asks for the password"},
    {"--from-password-file", "FILE",
     .help = "read that password from the first line; - is standard input"},
    {"--from-token-file", "FILE", .help = "log in there with the Bearer token in the first line"},
    {"--from-ca", "FILE", .help = "trust these certificates (PEM) instead of the system's"},
    {"--from-cert", "FILE", .help = "show this client certificate (PEM)"},
    {"--from-key", "FILE", .help = "the private key of that certificate (PEM)"},
    {"--keep-global-mode", NULL, .help = "do not copy the source's global mode"},
    {0},
};
