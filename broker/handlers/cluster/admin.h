/* broker/handlers/cluster/admin.h -- what the admin handlers share: texts, duplicates, waiting. */
#ifndef FLUXMQ_BROKER_HANDLERS_ADMIN_H
#define FLUXMQ_BROKER_HANDLERS_ADMIN_H

#include "broker/network/request.h"
#include "raft-meta/image/acl.h"

/* In one command: the image keeps the outcome of each item until the next command of the same
 * worker. Kafka's controller takes as many records at once. What a request names beyond that is
 * answered with ERR_POLICY_VIOLATION and this text: a closed connection would have it sent again.
 */
#define ADMIN_ITEMS_MAX      10000
#define ADMIN_ITEMS_MAX_TEXT "One request changes at most 10000 items."

/* A terminated copy in the arena (protobuf-c wants C strings); NULL when the budget is used up. */
char *admin_text(struct request *r, struct str s);
/* C strings cannot carry it, and no name or value of Kafka's has one. */
bool admin_has_nul(struct str s);
/* NULL and "" become the null string. */
struct str admin_message(struct request *r, const char *message);
/* An empty command in the arena; NULL when the budget is used up. */
MetaCommand *admin_command(struct request *r);
/* The proposal as a whole: ERR_NONE when there are outcomes per item to look at. */
enum err admin_command_error(const struct request *r);
/* Gives `partitions` back to controller_mutation_rate if the state machine has refused that item of
 * the command. After a timeout the charge stays, because the command may still be applied. */
void admin_refund_if_refused(struct request *r, size_t item, int64_t partitions);
/* The message for an item's outcome, or for the whole proposal if `item` is NULL. If a limit
 * refused the command, the message names that limit. */
struct str admin_outcome_message(struct request *r, const MetaItemOutcome *item);
/* Sends the answer once this node's replicas have followed what the command changed (P8). */
void admin_send_when_followed(struct request *r);

/* A sorted copy, and whether `name` stands in it more than once. */
MUST_USE bool admin_sorted_names(struct request *r, const struct str *names, int32_t n,
                                 struct str **out);
bool admin_is_duplicate(const struct str *sorted, int32_t n, struct str name);

/* Whether Kafka uses the name for one of its own logs. Such a topic is never created here: a tool
 * that found it would trust its contents, and nothing would ever be written to it. */
bool admin_topic_is_reserved(struct str name);
/* Whether the name is that of offsets.export.topic, which only the brokers create. */
bool admin_topic_is_export(const struct request *r, struct str name);
/* A topic of a CreateTopics command with all defaults; NULL when the budget is used up. */
MetaCreateTopics__Topic *admin_create_topic(struct request *r, struct str name);
/* Checks the name and the configs of a topic that a client wants to create. */
MUST_USE enum err admin_check_topic(struct request *r,
                                    const struct create_topics_request_creatable_topic *in,
                                    struct errmsg *why);
/* Appends a checked topic to command->topics. False: the budget is used up. */
MUST_USE bool admin_add_topic(struct request *r,
                              const struct create_topics_request_creatable_topic *in,
                              MetaCreateTopics *command);
/* Whether a link is about to mirror a topic of that name. It is then not created automatically. */
bool admin_topic_is_claimed(const struct request *r, const struct image *i, struct str name);
/* A topic may be created with Create on the cluster or on the topic (KIP-277). */
MUST_USE enum err admin_authorize_creation(struct request *r, struct str name);

/* One item of a CreateAcls or DeleteAcls request. */
struct acl admin_acl_to_create(const struct create_acls_request_acl_creation *in);
struct acl admin_acls_to_delete(const struct delete_acls_request_delete_acls_filter *in);

#endif
