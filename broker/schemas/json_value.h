/* broker/schemas/json_value.h -- JSON values as JSON Schema sees them: the order of members does
 * not matter, and numbers are exact decimals, so that 1.0 equals 1.
 *
 * Thread: any. A function that takes `steps_left` subtracts its work, and the caller checks it.
 */
#ifndef FLUXMQ_BROKER_JSON_VALUE_H
#define FLUXMQ_BROKER_JSON_VALUE_H

#include "broker/schemas/json_node.h"

/* Reading so many bytes of a text counts as one step. */
#define JSON_VALUE_BYTES_PER_STEP 32
/* The significant digits that a divisor may have. */
#define JSON_VALUE_DIVISOR_DIGITS_MAX 18

/* Orders the members of all objects in the tree by key, in place, which the functions below rely
 * on. Returns how deep arrays and objects are nested. */
int32_t json_value_sort_members(const struct json_node *n);
/* Returns NULL if `object` is NULL, is no object or lacks the key. */
const struct json_node *json_value_member(const struct json_node *object, struct str key);

/* A total order, in which 0 means equal. */
int json_value_compare(const struct json_node *a, const struct json_node *b, int64_t *steps_left);
void json_value_sort(struct json_node *values, int32_t count, int64_t *steps_left);
/* The elements of `array` must be in the order of json_value_sort(). */
bool json_value_is_in(const struct json_node *value, const struct json_node *array,
                      int64_t *steps_left);

bool json_value_is_integer(const struct json_node *number);
/* Returns -1, 0 or 1. */
int json_value_sign(const struct json_node *number);
/* Returns whether the number is positive and has no more digits than a divisor may have. */
bool json_value_is_divisor(const struct json_node *number);
bool json_value_is_multiple(const struct json_node *number, const struct json_node *divisor);
/* The value of an integer that is not negative, or INT32_MAX if it is larger. */
int32_t json_value_count(const struct json_node *number);

/* Adds one step of a JSON pointer, in a printable form. A long key is shortened. */
void json_value_add_step(struct str key, struct buffer *out);
/* Adds the JSON pointer from `root` to `n`. Returns false if `n` is not in that tree. */
bool json_value_add_path(const struct json_node *root, const struct json_node *n,
                         struct buffer *out);
/* Writes the start of the value's compact form, printable and terminated. */
void json_value_excerpt(const struct json_node *n, char *out, size_t size);

#endif
