/* CreateTopics, DeleteTopics, CreatePartitions, AlterConfigs, IncrementalAlterConfigs: what is
 * refused before it becomes a command. What the commands do, fsm_test.c shows. And DescribeLogDirs,
 * DescribeProducers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/config/config_controller.h"
#include "broker/config/config_tier.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/cluster/dead_letter_configs.h"
#include "broker/handlers/cluster/remote_configs.h"
#include "broker/replicas/dir_mover.h"
#include "broker/replicas/dir_refill.h"
#include "broker/replicas/dir_rules.h"
#include "broker/replicas/fetchers.h"
#include "broker/replicas/kept_rules.h"
#include "broker/replicas/repair_rules.h"
#include "broker/replicas/transitions.h"
#include "broker/config/config_spellings.h"
#include "broker/tls/tls_listeners.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "storage/cleaner/cleaner.h"
#include "storage/dir/log_placement.h"
#include "storage/log/log_account.h"
#include "tests/support/c/handler_fixture.h"

void transitions_after(struct transitions *t, struct loop *loop, struct message *m)
{
    (void)t;
    (void)loop;
    m->run(m);
}

enum err tls_listeners_check_change(struct tls_listeners *all, const struct config_op *ops,
                                    int32_t count, bool replace_all, struct errmsg *why)
{
    (void)all, (void)ops, (void)count, (void)replace_all, (void)why;
    return ERR_NONE;
}

void tls_listeners_after_reload(struct tls_listeners *all, struct loop *loop, struct message *done)
{
    (void)all, (void)loop;
    done->run(done);
}

/* The fixture has no share table. tests/cluster/share/dead_letter_rights_test.py tests this. */
enum err dead_letter_configs_admit(struct request *r, struct str group, struct config_op *ops,
                                   int32_t *count, bool replace_all, struct errmsg *why)
{
    (void)r, (void)group, (void)ops, (void)count, (void)replace_all, (void)why;
    return ERR_NONE;
}

enum err config_spellings_merge(const struct config *c, const struct image *i,
                                struct config_op **ops, int32_t *count, struct arena *a,
                                struct errmsg *why)
{
    (void)c, (void)i, (void)ops, (void)count, (void)a, (void)why;
    return ERR_NONE;
}

bool fetchers_finding(struct fetchers *f, const struct log_identity *id, bool disk_is_full,
                      char out[FETCH_FINDING_SIZE])
{
    (void)f, (void)id, (void)disk_is_full, (void)out;
    return false;
}

enum err config_check_topic(const struct image *i, const struct config_entry *entries,
                            int32_t count, struct errmsg *why)
{
    (void)i, (void)why;
    return count > 0 && str_eq_lit(entries[0].value, "?") ? ERR_INVALID_CONFIG : ERR_NONE;
}

enum err config_check_tiered_topic(const struct config *c, const struct image *i,
                                   const struct config_entry *entries, int32_t count,
                                   struct errmsg *why)
{
    (void)c, (void)i, (void)entries, (void)count, (void)why;
    return ERR_NONE;
}

struct str config_value(const struct config *c, const struct image *i, const char *name)
{
    (void)c;
    (void)i;
    assert_string_equal(name, "offsets.export.topic");
    return STR_EMPTY;
}

int32_t config_controller_partitions(const struct config *c, const struct image *i)
{
    (void)i;
    return c->num_partitions;
}

int16_t config_controller_replicas(const struct config *c, const struct image *i)
{
    (void)i;
    return c->default_replication_factor;
}

bool config_controller_allows_deletion(const struct config *c, const struct image *i)
{
    (void)i;
    return c->delete_topic_enable;
}

bool dir_rules_owes_cordon(const struct node *n, const struct image *i)
{
    (void)n;
    (void)i;
    return false;
}

void config_cleaner(const struct config *c, const struct image *i, struct cleaner_config *out)
{
    (void)c;
    (void)i;
    *out = (struct cleaner_config){.is_paused = false};
}

int64_t kept_rules_keep_ms(const struct config *c, const struct image *i)
{
    (void)c;
    (void)i;
    return 0;
}

struct str config_canonical(enum config_resource type, struct str key, struct str value)
{
    (void)type, (void)key;
    return str_eq_lit(value, " +3") ? STR_LIT("3") : value;
}

bool topic_name_is_bad(struct str name, struct errmsg *why)
{
    (void)why;
    return str_eq_lit(name, ".");
}

