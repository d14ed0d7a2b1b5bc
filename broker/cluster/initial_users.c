#include "broker/cluster/initial_users.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/cluster/initial_voters.h"
#include "broker/config/config_bitnami.h"
#include "broker/config/config_keys.h"
#include "broker/config/sasl_settings.h"
#include "broker/security/sasl_text.h"
#include "broker/security/scram.h"
#include "meta_command.pb-c.h"
#include "protocol/records/record_batch.h"
#include "protocol/base/base64.h"
#include "broker/text/pasted.h"

/* A metadata record of Kafka starts with three varints: these two, and its own version. */
#define FRAME_VERSION    1
#define SCRAM_RECORD     11
#define RECORD_BYTES_MAX (SCRAM_USER_BYTES_MAX + SCRAM_SALT_BYTES_MAX + 256)
/* Far more than INITIAL_USERS_MAX users and their command need. */
#define ARENA_BYTES_MAX    ((size_t)64 << 20)
#define ARGUMENT_BYTES_MAX 8192
#define PATH_BYTES_MAX     4096

struct initial_users *initial_users_new(void)
{
    struct initial_users *u = xcalloc(1, sizeof *u);

    arena_init(&u->arena, ARENA_BYTES_MAX);
    return u;
}

void initial_users_free(struct initial_users *u)
{
    arena_deinit(&u->arena);
    free(u);
}

static void *allocate(struct initial_users *u, size_t size)
{
    void *memory = arena_alloc(&u->arena, size);

    CHECK(memory != NULL);
    return memory;
}

/* The copy is terminated. */
static struct bytes keep(struct initial_users *u, struct bytes b)
{
    uint8_t *copy = allocate(u, (size_t)b.len + 1);

    if (b.len > 0)
        memcpy(copy, b.ptr, (size_t)b.len);
    return (struct bytes){copy, b.len};
}

static bool add(struct initial_users *u, struct scram_credential c, struct errmsg *why)
{
    if (!scram_credential_is_valid(&c) || memchr(c.user.ptr, '\0', (size_t)c.user.len) != NULL) {
        errmsg_set(why, "expected a name and a salt of at most 1024 bytes each, and from 4096 to "
                        "16384 iterations");
        return false;
    }
    if (u->count == INITIAL_USERS_MAX) {
        errmsg_set(why, "expected at most %d initial users", INITIAL_USERS_MAX);
        return false;
    }
    c.user = sasl_text_of(keep(u, sasl_bytes_of(c.user)));
    c.salt = keep(u, c.salt);
    c.stored_key = keep(u, c.stored_key);
    c.server_key = keep(u, c.server_key);
    u->v[u->count++] = c;
    return true;
}

/* ---- the command line ---- */

struct fields {
    struct str name, password, salt, salted_password, iterations;
};

static const char *split_fields(struct str list, struct fields *f)
{
    *f = (struct fields){STR_NULL, STR_NULL, STR_NULL, STR_NULL, STR_NULL};
    while (!str_is_null(list)) {
        struct str value = config_trim(sasl_take_field(&list, ','));
        struct str key = sasl_take_field(&value, '=');
        struct str *field = str_eq_lit(key, "name")             ? &f->name
                            : str_eq_lit(key, "password")       ? &f->password
                            : str_eq_lit(key, "salt")           ? &f->salt
                            : str_eq_lit(key, "saltedpassword") ? &f->salted_password
                            : str_eq_lit(key, "iterations")     ? &f->iterations
                                                                : NULL;

        if (field == NULL || str_is_null(value))
            return "expected only name=, password=, salt=, saltedpassword= and iterations= between "
                   "the commas; a password with a comma must be given as saltedpassword";
        if (value.len >= 2 && value.ptr[0] == '"' && value.ptr[value.len - 1] == '"')
            value = (struct str){value.ptr + 1, value.len - 2};
        *field = value;
    }
    if (f->name.len <= 0)
        return "expected a name";
    if (pasted_name_mistake(f->name) != NULL)
        return "expected a name without invisible characters, typographic quotes and dashes, or a "
               "space at either end";
    if (f->password.len <= 0 && (f->salted_password.len <= 0 || str_is_null(f->salt)))
        return "expected a password, or a saltedpassword and its salt";
    return NULL;
}

static const char *derive(struct initial_users *u, struct env *env, const struct fields *f,
                          struct scram_credential *c, struct scram_keys *keys)
{
    uint8_t entropy[SCRAM_RANDOM_BYTES];
    struct bytes salted;

