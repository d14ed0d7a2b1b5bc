#include "tests/sim/recovery/chores.h"

#include <stdlib.h>
#include <string.h>

#include "meta_snapshot.pb-c.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/backup_file.h"
#include "tests/sim/queue/queue.h"
#include "tests/sim/recovery/last_copy.h"
#include "tests/sim/recovery/rescue_clients.h"

/* ---- backups ---- */

static MetaBackupResponse *ask_for_backup(struct site_client *a, int node,
                                          const MetaBackupRequest *m)
{
    const struct describe_cluster_response *response;
    struct describe_cluster_request q;
    struct arena arena;
    uint8_t packed[32];

    codec_init(&describe_cluster_request_desc, &q);
    arena_init(&arena, 1 << 20);
    CHECK(own_tag_add(&arena, &q.unknown_tags, OWN_TAG_BACKUP, packed,
                      meta_backup_request__pack(m, packed)));
    response = site_call(a, node, API_DESCRIBE_CLUSTER, &q);
    arena_deinit(&arena);

    const struct bytes *tag =
        response != NULL ? own_tag_find(response->unknown_tags, OWN_TAG_BACKUP) : NULL;

    return tag != NULL ? meta_backup_response__unpack(NULL, (size_t)tag->len, tag->ptr) : NULL;
}

static bool download(struct rescue *r, int node, bool allow_stale, struct saved_backup *b)
{
    MetaBackupRequest q = META_BACKUP_REQUEST__INIT;
    bool ok = true;

    q.allow_stale = allow_stale;
    for (uint32_t parts = 1; ok && q.part < parts; q.part++) {
        MetaBackupResponse *m = ask_for_backup(r->admin, node, &q);

        if (m == NULL)
            return false;
        ok = m->error == 0;
        if (ok) {
            b->bytes = xrealloc(b->bytes, b->size + m->data.len);
            memcpy(b->bytes + b->size, m->data.data, m->data.len);
            b->size += m->data.len;
        }
        if (ok && q.part == 0) {
            backup_encode_header(b->bytes, m->term,
                                 client_unix_ms(r->admin->clients) + r->w.wall_skew_ms, m->bytes);
            q.transfer = m->transfer;
            parts = m->part_count;
            node = m->node;
        }
        meta_backup_response__free_unpacked(m, NULL);
    }
    return ok;
}

bool chores_back_up(struct rescue *r, int node, bool allow_stale)
{
    struct saved_backup b = {.size = BACKUP_HEADER_SIZE};

    if (!download(r, node, allow_stale, &b)) {
        free(b.bytes);
        return false;
    }
    if (r->backup_count == BACKUPS_MAX)
        free(r->backups[--r->backup_count].bytes);
    sim_trace(r->w.sim, "rescue: this is backup %d", r->backup_count);
    r->backups[r->backup_count++] = b;
    rescue_count(r, allow_stale ? "backup without a quorum" : "backup");
    return true;
}

/* ---- topics ---- */

static void create_topic(struct rescue *r, int site, struct site_topic *t)
{
    uint64_t since = sim_now(r->w.sim);

    r->admin->site = site;
    while (site_topic_image(&r->w, site, t) == NULL) {
        int code = site_create_topic(r->admin, t);

        sites_wait(&r->w, since, "rescue", "%s cannot be created: %d", t->name, code);
    }
    r->admin->site = HOME;
    t->is_used = true;
}

void chores_recreate_topic(struct rescue *r)
{
    struct site_topic *t = &r->w.topics[AGAIN];
    uint64_t since = sim_now(r->w.sim);

    if (site_topic_image(&r->w, HOME, t) != NULL) {
        t->is_used = false;
        rescue_clients_await_steps(r); /* no write is under way afterwards */
        last_copy_on_deletion(r, &t->id[HOME]);
        rescue_count(r, "topic deleted");
    }
    while (site_topic_image(&r->w, HOME, t) != NULL) {
        int code = site_delete_topic(r->admin, t);

        sites_wait(&r->w, since, "rescue", "%s cannot be deleted: %d", t->name, code);
    }
    create_topic(r, HOME, t);
}

