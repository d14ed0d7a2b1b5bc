/* broker/commands/link/link_copy_back_groups.c -- translates and commits the groups' offsets for
 * `fluxmq link copy-back` (RV9). */
#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/groups.h"
#include "broker/commands/link/link_copy_back_internal.h"
#include "broker/links/link_patterns.h"
#include "broker/text/rows.h"

#define COMMIT_NOTES_MAX 100 /* in one request */

/* ---- the plan ---- */

static int compare_name(const void *name, const void *topic)
{
    return str_cmp(*(const struct str *)name, ((const struct copy_back_topic *)topic)->name);
}

struct copy_back_partition *copy_back_find_partition(const struct copy_back *x,
                                                     const struct listed_partition *p)
{
    struct copy_back_topic *t =
        bsearch(&p->topic, x->topics, (size_t)x->count, sizeof *t, compare_name);

    return t != NULL && p->index >= 0 && p->index < t->log.topic.partition_count
               ? &t->partitions[p->index]
               : NULL;
}

/* A commit for a partition that cannot exist is authorized as any other, and stores nothing. */
static bool check_right(struct copy_back *x, const struct copy_back_group *g)
{
    struct offset_commit_request_offset_commit_request_partition partition = {
        .partition_index = INT32_MAX,
        .committed_leader_epoch = -1,
        .committed_metadata = STR_EMPTY};
    struct offset_commit_request_offset_commit_request_topic topic = {
        .name = x->topics[0].name, .partitions = {&partition, 1}};
    struct offset_commit_request q;
    struct str message;

    codec_init(&offset_commit_request_desc, &q);
    q.group_id = g->id;
    q.topics.v = &topic;
    q.topics.n = 1;

    const void *r = admin_ask(x->there, TO_GROUP(g->id), API_OFFSET_COMMIT, &q);

    if (r == NULL)
        return copy_back_fail_there(x);
    if (admin_first_error(API_OFFSET_COMMIT, r, &message) != ERR_GROUP_AUTHORIZATION_FAILED)
        return true;
    admin_refused(x->there, ERR_GROUP_AUTHORIZATION_FAILED, message,
                  "commit the offsets of group %.*s", STR_ARG(g->id));
    return copy_back_fail_there(x);
}

static bool plan_group(struct copy_back *x, struct str id)
{
    struct copy_back_group g = {.id = id};
    struct group_view here, there;

    if (!groups_describe(x->here, id, &here))
        return false;
    if (here.is_share)
        admin_warn(
            x->here,
            "the state of share group %.*s is not copied back; if the old cluster has the group, "
            "it gets all copied records again; otherwise reset it there before you start it",
            STR_ARG(id));
    g.offsets = admin_alloc(x->here, (size_t)here.committed.n + 1, sizeof *g.offsets);
    for (int32_t i = 0; i < here.committed.n; i++) {
        const struct listed_partition *committed = &here.committed.v[i];
        struct copy_back_partition *p = copy_back_find_partition(x, committed);

        if (p == NULL)
            continue;

        struct copy_back_offset **place = &p->offsets;

        while (*place != NULL && (*place)->here < committed->offset)
            place = &(*place)->next;
        g.offsets[g.count] = (struct copy_back_offset){.next = *place,
                                                       .here = committed->offset,
                                                       .partition = p,
                                                       .group_id = id,
                                                       .metadata = committed->metadata,
                                                       .translated = OFFSET_NONE};
        *place = &g.offsets[g.count++];
    }
    if (g.count == 0)
        return true;
    if (!groups_describe(x->there, id, &there))
        return copy_back_fail_there(x);
    for (const struct copy_back_offset *o = g.offsets; o < g.offsets + g.count; o++) {
        const struct copy_back_partition *p = o->partition;
        int32_t at = partitions_find(&there.committed, p->topic->name, p->log->index);
        int64_t old = at >= 0 ? there.committed.v[at].offset : 0;
        int64_t from = old > 0 ? MIN(old, p->log->cut) : 0;
        int64_t to = MIN(o->here, p->log->end_offset);

        if (there.member_count == 0 && to > from)
            g.read_here += MIN(to - from, INT64_MAX - g.read_here);
    }
    g.row = rows_add(json_object_get(x->cli->result, "groups"), "{so ss s[]}", "group",
                     json_of_text(id), "state", there.member_count > 0 ? "active_there" : "planned",
                     "offsets");
    if (here.member_count > 0 && there.member_count == 0)
        admin_warn(x->here,
                   "group %.*s still has members here; it will repeat what they read from now on",
                   STR_ARG(id));
    x->groups[x->group_count++] = g;
    return there.member_count > 0 || check_right(x, &g);
}

