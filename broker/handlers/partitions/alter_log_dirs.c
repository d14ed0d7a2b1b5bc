/* broker/handlers/partitions/alter_log_dirs.c -- AlterReplicaLogDirs (KIP-113). */
#include "broker/config/config_cordon.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/replicas/dir_mover.h"

/* On the pool. The results are in the order of the request. */
static bool alter(struct request *r, const struct image *i)
{
    const struct alter_replica_log_dirs_request *in = r->body;
    struct alter_replica_log_dirs_response *out = r->response;

    for (int32_t d = 0, at = 0; d < in->dirs.n; d++) {
        struct dir_request q = {.principal = r->principal->name,
                                .target =
                                    config_log_dir_index(r->home->config, in->dirs.v[d].path)};

        for (int32_t t = 0; t < in->dirs.v[d].topics.n; t++, at++) {
            q.topic = out->results.v[at].topic_name;
            for (int32_t p = 0; p < out->results.v[at].partitions.n; p++) {
                q.partition = out->results.v[at].partitions.v[p].partition_index;
                out->results.v[at].partitions.v[p].error_code =
                    err_to_wire(dir_mover_request(r->home->dir_mover, i, &q));
            }
        }
    }
    return true;
}

void handle_alter_replica_log_dirs(struct request *r)
{
    const struct alter_replica_log_dirs_request *in = r->body;
    struct alter_replica_log_dirs_response *out = request_response(r);
    enum err e = authorize_item(r, ACL_CLUSTER_NAME);
    int32_t count = 0;

    for (int32_t d = 0; d < in->dirs.n; d++)
        count += in->dirs.v[d].topics.n;
    REQUEST_ARRAY(r, out->results, count,
                  alter_replica_log_dirs_response_alter_replica_log_dir_topic_result);
    for (int32_t d = 0, at = 0; d < in->dirs.n; d++) {
        for (int32_t t = 0; t < in->dirs.v[d].topics.n; t++, at++) {
            const struct int32_array *partitions = &in->dirs.v[d].topics.v[t].partitions;

            out->results.v[at].topic_name = in->dirs.v[d].topics.v[t].name;
            REQUEST_ARRAY(r, out->results.v[at].partitions, partitions->n,
                          alter_replica_log_dirs_response_alter_replica_log_dir_partition_result);
            for (int32_t p = 0; p < partitions->n; p++) {
                out->results.v[at].partitions.v[p].partition_index = partitions->v[p];
                out->results.v[at].partitions.v[p].error_code = err_to_wire(e);
            }
        }
    }
    if (e == ERR_NONE)
        request_send_made(r, alter);
    else
        request_send(r);
}
