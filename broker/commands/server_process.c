/* broker/commands/server_process.c -- the process of a node: signals, descriptors, standard error
 * and systemd. Only this file knows that there is one node in the process.
 */
#include "broker/commands/server_process.h"

#include <errno.h>
#include <malloc.h>
#include <netdb.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "broker/commands/files.h"
#include "broker/commands/predecessor.h"
#include "broker/commands/server_store.h"
#include "broker/config/config.h"
#include "broker/config/config_authorizer.h"
#include "broker/config/config_derived.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_tls.h"
#include "broker/http/http.h"
#include "broker/http/http_registry.h"
#include "broker/node.h"
#include "broker/os/cli_machine.h"
#include "broker/os/env_uv.h"
#include "broker/os/env_uv_ring.h"
#include "broker/os/process_metrics.h"
#include "broker/security_setup.h"
#include "broker/tls/tls_context.h"
#include "replication/fetch_slots.h"
#include "storage/dir/log_late.h"

#define MAP_COUNT_DEFAULT 65530 /* of vm.max_map_count */
#define DESCRIPTORS_WANTED                                                                         \
    20000 /* below this, thousands of partitions and clients run out [H41]                         \
           */
#define STDERR_LINE_ATTEMPTS  8
#define QUEUED_BYTES_FALLBACK (256ll * 1024 * 1024)

struct process {
    struct env *env;
    struct config *config;
    struct logger logger;
    struct security_setup security;
    struct server_store store;
    struct node *node;
    struct http_server *http;
    struct http_registry *registry; /* NULL: the node has no schema.registry.listener */
    sem_t stopped;
    uint64_t started_ns;
    char software[128]; /* the version and the commit */
    const struct cli_program *program;
};

/* ---- systemd (sd_notify's protocol: one datagram to the socket it names) ---- */

static void notify_systemd(const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    size_t size = path != NULL ? strlen(path) : 0;

    if (size == 0 || size >= sizeof to.sun_path || (path[0] != '/' && path[0] != '@'))
        return;
    memcpy(to.sun_path, path, size);
    if (to.sun_path[0] == '@')
        to.sun_path[0] = '\0'; /* the abstract namespace */

    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return;
    (void)sendto(fd, state, strlen(state), MSG_NOSIGNAL, (struct sockaddr *)&to,
                 (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size));
    close(fd);
}

/* ---- standard error ---- */

static void write_line(void *ctx, const char *line, size_t size)
{
    (void)ctx;
    for (int i = 0; i < STDERR_LINE_ATTEMPTS && size > 0; i++) {
        ssize_t n = write(STDERR_FILENO, line, size);

        if (n < 0 && errno != EINTR)
            return; /* nobody listens; the node goes on */
        if (n > 0) {
            line += n;
            size -= (size_t)n;
        }
    }
}

/* ---- limits [H41] ---- */

/* Returns the limit; 0: there is none. Logs may use half of the memory map limit, because malloc()
 * and new threads need mappings too. */
static int64_t raise_descriptor_limit(struct env *env, struct logger *l)
{
    struct rlimit limit;
    unsigned long maps = 0;
    FILE *f = fopen("/proc/sys/vm/max_map_count", "re");

    if (f != NULL) {
        if (fscanf(f, "%lu", &maps) != 1)
            maps = 0;
        (void)fclose(f);
    }
    env->mappings_max = (int64_t)(maps > 0 ? maps : MAP_COUNT_DEFAULT) / 2;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return 0;
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit);
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    log_info(l, "main", "descriptor limit %lu, memory map limit %lu", (unsigned long)limit.rlim_cur,
             maps);
    if (limit.rlim_cur < DESCRIPTORS_WANTED)
        log_warn(l, "main",
                 "a descriptor limit of %lu is low for a broker: raise it (ulimit -Hn, or "
                 "LimitNOFILE= of the unit) to at least %d",
                 (unsigned long)limit.rlim_cur, DESCRIPTORS_WANTED);
    return limit.rlim_cur == RLIM_INFINITY ? 0 : (int64_t)limit.rlim_cur;
}

/* ---- the node's events, on the meta thread ---- */