/* Partition 0 of each topic lies in the first directory, partition 1 in the second, and the third
 * is empty. */
struct log_manager {
    struct log *logs;
    int walks;
};

int log_directory_index(const struct log_dir *d)
{
    return ((const struct log *)d)->id.partition;
}

int64_t log_size_bytes(const struct log *l)
{
    return l->end;
}

void log_manager_each(struct log_manager *m, void (*fn)(void *ctx, struct log *l), void *ctx)
{
    m->walks++;
    for (int i = 0; i < FIXTURE_LOGS; i++)
        fn(ctx, &m->logs[i]);
}

int log_manager_dir_count(const struct log_manager *m)
{
    (void)m;
    return 3;
}

void log_manager_dir_view(const struct log_manager *m, int i, struct log_dir_view *out)
{
    static const char *const paths[] = {"/0", "/1", "/2"};

    (void)m;
    *out = (struct log_dir_view){.path = paths[i]};
}

struct placement_space log_placement_space(UNUSED struct log_manager *m, int index)
{
    return (struct placement_space){.file_system = index};
}

bool log_account_is_held_back(UNUSED const struct log *l)
{
    return false;
}

int64_t dir_refill_unplaced(UNUSED struct dir_refill *r, UNUSED struct unplaced_replica *out)
{
    return 0;
}

struct dir_place dir_mover_place(UNUSED struct dir_mover *m, const struct log *l)
{
    return (struct dir_place){.current = log_directory_index(log_directory(l)), .future = -1};
}

bool repair_rules_cover(UNUSED struct node *n, UNUSED const struct log *l)
{
    return false;
}

bool scrubber_finding(struct scrubber *s, const struct log_identity *id,
                      char out[SCRUB_FINDING_SIZE])
{
    (void)s, (void)id, (void)out;
    return false;
}

/* These tests use a client listener. */
bool remote_configs_match(UNUSED const struct request *r, UNUSED int8_t type,
                          UNUSED struct str name)
{
    return false;
}

enum err remote_configs_check(UNUSED struct request *r, UNUSED struct str *name,
                              UNUSED struct config_op *ops, UNUSED int32_t count,
                              UNUSED struct errmsg *why)
{
    return ERR_UNKNOWN_SERVER_ERROR;
}

enum err config_check_alter(const struct config *c, const struct image *i,
                            enum config_resource type, struct str name, struct config_op *ops,
                            int32_t count, bool replace_all, struct arena *a, struct errmsg *why)
{
    (void)c, (void)i, (void)type, (void)name, (void)ops, (void)count, (void)replace_all, (void)a;
    (void)why;
    return ERR_NONE;
}

enum err config_describe_plain_topic(const struct config *c, const struct image *i, struct arena *a,
                                     struct config_described **out, int32_t *count)
{
    (void)c, (void)i;
    *count = 1;
    *out = arena_array(a, 1, sizeof **out);
    return ERR_NONE;
}

enum err config_describe_new_topic(const struct config_entry *own, int32_t count,
                                   struct config_described *plain, struct arena *a,
                                   struct config_described **out)
{
    (void)a;
    assert_int_equal(count, 1);
    plain->value = own->value;
    *out = plain;
    return ERR_NONE;
}

/* The image keeps an outcome for each item, so that a command has only so many. The others are
 * refused one by one. */
