/* broker/handlers/cluster/scram_users.c -- DescribeUserScramCredentials and
 * AlterUserScramCredentials (KIP-554). Codes and texts are Kafka's. */
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "broker/security/sasl_server.h"

#define ALTER_TIMEOUT_MS 30000 /* the request has none */

/* ---- DescribeUserScramCredentials ---- */

static bool describe_user(
    struct request *r, const struct user_table *users, bool is_duplicate,
    struct describe_user_scram_credentials_response_describe_user_scram_credentials_result *out)
{
    if (is_duplicate) {
        out->error_code = err_to_wire(ERR_DUPLICATE_RESOURCE);
        out->error_message = request_text(
            r,
            "Cannot describe SCRAM credentials for the same user twice in a single request: %.*s",
            STR_ARG(out->user));
        return true;
    }
    if (!CODEC_ARRAY(&r->arena, out->credential_infos, 2,
                     describe_user_scram_credentials_response_credential_info))
        return false;
    out->credential_infos.n = 0;
    for (int32_t mechanism = SCRAM_SHA_256; mechanism <= SCRAM_SHA_512; mechanism++) {
        const struct scram_credential *c = user_table_find(users, mechanism, out->user);

        if (c == NULL)
            continue;
        out->credential_infos.v[out->credential_infos.n].mechanism = (int8_t)mechanism;
        out->credential_infos.v[out->credential_infos.n++].iterations = c->iterations;
    }
    if (out->credential_infos.n == 0) {
        out->error_code = err_to_wire(ERR_RESOURCE_NOT_FOUND);
        out->error_message =
            request_text(r, "Attempt to describe a user credential that does not exist: %.*s",
                         STR_ARG(out->user));
    }
    return true;
}

/* The names that are asked for, or else the user of each credential. Returns NULL without memory.
 */
static struct str *names_to_describe(struct request *r, const struct user_table *users,
                                     int32_t *count)
{
    const struct describe_user_scram_credentials_request *in = r->body;
    struct str *names = arena_array(
        &r->arena, (size_t)(in->users.n > 0 ? in->users.n : user_table_count(users)) + 1,
        sizeof *names);

    *count = 0;
    for (int32_t i = 0; names != NULL && i < in->users.n; i++)
        names[(*count)++] = in->users.v[i].name;
    if (names == NULL || in->users.n > 0)
        return names;
    for (int32_t mechanism = SCRAM_SHA_256; mechanism <= SCRAM_SHA_512; mechanism++)
        for (const struct scram_credential *c = user_table_next(users, mechanism, STR_NULL);
             c != NULL; c = user_table_next(users, mechanism, c->user))
            names[(*count)++] = c->user;
    return names;
}

/* On the pool. */
static bool describe_users(struct request *r, const struct image *image)
{
    const struct describe_user_scram_credentials_request *in = r->body;
    struct describe_user_scram_credentials_response *out = r->response;
    int32_t count = 0;
    struct str *names = names_to_describe(r, image_users(image), &count);

    if (names == NULL || !admin_sorted_names(r, names, count, &names) ||
        !CODEC_ARRAY(
            &r->arena, out->results, count,
            describe_user_scram_credentials_response_describe_user_scram_credentials_result))
        return false;
    out->results.n = 0;
    for (int32_t i = 0; i < count; i++) {
        if (i > 0 && str_eq(names[i - 1], names[i]))
            continue;

        bool is_duplicate = in->users.n > 0 && i + 1 < count && str_eq(names[i], names[i + 1]);

        out->results.v[out->results.n].user = names[i];
        if (!describe_user(r, image_users(image), is_duplicate, &out->results.v[out->results.n++]))
            return false;
    }
    return true;
}

static void refuse_describing(struct request *r, enum err e)
{
    const struct describe_user_scram_credentials_request *in = r->body;
    struct describe_user_scram_credentials_response *out = r->response;

    out->error_code = err_to_wire(e);
    out->error_message = authorize_message(e);
    REQUEST_ARRAY(r, out->results, MAX(in->users.n, 0),
                  describe_user_scram_credentials_response_describe_user_scram_credentials_result);
    for (int32_t i = 0; i < out->results.n; i++) {
        out->results.v[i].user = in->users.v[i].name;
        out->results.v[i].error_code = out->error_code;
        out->results.v[i].error_message = out->error_message;
    }
    request_send(r);
}

