/* raft-meta/quorum/raft_start.c -- checks a voter's files and identity, and starts and stops
 * libraft; see raft_node_internal.h. */
#include "raft-meta/quorum/raft_node_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/libraft/raft_files.h"
#include "raft-meta/quorum/raft_generation.h"

#define FORMING_NAME "forming"
#define SOUND_NAME   "sound"
#define MEMBER_NAME  "member"

/* ---- the files ---- */

/* `sound` stands beside the files while no write or sync of them has failed. It need not outlive a
 * power failure: then there is nothing left to doubt. */
static void sound_path(const struct raft_node *n, char out[PATH_BYTES_MAX + 16])
{
    (void)snprintf(out, PATH_BYTES_MAX + 16, "%s/%s", n->raft_dir, SOUND_NAME);
}

static bool is_sound(struct raft_node *n)
{
    char path[PATH_BYTES_MAX + 16];
    struct errmsg ignored;
    struct file *f;

    sound_path(n, path);
    if (file_open(n->o.env, path, 0, &f, &ignored) != ERR_NONE)
        return false;
    file_unref(f);
    return true;
}

static void note_sound(struct raft_node *n, bool sound)
{
    char path[PATH_BYTES_MAX + 16];
    struct errmsg ignored;
    struct file *f;

    sound_path(n, path);
    if (!sound)
        (void)!disk_unlink(n->o.env, path, &ignored);
    else if (file_open(n->o.env, path, FILE_CREATE, &f, &ignored) == ERR_NONE)
        file_unref(f);
}

static void on_guard_fatal(void *ctx, const char *what, int raft_error)
{
    struct raft_node *n = ctx;
    struct errmsg why;

    errmsg_set(&why, "%s: %s failed: %s (%s)", n->raft_dir, what, raft_strerror(raft_error),
               n->inner->errmsg);
    note_sound(n, false);
    node_fail(n, ERR_IO, why.text);
    node_post_pump(n);
}

static void on_guard_restart(void *ctx)
{
    node_fail(ctx, ERR_IO,
              "the metadata log of this voter was truncated past a change of the voters, so it "
              "must restart");
}

static void on_guard_leading(void *ctx)
{
    node_post_pump(ctx);
}

/* "RAFT-ID NODE@DIRECTORY": whose files they are, also while the log does not say it. */
static enum err note_member(struct raft_node *n, struct errmsg *why)
{
    char path[PATH_BYTES_MAX + 16], text[WIRE_ADDRESS_MAX + 32];
    int size = snprintf(text, sizeof text, "%llu %s\n", n->raft.id, n->address);

    (void)snprintf(path, sizeof path, "%s/%s", n->raft_dir, MEMBER_NAME);
    return file_replace(n->o.env, path, text, (size_t)size, why);
}

/* The log may name this voter, too, and the greater id counts. A file that is damaged is left
 * aside, unless this directory has voted before under another id: then only it tells whose the log
 * is. Whether the log is this voter's at all, check_identity() sees. */
static enum err read_member(struct raft_node *n, struct errmsg *why)
{
    char path[PATH_BYTES_MAX + 16];
    const char *space;
    uint8_t *bytes;
    int64_t id;
    size_t size;
    enum err e;

    (void)snprintf(path, sizeof path, "%s/%s", n->raft_dir, MEMBER_NAME);
    e = file_slurp(n->o.env, path, WIRE_ADDRESS_MAX + 32, &bytes, &size, why);
    if (e == ERR_NOT_FOUND) /* then the log says it */
        return ERR_NONE;
    if (e != ERR_NONE)
        return e;
    space = memchr(bytes, ' ', size);

    bool whole = space != NULL && bytes[size - 1] == '\n' &&
                 parse_int64((struct str){(char *)bytes, (int32_t)(space - (char *)bytes)}, &id) &&
                 id > 0 &&
                 str_eq_lit((struct str){space + 1, (int32_t)((char *)bytes + size - space) - 2},
                            n->address);

