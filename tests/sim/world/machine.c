#include "tests/sim/world/machine.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/context/features.h"
#include "protocol/records/crc32c.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/durable_ends.h"
#include "tests/sim/world/env_sim.h"
#include "tests/sim/world/journal_watch.h"
#include "tests/sim/world/net.h"
#include "tests/sim/world/raft_disk_sim.h"

#define PORT             9092
#define QUORUM_PORT      9093
#define DATA_DIR         "/data"
#define OVERRIDES_MAX    64
#define WRITE_BACK_UNIT  1024                /* a few batches */
#define GROUP_PART_BYTES 150                 /* about one member's record */
#define QUEUED_BYTES     ((int64_t)64 << 20) /* queued.max.request.bytes=-1 */
#define OWN_OVERRIDES    8
#define EXIT_CODE_USER   2 /* as broker/main.c: a configuration that must not start */

/* One life of the node's process. */
struct incarnation {
    struct machine *machine;
    struct process *process;
    struct env *env;
    struct logger logger;
    struct config *config;
    struct node *node;
    struct fiber *main;
    const struct supported_feature *features; /* NULL: this software's */
    bool has_logs, ready, stop_asked, stopped;
    int visits; /* that are under way */
    uint64_t started;
};

struct machine {
    struct sim *sim;
    struct net *net;
    struct machine_options o;
    char name[16];
    char own[OWN_OVERRIDES][192];
    char cloned[2][192]; /* machine_clone(): what replaces the node id and the voters */
    const char *overrides[OVERRIDES_MAX];
    int override_count;
    char log_dirs[48], founding_wait[48];
    int second_directory; /* its number: "/data2" at first */
    struct disk *disk;
    int64_t skew_ms;
    struct incarnation *now; /* NULL: it is not running */
    int exit_code;
    bool wants_restart, adopts;
    bool stopped_cleanly; /* with that code */
    uint64_t exit_ns;
    char exit_reason[512];
    int quorum_shortages, damaged_tails, damaged_journals;
    struct durable_ends durable_ends;
    struct journal_watch *journal_watch;
    struct fiber *stop_watcher;
};

/* What software says that does not know the newest level yet. */
static const struct supported_feature older_features[] = {
    {"fluxmq.version", 1, 1},
};
_Static_assert(ARRAY_COUNT(older_features) == ARRAY_COUNT(supported_features), "one for each");

static struct machine *machine_of_incarnation(void *ctx)
{
    return ((struct incarnation *)ctx)->machine;
}

/* ---- what a process of the node does, as broker/main.c ---- */

static void to_trace(void *ctx, const char *line, size_t size)
{
    struct machine *m = machine_of_incarnation(ctx);

    static const char shortage[] = "metadata changes are refused";
    static const char damaged_tail[] = "this is no torn write";
    static const char damaged_journal[] = "cannot be replayed whole";
    static const char logs_open[] = " partitions open after ";
    struct incarnation *i = ctx;

    if (i->node != NULL && memmem(line, size, logs_open, sizeof logs_open - 1) != NULL) {
        i->has_logs = true;
        durable_ends_compare(&m->durable_ends, i->node->logs);
        journal_watch_set_logs(m->journal_watch, i->node->logs);
    }
    m->damaged_journals += memmem(line, size, damaged_journal, sizeof damaged_journal - 1) != NULL;
    m->quorum_shortages += memmem(line, size, shortage, sizeof shortage - 1) != NULL;
    m->damaged_tails += memmem(line, size, damaged_tail, sizeof damaged_tail - 1) != NULL;
    sim_trace(m->sim, "log %.*s", (int)(size > 0 ? size - 1 : 0), line);
}

/* The process ends by itself; does not return when it is of this process. */
static void end(struct incarnation *i, int code, const char *why)
{
    struct machine *m = i->machine;

    m->exit_code = code;
    m->stopped_cleanly = i->stopped;
    m->exit_ns = sim_now(m->sim);
    (void)snprintf(m->exit_reason, sizeof m->exit_reason, "%s", why);
    sim_trace(m->sim, "%s exits with %d: %s", m->name, code, why);
    process_kill(i->process, false);
}

static void limit_turn_work(const struct machine *m, struct raft_node *n)
{
    if (m->o.turn_work > 0)
        atomic_store(&n->queue.work_max, m->o.turn_work);
}