    c->user = f->name;
    c->iterations = SCRAM_ITERATIONS_MIN;
    if (!str_is_null(f->iterations) &&
        (!parse_int32(f->iterations, &c->iterations) || c->iterations < SCRAM_ITERATIONS_MIN ||
         c->iterations > SCRAM_ITERATIONS_MAX))
        return "expected from 4096 to 16384 iterations";
    env_random(env, entropy, sizeof entropy);
    c->salt = scram_salt(entropy, allocate(u, SCRAM_SALT_TEXT_SIZE));
    if (!str_is_null(f->salt) && !base64_decode(&u->arena, f->salt, &c->salt))
        return "expected the salt in base64";
    if (f->password.len > 0)
        scram_keys_of_password(c->mechanism, f->password, c->salt, c->iterations, keys);
    else if (base64_decode(&u->arena, f->salted_password, &salted) && salted.len > 0)
        scram_keys_of_salted_password(c->mechanism, salted, keys);
    else
        return "expected the saltedpassword in base64";
    c->stored_key = (struct bytes){keys->stored, scram_key_bytes(c->mechanism)};
    c->server_key = (struct bytes){keys->server, scram_key_bytes(c->mechanism)};
    return NULL;
}

enum err initial_users_add(struct initial_users *u, struct env *env, struct str argument,
                           struct errmsg *why)
{
    struct str rest = config_trim(argument), name = sasl_take_field(&rest, '=');
    const char *problem = "expected SCRAM-SHA-256=[name=NAME,password=PASSWORD], or the same with "
                          "SCRAM-SHA-512";
    enum sasl_mechanism mechanism = SASL_PLAIN;
    struct scram_credential c = {.mechanism = 0};
    struct scram_keys keys;
    struct fields fields;

    if (sasl_mechanism_find(name, &mechanism) && sasl_mechanism_is_scram(mechanism) &&
        str_take_prefix(&rest, "[") && rest.len > 0 && rest.len <= ARGUMENT_BYTES_MAX &&
        rest.ptr[rest.len - 1] == ']')
        problem = split_fields((struct str){rest.ptr, rest.len - 1}, &fields);
    c.mechanism = (int32_t)mechanism;
    if (problem == NULL)
        problem = derive(u, env, &fields, &c, &keys);
    if (problem == NULL)
        return add(u, c, why) ? ERR_NONE : ERR_CONFIG;
    errmsg_set(why, "%s", problem);
    return ERR_CONFIG;
}

enum err initial_users_add_password(struct initial_users *u, struct env *env, int32_t mechanism,
                                    struct str name, struct str password, struct errmsg *why)
{
    struct fields f = {name, password, STR_NULL, STR_NULL, STR_NULL};
    struct scram_credential c = {.mechanism = mechanism};
    struct scram_keys keys;

    CHECK(derive(u, env, &f, &c, &keys) == NULL); /* the password is not empty */
    return add(u, c, why) ? ERR_NONE : ERR_CONFIG;
}

enum err initial_users_add_configured(struct initial_users *u, struct env *env,
                                      const struct config_scram_user *user, struct errmsg *why)
{
    int32_t mechanism = (int32_t)user->mechanism;
    struct str name = str_from(user->name);
    struct errmsg reason;

    for (int i = 0; i < u->count; i++)
        if (u->v[i].mechanism == mechanism && str_eq(u->v[i].user, name))
            return ERR_NONE;
    if (initial_users_add_password(u, env, mechanism, name, str_from(user->password), &reason) ==
        ERR_NONE)
        return ERR_NONE;
    errmsg_set(why, "KAFKA_CLIENT_USERS or KAFKA_INTER_BROKER_USER: %.300s", reason.text);
    return ERR_CONFIG;
}

/* ---- the file ---- */

static uint8_t *put_compact(uint8_t *at, struct bytes b)
{
    at += uvarint32_write(at, (uint32_t)b.len + 1);
    return mempcpy(at, b.ptr, (size_t)b.len);
}

struct iobuf *initial_users_encode(struct initial_users *u, int64_t unix_ms)
{
    struct record_batch_builder b;
    struct iobuf *batch = NULL;

    record_batch_builder_init(&b, 0);
    for (const struct scram_credential *c = u->v; c < u->v + u->count; c++) {
        uint8_t value[RECORD_BYTES_MAX] = {FRAME_VERSION, SCRAM_RECORD, 0}, *at = value + 3;

        at = put_compact(at, sasl_bytes_of(c->user));
        *at++ = (uint8_t)c->mechanism;
        at = put_compact(at, c->salt);
        at = put_compact(at, c->stored_key);
        at = put_compact(at, c->server_key);
        store_be32(at, (uint32_t)c->iterations);
        at += 4 + 1; /* and a count of 0 tagged fields */
        record_batch_builder_add(&b, unix_ms, (struct bytes){NULL, -1},
                                 (struct bytes){value, (int32_t)(at - value)}, NULL, 0);
    }
    CHECK(record_batch_builder_finish(&b, &batch) == ERR_NONE);
    record_batch_builder_deinit(&b);
    return batch;
}

static struct bytes take_compact(struct byte_reader *in)
{
    uint32_t size = take_uvarint32(in) - 1;
    const uint8_t *bytes = take_span(in, size);

    return (struct bytes){bytes, bytes != NULL ? (int32_t)size : 0};
}