    free(bytes);
    n->member_id = whole ? (raft_id)id : 0;
    if (whole)
        return ERR_NONE;
    errmsg_set(why, "%s: offset 0: expected a raft id and voter %s", path, n->address);
    if (n->retired_id != 0)
        return ERR_CORRUPT;
    log_warn(n->o.logger, "raft",
             "%s; ignoring this file and using the raft id in the metadata log", why->text);
    return ERR_NONE;
}

static enum err write_forming(struct raft_node *n, bool present, struct errmsg *why)
{
    char path[PATH_BYTES_MAX + 16];
    enum err e;

    (void)snprintf(path, sizeof path, "%s/%s", n->raft_dir, FORMING_NAME);
    if (present)
        return file_replace(n->o.env, path, "1\n", 2, why);
    e = disk_unlink(n->o.env, path, why);
    if (e == ERR_NONE || e == ERR_NOT_FOUND)
        e = dir_sync(n->o.env, n->raft_dir, why);
    return e;
}

/* First formation [H1]. The note in meta.properties says for ever that this voter has had files;
 * `forming` says that it may not have had them yet: a voter that has not finished it has never
 * voted nor stored anything, and begins anew. So it is there before anything else goes. */
static enum err prepare_formation(struct raft_node *n, struct errmsg *why)
{
    enum err e;

    /* It is about the log that was here before. */
    e = raft_note_remove(n->o.env, n->raft_dir, "cutting", why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    if ((e = disk_mkdir(n->o.env, n->raft_dir, why)) != ERR_NONE ||
        (e = write_forming(n, true, why)) != ERR_NONE ||
        (e = dir_sync(n->o.env, n->dir, why)) != ERR_NONE ||
        (e = disk_clear_dir(n->o.env, n->raft_dir, FORMING_NAME, why)) != ERR_NONE)
        return e;
    return n->o.on_note_raft_files(n->o.ctx, why);
}

/* What exists before libraft may vote: the first configuration, or, for one who joins, a term. */
static enum err first_files(struct raft_node *n, const struct raft_configuration *members,
                            struct errmsg *why)
{
    struct raft_io *io = guard_io(n->guard);
    int rv = members != NULL ? raft_bootstrap(&n->raft, members) : io->set_term(io, 1);
    enum err e;

    if (rv != 0 || guard_has_failed(n->guard)) {
        errmsg_set(why, "%s: cannot create the metadata log: %s (%s)", n->raft_dir,
                   raft_strerror(rv), io->errmsg);
        return ERR_IO;
    }
    note_sound(n, true);
    e = note_member(n, why);
    return e == ERR_NONE ? write_forming(n, false, why) : e;
}

/* What is corrupt, the error tells. */
static void log_cut(void *ctx, const struct raft_finding *f)
{
    const struct raft_node *n = ctx;

    if (f->kind == RAFT_TORN)
        log_info(n->o.logger, "raft",
                 "%s/%s: truncated at offset %" PRIu64 ", and nothing is lost: %s", n->raft_dir,
                 f->file, f->offset, f->what);
}

/* What an operator can do about files that cannot be used. */
static void add_way_out(const struct raft_node *n, struct errmsg *why)
{
    size_t size = strlen(why->text);

    if (n->votes_alone)
        (void)snprintf(why->text + size, sizeof why->text - size,
                       ". To discard the metadata after the damage, run: fluxmq repair %s", n->dir);
    else
        (void)snprintf(why->text + size, sizeof why->text - size, ". " RAFT_REJOIN, n->raft_dir);
}

enum err start_look_at_files(struct raft_node *n, bool *fresh, struct errmsg *why)
{
    struct raft_files_report r;
    bool sound = is_sound(n);
    enum err e = generation_check_start(n, why);

