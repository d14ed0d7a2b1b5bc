#include "broker/cluster/voter_repair.h"

#include <stdio.h>
#include <string.h>

#include "broker/cluster/voter_recovery.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"

#define RAFT_REPAIR_ROUNDS_MAX 8

struct repairing {
    struct voter_repair *r;
    char raft_dir[PATH_MAX], voter[UUID_TEXT_SIZE + 16];
    bool discards_entries;
};

/* The files with the vote and the raft id hold no entries. */
static void on_finding(void *ctx, const struct raft_finding *f)
{
    struct repairing *x = ctx;

    if (f->kind == RAFT_CORRUPT_FILE && strncmp(f->file, "metadata", strlen("metadata")) != 0 &&
        strcmp(f->file, "member") != 0 && !MUTANT(226))
        x->discards_entries = true;
}

/* Each round may uncover the next, because a bad snapshot goes before the log behind it. */
static enum err repair_files(struct repairing *x, struct errmsg *why)
{
    struct voter_repair *r = x->r;
    struct raft_files_options o = {
        .env = r->env, .dir = x->raft_dir, .voter = x->voter, .ctx = r->ctx};
    struct raft_files_options look = o;
    struct raft_files_report report;

    look.on_finding = on_finding;
    look.ctx = x;
    for (int round = 0; round <= RAFT_REPAIR_ROUNDS_MAX; round++) {
        enum err e = raft_files_check(&look, &report, why);

        if (e != ERR_NONE)
            return e;
        raft_notes_check(&o, &report);
        if (report.corrupt_count == 0)
            return ERR_NONE;
        r->was_damaged = true;
        if (r->acts && x->discards_entries && report.votes_alone)
            e = raft_note_write(r->env, x->raft_dir, REPAIRING_NOTE, "1\n", why);
        if (e == ERR_NONE)
            e = raft_files_repair(&o, r->acts, r->print, why);
        if (e != ERR_NONE || !r->acts)
            return e;
    }
    errmsg_set(why, "%s: damage remains", x->raft_dir);
    return ERR_CORRUPT;
}

/* Below LOST_LOG_LEVEL there is no recovery, and there are no schemas. The node then takes its
 * producer ids and leader epochs from its logs. */
static enum err recover(const struct repairing *x, struct errmsg *why)
{
    struct voter_recovery v = {
        .env = x->r->env, .directory = x->r->directory, .node_id = -1, .is_repair = true};
    enum err e = ERR_IO;

    if (voter_recovery_plan(&v, why))
        e = voter_recovery_apply(&v, why) ? ERR_NONE : ERR_IO;
    else if (v.base.image != NULL && image_feature(v.base.image, "fluxmq.version") < LOST_LOG_LEVEL)
        e = raft_note_remove(v.env, x->raft_dir, REPAIRING_NOTE, why);
    x->r->wait_ms = v.result.wait_ms;
    voter_recovery_deinit(&v);
    return e;
}

enum err voter_repair_run(struct voter_repair *r, struct errmsg *why)
{
    struct repairing x = {.r = r};
    char directory_id[UUID_TEXT_SIZE];

    uuid_format(&r->meta->directory_id, directory_id);
    (void)snprintf(x.voter, sizeof x.voter, "%d@%s", r->meta->node_id, directory_id);
    (void)snprintf(x.raft_dir, sizeof x.raft_dir, "%s/fluxmq-raft", r->directory);
    r->was_damaged = x.discards_entries = raft_rebuild_has_note(r->env, x.raft_dir, REPAIRING_NOTE);

    enum err e = repair_files(&x, why);

    /* An interrupted repair may have removed its note without syncing that. */
    if (e == ERR_NONE && r->acts && !r->was_damaged)
        e = dir_sync(r->env, r->directory, why);
    if (e != ERR_NONE || !x.discards_entries)
        return e;
    r->print(
        r->ctx,
        "recover the remaining metadata: raise all ids and epochs, abort open transactions, stop "
        "mirrors, and elect the longest logs; the present files are kept in fluxmq-raft.before-*");
    return r->acts ? recover(&x, why) : ERR_NONE;
}