void handle_describe_user_scram_credentials(struct request *r)
{
    enum err e = authorize_item(r, ACL_CLUSTER_NAME);

    (void)request_response(r);
    if (e != ERR_NONE)
        refuse_describing(r, e);
    else
        request_send_made(r, describe_users);
}

/* ---- AlterUserScramCredentials ---- */

struct change {
    struct str user;
    int32_t position; /* in the request, in which deletions come first */
    int32_t mechanism;
    const struct alter_user_scram_credentials_request_scram_credential_upsertion *upsertion;
    enum err error;
    const char *message;
    bool is_proposed;
};

struct alteration {
    struct change *changes; /* in the end one for each user, as the response has one result */
    int32_t count;
    enum err denial;
    MetaCommand *command; /* NULL: there was no memory */
};

static int by_user(const void *a, const void *b)
{
    const struct change *x = a, *y = b;
    int order = str_cmp(x->user, y->user);

    return order != 0 ? order : (x->position > y->position) - (x->position < y->position);
}

static void refuse(struct change *c, enum err error, const char *message)
{
    c->error = error;
    c->message = message;
}

static void validate(struct change *c)
{
    if (c->user.len <= 0)
        refuse(c, ERR_UNACCEPTABLE_CREDENTIAL, "Username must not be empty");
    else if (!scram_mechanism_is_known(c->mechanism))
        refuse(c, ERR_UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism");
    else if (c->user.len > SCRAM_USER_BYTES_MAX || admin_has_nul(c->user))
        refuse(c, ERR_UNACCEPTABLE_CREDENTIAL,
               "Username must have at most 1024 bytes and no zero character");
    else if (c->upsertion == NULL)
        return;
    else if (c->upsertion->iterations < SCRAM_ITERATIONS_MIN)
        refuse(c, ERR_UNACCEPTABLE_CREDENTIAL, "Too few iterations");
    else if (c->upsertion->iterations > SCRAM_ITERATIONS_MAX)
        refuse(c, ERR_UNACCEPTABLE_CREDENTIAL, "Too many iterations");
    else if (c->upsertion->salt.len > SCRAM_SALT_BYTES_MAX)
        refuse(c, ERR_UNACCEPTABLE_CREDENTIAL, "Salt must have at most 1024 bytes");
    else if (c->upsertion->salted_password.len <= 0)
        refuse(c, ERR_UNACCEPTABLE_CREDENTIAL, "Salted password must not be empty");
}

static bool collect_changes(struct request *r, struct alteration *a)
{
    const struct alter_user_scram_credentials_request *in = r->body;
    int32_t count = 0;

    a->changes = arena_array(&r->arena, (size_t)in->deletions.n + (size_t)in->upsertions.n + 1,
                             sizeof *a->changes);
    if (a->changes == NULL)
        return false;
    for (int32_t i = 0; i < in->deletions.n; i++, count++)
        a->changes[count] = (struct change){.user = in->deletions.v[i].name,
                                            .position = count,
                                            .mechanism = in->deletions.v[i].mechanism};
    for (int32_t i = 0; i < in->upsertions.n; i++, count++)
        a->changes[count] = (struct change){.user = in->upsertions.v[i].name,
                                            .position = count,
                                            .mechanism = in->upsertions.v[i].mechanism,
                                            .upsertion = &in->upsertions.v[i]};
    qsort(a->changes, (size_t)count, sizeof *a->changes, by_user);
    for (int32_t i = 0; i < count; i++) {
        struct change *last = a->count > 0 ? &a->changes[a->count - 1] : NULL;

        if (last == NULL || !str_eq(last->user, a->changes[i].user)) {
            a->changes[a->count] = a->changes[i];
            validate(&a->changes[a->count++]);
        } else if (last->error == ERR_NONE) {
            refuse(last, ERR_DUPLICATE_RESOURCE,
                   "A user credential cannot be altered twice in the same request");
        }
    }
    return true;
}

/* The salted password stays in the request, because it would be enough to log in. */
static MetaAlterUsers__Change *command_item(struct request *r, const struct change *c)
{
    struct item {
        MetaAlterUsers__Change change;
        uint8_t stored_key[SCRAM_KEY_BYTES_MAX], server_key[SCRAM_KEY_BYTES_MAX];
    } *item = arena_alloc(&r->arena, sizeof *item);
    char *user = admin_text(r, c->user);
    size_t key_bytes = (size_t)scram_key_bytes(c->mechanism);
    struct scram_keys keys;

    if (item == NULL || user == NULL)
        return NULL;
    meta_alter_users__change__init(&item->change);
    item->change.user = user;
    item->change.mechanism = c->mechanism;
    item->change.remove = c->upsertion == NULL;
    if (c->upsertion == NULL)
        return &item->change;
    scram_keys_of_salted_password(c->mechanism, c->upsertion->salted_password, &keys);
    item->change.iterations = c->upsertion->iterations;
    item->change.salt =
        (ProtobufCBinaryData){(size_t)c->upsertion->salt.len, (uint8_t *)c->upsertion->salt.ptr};
    item->change.stored_key =
        (ProtobufCBinaryData){key_bytes, memcpy(item->stored_key, keys.stored, key_bytes)};
    item->change.server_key =
        (ProtobufCBinaryData){key_bytes, memcpy(item->server_key, keys.server, key_bytes)};
    return &item->change;
}

static MetaAlterUsers *command_body(struct request *r, struct alteration *a)
{
    MetaAlterUsers *body = arena_alloc(&r->arena, sizeof *body);
    uint8_t *decoy_key = arena_alloc(&r->arena, USER_DECOY_KEY_BYTES);
    MetaAlterUsers__Change **items = arena_array(&r->arena, (size_t)a->count + 1, sizeof(void *));

    if (body == NULL || decoy_key == NULL || items == NULL)
        return NULL;
    meta_alter_users__init(body);
    env_random(r->home->env, decoy_key, USER_DECOY_KEY_BYTES);
    body->decoy_key = (ProtobufCBinaryData){USER_DECOY_KEY_BYTES, decoy_key};
    body->changes = items;
    for (struct change *c = a->changes; c < a->changes + a->count; c++) {
        if (a->denial != ERR_NONE)
            refuse(c, a->denial, authorize_message(a->denial).ptr);
        else if (a->count > ADMIN_ITEMS_MAX)
            refuse(c, ERR_POLICY_VIOLATION, ADMIN_ITEMS_MAX_TEXT);
        c->is_proposed = c->error == ERR_NONE;
        if (c->is_proposed && (items[body->n_changes++] = command_item(r, c)) == NULL)
            return NULL;
    }
    return body;
}

/* On the pool, because it derives keys. */
static void prepare_command(struct request *r)
{
    struct alteration *a = r->handler_state;
    MetaAlterUsers *body = collect_changes(r, a) ? command_body(r, a) : NULL;

    a->command = body != NULL ? admin_command(r) : NULL;
    if (a->command == NULL)
        return;
    a->command->body_case = META_COMMAND__BODY_ALTER_USERS;
    a->command->alter_users = body;
}

static void send_results(struct request *r)
{
    const struct alteration *a = r->handler_state;
    struct alter_user_scram_credentials_response *out = request_response(r);
    size_t proposed = 0;

    REQUEST_ARRAY(r, out->results, a->count,
                  alter_user_scram_credentials_response_alter_user_scram_credentials_result);
    for (int32_t i = 0; i < a->count; i++) {
        const struct change *c = &a->changes[i];
        struct alter_user_scram_credentials_response_alter_user_scram_credentials_result *result =
            &out->results.v[i];

        result->user = c->user;
        result->error_code = err_to_wire(c->error);
        result->error_message = str_from(c->message);
        if (!c->is_proposed)
            continue;

        enum err whole = admin_command_error(r);
        const MetaItemOutcome *item =
            whole == ERR_NONE ? r->proposal.outcome->items[proposed++] : NULL;

        result->error_code = err_to_wire(item != NULL ? (enum err)item->error : whole);
        result->error_message = admin_outcome_message(r, item);
        request_audit_change(
            r, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME, result->error_code,
            "%s the %s credential of user %.*s", c->upsertion != NULL ? "set" : "delete",
            sasl_mechanism_name((enum sasl_mechanism)c->mechanism), STR_ARG(c->user));
    }
    request_send_large(r);
}

static void on_prepared(struct request *r)
{
    const struct alteration *a = r->handler_state;

    if (a->command == NULL)
        request_overflow(r);
    else if (a->command->alter_users->n_changes == 0)
        send_results(r);
    else
        request_propose(r, a->command, ALTER_TIMEOUT_MS, send_results);
}

void handle_alter_user_scram_credentials(struct request *r)
{
    struct alteration *a = arena_alloc(&r->arena, sizeof *a);

    if (a == NULL) {
        request_overflow(r);
        return;
    }
    a->denial = authorize_item(r, ACL_CLUSTER_NAME);
    r->handler_state = a;
    request_on_pool(r, JOB_REQUEST, prepare_command, on_prepared);
}