static void on_ready(void *ctx)
{
    struct incarnation *i = ctx;

    i->ready = true;
    atomic_store(&i->node->raft->feed_piece_bytes, i->machine->o.piece_bytes);
    limit_turn_work(i->machine, i->node->raft);
    sim_count(i->machine->sim, "node: ready");
    sim_trace(i->machine->sim, "%s is ready after %llu us", i->machine->name,
              (unsigned long long)(sim_now(i->machine->sim) - i->started) / 1000);
}

static void on_failed(void *ctx, enum err e, const char *why)
{
    machine_of_incarnation(ctx)->wants_restart = e == ERR_AGAIN;
    end(ctx, e == ERR_CONFIG ? EXIT_CODE_USER : 1, why);
}

static void on_stopped(void *ctx)
{
    struct incarnation *i = ctx;

    i->stopped = true;
    fiber_wake(i->main);
}

static struct raft_io *raft_disk(void *ctx, struct raft_node *n)
{
    struct incarnation *i = ctx;
    char dir[512];

    limit_turn_work(i->machine, n); /* also for the entries that it catches up on */
    (void)snprintf(dir, sizeof dir, "%s/fluxmq-raft", i->config->metadata_log_dir);
    return raft_disk_sim_new(i->env, dir, i->machine->o.ballots, i->features);
}

static const char *no_environment(const char *name)
{
    (void)name;
    return NULL;
}

static enum err boot(struct incarnation *i, struct errmsg *why)
{
    struct machine *m = i->machine;
    struct config_arguments a = {.override_count = m->override_count,
                                 .overrides = m->overrides,
                                 .environment = no_environment,
                                 .hostname = m->name};
    struct node_options o = {
        .env = i->env,
        .logger = &i->logger,
        .raft_disk_new = raft_disk,
        .raft_disk_ctx = i,
        .stream_detach = env_sim_stream_detach,
        .moves = {env_sim_stream_detach, env_sim_invent_cpu_ns, m->o.workers, NULL},
        .features = i->features,
        .group_part_bytes = m->o.number % 2 == 1 ? GROUP_PART_BYTES : 0,
        .write_back_unit_bytes = m->o.real_write_back ? 0 : WRITE_BACK_UNIT,
        .on_ready = on_ready,
        .on_failed = on_failed,
        .on_stopped = on_stopped,
        .ctx = i};
    enum err e = config_load(&a, &i->config, why);

    if (e != ERR_NONE)
        return e;
    logger_init(&i->logger, i->env, i->config->log_level, i->config->log_json, to_trace, i);
    if (i->config->queued_max_request_bytes <= 0)
        i->config->queued_max_request_bytes = QUEUED_BYTES;
    i->config->adopt_log_dirs = m->adopts;
    config_report(i->config, &i->logger);
    o.config = i->config;
    if (m->o.store_new != NULL)
        o.store = m->o.store_new(m->o.store_ctx, i->env);
    return node_start(&o, &i->node, why);
}

static void stop_cleanly(struct incarnation *i)
{
    struct node *n = i->node;

    journal_watch_set_logs(i->machine->journal_watch, NULL);
    node_stop(n);
    while (!i->stopped || i->visits > 0)
        (void)fiber_sleep_until(i->machine->sim, UINT64_MAX);
    i->node = NULL; /* no oracle looks at what is being freed */
    node_free(n);
    env_sim_drain(i->env);
    config_free(i->config);
}

static void process_main(void *arg)
{
    struct incarnation *i = arg;
    struct errmsg why = {""};
    enum err e = boot(i, &why);

    if (e != ERR_NONE)
        end(i, e == ERR_CONFIG ? EXIT_CODE_USER : 1, why.text);
    while (!i->stop_asked)
        (void)fiber_sleep_until(i->machine->sim, UINT64_MAX);
    if (i->ready) /* else a stop is a crash, and recovery knows crashes */
        stop_cleanly(i);
    end(i, 0, "stopped");
}

static void on_death(void *arg, bool silent)
{
    struct incarnation *i = arg;

    (void)silent;
    journal_watch_on_crash(i->machine->journal_watch);
    i->machine->now = NULL;
    disk_on_crash(i->machine->disk);
}

/* ---- the machine ---- */

static void add_override(struct machine *m, const char *pair)
{
    CHECK(m->override_count < OVERRIDES_MAX);
    m->overrides[m->override_count++] = pair;
}