    if (e != ERR_NONE)
        return e;
    e = raft_files_check(&(struct raft_files_options){.env = n->o.env,
                                                      .dir = n->raft_dir,
                                                      .voter = n->address,
                                                      .cut_torn = true,
                                                      .rewrite = !sound,
                                                      .newest = &n->checked,
                                                      .on_finding = log_cut,
                                                      .ctx = n},
                         &r, why);
    if (e != ERR_NONE)
        return e;
    n->votes_alone = r.votes_alone;
    if (r.any && !sound)
        note_sound(n, true);
    if ((e = members_load(n, why)) != ERR_NONE || (e = read_member(n, why)) != ERR_NONE)
        return e;
    /* What an earlier voter of this directory has left is of no use to anyone [H1]. */
    *fresh = !r.any || r.forming || (n->retired_id != 0 && n->member_id <= n->retired_id);
    if (!r.any && !r.forming && n->o.had_raft_files && n->retired_id == 0) {
        errmsg_set(why,
                   "%s: the files of this voter are missing, although meta.properties records that "
                   "they existed. Its votes and its metadata log are lost. Restore the files, or "
                   "remove meta.properties from each data directory to start as an empty node. If "
                   "all voters have lost them, see docs/operate/recovery.md",
                   n->raft_dir);
        return ERR_CONFIG;
    }
    if (*fresh || r.corrupt_count == 0)
        return ERR_NONE;
    errmsg_set(why, "%s/%s: offset %" PRIu64 ": %s", n->raft_dir, r.first.file, r.first.offset,
               r.first.what);
    add_way_out(n, why);
    return ERR_CORRUPT;
}

enum err start_check_voters(const struct raft_node *n, struct errmsg *why)
{
    bool named = false;

    for (int i = 0; i < n->voter_count; i++)
        named = named || n->voters[i].node_id == n->o.node_id;
    if (named && n->voter_count > 1 && n->o.listen_host == NULL) {
        errmsg_set(why,
                   "controller.quorum.voters names %d voters, but there is no controller listener. "
                   "Add one to listeners and name it in controller.listener.names",
                   n->voter_count);
        return ERR_CONFIG;
    }
    return ERR_NONE;
}

/* The files must be those of this very voter. (One that has joined may have none yet; one that came
 * back, those of its earlier id.) */
static enum err check_identity(struct raft_node *n, struct errmsg *why)
{
    const struct raft_configuration *c = &n->raft.configuration;

    for (unsigned i = 0; i < c->n; i++) {
        if (strcmp(c->servers[i].address, n->address) != 0)
            continue;
        if (n->member_id >= c->servers[i].id)
            return ERR_NONE;
        n->member_id = c->servers[i].id;
        return note_member(n, why);
    }
    if (n->member_id != 0 || (c->n == 0 && !node_only_self_is_configured(n)))
        return ERR_NONE;
    errmsg_set(why,
               "%s: the log belongs to voter %s, not to %s (node.id@directory.id, as in "
               "meta.properties)",
               n->raft_dir, c->n > 0 ? c->servers[0].address : "(none)", n->address);
    return ERR_CONFIG;
}

/* ---- starting libraft ---- */

static bool has_room(void *ctx, size_t bytes, bool snapshot)
{
    struct raft_node *n = ctx;

    if (!snapshot && bytes > 0 && apply_queue_is_full(n))
        return false;
    /* A snapshot is on the disk already, and `bytes` is the size of the reference to it. */
    if (raft_space_check(n->space, snapshot ? 0 : bytes, n->snapshot_bytes) != ROOM_NONE)
        return true;
    raft_space_note_refusal(n->space);
    return false;
}

/* A disk that is not raft_uv tells its failures itself. */
static bool disk_has_failed(void *ctx)
{
    const struct raft_node *n = ctx;

    return n->disk != NULL && raft_disk_uv_has_failed(n->disk);
}

static bool note_cut(void *ctx, raft_index index)
{
    struct raft_node *n = ctx;
    struct errmsg why;
    char text[32];
    enum err e;

    (void)snprintf(text, sizeof text, "%llu\n", index);
    if (index == 0)
        e = raft_note_remove(n->o.env, n->raft_dir, "cutting", &why);
    else
        e = raft_note_write(n->o.env, n->raft_dir, "cutting", text, &why);
    if (e == ERR_NONE || e == ERR_NOT_FOUND)
        return true;
    log_warn(n->o.logger, "raft", "%s", why.text);
    return false;
}

void start_open_space(struct raft_node *n)
{
    if (n->space != NULL)
        return;
    n->space = raft_space_new(n->o.env, n->o.loop, n->o.logger, n->dir, n->o.ballast_bytes);
    raft_space_publish_to(n->space, n->o.reserve_bytes);
}

bool node_has_room(struct raft_node *n)
{
    start_open_space(n);
    return raft_space_check(n->space, 0, n->snapshot_bytes) != ROOM_NONE &&
           !raft_space_is_busy(n->space);
}

static enum err open_disk(struct raft_node *n, raft_id id, struct errmsg *why)
{
    enum err e;
    int rv;

