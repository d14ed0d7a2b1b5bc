/* broker/commands/tier.h -- the actions of `fluxmq tier`, and what other commands say of tiering.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_TIER_H
#define FLUXMQ_BROKER_COMMANDS_TIER_H

#include "broker/cli/command.h"

int tier_run_status(struct cli *cli);
int tier_run_list(struct cli *cli);
int tier_run_claim(struct cli *cli);
int tier_run_restore(struct cli *cli);

/* `fluxmq tier restore TOPIC --as AS --at earliest`, for a tiered topic that exists. It prints the
 * plan, asks, and creates a read-only topic with every record that the bucket still has. It sets
 * `cli->result`, and returns the exit code. A `replication_factor` of -1 is the default. */
int tier_restore_earliest(struct cli *cli, struct str topic, struct str as,
                          int16_t replication_factor);
/* For the plan of a claim: names the restored topics that it makes writable. */
MUST_USE bool tier_say_claimed_topics(struct cli *cli, bool *has_topics);

/* A new JSON string, as the bucket spells the folder. */
json_t *tier_json_of_folder(const struct uuid *folder);

/* Returns the rows of `fluxmq tier list`, or NULL after a failure. With `only_unused`, it reads
 * no head of a folder that is in use, so only the name and the state of those are known. */
json_t *tier_list_folders(struct admin *a, bool only_unused, struct str *owner,
                          int64_t *hidden_count);
/* How many of those rows have the state `unknown`, or -1 after a failure. It reads no head, and
 * lists no folder that the cluster knows. */
int64_t tier_count_unknown_folders(struct admin *a);

/* Adds "tiered_size_bytes" to each tiered topic of topic_details(), and that and
 * "tiered_end_offset" to its partitions. If the cluster cannot say, it adds nothing. */
void tier_mark_topics(struct admin *a, json_t *topics);
/* For the plan of a deletion, after tier_mark_topics(). It reads the topics' partitions.
 * `are_kept` says that the brokers keep their local records. */
void tier_say_deletion(struct cli *cli, const json_t *topics, bool are_kept);

#endif