static void make_second_directory(struct machine *m)
{
    char path[24];

    (void)snprintf(path, sizeof path, DATA_DIR "%d", m->second_directory);
    (void)snprintf(m->log_dirs, sizeof m->log_dirs, "log.dirs=" DATA_DIR ",%s", path);
    disk_make_directory(m->disk, path);
}

const char *machine_second_directory(const struct machine *m)
{
    return m->o.two_directories ? strchr(m->log_dirs, ',') + 1 : NULL;
}

/* With the data directories, which are the operator's to make. */
static void make_disk(struct machine *m)
{
    m->disk = disk_new(m->sim, m->o.number, m->o.disk_bytes, m->o.sync_ns_max);
    m->journal_watch = journal_watch_new(m->disk, m->o.number, &m->durable_ends);
    disk_make_directory(m->disk, DATA_DIR);
    if (m->o.two_directories)
        make_second_directory(m);
}

/* What makes several nodes a cluster; returns how many overrides it wrote. */
static int join_cluster(const struct machine *m, char own[][192])
{
    int voters = m->o.founder ? 1 : MAX(m->o.voters, 1), n = 0;
    size_t used = 0;

    (void)snprintf(own[n++], sizeof own[0], "listeners=PLAINTEXT://%s:%d,CONTROLLER://%s:%d",
                   m->name, PORT, m->name, QUORUM_PORT);
    (void)snprintf(own[n++], sizeof own[0], "controller.listener.names=CONTROLLER");
    (void)snprintf(own[n++], sizeof own[0], "cluster.secret=of the simulated");
    used = (size_t)snprintf(own[n], sizeof own[0], "controller.quorum.voters=");
    for (int i = 1; i <= voters; i++)
        used += (size_t)snprintf(own[n] + used, sizeof own[0] - used, "%s%d@m%d:%d",
                                 i > 1 ? "," : "", i, m->o.base + i, QUORUM_PORT);
    CHECK(used < sizeof own[0]);
    return n + 1;
}

struct machine *machine_new(struct sim *s, const struct machine_options *o)
{
    struct machine *m = xcalloc(1, sizeof *m);
    int n = 0;

    m->sim = s;
    m->net = sim_net(s);
    m->o = *o;
    m->exit_code = -1;
    m->second_directory = 2;
    (void)snprintf(m->log_dirs, sizeof m->log_dirs, "log.dirs=" DATA_DIR);
    (void)snprintf(m->name, sizeof m->name, "m%d", o->number);
    (void)snprintf(m->own[n++], sizeof m->own[0], "node.id=%d", o->number - o->base);
    if (o->voters > 1 || o->has_observers)
        n += join_cluster(m, m->own + n);
    else
        (void)snprintf(m->own[n++], sizeof m->own[0], "listeners=PLAINTEXT://%s:%d", m->name, PORT);
    (void)snprintf(m->own[n++], sizeof m->own[0], "workers=%d", o->workers);
    (void)snprintf(m->own[n++], sizeof m->own[0], "metrics.listener=none");
    for (int i = 0; i < n; i++)
        add_override(m, m->own[i]);
    add_override(m, m->log_dirs);
    add_override(m, "log.dir.demotion.ms=2000"); /* MACHINE_DEMOTION_MS */
    machine_set_founding_wait(m, -1);
    add_override(m, m->founding_wait);
    if (o->founder)
        add_override(m, "controller.quorum.auto.join.enable=true");
    for (int i = 0; i < o->override_count; i++)
        add_override(m, o->overrides[i]);
    make_disk(m);
    return m;
}

struct machine *machine_clone(const struct machine *m, int number, int voters_first)
{
    struct machine_options o = m->o;

    o.number = number;
    o.ballots = NULL; /* a copy is not bound by the original's votes */

    struct machine *clone = machine_new(m->sim, &o);
    char *voters = clone->cloned[1];
    size_t used = (size_t)snprintf(voters, sizeof clone->cloned[1], "controller.quorum.voters=");

    for (int i = 1; i <= o.voters; i++)
        used += (size_t)snprintf(voters + used, sizeof clone->cloned[1] - used, "%s%d@m%d:%d",
                                 i > 1 ? "," : "", i, i == m->o.number ? number : voters_first + i,
                                 QUORUM_PORT);
    CHECK(used < sizeof clone->cloned[1]);
    (void)snprintf(clone->cloned[0], sizeof clone->cloned[0], "node.id=%d", m->o.number);
    add_override(clone, clone->cloned[0]);
    add_override(clone, voters);
    memcpy(clone->log_dirs, m->log_dirs, sizeof clone->log_dirs);
    return clone;
}

