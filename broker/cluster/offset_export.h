/* broker/cluster/offset_export.h -- copies committed offsets into the topic offsets.export.topic.
 *
 * Any broker with the setting creates the topic. The leader of its only partition appends what has
 * changed in its image, once a second. The commit path knows nothing of this.
 *
 * Invariants:
 *   - In each leader epoch, the leader first passes a barrier and reads its log. So its image is
 * not older than any that was exported, and it makes up for what its predecessor missed.
 *   - It appends only in that leader epoch, and only to a topic that has an export's id.
 *
 * Thread: the meta thread. Reading and appending run on the pool, one batch in each job. While a
 * job is outstanding, the meta thread touches only `is_busy`, `is_ended` and `over`.
 */
#ifndef FLUXMQ_BROKER_OFFSET_EXPORT_H
#define FLUXMQ_BROKER_OFFSET_EXPORT_H

struct message;
struct node;
struct offset_export;

struct offset_export *offset_export_new(struct node *n);
void offset_export_tick(struct offset_export *x); /* once a second, after the node has joined */
/* Runs `over` on the meta thread, maybe inside the call, once the export uses no log any more. */
void offset_export_end(struct offset_export *x, struct message *over);
void offset_export_free(struct offset_export *x);

#endif