    start_open_space(n);
    (void)raft_space_check(n->space, 0, n->snapshot_bytes); /* libraft begins with a probe */
    if (n->o.disk_new != NULL) {
        n->inner = n->o.disk_new(n->o.disk_ctx, n);
    } else {
        e = raft_disk_uv_new(n->o.env, n->o.uv_loop, n->raft_dir, &n->disk, why);
        if (e != ERR_NONE)
            return e;
        n->inner = raft_disk_uv_io(n->disk);
    }
    n->guard = guard_new(&(struct guard_options){.inner = n->inner,
                                                 .raft = &n->raft,
                                                 .on_fatal = on_guard_fatal,
                                                 .on_restart = on_guard_restart,
                                                 .on_leading = on_guard_leading,
                                                 .on_event = node_on_guard_event,
                                                 .may_hand_over = raft_disks_may_hand_over,
                                                 .send = quorum_send,
                                                 .has_room = has_room,
                                                 .has_failed = disk_has_failed,
                                                 .on_cut = note_cut,
                                                 .prepare_install = snapshot_receive_prepare,
                                                 .address = n->address,
                                                 .ctx = n});
    rv = raft_init(&n->raft, guard_io(n->guard), &n->fsm, id, n->address);
    if (rv != 0) {
        errmsg_set(why, "%s: %s (%s)", n->raft_dir, raft_strerror(rv), raft_errmsg(&n->raft));
        return ERR_IO;
    }
    n->raft_is_open = true;
    n->raft.data = n;
    changer_init(&n->changer, &n->raft, n->guard);
    raft_set_election_timeout(&n->raft, (unsigned)MAX(n->o.election_timeout_ms, 1));
    raft_set_heartbeat_timeout(&n->raft, (unsigned)MAX(n->o.heartbeat_ms, 1));
    raft_set_install_snapshot_timeout(&n->raft, GUARD_INSTALL_SNAPSHOT_MS);
    raft_set_pre_vote(&n->raft, true);
    raft_set_snapshot_threshold(&n->raft, SNAPSHOT_NEVER);
    return ERR_NONE;
}

/* `first`: there are no files yet. */
static enum err start_raft(struct raft_node *n, bool first,
                           const struct raft_configuration *members, struct errmsg *why)
{
    uint64_t began_ns = node_now_ns(n);
    enum err e = first ? first_files(n, members, why) : ERR_NONE;
    int rv;

    if (e != ERR_NONE)
        return e;
    rv = raft_start(&n->raft);
    if (n->is_too_old) {
        errmsg_set(why, "%s: %s", n->raft_dir, n->problem.text);
        return ERR_CONFIG;
    }
    if (rv != 0 || n->problem.text[0] != 0) {
        errmsg_set(why, "%s: %s", n->raft_dir,
                   n->problem.text[0] != 0 ? n->problem.text : raft_errmsg(&n->raft));
        if (!first)
            add_way_out(n, why);
        return rv == RAFT_IOERR ? ERR_IO : ERR_CORRUPT;
    }
    e = check_identity(n, why);
    if (e != ERR_NONE)
        return e;
    /* The image is not described here: entries are applied once they are known to be committed. */
    log_info(n->o.logger, "raft", "loaded the metadata log up to index %llu in %.1f ms",
             (unsigned long long)raft_last_index(&n->raft),
             (double)(node_now_ns(n) - began_ns) / 1e6);
    return ERR_NONE;
}

/* `state`: what the node was, if it had an image before. */
static void become_member(struct raft_node *n, enum state state)
{
    image_slot_publish(n->o.slot, n->image);
    n->state = state;
    n->led_ns = node_now_ns(n);
    guard_poll(n->guard); /* a single voter leads already: its barrier begins now */
    quorum_update(n);
    node_post_pump(n);
}

void node_begin(struct raft_node *n, raft_id id, const struct raft_configuration *members)
{
    enum state before = n->state;
    struct errmsg why = {""};

    CHECK(n->guard == NULL);
    CHECK(!n->raft_is_ending);
    log_info(n->o.logger, "raft", "this node starts as a voter with raft id %llu", id);
    n->state = STATE_LOADING;
    n->problem.text[0] = 0;
    n->member_id = id;
    if (prepare_formation(n, &why) != ERR_NONE || open_disk(n, id, &why) != ERR_NONE ||
        start_raft(n, true, members, &why) != ERR_NONE) {
        n->state = before;
        node_fail(n, ERR_IO, why.text);
        return;
    }
    /* This thread has synced a voter's first files about ten times, which it does only once. */
    silence_watch_excuse_stall(&n->silences);
    become_member(n, before == STATE_OUTSIDE ? STATE_JOINING : before);
}

void raft_node_begin_no_more(struct raft_node *n)
{
    n->begins_no_more = true;
}

bool start_must_listen_first(const struct raft_node *n)
{
    if (!node_only_self_is_configured(n) || n->retired_id != 0)
        return true;
    return n->transport != NULL &&
           (n->o.founding_wait_ms > 0 || n->o.never_founds || members_remember_others(n));
}

enum err start_begin_now(struct raft_node *n, bool fresh, struct errmsg *why)
{
    struct raft_configuration alone;
    enum err e;

