/* bench/load/commit_load.c -- offset commits of many groups, as fast as they are answered.
 *
 *   commit_load BOOTSTRAP TOPIC GROUPS CONNECTIONS SECONDS
 *
 * Every request commits PARTITIONS offsets of one group to its coordinator; a connection has one
 * request under way, as real clients do, and goes through the groups that its node coordinates.
 * Then all offsets are read back. Prints a line of JSON: commits (one is one group and partition) a
 * second, and percentiles of the time to an answer in microseconds. After that it reads them back
 * again for each empty line from standard input, and says so. Exit code 1 when a commit was refused
 * or an older offset is read back.
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bench/load/raw_client.h"

#define PARTITIONS     10
#define ASKED_MAX      100 /* groups in one question */
#define NODES_MAX      16
#define TIMES_MAX      10000000
#define COMMIT_VERSION 8
#define FETCH_VERSION  8
#define FIND_VERSION   4
#define AGAIN_US       30000000u
#define ARENA_MAX      ((size_t)64 << 20)

struct node {
    char host[64];
    int port;
    int *groups; /* that it coordinates */
    int group_count;
};

struct conn {
    int fd, node;
    int at, first, step; /* the next of the node's groups, which its connections share out */
    int group;           /* whose commit is under way */
    uint64_t sent_us;
    uint8_t *in;
    size_t in_size;
};

struct load {
    struct str topic;
    struct node nodes[NODES_MAX];
    int node_count, group_count;
    int groups_heard; /* with an acknowledged commit */
    int64_t *offsets; /* by group: the last that was committed */
    uint32_t *times_us;
    size_t time_count;
    struct arena arena;
};

/* ---- who coordinates whom ---- */

static struct str group_name(struct load *l, int group)
{
    return arena_printf(&l->arena, "bench-%d", group);
}

static int node_of(struct load *l, struct str host, int port)
{
    struct node *n = l->nodes;

    for (int i = 0; i < l->node_count; i++) {
        if (l->nodes[i].port == port && str_eq_lit(host, l->nodes[i].host))
            return i;
    }
    if (l->node_count == NODES_MAX)
        fail("too many nodes");
    n = &l->nodes[l->node_count];
    snprintf(n->host, sizeof n->host, "%.*s", STR_ARG(host));
    n->port = port;
    n->group_count = 0;
    n->groups = xcalloc((size_t)l->group_count, sizeof *n->groups);
    return l->node_count++;
}

/* False: of some group nobody knows it yet. */
static bool find_coordinators(struct load *l, int fd)
{
    while (l->node_count > 0)
        free(l->nodes[--l->node_count].groups);
    for (int first = 0; first < l->group_count; first += ASKED_MAX) {
        int count = MIN(ASKED_MAX, l->group_count - first);
        struct find_coordinator_request q;
        const struct find_coordinator_response *a;
        struct str *keys = arena_array(&l->arena, (size_t)count, sizeof *keys);

        codec_init(&find_coordinator_request_desc, &q);
        for (int i = 0; i < count; i++)
            keys[i] = group_name(l, first + i);
        q.coordinator_keys.v = keys;
        q.coordinator_keys.n = count;
        a = ask(&l->arena, fd, API_FIND_COORDINATOR, FIND_VERSION, &q);
        for (int i = 0; i < count; i++) {
            const struct find_coordinator_response_coordinator *c = &a->coordinators.v[i];
            struct node *n;

            if (c->error_code != 0)
                return false;
            n = &l->nodes[node_of(l, c->host, c->port)];
            n->groups[n->group_count++] = first + i;
        }
        arena_reset(&l->arena);
    }
    return true;
}

/* ---- committing ---- */

static void commit(struct load *l, struct conn *c)
{
    struct offset_commit_request_offset_commit_request_partition p[PARTITIONS];
    struct offset_commit_request_offset_commit_request_topic t;
    struct offset_commit_request q;
    const struct node *n = &l->nodes[c->node];

    if (c->at >= n->group_count)
        c->at = c->first;
    c->group = n->groups[c->at];
    c->at += c->step;
    codec_init(&offset_commit_request_desc, &q);
    codec_init(&offset_commit_request_offset_commit_request_topic_desc, &t);
    for (int i = 0; i < PARTITIONS; i++) {
        codec_init(&offset_commit_request_offset_commit_request_partition_desc, &p[i]);
        p[i].partition_index = i;
        p[i].committed_offset = l->offsets[c->group] + 1;
    }
    t.name = l->topic;
    t.partitions.v = p;
    t.partitions.n = PARTITIONS;
    q.group_id = group_name(l, c->group);
    q.topics.v = &t;
    q.topics.n = 1;
    c->sent_us = now_us();
    send_request(c->fd, API_OFFSET_COMMIT, COMMIT_VERSION, &q);
}

static void take_answer(struct load *l, struct conn *c)
{
    ssize_t n = recv(c->fd, c->in + c->in_size, 65536 - c->in_size, 0);
    const struct offset_commit_response *a;

    if (n <= 0)
        fail("a connection ended");
    c->in_size += (size_t)n;
    if (c->in_size < 4 || c->in_size < 4 + load_be32(c->in))
        return;
    a = read_answer(&l->arena, API_OFFSET_COMMIT, COMMIT_VERSION, c->in + 4, c->in_size - 4);
    for (int i = 0; i < PARTITIONS; i++) {
        if (a->topics.v[0].partitions.v[i].error_code != 0)
            fail("a commit was refused");
    }
    c->in_size = 0;
    l->groups_heard += l->offsets[c->group]++ == 0;
    if (l->time_count < TIMES_MAX)
        l->times_us[l->time_count++] = (uint32_t)(now_us() - c->sent_us);
    arena_reset(&l->arena);
    commit(l, c);
}