static void report_listeners(const struct process *p)
{
    for (int i = 0; i < p->config->listener_count; i++) {
        const struct listener_config *l = &p->config->listeners[i];

        if (!l->controller)
            log_info(&((struct process *)(uintptr_t)p)->logger, "main",
                     "listening on %s://%s:%d%s, advertised as %s:%d", l->name,
                     l->host[0] != '\0' ? l->host : "*", node_listener_port(p->node, i),
                     p->node->listener_layers[i] != NULL ? " with TLS" : "", l->advertised_host,
                     l->advertised_port != 0 ? l->advertised_port : node_listener_port(p->node, i));
    }
}

static void on_ready(void *ctx)
{
    struct process *p = ctx;

    report_listeners(p);
    log_info(&p->logger, "main", "ready after %.1f ms",
             (double)(env_now_ns(p->env) - p->started_ns) / 1e6);
    notify_systemd("READY=1");
    /* The start has freed its listings, checkpoints and older images, a tenth of the heap. */
    (void)malloc_trim(0);
}

/* Replaces the process by a new run with the same pid and arguments, so that it needs no service
 * manager. To the logs this is a crash of the process, which loses nothing. It returns only if that
 * fails. Every descriptor of the node is opened with close-on-exec. */
static void start_again(struct process *p)
{
    const char *program =
        (const char *)(uintptr_t)getauxval(AT_EXECFN); /* NOLINT: it is a pointer */

    if (program != NULL)
        (void)execv(program, p->program->argv);
    log_error(&p->logger, "main", "cannot restart: %s; start the node again", strerror(errno));
}

/* Also after the start: the quorum's own directory failed (P10). Nothing that is acknowledged
 * depends on an orderly end. */
static void on_failed(void *ctx, enum err e, const char *why)
{
    struct process *p = ctx;

    if (e == ERR_AGAIN) /* the quorum has logged why */
        start_again(p);
    else
        log_error(&p->logger, "main", "%s", why);
    _exit(e == ERR_CONFIG ? EXIT_USAGE : EXIT_FINDING);
}

static void on_stopped(void *ctx)
{
    sem_post(&((struct process *)ctx)->stopped);
}

/* ---- running ---- */

static const char *environment(const char *name)
{
    return getenv(name);
}

/* Until SIGTERM or SIGINT. SIGHUP reads log.level again; it cannot change what is running. */
static void wait_for_signal(struct process *p, const sigset_t *signals,
                            const struct config_arguments *a)
{
    for (;;) {
        int s = 0;

        if (sigwait(signals, &s) != 0)
            continue;
        if (s != SIGHUP) {
            log_info(&p->logger, "main", "%s: stopping", s == SIGTERM ? "SIGTERM" : "SIGINT");
            return;
        }

        struct config *c = NULL;
        struct errmsg why = {""};

        if (config_load(a, &c, &why) != ERR_NONE) {
            log_warn(&p->logger, "main", "SIGHUP: configuration not read: %s", why.text);
            continue;
        }
        atomic_store(&p->logger.level, (int)c->log_level);
        log_info(&p->logger, "main", "SIGHUP: log.level read again");
        config_free(c);
    }
}

/* What this process may use: the machine's memory, or less in a container or a service. */
static int64_t memory_bytes(void)
{
    long pages = sysconf(_SC_PHYS_PAGES), size = sysconf(_SC_PAGESIZE);
    int64_t least = pages > 0 && size > 0 ? (int64_t)pages * size : INT64_MAX;

    return MIN(least, cli_memory_limit());
}

/* queued.max.request.bytes=-1, or 0: a quarter of the memory. */
static void bound_queued_bytes(struct config *c)
{
    int64_t memory = memory_bytes();

    if (c->queued_max_request_bytes <= 0)
        c->queued_max_request_bytes = memory < INT64_MAX ? memory / 4 : QUEUED_BYTES_FALLBACK;
}

static double read_one(UNUSED void *ctx)
{
    return 1;
}