bool copy_back_plan_groups(struct copy_back *x, const struct peer_link_result_peer_link *l)
{
    struct admin_retry retry = admin_retry_begin(x->here);
    struct group_listing groups;
    bool ok = true;

    while (!groups_list(x->here, &groups)) /* a broker that hangs is soon fenced */
        if (x->here->failure != EXIT_UNREACHABLE || !admin_retry(&retry))
            return false;

    struct link_pattern *excluded = link_pattern_new(l->excluded_groups, STR_EMPTY);

    x->groups = admin_alloc(x->here, (size_t)groups.n + 1, sizeof *x->groups);
    for (int32_t i = 0; ok && i < groups.n; i++) {
        struct str id = groups.v[i]->group_id;

        if (!str_eq_lit(id, COPY_BACK_GROUP) && !link_pattern_matches(excluded, id))
            ok = plan_group(x, id);
    }
    link_pattern_free(excluded);
    return ok;
}

/* ---- translating ---- */

int64_t copy_back_translate(const struct copy_back_partition *p, const struct copy_back_offset *o)
{
    return o->here < p->log->cut ? o->here : copy_map_offset(&p->map, o->number, p->end_there);
}

/* `there` is the group's offset in the old cluster, or OFFSET_NONE. */
static int64_t choose_offset(const struct copy_back *x, const struct copy_back_offset *o,
                             int64_t there)
{
    const struct copy_back_partition *p = o->partition;
    bool is_as_left = copy_note_find_mark(&p->note, COPY_MARK_THERE, o->group_id, there) != NULL;
    bool is_among_copies = there > copy_map_offset(&p->map, 0, INT64_MAX);
    int64_t offset = copy_back_translate(p, o);

    if (!x->skips_surplus || is_as_left || is_among_copies)
        offset = MIN(offset, copy_map_next_surplus(&p->map, there));
    if (is_among_copies && !is_as_left)
        offset = MAX(offset, there);
    return MAX(offset, p->start_there); /* or else auto.offset.reset could skip the copies */
}

/* Returns the group's new state. */
static const char *commit_group(struct copy_back *x, const struct copy_back_group *g)
{
    struct partition_list list = {0};
    struct group_view view;

    if (!groups_describe(x->there, g->id, &view))
        return "failed";
    if (view.member_count > 0)
        return "active_there";
    for (int32_t i = 0; i < g->count; i++) {
        struct copy_back_offset *o = &g->offsets[i];
        const struct copy_back_partition *p = o->partition;

        if (copy_note_find_mark(&p->note, COPY_MARK_HERE, g->id, o->here) != NULL)
            continue;

        struct listed_partition *entry =
            partitions_add(x->there, &list, p->topic->name, p->log->index);

        entry->offset = o->translated =
            choose_offset(x, o, partitions_offset(&view.committed, entry));
        entry->metadata = o->metadata;
        entry->leader_epoch = -1;
        rows_add(json_object_get(g->row, "offsets"), "{so si sI sI}", "topic",
                 json_of_text(entry->topic), "partition", entry->index, "offset",
                 (json_int_t)o->here, "translated", (json_int_t)o->translated);
    }
    if (partitions_commit(x->there, g->id, -1, STR_EMPTY, &list) == ERR_NONE)
        return list.n > 0 ? "translated" : "kept";
    for (int32_t i = 0; i < g->count; i++)
        g->offsets[i].translated = OFFSET_NONE;
    return "failed";
}

/* A group that this run has left alone keeps its marks, if they are still of its offset. */
static void renew_marks(struct copy_back *x, struct copy_back_partition *p)
{
    char marks[COPY_NOTE_GROUPS_MAX * COPY_NOTE_PAIR_SIZE];
    struct str text = {marks, 0};

    for (const struct copy_back_offset *o = p->offsets;
         o != NULL && text.len < (int32_t)sizeof marks; o = o->next) {
        const char *earlier = copy_note_find_mark(&p->note, COPY_MARK_HERE, o->group_id, o->here);
        char *pair = marks + text.len;

        if (o->translated != OFFSET_NONE) {
            copy_note_make_mark(COPY_MARK_HERE, o->group_id, o->here, pair);
            copy_note_make_mark(COPY_MARK_THERE, o->group_id, o->translated, pair);
        } else if (earlier != NULL) {
            memcpy(pair, earlier, COPY_NOTE_PAIR_SIZE);
        } else {
            continue;
        }
        text.len += COPY_NOTE_PAIR_SIZE;
    }
    admin_need_memory(arena_str(x->lasting, text, &p->note.marks));
}

bool copy_back_commit_groups(struct copy_back *x)
{
    for (int32_t i = 0; i < x->group_count; i++) {
        const char *state = commit_group(x, &x->groups[i]);

        if (strcmp(state, "failed") == 0)
            admin_warn(x->here, "%s", x->there->why.text);
        json_object_set_new(x->groups[i].row, "state", json_string(state));
    }
    for (int32_t k = 0; k < x->count; k++) {
        struct copy_back_partition *partitions = x->topics[k].partitions;
        int32_t count = x->topics[k].log.topic.partition_count;

        for (int32_t i = 0; i < count; i++)
            renew_marks(x, &partitions[i]);
        for (int32_t i = 0; i < count; i += COMMIT_NOTES_MAX)
            if (!copy_back_write_notes(x, &partitions[i], MIN(count - i, COMMIT_NOTES_MAX)))
                return false;
    }
    return true;
}