static double run(struct load *l, struct conn *conns, int count, int seconds)
{
    struct pollfd *polls = xcalloc((size_t)count, sizeof *polls);
    uint64_t began = now_us(), end = began + (uint64_t)seconds * 1000000u;

    for (int i = 0; i < count; i++) {
        polls[i] = (struct pollfd){.fd = conns[i].fd, .events = POLLIN};
        commit(l, &conns[i]);
    }
    while (now_us() < end) {
        if (poll(polls, (nfds_t)count, 1000) < 0)
            fail("poll");
        for (int i = 0; i < count; i++) {
            if (polls[i].revents != 0)
                take_answer(l, &conns[i]);
        }
    }
    free(polls);
    return (double)(now_us() - began) / 1e6;
}

static void check(const struct load *l, int group,
                  const struct offset_fetch_response_offset_fetch_response_group *g)
{
    bool kept = g->topics.n == 1 && g->topics.v[0].partitions.n == PARTITIONS;

    for (int i = 0; kept && i < PARTITIONS; i++)
        kept = g->topics.v[0].partitions.v[i].committed_offset >= l->offsets[group];
    if (l->offsets[group] > 0 && !kept)
        fail("an acknowledged commit is not read back");
}

/* What is under way may be there or not. False: a coordinator has moved. */
static bool read_back(struct load *l)
{
    bool all = true;

    for (int k = 0; all && k < l->node_count; k++) {
        const struct node *n = &l->nodes[k];
        int fd = dial(n->host, n->port);

        for (int first = 0; all && first < n->group_count; first += ASKED_MAX) {
            struct offset_fetch_request_offset_fetch_request_group groups[ASKED_MAX];
            struct offset_fetch_request q;
            const struct offset_fetch_response *a;

            codec_init(&offset_fetch_request_desc, &q);
            q.groups.v = groups;
            q.groups.n = MIN(ASKED_MAX, n->group_count - first);
            for (int i = 0; i < q.groups.n; i++) {
                codec_init(&offset_fetch_request_offset_fetch_request_group_desc, &groups[i]);
                groups[i].group_id = group_name(l, n->groups[first + i]);
                groups[i].topics.n = -1;
            }
            a = ask(&l->arena, fd, API_OFFSET_FETCH, FETCH_VERSION, &q);
            for (int i = 0; all && i < q.groups.n; i++) {
                all = a->groups.v[i].error_code == 0;
                if (all)
                    check(l, n->groups[first + i], &a->groups.v[i]);
            }
            arena_reset(&l->arena);
        }
        close(fd);
    }
    return all;
}

/* Waits until every group has a coordinator that responds, as after a start of the nodes. */
static void read_again(struct load *l, const char *host, int port)
{
    uint64_t end = now_us() + AGAIN_US;
    int fd = dial(host, port);

    while (!find_coordinators(l, fd) || !read_back(l)) {
        if (now_us() > end)
            fail("groups without a coordinator");
        usleep(50000);
        arena_reset(&l->arena);
    }
    close(fd);
}

int main(int argc, char **argv)
{
    struct load l = {.times_us = xcalloc(TIMES_MAX, sizeof *l.times_us)};
    struct conn *conns;
    char host[64];
    int port, count;
    double seconds;

    if (argc != 6 || sscanf(argv[1], "%63[^:]:%d", host, &port) != 2)
        fail("usage: commit_load HOST:PORT TOPIC GROUPS CONNECTIONS SECONDS");
    l.topic = str_from(argv[2]);
    l.group_count = atoi(argv[3]);
    count = atoi(argv[4]);
    l.offsets = xcalloc((size_t)l.group_count, sizeof *l.offsets);
    arena_init(&l.arena, ARENA_MAX);
    read_again(&l, host, port);
    conns = xcalloc((size_t)count, sizeof *conns);
    for (int i = 0; i < count; i++) {
        conns[i].node = i % l.node_count;
        conns[i].fd = dial(l.nodes[conns[i].node].host, l.nodes[conns[i].node].port);
        conns[i].at = conns[i].first = i / l.node_count;
        conns[i].step = (count - conns[i].node + l.node_count - 1) / l.node_count;
        if (conns[i].first >= l.nodes[conns[i].node].group_count)
            fail("more connections than groups");
        conns[i].in = xmalloc(65536);
    }
    seconds = run(&l, conns, count, atoi(argv[5]));
    sort_times(l.times_us, l.time_count);
    for (int i = 0; i < count; i++)
        close(conns[i].fd);
    if (!read_back(&l))
        fail("a coordinator has moved");
    printf("{\"commits_per_s\": %.0f, \"groups\": %d, \"p50\": %u, \"p99\": %u, \"max\": %u}\n",
           (double)l.time_count * PARTITIONS / seconds, l.groups_heard,
           l.times_us[l.time_count / 2], l.times_us[l.time_count * 99 / 100],
           l.times_us[l.time_count - 1]);
    fflush(stdout);
    while (getchar() == '\n') {
        read_again(&l, host, port);
        printf("%d groups\n", l.group_count);
        fflush(stdout);
    }
    return 0;
}
