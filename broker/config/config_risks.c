#include "broker/config/config_risks.h"

#include "broker/config/config_authorizer.h"
#include "broker/config/config_flush.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_tls.h"
#include "raft-meta/image/acl_table.h"

static bool lacks_its_vote(const struct config *c, const struct image *i)
{
    /* The image of a cluster that has just formed has no voters yet. */
    if (config_static_text(c, "controller.quorum.voters").len <= 0 || image_next_raft_id(i) == 0)
        return false;
    for (int k = 0; k < c->voter_count; k++) {
        if (c->voters[k].node_id == c->node_id)
            return image_voter_of_node(i, c->node_id) == NULL;
    }
    return false;
}

const char *config_risks_next(const struct config *c, const struct image *i, size_t *at)
{
    const bool has_authorizer = config_has_authorizer(c);
    const struct {
        bool applies;
        const char *text;
    } risks[] = {
        {!has_authorizer && !c->controller_only && acl_table_count(image_acls(i)) > 0,
         "has no authorizer, so the cluster's ACLs do not apply to its clients; set "
         "authorizer.class.name"},
        {has_authorizer && config_is_super_user(c, "ANONYMOUS"),
         "has User:ANONYMOUS in super.users, so a client that does not log in may do everything"},
        {config_controller_plaintext(c) != CONTROLLER_PLAINTEXT_OFF,
         "has controller.plaintext.mode, so its controller listener does not require TLS"},
        {has_authorizer && c->allow_insecure_peers && c->cluster_secret == NULL,
         "has allow.insecure.peers=true and no cluster.secret, so a peer need not be a super user"},
        {c->previous_secret != NULL,
         "still accepts cluster.previous.secret, so a program with the old secret can join; remove "
         "the key when all nodes have the new secret"},
        {!c->controller_only && config_flush_node_opts_out(c, i),
         "has its own log.flush.interval.messages above 1, so a power failure can lose "
         "acknowledged records of the partitions that it leads, unless their topic has "
         "flush.messages=1"},
        {lacks_its_vote(c, i),
         "is named in its controller.quorum.voters, but does not vote; run `fluxmq quorum "
         "add-voter`, or correct the setting"},
    };

    while (*at < ARRAY_COUNT(risks)) {
        if (risks[(*at)++].applies)
            return risks[*at - 1].text;
    }
    return NULL;
}
