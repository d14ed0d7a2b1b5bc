#include "broker/cluster/quorum_setup.h"

#include "broker/config/config_tls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/config/config_keys.h"
#include "broker/cluster/initial_voters.h"

#define PATH_BYTES_MAX 4096

/* How long an empty node listens before it founds a cluster (Q31). Each wait is longer than the
 * longest pause between two calls of a running node (raft_transport.h). Without a secret, only
 * nodes on this machine are heard, and they call every 50 ms. A secret says that the node is meant
 * to have peers, so it also waits for those that call once a second. A call from another machine
 * may first have to time out. */
#define WAIT_WITHOUT_SECRET_MS 100
#define WAIT_ON_LOOPBACK_MS    1100
#define WAIT_ON_NETWORK_MS     2500

static int32_t founding_wait_ms(const struct config *c)
{
    int64_t configured = config_number(c, NULL, "raft.founding.wait.ms");

    if (!c->hears_peers)
        return 0;
    if (configured >= 0)
        return (int32_t)configured;
    if (c->cluster_secret == NULL && !c->allow_insecure_peers && !config_tls_authenticates_peers(c))
        return WAIT_WITHOUT_SECRET_MS;

    const char *host = config_controller_listener(c)->host;
    int32_t calls = c->previous_secret != NULL ? 2 : 1; /* a call tests one secret */

    return strncmp(host, "127.", 4) == 0 || strcmp(host, "localhost") == 0 ||
                   strcmp(host, "::1") == 0
               ? calls * WAIT_ON_LOOPBACK_MS
               : calls * WAIT_ON_NETWORK_MS;
}

static enum err read_initial_voters(const struct config *c, const struct raft_node_options *o,
                                    struct initial_voters *out, struct errmsg *why)
{
    const struct listener_config *l = config_controller_listener(c);
    char path[PATH_BYTES_MAX];
    struct errmsg detail = {""};
    uint8_t *bytes;
    size_t size;
    enum err e;

    out->count = 0;
    (void)snprintf(path, sizeof path, "%s/" INITIAL_VOTERS_FILE, o->dir);
    e = file_slurp(o->env, path, INITIAL_VOTERS_BYTES_MAX, &bytes, &size, &detail);
    if (e == ERR_NONE) {
        e = initial_voters_decode(bytes, size, l != NULL ? l->name : "", out, &detail);
        free(bytes);
    }
    if (e != ERR_NONE)
        out->count = 0;
    /* A node that has run as a voter has the voters in its own log. */
    if (e == ERR_NONE || e == ERR_NOT_FOUND || o->had_raft_files)
        return ERR_NONE;
    errmsg_set(why,
               "%s: cannot read the initial voters: %s. Copy the file from another node that was "
               "formatted with the same list, or format empty directories again",
               path, detail.text);
    return ERR_CONFIG;
}

static int by_node_id(const void *a, const void *b)
{
    const struct voter *x = a, *y = b;

    return (x->node_id > y->node_id) - (x->node_id < y->node_id);
}

static int copy_configured(const struct config *c, struct voter *out)
{
    for (int i = 0; i < c->voter_count; i++) {
        out[i] = (struct voter){.node_id = c->voters[i].node_id, .port = c->voters[i].port};
        (void)snprintf(out[i].host, sizeof out[i].host, "%s", c->voters[i].host);
    }
    return c->voter_count;
}

/* The others know this node by its entry in the voter list. Formatting cannot be repeated, so an
 * initial voter's entry yields to a listener that has moved, or that names its own host. */
static void advertise(const struct config *c, bool is_initial, struct raft_node_options *o)
{
    const struct listener_config *l = config_controller_listener(c);

    if (!c->hears_peers)
        return;
    o->advertised_host = l->advertised_host;
    o->advertised_port = l->advertised_port;
    for (int i = 0; i < o->voter_count; i++) {
        const struct voter *v = &o->voters[i];

        if (v->node_id != c->node_id ||
            (is_initial && (v->port != l->advertised_port ||
                            strcmp(l->advertised_host, c->store->hostname) != 0)))
            continue;
        o->advertised_host = v->host;
        o->advertised_port = v->port;
    }
}

/* A broker without a quorum setting has always formed a cluster alone, and such files keep working.
 * The start is refused only if the node is empty and a misspelt key shows that it was to join. */
