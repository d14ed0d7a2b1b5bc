#include "broker/lab/nodes.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include <uv.h>

#include "broker/client/router.h"
#include "broker/lab/ports.h"
#include "broker/text/words.h"

#define STOP_MS 120000

/* Groups form at once, and only a fault moves a leader. */
static const char common_keys[] =
    "process.roles=broker,controller\n"
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT,"
    "LAB:PLAINTEXT\n"
    "inter.broker.listener.name=BROKER\n"
    "console.listener.name=LAB\n"
    "workers=1\n"
    "raft.founding.wait.ms=0\n"
    "socket.listen.backlog.size=1024\n"
    "log.dir.reserve.bytes=0\n"
    "auto.leader.rebalance.enable=false\n"
    "replica.fetch.backoff.ms=100\n"
    "group.initial.rebalance.delay.ms=0\n"
    "group.streams.initial.rebalance.delay.ms=0\n"
    "group.consumer.min.heartbeat.interval.ms=500\n"
    "group.consumer.heartbeat.interval.ms=500\n"
    "group.streams.min.heartbeat.interval.ms=500\n"
    "group.streams.heartbeat.interval.ms=500\n"
    "group.share.min.heartbeat.interval.ms=500\n"
    "group.share.heartbeat.interval.ms=500\n";