static void add_library_metrics(const struct process *p)
{
    for (const struct cli_library *l = p->program->libraries; l->name != NULL; l++) {
        char labels[METRIC_LABEL_MAX];

        (void)snprintf(labels, sizeof labels, "library=\"%s\",version=\"%s\"", l->name, l->version);
        metrics_add_callback(p->node->metrics, METRIC_GAUGE, "fluxmq_library_info", labels,
                             "Always 1; the labels name a library in this node's binary, and its "
                             "version",
                             read_one, NULL);
    }
}

/* Nodes that share a machine share the default port. Only a port that was asked for must open. */
static enum err start_metrics(struct process *p, struct errmsg *why)
{
    const struct config *c = p->config;

    process_metrics_register(p->node->metrics);

    enum err e = http_server_start(p->node, c->metrics_host, c->metrics_port, &p->http, why);

    if (e == ERR_NONE || c->metrics_is_configured)
        return e;
    log_warn(&p->logger, "main",
             "%s; this node runs without /metrics, /live and /ready. To get them, set "
             "metrics.listener to a free port",
             why->text);
    return ERR_NONE;
}

static void warn_of_other_owners(struct process *p, uint64_t silent_dirs)
{
    struct errmsg warning;

    for (size_t i = 0; i < (size_t)p->config->log_dir_count; i++) {
        if ((silent_dirs >> i & 1) == 0 &&
            cli_is_root_in_directory_of_another(p->config->log_dirs[i], &warning))
            log_warn(&p->logger, "main", "%s", warning.text);
    }
}

static int run(struct process *p, const struct config_arguments *a)
{
    struct node_options o = {.logger = &p->logger,
                             .config = p->config,
                             .software = p->software,
                             .uv_loop = env_uv_loop,
                             .on_ready = on_ready,
                             .on_failed = on_failed,
                             .on_stopped = on_stopped,
                             .ctx = p};
    struct errmsg why = {""};
    sigset_t signals;

    /* Blocked before any thread starts, so that only sigwait() below sees them. */
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGHUP);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    signal(SIGPIPE, SIG_IGN);
    /* Large receive buffers are kept by the workers; what they give back goes back to the system,
     * and few arenas keep idle memory small. */
    mallopt(M_MMAP_THRESHOLD, 1024 * 1024);
    mallopt(M_ARENA_MAX, p->config->workers + 2);

    int cores = (int)MIN((int64_t)cli_core_count(), cli_cpu_limit());

    /* A pool can use every core, and has a thread to spare if each worker has given it a job. */
    if (env_uv_new(MAX(p->config->workers + 1, cores), &p->env, &why) != ERR_NONE) {
        fprintf(stderr, "fluxmq server: %s\n", why.text);
        return EXIT_FINDING;
    }
    p->started_ns = env_now_ns(p->env);
    logger_init(&p->logger, p->env, p->config->log_level, p->config->log_json, write_line, NULL);
    bound_queued_bytes(p->config);
    o.memory_bytes = memory_bytes() < INT64_MAX ? memory_bytes() : 0;
    config_derive_fetch_slots(p->config, fetch_limits_of_memory(o.memory_bytes).slots);
    (void)snprintf(p->software, sizeof p->software, FLUXMQ_VERSION " (commit %s)",
                   p->program->commit);
    log_info(&p->logger, "main", "fluxmq %s, node %d, %d workers", p->software, p->config->node_id,
             p->config->workers);
    o.descriptors = raise_descriptor_limit(p->env, &p->logger);
    config_report(p->config, &p->logger);
    CHECK(sem_init(&p->stopped, 0, 0) == 0);

    o.env = p->env;
    o.stream_detach = env_uv_stream_detach;
    if (str_eq_nocase(config_value(p->config, NULL, "workers.balance.enable"), "true"))
        o.moves = (struct move_options){env_uv_stream_detach, env_thread_cpu_ns, cores,
                                        env_uv_thread_delay_ns};
    if (str_eq_nocase(config_value(p->config, NULL, "io.uring.enable"), "true"))
        o.stream_batch_new = env_uv_ring_new;

    uint64_t silent_dirs = find_silent_dirs(p->config);

    warn_of_other_owners(p, silent_dirs);
    wait_for_predecessor(p->config, silent_dirs, &p->logger);

    /* Starting OpenSSL costs memory, so a node without TLS checks only a file that was named. */
    enum err e = getenv("OPENSSL_CONF") != NULL ? tls_context_check_library(&why) : ERR_NONE;

    if (e == ERR_NONE)
        e = security_start_audit(&p->security, p->config, p->env, &p->logger, &why);
    o.audit = p->security.audit;
    if (config_has_authorizer(p->config)) {
        o.authorizer = &p->security.authorizer;
        log_info(&p->logger, "main", "ACLs are enforced, %d of them from acl.config.file",
                 acl_table_count(&p->security.authorizer.file_acls));
        security_warn_of_groups(&p->security, p->config, &p->logger);
    }
    if (e == ERR_NONE)
        e = server_store_open(&p->store, p->config, a, p->env, &o.store, &why);
    if (e == ERR_NONE)
        e = node_start(&o, &p->node, &why);
    if (e == ERR_NONE)
        add_library_metrics(p);
    if (e == ERR_NONE && p->config->metrics_port >= 0)
        e = start_metrics(p, &why);
    if (e == ERR_NONE && p->config->registry.is_on)
        e = http_registry_start(p->node, o.descriptors, &p->registry, &why);
    if (e != ERR_NONE) {
        log_error(&p->logger, "main", "%s", why.text);
        return e == ERR_CONFIG ? EXIT_USAGE : EXIT_FINDING;
    }
    if (p->http != NULL)
        log_info(&p->logger, "main", "metrics on %s://%s:%d/metrics",
                 config_metrics_uses_tls(p->config) ? "https" : "http",
                 p->config->metrics_host[0] != '\0' ? p->config->metrics_host : "localhost",
                 http_server_port(p->http));

    wait_for_signal(p, &signals, a);
    notify_systemd("STOPPING=1");
    if (!node_is_ready(p->node))
        _exit(EXIT_OK); /* still starting: a stop is then a crash, and recovery knows crashes */
    if (p->http != NULL)
        http_server_stop(p->http); /* a scrape reads what the stop takes apart */
    http_registry_stop(p->registry);

    bool has_late_dir = log_manager_late_path(p->node->logs) != NULL;

    node_stop(p->node);
    while (sem_wait(&p->stopped) != 0)
        ;
    node_free(p->node);
    server_store_deinit(&p->store);
    http_registry_free(p->registry);
    audit_free(p->security.audit);
    if (has_late_dir)
        _exit(EXIT_OK); /* the pool may still wait for that disk, and for it a stop is a crash */
    env_uv_free(p->env);
    return EXIT_OK;
}