static void grow(struct rescue *r)
{
    struct site_topic *t = &r->w.topics[rescue_chance(r, 0.5) ? LATE : EVENTS];

    t->is_used = true;
    if (site_topic_image(&r->w, HOME, t) == NULL) {
        if (site_create_topic(r->admin, t) == ERR_NONE)
            rescue_count(r, "topic added");
    } else if (site_create_partitions(r->admin, t, SITE_PARTITIONS_MAX) == ERR_NONE) {
        rescue_count(r, "partition added");
    }
}

static void move_partition(struct rescue *r)
{
    const struct site_topic *t = NULL;
    int32_t nodes[3], partition = 0, count = 1 + rescue_below(r, 3), seen = 0;
    unsigned left = r->nodes;

    EACH_PARTITION (other, p, &r->w, HOME) {
        if (rescue_below(r, ++seen) == 0) {
            t = other;
            partition = p;
        }
    }
    if (t == NULL || site_node_count(&r->w, HOME) == 1)
        return;
    for (int32_t i = 0; i < count; i++) {
        nodes[i] = rescue_draw_node(r, left);
        left &= ~(1u << nodes[i]);
    }
    sim_trace(r->w.sim, "rescue: %s-%d is to move to the nodes %#x", t->name, partition,
              r->nodes & ~left);
    if (site_reassign(r->admin, t, partition, nodes, count) == ERR_NONE)
        rescue_count(r, "partition moved");
}

void chores_elect_uncleanly(struct rescue *r)
{
    EACH_PARTITION (t, p, &r->w, HOME)
        if (site_partition_image(&r->w, HOME, t, p)->leader < 0 &&
            site_elect_uncleanly(r->admin, t, p) == ERR_NONE)
            rescue_count(r, "unclean election");
}

/* ---- the link ---- */

static const struct mirror_image *mirror_at(const struct rescue *r, int site)
{
    return link_table_mirror(image_links(r->w.sites[site].image), &r->w.topics[OUTPUT].id[site]);
}

/* The link belongs to the site that the operator's client has turned to. */
static void create_link(struct rescue *r)
{
    const struct machine *m = site_machine(&r->w, 1 - r->admin->site, 1);
    struct peer_link_result result;
    struct peer_link_call call;
    char source[32];

    snprintf(source, sizeof source, "m%d:%d", machine_number(m), machine_port(m));
    codec_init(&peer_link_call_desc, &call);
    call.action = STR_LIT("create");
    call.source = str_from(source);
    call.topic_pattern = str_from(r->w.topics[OUTPUT].name);
    if (site_link_call(r->admin, &call, 0, &result) == ERR_NONE)
        rescue_count(r, "link created");
}

static void order(struct rescue *r, const char *action)
{
    struct peer_link_result result;
    struct peer_link_call call;

    codec_init(&peer_link_call_desc, &call);
    call.action = str_from(action);
    (void)site_link_call(r->admin, &call, 1u << OUTPUT, &result);
}

/* The operator may also resume a mirror that had been promoted before a restore. */
static void tend_link(struct rescue *r)
{
    const struct mirror_image *m = mirror_at(r, HOME);

    if (m == NULL)
        create_link(r);
    else if (m->state == MIRROR_STOPPED && rescue_chance(r, 0.7))
        order(r, "resume");
    else if (m->state != MIRROR_PROMOTED && rescue_chance(r, 0.4))
        order(r, "failover");
}

void chores_reverse_link(struct rescue *r)
{
    int64_t ends[SITE_PARTITIONS_MAX];
    struct peer_link_call_peer_topic_offsets saved = {.offsets = {ends, 0}};
    struct peer_link_result result;
    struct peer_link_call call;

    if (mirror_at(r, HOME) == NULL)
        return;
    order(r, "failover");
    rescue_sleep_up_to(r, 2000);
    r->admin->site = PARTNER;
    create_link(r);
    for (int i = 0; i < 10 && !mirror_is_fetching(mirror_at(r, PARTNER)); i++) {
        codec_init(&peer_link_call_desc, &call);
        call.action = STR_LIT("reverse");
        call.topic_offsets.v = &saved;
        call.topic_offsets.n = saved.offsets.n > 0;
        if (site_link_call(r->admin, &call, 1u << OUTPUT, &result) == ERR_NONE &&
            str_eq_lit(result.logs.v[0].verdict, "longer")) {
            saved.offsets.n = MIN(result.logs.v[0].partitions.n, SITE_PARTITIONS_MAX);
            for (int32_t p = 0; p < saved.offsets.n; p++)
                ends[p] = result.logs.v[0].partitions.v[p].end_offset;
        }
        fiber_sleep(r->w.sim, SIM_MS(300));
    }
    if (saved.offsets.n > 0 && mirror_is_fetching(mirror_at(r, PARTNER)))
        rescue_count(r, "link reversed with a truncation");
    r->admin->site = HOME;
}

