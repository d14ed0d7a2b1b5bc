#include "broker/network/controller_clients.h"

#include "broker/config/config_client_access.h"
#include "broker/context/node_context.h"
#include "broker/network/conn.h"
#include "broker/network/dispatch.h"
#include "broker/network/request_audit.h"
#include "broker/network/worker.h"
#include "broker/security/authorizer.h"

#define CLIENTS_MAX         256
#define REFUSED_CLIENTS_MAX 16 /* of a closed listener, which only tells them the cause */

int controller_clients_max(const struct config *c)
{
    return config_client_access(c) == CLIENT_ACCESS_NONE ? REFUSED_CLIENTS_MAX : CLIENTS_MAX;
}

const char *controller_clients_refusal(struct worker *w, const struct principal *p)
{
    enum client_access access = config_client_access(w->node->config);
    const struct image *i = worker_image(w);

    if (access == CLIENT_ACCESS_ALL)
        return NULL;
    if (access == CLIENT_ACCESS_NONE ||
        (access == CLIENT_ACCESS_AUTO &&
         image_feature(i, "fluxmq.version") < CLIENT_ACCESS_AUTO_LEVEL))
        return "this controller listener admits no clients; connect to a broker, or "
               "set " CLIENT_ACCESS_KEY " on the controllers";
    if (str_eq_lit(p->user, PRINCIPAL_ANONYMOUS))
        return "this controller listener admits no anonymous clients; log in, or "
               "see " CLIENT_ACCESS_KEY;
    if ((authorizer_explicit_operations(w->options.authorizer, image_acls(i), p, ACL_CLUSTER,
                                        ACL_CLUSTER_NAME) &
         ACL_BIT(ACL_ALTER)) == 0)
        return "this controller listener admits only super users and principals with an ACL for "
               "Alter on the cluster; see " CLIENT_ACCESS_KEY;
    return NULL;
}

/* An admin client begins with one of these two requests, and reports the error's message. */
static void send_refusal(struct request *r, const char *reason)
{
    struct refusal why;

    if (r->api->key == API_DESCRIBE_CLUSTER) {
        struct describe_cluster_response *out = request_response(r);

        out->error_code = err_to_wire(ERR_CLUSTER_AUTHORIZATION_FAILED);
        out->error_message = str_from(reason);
    } else {
        struct sasl_authenticate_response *out = request_response(r);

        out->error_code = err_to_wire(ERR_SASL_AUTHENTICATION_FAILED);
        out->error_message = str_from(reason);
        r->close_after = true;
    }
    dispatch_explain(&why, reason, r->api, r->version, r->client_id);
    if (worker_first_offence(r->worker, r->principal->host.ptr, reason))
        log_warn(r->home->logger, "conn", "%s: refused %s (logged once per peer)",
                 conn_peer(r->conn), why.text.text);
    request_send(r);
}

bool controller_clients_admit(struct request *r)
{
    int16_t key = r->api->key;
    bool is_login = key == API_SASL_HANDSHAKE || key == API_SASL_AUTHENTICATE;
    const char *reason = controller_clients_refusal(r->worker, r->principal);

    if (reason == NULL || key == API_API_VERSIONS || (is_login && r->listener->sasl != NULL))
        return true;
    /* This response has no message, so the next one refuses the login without checking it. */
    if (key == API_SASL_HANDSHAKE && r->version > 0) {
        (void)request_response(r);
        request_send(r);
        return false;
    }
    request_audit_not_admitted(r, reason);
    if (key == API_DESCRIBE_CLUSTER || key == API_SASL_AUTHENTICATE)
        send_refusal(r, reason);
    else
        request_reject(r, reason);
    return false;
}