static void items_beyond_the_limit_are_refused(void **state)
{
    const int32_t count = ADMIN_ITEMS_MAX + 2;
    struct fixture *f = *state;
    struct create_topics_request *topics = fixture_request(f, API_CREATE_TOPICS, 7);

    topics->timeout_ms = 1000;
    assert_true(
        CODEC_ARRAY(&f->r.arena, topics->topics, count, create_topics_request_creatable_topic));
    for (int32_t i = 0; i < count; i++)
        topics->topics.v[i].name = request_text(&f->r, "t%d", i);
    handle_create_topics(&f->r);

    const struct create_topics_response *created = f->r.response;

    assert_int_equal(f->proposals, 1);
    assert_int_equal(created->topics.v[count - 3].error_code, ERR_NONE);
    assert_int_equal(created->topics.v[count - 2].error_code, ERR_POLICY_VIOLATION);
    assert_int_equal(created->topics.v[count - 1].error_code, ERR_POLICY_VIOLATION);

    struct delete_topics_request *gone = fixture_request(f, API_DELETE_TOPICS, 5);

    gone->timeout_ms = 1000;
    f->config.delete_topic_enable = true;
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, gone->topic_names, count));
    for (int32_t i = 0; i < count; i++)
        gone->topic_names.v[i] = request_text(&f->r, "t%d", i);
    handle_delete_topics(&f->r);

    const struct delete_topics_response *deleted = f->r.response;

    assert_int_equal(f->proposals, 2);
    assert_int_equal(deleted->responses.v[count - 3].error_code, ERR_NONE);
    assert_int_equal(deleted->responses.v[count - 2].error_code, ERR_POLICY_VIOLATION);

    struct create_partitions_request *partitions = fixture_request(f, API_CREATE_PARTITIONS, 3);

    partitions->timeout_ms = 1000;
    assert_true(CODEC_ARRAY(&f->r.arena, partitions->topics, count,
                            create_partitions_request_create_partitions_topic));
    for (int32_t i = 0; i < count; i++)
        partitions->topics.v[i].name = request_text(&f->r, "t%d", i);
    handle_create_partitions(&f->r);

    const struct create_partitions_response *grown = f->r.response;

    assert_int_equal(f->proposals, 3);
    assert_int_equal(grown->results.v[count - 3].error_code, ERR_NONE);
    assert_int_equal(grown->results.v[count - 2].error_code, ERR_POLICY_VIOLATION);

    struct alter_configs_request *configs = fixture_request(f, API_ALTER_CONFIGS, 2);

    assert_true(CODEC_ARRAY(&f->r.arena, configs->resources, count,
                            alter_configs_request_alter_configs_resource));
    for (int32_t i = 0; i < count; i++)
        configs->resources.v[i].resource_name = request_text(&f->r, "t%d", i);
    handle_alter_configs(&f->r);
    assert_int_equal(f->proposals, 4);
    f->r.proposal.err = ERR_REQUEST_TIMED_OUT;
    f->proposed(&f->r);

    const struct alter_configs_response *altered = f->r.response;

    assert_int_equal(altered->responses.v[count - 3].error_code, ERR_REQUEST_TIMED_OUT);
    assert_int_equal(altered->responses.v[count - 2].error_code, ERR_POLICY_VIOLATION);
}

static void a_refusal_names_its_limit(void **state)
{
    static const struct {
        enum err err;
        const char *outcome, *limit;
    } cases[] = {
        {ERR_TOO_LARGE, NULL, "4 MiB"},
        {ERR_NONE, "Excessively large number of partitions per request.", "10000 partitions"},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct create_topics_request *in = fixture_request(f, API_CREATE_TOPICS, 7);

        in->timeout_ms = 1000;
        assert_true(CODEC_ARRAY(&f->r.arena, in->topics, 1, create_topics_request_creatable_topic));
        in->topics.v[0].name = STR_LIT("new");
        handle_create_topics(&f->r);
        f->r.proposal.err = cases[i].err;
        if (cases[i].outcome != NULL)
            f->r.proposal.outcome = outcome_new(ERR_POLICY_VIOLATION, "%s", cases[i].outcome);
        f->proposed(&f->r);

        const struct create_topics_response *out = f->r.response;
        struct str message = out->topics.v[0].error_message;

        assert_int_equal(out->topics.v[0].error_code, ERR_POLICY_VIOLATION);
        assert_true(message.len > 0);
        assert_non_null(
            memmem(message.ptr, (size_t)message.len, cases[i].limit, strlen(cases[i].limit)));
        if (f->r.proposal.outcome != NULL)
            meta_outcome__free_unpacked(f->r.proposal.outcome, NULL);
    }
}

/* Kafka Connect creates its topics anew at each start, and goes on when they exist. */
static void a_name_is_judged_before_configs(void **state)
{
    static const struct {
        const char *name;
        enum err expected;
    } cases[] = {
        {"a", ERR_TOPIC_ALREADY_EXISTS},
        {".", ERR_INVALID_TOPIC_EXCEPTION},
        {"new", ERR_INVALID_CONFIG},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct create_topics_request *in = fixture_request(f, API_CREATE_TOPICS, 7);

        assert_true(CODEC_ARRAY(&f->r.arena, in->topics, 1, create_topics_request_creatable_topic));
        in->topics.v[0].name = str_from(cases[i].name);
        assert_true(CODEC_ARRAY(&f->r.arena, in->topics.v[0].configs, 1,
                                create_topics_request_creatable_topic_config));
        in->topics.v[0].configs.v[0].value = STR_LIT("?");
        handle_create_topics(&f->r);
        expect_end(f, SENT);

        const struct create_topics_response *out = f->r.response;

        assert_int_equal(out->topics.v[0].error_code, cases[i].expected);
    }
}