bool nodes_check_override(const char *text, struct errmsg *why)
{
    static const char *const parts[] = {"listener",         "advertised.",       "inter.broker.",
                                        "quorum.voters",    "quorum.bootstrap",  "cluster.secret",
                                        "config.providers", "remote.log.storage"};
    struct str key = {text, (int32_t)strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789.-")};
    bool is_own = words_have("host port node.id broker.id cluster.id process.roles log.dir "
                             "log.dirs metadata.log.dir",
                             key);

    if (key.len == 0 || text[key.len] != '=') {
        errmsg_set(why, "--override: expected KEY=VALUE, as in num.partitions=3");
        return false;
    }
    for (size_t i = 0; i < ARRAY_COUNT(parts); i++)
        is_own |= memmem(text, (size_t)key.len, parts[i], strlen(parts[i])) != NULL;
    if (is_own)
        errmsg_set(why,
                   "--override: %.*s cannot be set, because the lab chooses the addresses and the "
                   "storage of its nodes",
                   STR_ARG(key));
    return !is_own;
}

static bool hold(struct lab_nodes *all, int fd)
{
    if (fd >= 0)
        all->held[all->held_count++] = fd;
    return fd >= 0;
}

static bool open_sockets(struct lab_nodes *all, struct lab_node *n)
{
    struct sockaddr_un any = {.sun_family = AF_UNIX}; /* the kernel chooses an abstract name */

    n->notices = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (!hold(all, n->notices) ||
        bind(n->notices, (struct sockaddr *)&any, sizeof any.sun_family) != 0)
        return false;
    if (all->relay == NULL)
        return true;
    for (int lane = 0; lane < LANES; lane++)
        if (!hold(all, port_reserve(&n->route.advertised[lane])) ||
            !hold(all, port_reserve(&n->route.bound[lane])))
            return false;
    return hold(all, port_reserve(&n->direct_port)) && hold(all, port_reserve(&n->console_port));
}

static void write_listeners(FILE *out, const char *key, const int *ports, int direct_port)
{
    fprintf(out,
            "%s=PLAINTEXT://127.0.0.1:%d,BROKER://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d,"
            "LAB://127.0.0.1:%d\n",
            key, ports[LANE_CLIENT], ports[LANE_BROKER], ports[LANE_CONTROLLER], direct_port);
}

/* The node runs in its directory, so no character of that path needs an escape. */
static bool write_config(const struct lab_nodes *all, const struct lab_node *n,
                         const uint64_t secret[2])
{
    FILE *out = mkdir(n->dir, 0700) == 0 ? fopen(n->config, "we") : NULL;

    if (out == NULL)
        return false;
    fprintf(out, "%snode.id=%d\nlog.dirs=data\ncluster.secret=%016" PRIx64 "%016" PRIx64 "\n",
            common_keys, n->id, secret[0], secret[1]);
    write_listeners(out, "listeners", n->route.bound, n->direct_port);
    write_listeners(out, "advertised.listeners", n->route.advertised, n->direct_port);
    fprintf(out, "metrics.listener=127.0.0.1:%d\nschema.registry.listener=127.0.0.1:%d\n",
            n->console_port, n->route.bound[LANE_REGISTRY]);
    for (int32_t i = 0; i < all->n; i++)
        fprintf(out, "%s%d@127.0.0.1:%d", i == 0 ? "controller.quorum.voters=" : ",", i + 1,
                all->v[i].route.advertised[LANE_CONTROLLER]);
    /* One node starts the first election early. If a busy machine makes it step down, one with the
     * usual timeout takes over. */
    fputs(n->id == 1 ? "\ncontroller.quorum.election.timeout.ms=250\n" : "\n", out);
    return fclose(out) == 0;
}

bool nodes_init(struct lab_nodes *all, struct admin *a, const char *dir, const char *const *configs)
{
    uint64_t secret[2];
    bool is_done = uv_random(NULL, NULL, secret, sizeof secret, 0, NULL) == 0 &&
                   uv_exepath(all->program, &(size_t){sizeof all->program}) == 0;

    for (int32_t i = 0; i < all->n && is_done; i++) {
        struct lab_node *n = &all->v[i];

        n->id = i + 1;
        n->dir = all->relay != NULL ? admin_printf(a, "%s/node-%d", dir, n->id).ptr : NULL;
        n->config =
            n->dir != NULL ? admin_printf(a, "%s/server.properties", n->dir).ptr : configs[i];

        const char *slash = strrchr(n->config, '/');
        int length = slash != NULL ? (int)(slash + 1 - n->config) : 0;

        n->log = admin_printf(a, "%.*sserver.log", length, n->config).ptr;
        is_done = open_sockets(all, n);
    }
    for (int32_t i = 0; i < all->n && is_done && all->relay != NULL; i++)
        is_done = write_config(all, &all->v[i], secret);
    if (!is_done)
        admin_fail(a, EXIT_UNREACHABLE, "cannot prepare the nodes: %s", strerror(errno));
    return is_done;
}

void nodes_deinit(struct lab_nodes *all)
{
    for (int32_t i = 0; i < all->n; i++)
        process_signal(&all->v[i].process, all->relay != NULL ? SIGKILL : SIGTERM);
    for (int32_t i = 0; i < all->n; i++)
        process_end(&all->v[i].process, STOP_MS);
    while (all->held_count > 0)
        close(all->held[--all->held_count]);
}

static bool route(struct lab_nodes *all, struct lab_node *n)
{
    n->route.pid = n->process.pid;
    return all->relay == NULL || relay_set_node(all->relay, n->id, &n->route);
}

static const char **arguments_of(const struct lab_nodes *all, const struct lab_node *n)
{
    const char *first[] = {all->program, "server", "--config", n->config};
    size_t count = 0, at = ARRAY_COUNT(first);

    while (all->overrides[count] != NULL)
        count++;

    const char **argv = xcalloc(at + 2 * count + 1, sizeof *argv);

    memcpy(argv, first, sizeof first);
    for (size_t i = 0; i < count; i++) {
        argv[at++] = "--override";
        argv[at++] = all->overrides[i];
    }
    return argv;
}

bool nodes_start(struct lab_nodes *all, struct lab_node *n, struct errmsg *why)
{
    struct sockaddr_un at = {0};
    char notify[sizeof at.sun_path + 32];
    int fresh = all->relay == NULL ? O_TRUNC : 0;
    int log = open(n->log, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC | fresh, 0644);

    if (log < 0) {
        errmsg_set(why, "cannot write %.300s: %s", n->log, strerror(errno));
        return false;
    }
    getsockname(n->notices, (struct sockaddr *)&at, &(socklen_t){sizeof at});
    snprintf(notify, sizeof notify, "NOTIFY_SOCKET=@%s", at.sun_path + 1);

    const char **argv = arguments_of(all, n), *variables[] = {notify, NULL};
    struct process_options o = {argv, variables, n->dir, all->relay != NULL, log, log, log};
    bool is_started = process_start(&n->process, &o, why);

    free(argv);
    close(log);
    if (!is_started || route(all, n))
        return is_started;
    errmsg_set(why, "cannot listen on the ports of node %d: %s", n->id, strerror(errno));
    return false;
}

bool nodes_poll(struct lab_nodes *all, struct lab_node *n)
{
    bool has_ended = process_reap(&n->process), was_ready = n->route.is_ready;
    char notice;

    while (recv(n->notices, &notice, 1, 0) > 0)
        n->route.is_ready = notice == 'R'; /* READY=1 or STOPPING=1 */
    n->route.is_ready &= n->process.pid != 0;
    if (has_ended || was_ready != n->route.is_ready)
        route(all, n);
    return has_ended;
}

void nodes_cut(struct lab_nodes *all, struct lab_node *n, bool from_nodes, bool from_clients)
{
    n->route.is_cut_from_nodes = from_nodes;
    n->route.is_cut_from_clients = from_clients;
    route(all, n);
}

void nodes_last_words(const struct lab_node *n, struct errmsg *out)
{
    FILE *log = fopen(n->log, "re");
    char line[4096];

    errmsg_set(out, "its log is empty");
    if (log == NULL)
        return;
    while (fgets(line, sizeof line, log) != NULL)
        errmsg_set(out, "%.*s", (int)strcspn(line, "\n"), line);
    fclose(log);
}

void nodes_connect(const struct lab_nodes *all, struct admin *a)
{
    admin_disconnect(a);
    a->bootstrap.n = 0;
    for (const struct lab_node *n = all->v; n < all->v + all->n; n++)
        if (n->route.is_ready && n->fault_number == 0)
            a->bootstrap.v[a->bootstrap.n++] = (struct node_address){"127.0.0.1", n->direct_port};
    if (a->bootstrap.n == 0)
        a->bootstrap.v[a->bootstrap.n++] =
            (struct node_address){"127.0.0.1", all->v[0].direct_port};
}