static enum err check_broker_has_quorum(const struct config *c, const struct raft_node_options *o,
                                        struct errmsg *why)
{
    struct str roles = config_static_text(c, "process.roles");
    const char *meant = NULL, *misspelt;

    if (!config_list_has(roles, "broker") || config_list_has(roles, "controller") ||
        config_static_text(c, "controller.quorum.voters").len > 0 ||
        config_static_text(c, "controller.quorum.bootstrap.servers").len > 0)
        return ERR_NONE;
    misspelt = config_misspelt_quorum_key(c, &meant);
    if (misspelt != NULL && !o->had_raft_files && !c->adopt_log_dirs) {
        errmsg_set(
            why,
            "process.roles=broker, but no controller is named, because %.100s is not a known "
            "key. Write %s instead. The node does not start, because it would form a "
            "cluster of its own",
            misspelt, meant);
        return ERR_CONFIG;
    }
    log_warn(
        o->logger, "node",
        "process.roles=broker, but neither controller.quorum.voters nor "
        "controller.quorum.bootstrap.servers is set, so this node is the controller of a "
        "cluster of its own. If that is intended, set process.roles=broker,controller. To join "
        "another cluster, set one of those keys and start with empty data directories");
    return ERR_NONE;
}

enum err quorum_setup(const struct config *c, struct quorum_setup *s, struct raft_node_options *o,
                      struct errmsg *why)
{
    bool is_static = config_static_text(c, "controller.quorum.voters").len > 0;
    /* An adopted directory was formatted for the quorum of the Kafka cluster that it has left. */
    bool is_formatted = !is_static && o->cluster_id[0] != '\0' && !c->adopt_log_dirs;
    struct initial_voters initial = {.count = 0};
    enum err e = is_formatted ? read_initial_voters(c, o, &initial, why) : ERR_NONE;
    const struct initial_voter *own = initial_voters_find(&initial, c->node_id);
    /* With another directory id, meta.properties was removed since, and the node is not that voter.
     */
    bool is_initial = own != NULL && uuid_eq(&own->directory_id, &o->directory_id);

    if (e == ERR_NONE && initial.count == 0)
        e = check_broker_has_quorum(c, o, why);
    if (e != ERR_NONE)
        return e;
    o->voters = s->voters;
    o->founding_wait_ms = founding_wait_ms(c);
    if (is_initial || (own == NULL && initial.count > 0)) {
        for (int i = 0; i < initial.count; i++)
            s->voters[i] = initial.v[i].address;
        o->voter_count = initial.count;
        o->bootstrap_servers = s->bootstrap_servers;
        o->bootstrap_server_count = c->is_alone ? 0 : copy_configured(c, s->bootstrap_servers);
        o->directory_id_was_chosen = is_initial;
    } else {
        o->voter_count = copy_configured(c, s->voters);
        o->never_founds = is_formatted && !o->had_raft_files && c->hears_peers &&
                          config_static_text(c, "controller.quorum.bootstrap.servers").len > 0;
    }
    qsort(s->voters, (size_t)o->voter_count, sizeof *s->voters, by_node_id);
    advertise(c, is_initial, o);
    return ERR_NONE;
}

void quorum_warn_of_non_voters(const struct config *c, const struct image *image,
                               struct logger *logger)
{
    char ids[CONFIG_VOTERS_MAX * sizeof ", -2147483648"] = "";
    size_t size = 0;

    /* The image of a cluster that has just formed has no voters yet. */
    if (config_static_text(c, "controller.quorum.voters").len <= 0 ||
        image_next_raft_id(image) == 0)
        return;
    for (int i = 0; i < c->voter_count; i++) {
        if (image_voter_of_node(image, c->voters[i].node_id) == NULL)
            size += (size_t)snprintf(ids + size, sizeof ids - size, "%s%d", size > 0 ? ", " : "",
                                     (int)c->voters[i].node_id);
    }
    if (size > 0)
        log_warn(logger, "node",
                 "controller.quorum.voters names nodes that do not vote in the stored quorum: %s. "
                 "The setting adds no voters to a cluster that has already formed. Run "
                 "`fluxmq quorum add-voter` for each of these nodes, or remove them "
                 "from the setting (see docs/operate/nodes.md)",
                 ids);
}
