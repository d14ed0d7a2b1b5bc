/* broker/healing/agent.h -- a broker's part in healing. It sends its load when the controller asks,
 * keeps the controller's last report, and applies the throttle in it.
 *
 * Thread: the meta thread, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_HEALING_AGENT_H
#define FLUXMQ_BROKER_HEALING_AGENT_H

#include "broker/context/node_context.h"
#include "protocol/wire/api.h"

#define HEALING_REPORT_BYTES_MAX (1 << 20)

struct healing_agent *healing_agent_new(struct node *n);
void healing_agent_free(struct healing_agent *a);
/* Posts `over` to the meta loop when its job has ended. */
void healing_agent_end(struct healing_agent *a, struct message *over);

void healing_agent_on_frame(struct healing_agent *a, int32_t from,
                            const struct peer_healing_frame *frame);
/* Copies the last report into the arena. Returns false if there is none. Any thread. */
MUST_USE bool healing_agent_report(struct healing_agent *a, struct arena *arena,
                                   struct peer_healing *out);

#endif