struct disk *machine_disk(const struct machine *m)
{
    return m->disk;
}

/* ---- which CRC-32C: the linker sends every call of crc32c() here (CMakeLists.txt) ---- */

static uint32_t (*forced_crc32c)(uint32_t crc, const void *p, size_t n);

uint32_t __wrap_crc32c(uint32_t crc, const void *p, size_t n);
uint32_t __real_crc32c(uint32_t crc, const void *p, size_t n);

uint32_t __wrap_crc32c(uint32_t crc, const void *p, size_t n)
{
    return forced_crc32c != NULL ? forced_crc32c(crc, p, n) : __real_crc32c(crc, p, n);
}

bool machine_force_crc32c(int path)
{
    if (path >= 0 && !crc32c_path(path).supported)
        return false;
    forced_crc32c = path >= 0 ? crc32c_path(path).fn : NULL;
    return true;
}

/* ---- what others ask ---- */

int machine_number(const struct machine *m)
{
    return m->o.number;
}

int machine_port(const struct machine *m)
{
    (void)m;
    return PORT;
}

void machine_start(struct machine *m)
{
    struct incarnation *i = xcalloc(1, sizeof *i);

    CHECK(m->now == NULL);
    m->now = i;
    m->exit_code = -1;
    m->wants_restart = false;
    m->exit_reason[0] = '\0';
    net_power(m->net, m->o.number, true);
    i->machine = m;
    i->features = m->o.outdated ? older_features : m->o.features;
    i->started = sim_now(m->sim);
    i->process = process_new(m->sim, m->o.number, m->name);
    process_on_death(i->process, on_death, i);
    sim_trace(m->sim, "%s starts", m->name);
    i->env = env_sim_new(&(struct env_sim_options){.process = i->process,
                                                   .net = m->net,
                                                   .disk = m->disk,
                                                   .pool_threads = MAX(2, m->o.workers),
                                                   .skew_ms = &m->skew_ms});
    i->main = fiber_spawn(i->process, "main", process_main, i);
}

void machine_starve(struct machine *m, bool on)
{
    if (m->now != NULL)
        env_sim_starve(m->now->env, on);
}

void machine_set_founding_wait(struct machine *m, int ms)
{
    (void)snprintf(m->founding_wait, sizeof m->founding_wait, "raft.founding.wait.ms=%d", ms);
}

void machine_upgrade(struct machine *m)
{
    m->o.outdated = false;
    m->o.features = NULL;
}

bool machine_is_outdated(const struct machine *m)
{
    return m->now != NULL && m->now->features == older_features;
}

struct node *machine_node(const struct machine *m)
{
    return m->now != NULL ? m->now->node : NULL;
}

bool machine_is_ready(const struct machine *m)
{
    return m->now != NULL && m->now->ready && !m->now->stop_asked;
}

bool machine_is_quiet(const struct machine *m)
{
    return m->now != NULL && env_sim_is_quiet(m->now->env);
}

bool machine_shows_metadata(const struct machine *m)
{
    return machine_node(m) != NULL && machine_is_ready(m) &&
           env_sim_has_short_locks_free(m->now->env);
}

struct image *machine_image(const struct machine *m)
{
    return machine_shows_metadata(m) ? image_slot_acquire(&machine_node(m)->images) : NULL;
}

struct process *machine_process(const struct machine *m)
{
    return m->now != NULL ? m->now->process : NULL;
}

void machine_crash(struct machine *m, enum crash_kind kind)
{
    sim_count(m->sim, kind == CRASH_POWER ? "crash: power" : "crash: kill -9");
    if (m->now != NULL && m->now->has_logs && !m->now->stop_asked && m->now->node != NULL)
        durable_ends_note(&m->durable_ends, m->now->node->logs);
    if (kind == CRASH_POWER)
        net_power(m->net, m->o.number, false);
    if (m->now != NULL)
        process_kill(m->now->process, kind == CRASH_POWER);
    m->exit_code = -1;
    if (kind == CRASH_POWER)
        disk_on_power_failure(m->disk);
}

void machine_stop(struct machine *m)
{
    if (m->now == NULL || m->now->stop_asked)
        return;
    sim_count(m->sim, "node: clean stop");
    m->now->stop_asked = true;
    fiber_wake(m->now->main);
    if (m->stop_watcher != NULL)
        fiber_wake(m->stop_watcher);
}