/* What is advertised for a listener on all addresses: a name that at least we can resolve. */
static const char *resolvable_hostname(char out[256])
{
    struct addrinfo *found = NULL;

    out[255] = '\0';
    if (gethostname(out, 255) != 0 || getaddrinfo(out, NULL, NULL, &found) != 0)
        return NULL;
    freeaddrinfo(found);
    return out;
}

struct config_arguments server_surroundings(char hostname[256])
{
    return (struct config_arguments){.hostname = resolvable_hostname(hostname),
                                     .environment = environment,
                                     .variables = (const char *const *)environ,
                                     .files = &cli_config_files};
}

int server_process_run(const struct cli_program *program, const struct config_arguments *sources,
                       bool only_prints_config)
{
    struct process p = {.program = program};
    struct errmsg why = {""};
    int code = EXIT_OK;

    if (config_load(sources, &p.config, &why) != ERR_NONE) {
        fprintf(stderr, "fluxmq server: %s\n", why.text);
        return EXIT_USAGE;
    }
    if (security_load_authorizer(&p.security, p.config, &why) != ERR_NONE ||
        server_store_check(p.config, sources, &why) != ERR_NONE) {
        fprintf(stderr, "fluxmq server: %s\n", why.text);
        code = EXIT_USAGE;
    } else if (only_prints_config) {
        config_print(p.config, stdout);
        (void)fflush(stdout);
        config_print_warnings(p.config, stderr);
    } else {
        code = run(&p, sources);
    }
    if (p.node == NULL || code == EXIT_OK) { /* else threads may still read them */
        acl_table_drop(&p.security.authorizer.file_acls);
        config_free(p.config);
    }
    return code;
}