/* The state machine reads values as they stand in commands. */
static void commands_hold_canonical_values(void **state)
{
    struct fixture *f = *state;
    struct create_topics_request *in = fixture_request(f, API_CREATE_TOPICS, 7);

    in->timeout_ms = 1000;
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics, 1, create_topics_request_creatable_topic));
    in->topics.v[0].name = STR_LIT("new");
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics.v[0].configs, 1,
                            create_topics_request_creatable_topic_config));
    in->topics.v[0].configs.v[0].value = STR_LIT(" +3");
    handle_create_topics(&f->r);
    assert_string_equal(f->command->create_topics->topics[0]->configs[0]->value, "3");

    struct alter_configs_request *alter = fixture_request(f, API_ALTER_CONFIGS, 2);

    assert_true(CODEC_ARRAY(&f->r.arena, alter->resources, 1,
                            alter_configs_request_alter_configs_resource));
    assert_true(CODEC_ARRAY(&f->r.arena, alter->resources.v[0].configs, 1,
                            alter_configs_request_alterable_config));
    alter->resources.v[0].configs.v[0].value = STR_LIT(" +3");
    handle_alter_configs(&f->r);
    assert_string_equal(f->command->set_configs->resources[0]->entries[0]->value, "3");
}

/* ...with the configs that the topic would have. */
static void a_topic_is_described_without_being_made(void **state)
{
    struct fixture *f = *state;
    struct create_topics_request *in = fixture_request(f, API_CREATE_TOPICS, 7);
    MetaItemOutcome item = META_ITEM_OUTCOME__INIT, *items[] = {&item};
    MetaOutcome outcome = META_OUTCOME__INIT;

    in->timeout_ms = 1000;
    in->validate_only = true;
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics, 1, create_topics_request_creatable_topic));
    in->topics.v[0].name = STR_LIT("new");
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics.v[0].configs, 1,
                            create_topics_request_creatable_topic_config));
    in->topics.v[0].configs.v[0].value = STR_LIT("5");
    handle_create_topics(&f->r);
    outcome.items = items;
    outcome.n_items = 1;
    f->r.proposal.outcome = &outcome;
    f->proposed(&f->r);

    const struct create_topics_response *out = f->r.response;

    assert_int_equal(out->topics.v[0].configs.n, 1);
    assert_true(str_eq_lit(out->topics.v[0].configs.v[0].value, "5"));
}

/* MirrorMaker 2 tells of all configs of all topics in one request, values that go away included.
 * That is more than a command may have. */
static void many_configs_are_several_commands(void **state)
{
    enum { TOPICS = 20, VALUE_BYTES = 30000 };
    struct fixture *f = *state;
    struct str value = {xcalloc(1, VALUE_BYTES), VALUE_BYTES};

    memset((char *)(uintptr_t)value.ptr, 'x', VALUE_BYTES);
    f->turns_are_long = true;
    for (int fails = 0; fails <= 1; fails++) {
        struct incremental_alter_configs_request *in =
            fixture_request(f, API_INCREMENTAL_ALTER_CONFIGS, 1);
        int32_t done = 0, commands = 0;

        assert_true(CODEC_ARRAY(&f->r.arena, in->resources, TOPICS,
                                incremental_alter_configs_request_alter_configs_resource));
        for (int32_t i = 0; i < TOPICS; i++) {
            struct incremental_alter_configs_request_alter_configs_resource *t =
                &in->resources.v[i];

            t->resource_type = CONFIG_TOPIC;
            t->resource_name = request_text(&f->r, "t%d", i);
            assert_true(CODEC_ARRAY(&f->r.arena, t->configs, 2,
                                    incremental_alter_configs_request_alterable_config));
            t->configs.v[0].value = t->configs.v[1].value = value;
            t->configs.v[1].config_operation = CONFIG_OP_DELETE;
        }
        handle_incremental_alter_configs(&f->r);
        for (fixture_run(f); f->end == PENDING; fixture_run(f)) {
            const MetaSetConfigs *c = f->command->set_configs;
            MetaItemOutcome item = META_ITEM_OUTCOME__INIT, *items[TOPICS];
            MetaOutcome outcome = META_OUTCOME__INIT;

            assert_true(meta_command__get_packed_size(f->command) <
                        ENTRY_BULK_BYTES_MAX + 2 * VALUE_BYTES);
            assert_string_equal(c->resources[0]->entries[1]->value, "");
            for (size_t i = 0; i < c->n_resources; i++)
                items[i] = &item;
            done += (int32_t)c->n_resources;
            outcome.items = items;
            outcome.n_items = c->n_resources;
            f->r.proposal.outcome = &outcome;
            f->r.proposal.err = fails && commands > 0 ? ERR_REQUEST_TIMED_OUT : ERR_NONE;
            commands++;
            f->proposed(&f->r);
        }

        const struct incremental_alter_configs_response *out = f->r.response;

        assert_int_equal(commands, fails ? 2 : 3);
        assert_true(fails ? done < TOPICS : done == TOPICS);
        assert_int_equal(out->responses.v[0].error_code, ERR_NONE);
        assert_int_equal(out->responses.v[TOPICS - 1].error_code,
                         fails ? ERR_REQUEST_TIMED_OUT : ERR_NONE);
    }
    free((char *)(uintptr_t)value.ptr);
}

