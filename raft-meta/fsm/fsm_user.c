/* raft-meta/fsm/fsm_user.c -- SCRAM credentials. No outcome repeats any part of a credential. */
#include "raft-meta/fsm/fsm_internal.h"

#include "raft-meta/image/user_table.h"

static struct bytes bytes_of(ProtobufCBinaryData field)
{
    return (struct bytes){field.data, (int32_t)MIN(field.len, (size_t)INT32_MAX)};
}

/* A new password must be possible at any size, so a credential that exists is always replaced
 * unless its salt grows. */
static bool budget_allows_credential(const struct image *i, const struct scram_credential *c)
{
    const struct scram_credential *old = user_table_find(image_users(i), c->mechanism, c->user);

    if (old == NULL)
        return budget_allows(i, BUDGET_NEW_CLIENT_STATE, 0);
    return c->salt.len <= old->salt.len || budget_allows(i, BUDGET_EXISTING_CLIENT_STATE, 0);
}

static void alter(struct image *i, const MetaAlterUsers__Change *change, const uint8_t *decoy_key,
                  MetaItemOutcome *item)
{
    struct user_table *users = image_edit_users(i);
    struct scram_credential c = {.user = proto_view(change->user),
                                 .mechanism = change->mechanism,
                                 .iterations = change->iterations,
                                 .salt = bytes_of(change->salt),
                                 .stored_key = bytes_of(change->stored_key),
                                 .server_key = bytes_of(change->server_key)};

    if (change->remove) {
        if (!user_table_remove(users, c.mechanism, c.user))
            item_set(item, ERR_RESOURCE_NOT_FOUND,
                     "Attempt to delete a user credential that does not exist");
    } else if (!scram_credential_is_valid(&c)) {
        item_set(item, ERR_UNACCEPTABLE_CREDENTIAL, "The credential is malformed.");
    } else if (user_table_count(users) >= USER_CREDENTIALS_MAX &&
               user_table_find(users, c.mechanism, c.user) == NULL) {
        item_set(item, ERR_POLICY_VIOLATION,
                 "The cluster has %d SCRAM credentials, which is the limit. Delete some first.",
                 USER_CREDENTIALS_MAX);
    } else if (!budget_allows_credential(i, &c)) {
        item_set(item, ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
    } else {
        user_table_put(users, &c, decoy_key);
    }
}

MetaOutcome *fsm_alter_users(struct fsm_step *s, const MetaAlterUsers *c)
{
    if (c->decoy_key.len != USER_DECOY_KEY_BYTES)
        return outcome_new(ERR_INVALID_REQUEST, "The command has no decoy key.");

    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    outcome_set_items(o, c->n_changes);
    for (size_t i = 0; i < c->n_changes; i++)
        alter(s->after, c->changes[i], c->decoy_key.data, o->items[i]);
    return o;
}
