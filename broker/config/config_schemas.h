/* broker/config/config_schemas.h -- the topic keys that make leaders validate records by their
 * schemas.
 *
 * The keys that start with "confluent." have Confluent's names and values. A mode of ours turns
 * validation on by itself, so that setting only the mode never leaves a topic unchecked.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_SCHEMAS_H
#define FLUXMQ_BROKER_CONFIG_SCHEMAS_H

#include "broker/config/config.h"
#include "raft-meta/image/subject_key.h"

#define SUBJECT_STRATEGY_PACKAGE "io.confluent.kafka.serializers.subject."

enum validation_mode { VALIDATION_OFF, VALIDATION_BY_ID, VALIDATION_FULL };
enum subject_strategy { SUBJECT_OF_TOPIC, SUBJECT_OF_RECORD, SUBJECT_OF_TOPIC_AND_RECORD };

/* The rules for keys, or those for values. */
struct part_validation {
    enum validation_mode mode;
    enum subject_strategy strategy;
};

struct schema_validation {
    struct part_validation key, value;
    char context[SCHEMA_CONTEXT_BYTES_MAX + 1]; /* a valid name */
};

/* `i` may be NULL, and then validation is off. */
void config_schema_validation(const struct image *i, struct str topic,
                              struct schema_validation *out);

/* Checks the rules between these keys, and the feature level. Each value must fit its key. Error:
 * ERR_INVALID_CONFIG. */
MUST_USE enum err config_check_schema_validation(const struct image *i,
                                                 const struct config_entry *entries, int32_t count,
                                                 struct errmsg *why);

#endif