/* Looking through 100,000 logs takes long: once for all disks, and while the worker serves others.
 */
static void log_dirs_are_described_in_one_pass(void **state)
{
    struct fixture *f = *state;
    struct log_manager m = {.logs = f->logs};
    struct describe_log_dirs_request *in = fixture_request(f, API_DESCRIBE_LOG_DIRS, 4);
    struct peer_log_dir_state s;

    f->node.logs = &m;
    f->logs[3].offline = "unreadable"; /* b-1 */
    in->topics.n = -1;
    handle_describe_log_dirs(&f->r);
    expect_end(f, SENT);
    assert_int_equal(m.walks, 1);
    assert_int_equal(f->pool_jobs, 1);

    const struct describe_log_dirs_response *out = f->r.response;

    assert_int_equal(out->results.n, 3);
    assert_int_equal(out->results.v[2].topics.n, 0);
    for (int32_t i = 0; i < 2; i++) {
        const struct describe_log_dirs_response_describe_log_dirs_result *d = &out->results.v[i];

        assert_int_equal(d->topics.n, 2);
        assert_true(str_eq_lit(d->topics.v[1].name, "b"));
        assert_int_equal(d->topics.v[1].partitions.n, 1);
        assert_int_equal(d->topics.v[1].partitions.v[0].partition_index, i);
        assert_int_equal(d->topics.v[1].partitions.v[0].offset_lag, -i);
        assert_int_equal(own_tag_get(&f->r.arena, d->unknown_tags, OWN_TAG_LOG_DIR_STATE,
                                     &peer_log_dir_state_desc, &s),
                         i == 1);
    }
    assert_int_equal(s.findings.n, 1);
    assert_true(str_eq_lit(s.findings.v[0].text, "unreadable"));
}

/* A follower answers from its own log, too. */
static void any_replica_describes_its_producers(void **state)
{
    struct fixture *f = *state;
    struct describe_producers_request *in = fixture_request(f, API_DESCRIBE_PRODUCERS, 0);

    f->logs[0].producer.producer_id = 7;
    fixture_move_leader(f, 0);
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics, 1, describe_producers_request_topic_request));
    in->topics.v[0].name = STR_LIT("a");
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->topics.v[0].partition_indexes, 1));
    handle_describe_producers(&f->r);
    expect_end(f, SENT);

    const struct describe_producers_response *out = f->r.response;

    assert_int_equal(out->topics.v[0].partitions.v[0].error_code, ERR_NONE);
    assert_int_equal(out->topics.v[0].partitions.v[0].active_producers.n, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        fixture_test(items_beyond_the_limit_are_refused),
        fixture_test(a_refusal_names_its_limit),
        fixture_test(a_name_is_judged_before_configs),
        fixture_test(commands_hold_canonical_values),
        fixture_test(a_topic_is_described_without_being_made),
        fixture_test(many_configs_are_several_commands),
        fixture_test(log_dirs_are_described_in_one_pass),
        fixture_test(any_replica_describes_its_producers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
