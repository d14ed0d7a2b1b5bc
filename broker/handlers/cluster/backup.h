/* broker/handlers/cluster/backup.h -- serves `fluxmq metadata backup`.
 *
 * If a DescribeCluster request has the tag OWN_TAG_BACKUP, the response has one part of a snapshot
 * of the node's image in the same tag (proto/meta_snapshot.proto). The principal needs
 * ClusterAction on the cluster, because the image holds the users' keys and all dynamic configs.
 * The right must be explicit, and it is checked for every part.
 *
 * A transfer begins with a barrier, so it shows every change that was acknowledged before. It keeps
 * that image and encodes each part on request, so a node never holds the whole snapshot. A node
 * serves one transfer at a time. A transfer ends with its last part, or when it has been idle for
 * BACKUP_IDLE_NS.
 *
 * Thread: any. Parts are encoded on the pool for large responses.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_BACKUP_H
#define FLUXMQ_BROKER_HANDLERS_BACKUP_H

#include "broker/network/request.h"

#define BACKUP_BARRIER_NS UINT64_C(5000000000)

/* Both send the response, which is complete but for this tag. */
void backup_and_send(struct request *r);
void backup_refuse(struct request *r, enum err e);

#endif