void machine_wake_at_stop(struct machine *m, struct fiber *f)
{
    m->stop_watcher = f;
}

bool machine_takes_visits(const struct machine *m)
{
    return m->now != NULL && m->now->ready && !m->now->stopped;
}

void machine_visit(struct machine *m, void (*fn)(struct node *n, void *arg), void *arg)
{
    struct incarnation *i = m->now;

    CHECK(machine_takes_visits(m) && env_sim_is_inside(i->env));
    i->visits++;
    fn(i->node, arg);
    if (--i->visits == 0 && i->stopped)
        fiber_wake(i->main);
}

int machine_exit_code(const struct machine *m)
{
    return m->exit_code;
}

bool machine_stopped_cleanly(const struct machine *m)
{
    return m->exit_code == 0 && m->stopped_cleanly;
}

uint64_t machine_exit_ns(const struct machine *m)
{
    return m->exit_ns;
}

const char *machine_exit_reason(const struct machine *m)
{
    return m->exit_reason;
}

bool machine_wants_restart(const struct machine *m)
{
    return m->exit_code > 0 && m->wants_restart;
}

void machine_set_adoption(struct machine *m, bool on)
{
    m->adopts = on;
}

struct command_run {
    void (*fn)(struct env *env, void *arg);
    void *arg;
    struct env *env;
    struct fiber *caller;
    bool is_done;
};

static void command_main(void *arg)
{
    struct command_run *c = arg;

    c->fn(c->env, c->arg);
    c->is_done = true;
    fiber_wake(c->caller);
}

bool machine_run_command(struct machine *m, void (*fn)(struct env *env, void *arg), void *arg,
                         uint64_t limit_ns)
{
    struct process *p = process_new(m->sim, m->o.number, "command");
    struct command_run c = {.fn = fn, .arg = arg, .caller = fiber_current(m->sim)};
    uint64_t deadline = limit_ns > 0 ? sim_now(m->sim) + limit_ns : UINT64_MAX;

    CHECK(limit_ns == 0 || m->now == NULL);
    c.env = env_sim_new(&(struct env_sim_options){
        .process = p, .net = m->net, .disk = m->disk, .pool_threads = 1, .skew_ms = &m->skew_ms});
    (void)fiber_spawn(p, "main", command_main, &c);
    while (!c.is_done && sim_now(m->sim) < deadline)
        (void)fiber_sleep_until(m->sim, deadline);
    process_kill(p, false);
    if (!c.is_done)
        disk_on_crash(m->disk);
    return c.is_done;
}

void machine_keep_log_short(struct machine *m, bool on)
{
    if (machine_node(m) != NULL && machine_node(m)->raft != NULL)
        atomic_store(&machine_node(m)->raft->snapshot_always, on);
}

void machine_set_wall_skew_ms(struct machine *m, int64_t skew)
{
    sim_trace(m->sim, "%s: wall clock is off by %lld ms", m->name, (long long)skew);
    m->skew_ms = skew;
}

int machine_quorum_shortages(const struct machine *m)
{
    return m->quorum_shortages;
}

void machine_set_disk_fault(struct machine *m, const struct disk_fault_options *o)
{
    disk_set_fault(m->disk, o);
}

int machine_damaged_journals(const struct machine *m)
{
    return m->damaged_journals;
}

const char *machine_durable_loss(const struct machine *m)
{
    return m->durable_ends.loss.text[0] != '\0' ? m->durable_ends.loss.text : NULL;
}

const struct journal_watch *machine_journal_watch(const struct machine *m)
{
    return m->journal_watch;
}

int machine_damaged_tails(const struct machine *m)
{
    return m->damaged_tails;
}

bool machine_flip_bit(struct machine *m, const char *pattern, char what[256])
{
    CHECK(m->now == NULL);
    return disk_flip_bit(m->disk, pattern, what);
}

void machine_wipe(struct machine *m)
{
    CHECK(m->now == NULL);
    sim_trace(m->sim, "%s is replaced by an empty machine", m->name);
    sim_count(m->sim, "machine: wiped");
    journal_watch_free(m->journal_watch);
    m->durable_ends.count = 0;
    disk_free(m->disk);
    make_disk(m);
}

void machine_replace_directory(struct machine *m)
{
    CHECK(m->now == NULL);
    CHECK(m->o.two_directories);
    m->second_directory++;
    make_second_directory(m);
    sim_trace(m->sim, "%s: %s", m->name, m->log_dirs);
}