/* ---- before and after a disaster ---- */

void chores_set_up(struct rescue *r)
{
    struct site_topic *topics = r->w.topics;
    uint64_t since = sim_now(r->w.sim);

    create_topic(r, HOME, &topics[EVENTS]);
    create_topic(r, HOME, &topics[RISKY]);
    if (rescue_has(r, RESCUE_TRANSACTIONS))
        create_topic(r, HOME, &topics[ORDERS]);
    if (rescue_has(r, RESCUE_KEYED))
        create_topic(r, HOME, &topics[KEYED]);
    if (rescue_has(r, RESCUE_LINK))
        create_topic(r, PARTNER, &topics[OUTPUT]);
    while (r->backup_count == 0 && !chores_back_up(r, 0, false))
        sites_wait(&r->w, since, "rescue", "no backup succeeds");
}

void chores_do_some(struct rescue *r, int count)
{
    for (int i = 0; i < count; i++) {
        int chore = rescue_below(r, 4);

        r->has_schemas |= rescue_chance(r, 0.5);
        if (chore == 0)
            (void)chores_back_up(r, 0, false);
        else if (chore == 1 && rescue_has(r, RESCUE_MOVES))
            move_partition(r);
        else if (chore == 2 && rescue_has(r, RESCUE_GROWTH))
            grow(r);
        else if (rescue_has(r, RESCUE_LINK))
            tend_link(r);
        rescue_sleep_up_to(r, 1200);
    }
}

static bool has_all_voters(const struct rescue *r)
{
    const struct image *i = r->w.sites[HOME].image;

    if (site_node_count(&r->w, HOME) == 1)
        return true;
    EACH_NODE (node, r->voters) {
        const struct voter_image *v = image_voter_of_node(i, node);
        const struct broker_image *b = image_broker(i, node);

        if (v == NULL || b == NULL || v->stage != VOTER_MEMBER ||
            !uuid_eq(&v->directory_id, &b->metadata_directory))
            return false;
    }
    return image_voter_count(i) == __builtin_popcount(r->voters);
}

static bool is_in_sync(const struct partition_image *p)
{
    return p->leader >= 0 && p->isr_count == p->replica_count &&
           p->adding_count + p->removing_count == 0;
}

/* The state topic of share groups needs the same care as any other topic. */
static void settle_share_state(struct rescue *r, const struct site_topic *t, uint64_t since_ns)
{
    struct sites *w = &r->w;

    for (int32_t p = 0; p < site_partition_count(w, HOME, t); p++) {
        while (!is_in_sync(site_partition_image(w, HOME, t, p))) {
            if (sim_now(w->sim) > since_ns + SIM_MS(RECOVERY_WAIT_MS + 1000))
                (void)site_elect_uncleanly(r->admin, t, p);
            sites_wait(w, since_ns, "rescue", "%s-%d lacks a leader or an in-sync replica", t->name,
                       p);
        }
    }
}

void chores_settle(struct rescue *r)
{
    struct sites *w = &r->w;

    rescue_await_ready(r, r->nodes);
    fiber_sleep(w->sim, SIM_MS(100)); /* the image gets the last registration */

    uint64_t since = sim_now(w->sim);

    EACH_PARTITION (t, p, w, HOME) {
        while (!is_in_sync(site_partition_image(w, HOME, t, p))) {
            if (sim_now(w->sim) > since + SIM_MS(RECOVERY_WAIT_MS + 1000))
                chores_elect_uncleanly(r);
            sites_wait(w, since, "rescue", "%s-%d lacks a leader or an in-sync replica", t->name,
                       p);
        }
    }
    if (w->run->queue != NULL)
        settle_share_state(r, &w->run->queue->state, since);
    while (!has_all_voters(r))
        sites_wait(w, since, "rescue", "the quorum lacks a voter");
    while (site_delete_cluster_config(r->admin, "log.cleanup.paused") != ERR_NONE)
        sites_wait(w, since, "rescue", "the cleanup cannot be resumed");
    chores_set_up(r);
}
