#include "broker/commands/link/link_acknowledge.h"

#include "broker/cli/output.h"
#include "broker/client/links_json.h"
#include "broker/client/router.h"
#include "broker/commands/link/link_describe.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

static bool has_name(struct str_array names, struct str name)
{
    for (int32_t i = 0; i < names.n; i++)
        if (str_eq(names.v[i], name))
            return true;
    return false;
}

static bool is_acknowledgeable(struct str kind)
{
    for (int k = 0; k < LINK_FINDING_COUNT; k++)
        if (str_eq_lit(kind, link_finding_kinds[k].name))
            return (link_finding_kinds[k].flags & FINDING_ACKNOWLEDGEABLE) != 0;
    return false;
}

/* Keeps only the chosen findings in the description, and returns their names. The call has these
 * names, so that it accepts no loss in a topic that the operator has not seen. */
static struct str_array choose(struct admin *a, struct peer_link_result_peer_link *l,
                               struct str_array wanted)
{
    size_t count = 1;

    for (int32_t k = 0; k < l->notes.n; k++)
        count += (size_t)l->notes.v[k].items.n;

    struct str_array names = {admin_alloc(a, count, sizeof *names.v), 0};

    for (int32_t k = 0; k < l->notes.n; k++) {
        struct peer_link_result_peer_link_notes *notes = &l->notes.v[k];
        const int32_t omitted =
            wanted.n == 0 && notes->total > notes->items.n ? notes->total - notes->items.n : 0;
        int32_t kept = 0;

        for (int32_t i = 0; is_acknowledgeable(notes->kind) && i < notes->items.n; i++) {
            const struct peer_link_result_peer_link_note note = notes->items.v[i];

            if (!note.is_harmless && (wanted.n == 0 || has_name(wanted, note.name))) {
                notes->items.v[kept++] = note;
                names.v[names.n++] = note.name;
            }
        }
        notes->items.n = kept;
        notes->total = kept + omitted;
    }
    return names;
}

/* The next command may ask any node. */
static void await_nodes(struct admin *a, struct str link, int64_t index)
{
    const struct peer_link_call call = links_call("list", link);
    struct admin_retry retry = admin_retry_begin(a);
    struct links_view view;

    while (links_ask_all(a, &call, &view) && view.oldest_index < index && admin_retry(&retry))
        continue;
}

int link_acknowledge_run(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct peer_link_result result;
    struct peer_link_call call;
    struct links_view view;

    if (!link_describe_call(cli, "acknowledge", &call))
        return a->failure;

    const struct peer_link_call describe = links_call("describe", call.link);
    struct peer_link_result_peer_link *l = links_describe(a, &describe, &view);

    if (l == NULL)
        return a->failure;
    call.topics = choose(a, l, call.topics);
    cli->result = json_pack("{so sb}", "link", json_of_text(l->name), "applied", false);
    links_json_add_notes(cli->result, l, FINDING_ACKNOWLEDGEABLE);
    cli_say(cli, "Link %.*s has %d finding%s to acknowledge%s.", STR_ARG(l->name), call.topics.n,
            words_plural(call.topics.n), cli->options.operand_count > 1 ? " for these names" : "");
    if (call.topics.n == 0)
        return EXIT_OK;
    link_describe_print_all_notes(cli, l, FINDING_ACKNOWLEDGEABLE);
    cli_say(cli, "%s", "");
    if (!cli_confirm(cli, "forget these findings") || !links_ask(a, &call, &result, NULL))
        return a->failure;
    await_nodes(a, call.link, result.index);
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Acknowledged. If the source still shows the cause of a finding, the next round "
                 "reports it again.");
    return EXIT_OK;
}