static bool take_record(struct initial_users *u, struct bytes value, struct errmsg *why)
{
    struct byte_reader in = reader_of(value);
    struct scram_credential c;

    if (take_uvarint32(&in) != FRAME_VERSION || take_uvarint32(&in) != SCRAM_RECORD)
        return true;

    uint32_t version = take_uvarint32(&in);

    c.user = sasl_text_of(take_compact(&in));
    c.mechanism = (int32_t)(take_uvarint32(&in) & 0x7f); /* an int8 of 1 or 2 reads the same */
    c.salt = take_compact(&in);
    c.stored_key = take_compact(&in);
    c.server_key = take_compact(&in);
    c.iterations = take_int32(&in);
    return version == 0 && !in.failed && add(u, c, why);
}

static bool take_batch(struct initial_users *u, const struct record_batch *b, struct errmsg *why)
{
    struct record_iterator records;
    struct record r;
    enum err e = record_iterator_init(&records, b, RECORDS_WHOLE, NULL, INITIAL_USERS_BYTES_MAX);

    if (e != ERR_NONE)
        return false;
    while ((e = record_iterator_next(&records, &r)) == ERR_NONE && take_record(u, r.value, why))
        continue;
    record_iterator_deinit(&records);
    return e == ERR_NOT_FOUND;
}

enum err initial_users_decode(struct initial_users *u, struct bytes file, struct errmsg *why)
{
    struct record_batch_iterator batches = {file.ptr, (size_t)file.len};
    struct record_batch b;
    size_t used = 0;

    errmsg_set(why, "the file is damaged");
    for (; record_batch_next(&batches, &b) == ERR_NONE; used += (size_t)b.size_bytes)
        if (!record_batch_crc_ok(&b) || (!record_batch_is_control(&b) && !take_batch(u, &b, why)))
            return ERR_CORRUPT;
    return used > 0 && used == (size_t)file.len ? ERR_NONE : ERR_CORRUPT;
}

static bool load_file(struct initial_users *u, struct env *env, const char *dir, const char *name,
                      struct errmsg *why)
{
    char path[PATH_BYTES_MAX];
    struct errmsg reason = {""};
    uint8_t *bytes = NULL;
    size_t size = 0;

    (void)snprintf(path, sizeof path, "%s/%s", dir, name);

    enum err e = file_slurp(env, path, INITIAL_USERS_BYTES_MAX, &bytes, &size, &reason);

    if (e == ERR_NONE) {
        e = initial_users_decode(u, (struct bytes){bytes, (int32_t)size}, &reason);
        free(bytes);
    }
    errmsg_set(why,
               "%.200s: cannot read the users of `format --add-scram`: %.200s; if the cluster is "
               "new, format empty directories again",
               path, reason.text);
    return e == ERR_NONE || e == ERR_NOT_FOUND;
}

enum err initial_users_load(struct initial_users *u, struct env *env, struct logger *logger,
                            const char *dir, bool with_files_of_kafka, struct errmsg *why)
{
    /* Kafka is moving its bootstrap records from the first file to the second (KIP-1170). */
    static const char *const files_of_kafka[] = {"bootstrap.checkpoint", INITIAL_VOTERS_FILE};
    struct errmsg warning;

    for (size_t i = 0; with_files_of_kafka && i < ARRAY_COUNT(files_of_kafka); i++)
        if (!load_file(u, env, dir, files_of_kafka[i], &warning))
            log_warn(logger, "node", "%s", warning.text);
    return load_file(u, env, dir, INITIAL_USERS_FILE, why) ? ERR_NONE : ERR_CONFIG;
}

/* ---- the first command ---- */

static ProtobufCBinaryData field_of(struct bytes b)
{
    return (ProtobufCBinaryData){(size_t)b.len, (uint8_t *)b.ptr};
}

struct bytes initial_users_command(struct initial_users *u, struct env *env)
{
    MetaAlterUsers command = META_ALTER_USERS__INIT;
    MetaAlterUsers__Change *changes[INITIAL_USERS_MAX];
    uint8_t decoy_key[USER_DECOY_KEY_BYTES];

    if (u->count == 0)
        return (struct bytes){NULL, 0};
    for (int i = 0; i < u->count; i++) {
        const struct scram_credential *c = &u->v[i];

        changes[i] = allocate(u, sizeof *changes[i]);
        meta_alter_users__change__init(changes[i]);
        changes[i]->user = (char *)c->user.ptr;
        changes[i]->mechanism = c->mechanism;
        changes[i]->iterations = c->iterations;
        changes[i]->salt = field_of(c->salt);
        changes[i]->stored_key = field_of(c->stored_key);
        changes[i]->server_key = field_of(c->server_key);
    }
    env_random(env, decoy_key, sizeof decoy_key);
    command.changes = changes;
    command.n_changes = (size_t)u->count;
    command.decoy_key = field_of((struct bytes){decoy_key, sizeof decoy_key});

    uint8_t *packed = allocate(u, meta_alter_users__get_packed_size(&command));

    return (struct bytes){packed, (int32_t)meta_alter_users__pack(&command, packed)};
}