    if (fresh && (e = prepare_formation(n, why)) != ERR_NONE)
        return e;
    e = open_disk(n, n->member_id != 0 ? n->member_id : 1, why);
    if (e != ERR_NONE)
        return e;
    raft_configuration_init(&alone);
    CHECK(raft_configuration_add(&alone, 1, n->address, RAFT_VOTER) == 0);
    e = start_raft(n, fresh, &alone, why);
    raft_configuration_close(&alone);
    if (e == ERR_NONE)
        become_member(n, STATE_JOINING);
    return e;
}

/* ---- voting no more: the node goes on without libraft ---- */

static void on_raft_ended(struct message *m)
{
    struct raft_node *n = CONTAINER_OF(m, struct raft_node, raft_ended);
    struct errmsg why;
    enum err e;

    guard_free(n->ended_guard);
    n->ended_guard = NULL;
    if (n->disk != NULL)
        raft_disk_uv_free(n->disk);
    n->disk = NULL;
    memset(&n->raft, 0, sizeof n->raft);
    n->raft_is_ending = false;
    e = disk_remove_tree(n->o.env, n->raft_dir, &why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND) /* they are noted as given up */
        log_warn(n->o.logger, "raft", "%s", why.text);
    node_post_pump(n);
}

static void on_raft_ending(struct raft *r)
{
    struct raft_node *n = r->data;

    n->flying = n->barrier_flying = false;
    n->raft_ended.run = on_raft_ended;
    loop_post(n->o.loop, &n->raft_ended);
}

void node_end_raft(struct raft_node *n)
{
    CHECK(!n->raft_is_ending);
    n->raft_is_ending = true;
    n->taking.is_cancelled = true;
    n->raft_is_open = false;
    n->ended_guard = n->guard;
    n->guard = NULL; /* nobody here looks at it any more */
    raft_close(&n->raft, on_raft_ending);
}
