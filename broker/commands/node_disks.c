/* Both need only DescribeLogDirs and AlterReplicaLogDirs, so they also work with Apache Kafka. */
#include "broker/commands/node_disks.h"

#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/kept_calls.h"
#include "broker/client/router.h"
#include "broker/moves/survey.h"
#include "broker/os/clock.h"
#include "broker/text/paths.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/base/space_account.h"
#include "storage/format/checkpoint.h"
#include "protocol/wire/own_tags.h"
#include "protocol/base/late_directory.h"

#define POLL_MS          300
#define NAMED_TOPICS_MAX 3

struct placed {
    struct str topic;
    int32_t partition;
    int32_t dir, future, target; /* indexes of directories; the last two may be -1 */
    int64_t size_bytes;
};

struct disk {
    struct space_account account;
    bool has_account;      /* otherwise the broker has told only its total and its free space */
    bool is_late;          /* the broker has started without it, and waits for its disk */
    int64_t planned_bytes; /* what the plan moves here */
};

/* One broker's directories, and its replicas by topic and partition. */
struct disks {
    struct describe_log_dirs_response_describe_log_dirs_result *dirs;
    struct disk *space; /* one for each of `dirs` */
    int32_t node, dir_count;
    struct placed *replicas;
    size_t count;
};

static int by_partition(const void *a, const void *b)
{
    const struct placed *x = a, *y = b;
    int order = str_cmp(x->topic, y->topic);

    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

static struct placed *find_replica(const struct disks *d, struct str topic, int32_t partition)
{
    const struct placed key = {.topic = topic, .partition = partition};

    return bsearch(&key, d->replicas, d->count, sizeof key, by_partition);
}

static void take_replicas(struct disks *d, int32_t dir, bool takes_futures)
{
    for (int32_t t = 0; t < d->dirs[dir].topics.n; t++) {
        const struct describe_log_dirs_response_describe_log_dirs_topic *topic =
            &d->dirs[dir].topics.v[t];

        for (int32_t p = 0; p < topic->partitions.n; p++) {
            int32_t index = topic->partitions.v[p].partition_index;

            if (topic->partitions.v[p].is_future_key != takes_futures)
                continue;

            struct placed *current = takes_futures ? find_replica(d, topic->name, index) : NULL;

            if (current != NULL)
                current->future = dir;
            else if (!takes_futures)
                d->replicas[d->count++] = (struct placed){
                    topic->name, index, dir, -1, -1, topic->partitions.v[p].partition_size};
        }
    }
}

static bool is_valid(const struct peer_log_dir_state *s)
{
    return s->capacity_bytes > 0 && s->free_bytes >= 0 && s->disposable_bytes >= 0 &&
           s->last_copy_bytes >= 0 && s->free_bytes <= s->capacity_bytes &&
           s->disposable_bytes <= s->capacity_bytes - s->free_bytes &&
           s->last_copy_bytes <= s->capacity_bytes - s->free_bytes - s->disposable_bytes;
}

static struct disk read_space(struct admin *a,
                              const struct describe_log_dirs_response_describe_log_dirs_result *dir)
{
    struct peer_log_dir_state s;
    bool has_state = own_tag_get(a->arena, dir->unknown_tags, OWN_TAG_LOG_DIR_STATE,
                                 &peer_log_dir_state_desc, &s);

    if (has_state && is_valid(&s))
        return (struct disk){.account = {.capacity_bytes = s.capacity_bytes,
                                         .last_copy_bytes = s.last_copy_bytes,
                                         .disposable_bytes = s.disposable_bytes,
                                         .free_bytes = s.free_bytes},
                             .has_account = true};
    return (struct disk){
        .account = {.capacity_bytes = dir->total_bytes, .free_bytes = dir->usable_bytes},
        .is_late = has_state && str_eq_lit(s.reason, LATE_DIRECTORY_REASON)};
}

static bool describe(struct admin *a, int32_t node, struct disks *d)
{
    struct describe_log_dirs_request q = {.topics.n = -1};

    CHECK(own_tag_add(a->arena, &q.unknown_tags, OWN_TAG_LOG_DIR_STATE, "", 0));

    const struct describe_log_dirs_response *r =
        admin_ask(a, TO_NODE(node), API_DESCRIBE_LOG_DIRS, &q);
    size_t count = 1;

    if (r != NULL && r->error_code != 0)
        admin_refused(a, r->error_code, STR_NULL, "describe the log directories");
    if (r == NULL || r->error_code != 0)
        return false;
    *d = (struct disks){.dirs = r->results.v, .node = node, .dir_count = r->results.n};
    for (int32_t k = 0; k < d->dir_count; k++)
        for (int32_t t = 0; t < d->dirs[k].topics.n; t++)
            count += (size_t)d->dirs[k].topics.v[t].partitions.n;
    d->space = admin_alloc(a, (size_t)MAX(d->dir_count, 1), sizeof *d->space);
    for (int32_t k = 0; k < d->dir_count; k++)
        d->space[k] = read_space(a, &d->dirs[k]);
    d->replicas = admin_alloc(a, count, sizeof *d->replicas);
    for (int32_t k = 0; k < d->dir_count; k++)
        take_replicas(d, k, false);
    qsort(d->replicas, d->count, sizeof *d->replicas, by_partition);
    for (int32_t k = 0; k < d->dir_count; k++)
        take_replicas(d, k, true);
    return true;
}

static bool describe_operand(struct cli *cli, struct disks *d)
{
    struct survey survey;
    int32_t id;

    if (!parse_int32(cli_operand(cli, 0), &id) || id < 0) {
        admin_fail(cli->admin, EXIT_USAGE, "found \"%.100s\", expected a node's id",
                   cli->options.operands[0]);
        return false;
    }
    return survey_nodes(cli->admin, &survey) &&
           survey_check_known(cli->admin, &survey.layout, id, "") && describe(cli->admin, id, d);
}

static const char *state_of(const struct disks *d, int32_t dir)
{
    return d->space[dir].is_late          ? "stalled"
           : d->dirs[dir].error_code != 0 ? "failed"
           : d->dirs[dir].is_cordoned     ? "cordoned"
                                          : "online";
}

int node_disks(struct cli *cli)
{
    struct disks d;

    if (!describe_operand(cli, &d))
        return cli->admin->failure;

    json_t *rows = json_array();

    cli->result = json_pack("{si so}", "node", d.node, "directories", rows);
    for (int32_t k = 0; k < d.dir_count; k++) {
        const struct disk *s = &d.space[k];
        int replicas = 0, arriving = 0;
        int64_t bytes = 0;

        for (const struct placed *p = d.replicas; p < d.replicas + d.count; p++) {
            replicas += p->dir == k;
            arriving += p->future == k;
            bytes += p->dir == k ? p->size_bytes : 0;
        }
        rows_add(rows, "{so ss si si so so so so so}", "path", json_of_text(d.dirs[k].log_dir),
                 "state", state_of(&d, k), "replicas", replicas, "arriving", arriving, "size_bytes",
                 json_of_count(bytes), "last_copy_bytes",
                 json_of_count(s->has_account ? s->account.last_copy_bytes : -1),
                 "disposable_bytes",
                 json_of_count(s->has_account ? s->account.disposable_bytes : -1), "free_bytes",
                 json_of_count(s->account.free_bytes), "total_bytes",
                 json_of_count(d.dirs[k].total_bytes));
    }
    cli_print_table(cli, rows,
                    "path state replicas arriving SIZE=size_bytes LAST-COPIES=last_copy_bytes "
                    "DISPOSABLE=disposable_bytes FREE=free_bytes TOTAL=total_bytes");
    return EXIT_OK;
}

/* ---- the plan ---- */

/* A broker reports absolute paths, so a relative one must be the end of exactly one of them. */
static int32_t find_dir(const struct disks *d, struct str path)
{
    int32_t found = -1, count = 0;
    struct str base;

    for (int32_t k = 0; k < d->dir_count; k++) {
        if (paths_equal(d->dirs[k].log_dir, path) ||
            paths_ends_with(d->dirs[k].log_dir, path, &base)) {
            found = k;
            count++;
        }
    }
    return count == 1 ? found : -1;
}

/* `*out` is -1 without the flag. */
static bool read_dir(struct cli *cli, const struct disks *d, const char *flag, int32_t *out)
{
    const char *path = cli_flag(cli, flag);

    *out = -1;
    if (path == NULL)
        return true;
    *out = find_dir(d, str_from(path));
    if (*out >= 0 && d->dirs[*out].error_code == 0)
        return true;
    admin_fail(
        cli->admin, EXIT_FINDING,
        "%s: %.200s is no working log directory of node %d; `fluxmq node disks %d` lists them",
        flag, path, d->node, d->node);
    return false;
}

/* What is left after the moves that are planned so far. */
static int64_t room_bytes(const struct disk *s)
{
    return (s->has_account ? space_before_margin(&s->account) : s->account.free_bytes) -
           s->planned_bytes;
}

struct kept_size {
    struct str topic;
    int64_t bytes;
};

static int by_topic(const void *a, const void *b)
{
    return str_cmp(((const struct kept_size *)a)->topic, ((const struct kept_size *)b)->topic);
}

static int by_falling_size(const void *a, const void *b)
{
    const struct kept_size *x = a, *y = b;

    return x->bytes != y->bytes ? (x->bytes < y->bytes) - (x->bytes > y->bytes) : by_topic(a, b);
}

/* Names the topics of which the node keeps the most deleted records. */
static void add_kept_topics(struct admin *a, int32_t node, struct text *t)
{
    const struct peer_kept_call call = kept_calls_new("list", STR_EMPTY);
    struct peer_kept_result r;
    size_t count = 0, topics = 0;

    if (!kept_calls_ask(a, TO_NODE(node), &call, &r) || r.entries.n <= 0)
        return;

    struct kept_size *all = admin_alloc(a, (size_t)r.entries.n, sizeof *all);

    for (int32_t i = 0; i < r.entries.n; i++)
        if (r.entries.v[i].is_kept && r.entries.v[i].size_bytes > 0)
            all[count++] = (struct kept_size){r.entries.v[i].topic, r.entries.v[i].size_bytes};
    qsort(all, count, sizeof *all, by_topic);
    for (size_t i = 0; i < count; i++) {
        if (topics > 0 && str_eq(all[topics - 1].topic, all[i].topic))
            all[topics - 1].bytes += MIN(all[i].bytes, INT64_MAX - all[topics - 1].bytes);
        else
            all[topics++] = all[i];
    }
    qsort(all, topics, sizeof *all, by_falling_size);
    for (size_t i = 0; i < MIN(topics, (size_t)NAMED_TOPICS_MAX); i++)
        text_add(t, "%s%.*s", i == 0 ? " (the node keeps the most of: " : ", ",
                 STR_ARG(all[i].topic));
    if (topics > 0)
        text_add(t, ")");
}

/* SA1: a move evicts no last copy, so the operator must decide whether those may go. */
static void refuse_space(struct admin *a, const struct disks *d, int32_t dir)
{
    const struct disk *s = &d->space[dir];
    struct text t = {.ptr = NULL};
    char size[UNITS_TEXT_SIZE];

    text_add(&t, "these replicas do not fit into %.*s", STR_ARG(d->dirs[dir].log_dir));
    if (s->account.last_copy_bytes >> 20 > 0 || room_bytes(s) + s->account.last_copy_bytes >= 0) {
        text_add(&t, ", where kept deletions and salvage entries hold %s",
                 units_format_bytes(s->account.last_copy_bytes, size));
        add_kept_topics(a, d->node, &t);
        text_add(&t, "; free that with `fluxmq topic purge TOPIC` or `fluxmq salvage drop`, or");
    } else {
        text_add(&t, ";");
    }
    admin_fail(a, EXIT_FINDING, "%s choose fewer with --topic", t.ptr);
    text_deinit(&t);
}

/* The other directory that has the most space left. */
static int32_t choose_target(struct disks *d, const struct placed *p)
{
    int32_t best = -1;

    for (int32_t k = 0; k < d->dir_count; k++)
        if (k != p->dir && d->dirs[k].error_code == 0 && !d->dirs[k].is_cordoned &&
            (best < 0 || room_bytes(&d->space[k]) > room_bytes(&d->space[best])))
            best = k;
    return p->future >= 0 ? p->future : best;
}

static bool check_target(struct admin *a, struct disks *d, const struct placed *p)
{
    if (p->target < 0 || d->dirs[p->target].is_cordoned) {
        admin_fail(a, EXIT_FINDING,
                   "%.*s-%d needs a target directory that works and is not cordoned; see `fluxmq "
                   "node disks %d`",
                   STR_ARG(p->topic), p->partition, d->node);
        return false;
    }

    struct disk *s = &d->space[p->target];

    s->planned_bytes += p->future == p->target ? 0 : p->size_bytes;
    if (room_bytes(s) >= 0 || !space_is_known(&s->account))
        return true;
    refuse_space(a, d, p->target);
    return false;
}

/* Keeps only the replicas that need a request. */
static bool make_plan(struct cli *cli, struct disks *d)
{
    const char *topic = cli_flag(cli, "--topic");
    int64_t partition = cli_number(cli, "--partition", -1);
    bool cancels = cli_has(cli, "--cancel"), has_match = false;
    int32_t from, to;
    size_t kept = 0;

    if (!read_dir(cli, d, "--from", &from) || !read_dir(cli, d, "--to", &to))
        return false;
    for (struct placed *p = d->replicas; p < d->replicas + d->count; p++) {
        if ((topic != NULL && !str_eq_lit(p->topic, topic)) ||
            (partition >= 0 && p->partition != partition))
            continue;
        has_match = true;
        p->target = cancels ? p->dir : to >= 0 ? to : choose_target(d, p);
        if ((from >= 0 && p->dir != from) || (p->target == p->dir && p->future < 0))
            continue;
        if (p->target != p->dir && !check_target(cli->admin, d, p))
            return false;
        d->replicas[kept++] = *p;
    }
    d->count = kept;
    if (topic != NULL && !has_match)
        admin_fail(cli->admin, EXIT_FINDING, "node %d has no such replica of topic %.249s", d->node,
                   topic);
    return topic == NULL || has_match;
}

/* ---- the moves ---- */

static bool ask_move(struct admin *a, const struct disks *d, struct placed *p)
{
    struct alter_replica_log_dirs_request_alter_replica_log_dir_topic t = {
        .name = p->topic, .partitions = {&p->partition, 1}};
    struct alter_replica_log_dirs_request_alter_replica_log_dir dir = {
        .path = d->dirs[p->target].log_dir, .topics = {&t, 1}};
    struct alter_replica_log_dirs_request q = {.dirs = {&dir, 1}};
    const struct alter_replica_log_dirs_response *r =
        admin_ask(a, TO_NODE(d->node), API_ALTER_REPLICA_LOG_DIRS, &q);

    if (r == NULL)
        return false;

    int16_t code = ERR_UNKNOWN_SERVER_ERROR;
    struct str hint = STR_NULL;

    if (r->results.n == 1 && r->results.v[0].partitions.n == 1)
        code = r->results.v[0].partitions.v[0].error_code;
    if (code == ERR_KAFKA_STORAGE_ERROR)
        hint = STR_LIT("the replica is offline, or the directory has too little free space");
    else if (code == ERR_UNSUPPORTED_VERSION)
        hint = STR_LIT("the feature level is too low; run `fluxmq feature upgrade`");
    if (code != 0)
        admin_refused(a, code, hint, "move %.*s-%d to %.*s", STR_ARG(p->topic), p->partition,
                      STR_ARG(dir.path));
    return code == 0;
}

static int count_failed(const struct disks *d)
{
    int count = 0;

    for (int32_t k = 0; k < d->dir_count; k++)
        count += d->dirs[k].error_code != 0;
    return count;
}

/* Returns false after a failure. A replica that was deleted meanwhile counts as moved. */
static bool poll_moves(struct admin *a, const struct disks *plan, bool *is_over)
{
    const struct placed *failed = NULL;
    struct disks now;

    if (!describe(a, plan->node, &now))
        return false;
    *is_over = true;
    for (const struct placed *p = plan->replicas; p < plan->replicas + plan->count; p++) {
        const struct placed *is = find_replica(&now, p->topic, p->partition);

        if (is != NULL && is->future >= 0)
            *is_over = false;
        else if (is != NULL ? !str_eq(now.dirs[is->dir].log_dir, plan->dirs[p->target].log_dir)
                            : count_failed(&now) > count_failed(plan))
            failed = p;
    }
    if (*is_over && failed != NULL)
        admin_fail(a, EXIT_FINDING,
                   "%.*s-%d was not moved; `fluxmq events --kind disk_move_cancelled` or the "
                   "node's log says why",
                   STR_ARG(failed->topic), failed->partition);
    return !*is_over || failed == NULL;
}

static bool await_moves(struct admin *a, const struct disks *plan)
{
    struct arena *outer = a->arena, each;
    bool is_ok = true, is_over = false;

    a->arena = &each;
    while (is_ok && !is_over) {
        clock_sleep_ms(POLL_MS);
        arena_init(&each, ADMIN_ARENA_BYTES_MAX);
        is_ok = poll_moves(a, plan, &is_over);
        arena_deinit(&each);
    }
    a->arena = outer;
    return is_ok;
}

int node_move_replicas(struct cli *cli)
{
    struct admin *a = cli->admin;
    bool cancels = cli_has(cli, "--cancel");
    struct disks d;

    if (!cancels && !cli_has(cli, "--from") && !(cli_has(cli, "--topic") && cli_has(cli, "--to")))
        return admin_fail(a, EXIT_USAGE, "expected --from, or --topic with --to, or --cancel");
    if (cli_has(cli, "--partition") && !cli_has(cli, "--topic"))
        return admin_fail(a, EXIT_USAGE, "--partition needs --topic");
    if (!cli_at_most_one(cli, "--to --cancel") || !describe_operand(cli, &d) || !make_plan(cli, &d))
        return a->failure;

    json_t *rows = json_array();

    cli->result = json_pack("{si sb so}", "node", d.node, "done", d.count == 0, "moves", rows);
    for (const struct placed *p = d.replicas; p < d.replicas + d.count; p++)
        rows_add(rows, "{so si so so so}", "topic", json_of_text(p->topic), "partition",
                 p->partition, "size_bytes", json_of_count(p->size_bytes), "from",
                 json_of_text(d.dirs[p->dir].log_dir), "to",
                 json_of_text(d.dirs[cancels ? p->future : p->target].log_dir));
    if (d.count == 0) {
        cli_say(cli, cancels ? "No such replica is moving." : "No replica needs to move.");
        return EXIT_OK;
    }
    cli_print_table(cli, rows, "topic partition SIZE=size_bytes from to");
    if (!cli_confirm(cli, cancels ? "cancel these moves" : "move these replicas"))
        return a->failure;
    (void)fflush(stdout);
    for (struct placed *p = d.replicas; p < d.replicas + d.count; p++)
        if (!ask_move(a, &d, p))
            return a->failure;
    if (!await_moves(a, &d))
        return a->failure;
    json_object_set_new(cli->result, "done", json_true());
    cli_say(cli, cancels ? "Cancelled %zu move%s." : "Moved %zu replica%s.", d.count,
            words_plural((int64_t)d.count));
    return EXIT_OK;
}
