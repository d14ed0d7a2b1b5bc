/* The events of committed commands, and the bounds of the journal, its file and the log. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "broker/events/commit_watch.h"
#include "broker/events/derived_events.h"
#include "broker/events/entry_clock.h"
#include "broker/events/event_log.h"
#include "broker/events/journal_file.h"
#include "broker/events/recorder.h"
#include "protocol/base/line_budget.h"
#include "tests/support/c/test_env.h"
#include "tests/support/c/tier_commands.h"

struct fixture {
    struct apply_watcher watcher;
    struct test_env env;
    struct meta *meta;
    struct journal *journal;
    struct journal_view view; /* of the last look() */
    struct logger logger;
    int lines;
    char last_line[2048];
};

static bool on_entry(struct apply_watcher *w, const struct image *after)
{
    (void)w;
    (void)after;
    return true;
}

static void on_event(void *ctx, const struct event *e, struct str names)
{
    (void)names;
    journal_add(ctx, e);
}

static void on_command(struct apply_watcher *w, const struct applied_command *c)
{
    derived_events_deliver(c, on_event, CONTAINER_OF(w, struct fixture, watcher)->journal);
}

static void on_line(void *ctx, const char *line, size_t size)
{
    struct fixture *f = ctx;

    f->lines++;
    (void)snprintf(f->last_line, sizeof f->last_line, "%.*s", (int)size, line);
}

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    test_env_init(&f->env);
    f->watcher = (struct apply_watcher){
        .on_entry = on_entry, .on_command = on_command, .prepare = derived_events_new};
    f->meta = meta_new(3);
    f->journal = journal_new(&f->env.env, 1);
    logger_init(&f->logger, &f->env.env, LOG_INFO, false, on_line, f);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    journal_view_release(&f->view);
    journal_free(f->journal);
    meta_free(f->meta);
    test_env_deinit(&f->env);
    free(f);
    return 0;
}

static size_t look(struct fixture *f, const char *topic)
{
    journal_view_release(&f->view);
    journal_read(f->journal, &(struct journal_query){.topic = str_from(topic)}, &f->view);
    return f->view.count;
}

static void forget(struct fixture *f)
{
    journal_free(f->journal);
    f->journal = journal_new(&f->env.env, 1);
}

/* Applies one entry, and returns the number of its events. The journal has only those. */
static size_t commit_all(struct fixture *f, MetaCommand **commands)
{
    struct meta *m = f->meta;
    struct fsm_step *s = fsm_begin(m->image, ++m->index);
    struct watched_entry entry = {0};

    forget(f);
    for (; *commands != NULL; commands++) {
        controller_complete(&m->controller, m->image, m->now_ms, *commands);
        meta_outcome__free_unpacked(watched_entry_apply(&entry, s, *commands), NULL);
    }
    watched_entry_show(&entry, &f->watcher, fsm_finish(s));
    watched_entry_clear(&entry);
    image_unref(m->image);
    m->image = image_ref(fsm_step_image(s));
    fsm_step_free(s);
    return look(f, NULL);
}
#define commit(f, ...) commit_all((f), (MetaCommand *[]){__VA_ARGS__, NULL})

static MetaCommand *by(const char *principal, MetaCommand *c)
{
    c->principal = binary(principal, strlen(principal));
    return c;
}

static void expect(const struct fixture *f, size_t i, enum event_kind kind, const char *part)
{
    const struct event *e = f->view.events[i];
    char text[2048];

    (void)snprintf(text, sizeof text, "%.*s: %.*s.", STR_ARG(e->principal), STR_ARG(e->text));
    if (e->kind != kind || strstr(text, part) == NULL)
        fail_msg("%s %s", event_kind_name(e->kind), text);
}

static MetaCommand *set_retention(const char *value)
{
    return set_config(CONFIG_TOPIC, "t", "retention.ms", META_SET_CONFIGS__OP__SET, value);
}

static void commands_of_one_entry_keep_their_principals(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(commit(f, by("a", create_topic("t", 2, 3)),
                            by("refused", create_topic("t", 1, 1)), by("b", set_retention("1")),
                            by("idle", set_retention("1")), by("c", set_retention("2")),
                            by("d", delete_topic("t"))),
                     4);
    expect(f, 0, EVENT_TOPIC_CREATED, "a: topic t was created with 2 partitions");
    expect(f, 1, EVENT_CONFIG_CHANGED, "b: the config of topic t changed: retention.ms=1.");
    expect(f, 2, EVENT_CONFIG_CHANGED, "c: the config of topic t changed: retention.ms=2 (was 1)");
    expect(f, 3, EVENT_TOPIC_DELETED, "d: topic t was deleted");
    assert_int_not_equal(f->view.events[1]->id, f->view.events[2]->id);
}

static MetaCommand *first_of_lane(const struct fixture *f, MetaCommand *c)
{
    c->node = 1;
    c->broker_epoch = image_broker(f->meta->image, 1)->epoch;
    c->seq = 1;
    return c;
}

static void a_retried_command_gives_no_event(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(commit(f, first_of_lane(f, create_topic("t", 1, 1))), 1);
    assert_int_equal(commit(f, delete_topic("t"), first_of_lane(f, create_topic("t", 1, 1))), 1);
}

static void secrets_stay_hidden(void **state)
{
    static const char *const cases[][2] = {
        {"ssl.keystore.password", "one"},
        {"ssl.keystore.password", "two"},
        {"no.such.key", "one"},
        {"sasl.oauthbearer.jwks.endpoint.url", "https://user:one@host"},
        {"sasl.oauthbearer.jwks.endpoint.url", "https://host?token=two"},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        assert_int_equal(commit(f, set_config(CONFIG_BROKER, "1", cases[i][0],
                                              META_SET_CONFIGS__OP__SET, cases[i][1])),
                         1);
        expect(f, 0, EVENT_CONFIG_CHANGED, "=[hidden].");
    }
}

static void a_partition_loses_and_regains(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = create_topic("t", -1, -1);

    add_manual(c, 0, 3, 1, 2, 3);
    assert_int_equal(commit(f, c), 1);
    assert_int_equal(commit(f, partition_change(f->meta, 1, -1, 2, 1, 2)), 1);
    expect(f, 0, EVENT_FOLLOWER_LAGGED, "(node 3)");
    assert_int_equal(commit(f, fence(f->meta, 1)), 3);
    expect(f, 0, EVENT_NODE_FENCED, "node 1");
    expect(f, 1, EVENT_MIN_ISR_LOST, "t-0 (ISR [2], min ISR 2)");
    expect(f, 2, EVENT_LEADER_CHANGED, "t-0 (from node 1 to node 2)");
    assert_int_equal(commit(f, replica_offline(f->meta, 2, true)), 2);
    expect(f, 0, EVENT_PARTITION_OFFLINE, "t-0");
    expect(f, 1, EVENT_REPLICA_OFFLINE, "offline replicas [2]");
    assert_int_equal(commit(f, unfence(f->meta, 1)), 2);
    expect(f, 1, EVENT_PARTITION_ONLINE, "t-0 (node 1)");
    assert_int_equal(commit(f, partition_change(f->meta, 1, -1, 2, 1, 3)), 1);
    expect(f, 0, EVENT_MIN_ISR_REGAINED, "t-0");
}

static void add_topics_on_node_3(struct fixture *f, int from, int to)
{
    int32_t node = 3;
    struct uuid directory = {{0}};
    struct partition_image p = {.replicas = &node,
                                .isr = &node,
                                .replica_count = 1,
                                .isr_count = 1,
                                .directories = &directory,
                                .leader = node,
                                .effective_min_isr = 1};

    for (int i = from; i < to; i++) {
        struct uuid id = {{1}};
        char name[16];

        store_be32(id.b + 4, (uint32_t)i);
        (void)snprintf(name, sizeof name, "t%d", i);
        image_put_topic(f->meta->image, &id, str_from(name), 1);
        image_add_partition(f->meta->image, &id, &p);
    }
}

static void a_summary_remembers_its_topics_or_says_maybe(void **state)
{
    struct fixture *f = *state;

    add_topics_on_node_3(f, 0, 10000);
    assert_int_equal(commit(f, fence(f->meta, 3)), 1 + 2 * (DERIVE_SAMPLE_TOPICS + 1));
    assert_int_equal(look(f, "other"), 0);
    assert_int_equal(look(f, "t9999"), 2);
    expect(f, 0, EVENT_PARTITION_OFFLINE, "9990 partitions of 9990 more topics");
    (void)commit(f, unfence(f->meta, 3));
    add_topics_on_node_3(f, 10000, 17000);
    (void)commit(f, fence(f->meta, 3));
    assert_int_equal(look(f, "t16999"), 2);
    assert_int_equal(event_matches_topic(f->view.events[0], STR_LIT("t16999")), EVENT_MATCH_MAYBE);
}

static struct event event_on(enum event_kind kind, const char *topic, const char *principal)
{
    return (struct event){.kind = kind,
                          .scope = EVENT_SCOPE_TOPIC,
                          .time_ms = 50,
                          .name = str_from(topic),
                          .principal = str_from(principal),
                          .text = STR_LIT("one\ntwo")};
}

static void add(struct fixture *f, struct event e)
{
    journal_add(f->journal, &e);
}

static void a_flood_pushes_out_only_its_own_events(void **state)
{
    struct fixture *f = *state;

    add(f, event_on(EVENT_UNCLEAN_ELECTION, "rare", ""));
    add(f, event_on(EVENT_CONFIG_CHANGED, "rare", "busy"));
    add(f, event_on(EVENT_TOPIC_DELETED, "rare", "other"));
    for (int i = 0; i < 4000; i++) {
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", i);
        add(f, event_on(EVENT_CONFIG_CHANGED, "same", "busy"));
        add(f, event_on(EVENT_TOPIC_DELETED, name, "busy"));
        for (int k = EVENT_PARTITION_OFFLINE; k <= EVENT_MIN_ISR_REGAINED; k++)
            add(f, event_on((enum event_kind)k, name, ""));
    }
    assert_true(look(f, NULL) * sizeof(struct event) < JOURNAL_BYTES_MAX);
    assert_int_equal(f->view.complete_since_ms, 50);
    assert_int_equal(look(f, "rare"), 3);
    expect(f, 0, EVENT_UNCLEAN_ELECTION, "one\\x0atwo");
}

static void a_flood_is_logged_as_one_line_with_all_names(void **state)
{
    struct fixture *f = *state;
    struct event_log log = {.logger = &f->logger};
    struct event busy = event_on(EVENT_CONFIG_CHANGED, "a", "User:busy");
    struct event rare = event_on(EVENT_CONFIG_CHANGED, "b", "User:rare");

    for (int i = 0; i < EVENT_LOG_CHANGE_BURST + 5000; i++)
        event_log_write(&log, &(struct event_line){.event = i == 4000 ? &rare : &busy}, 0);
    event_log_tick(&log, 0);
    assert_int_equal(f->lines, EVENT_LOG_CHANGE_BURST);
    event_log_tick(&log, ns_of_ms(EVENT_LOG_CHANGE_EVERY_MS));
    assert_non_null(strstr(f->last_line, "5000 more events"));
    assert_non_null(strstr(f->last_line, ": a (by User:busy), b (by User:rare)\n"));
}

static void lines_for_each_replica_have_a_budget(void **state)
{
    struct fixture *f = *state;
    struct line_budget b = {0};

    for (int i = 0; i < 1000; i++)
        assert_int_equal(line_budget_take(&b, &f->logger, LOG_WARN, "fail"),
                         i < LINE_BUDGET_LINES ? LOG_WARN : LOG_DEBUG);
    assert_int_equal(f->lines, 1);
    test_env_advance_ms(&f->env, LINE_BUDGET_WINDOW_MS);
    assert_int_equal(line_budget_take(&b, &f->logger, LOG_WARN, "fail"), LOG_WARN);
}

static void the_file_stays_small_and_keeps_the_reach(void **state)
{
    struct fixture *f = *state;
    struct journal_mark mark = {0};
    struct journal_file file;
    struct errmsg why;
    char long_name[500] = "";

    memset(long_name, 'x', sizeof long_name - 1);
    assert_true(journal_file_init(&file, &f->env.env, f->env.dir, f->journal, &mark));
    add(f, event_on(EVENT_TOPIC_DELETED, "rare", "User:a"));
    for (mark.index = 1; mark.index <= 100; mark.index++) {
        for (int i = 0; i < 100; i++)
            add(f, event_on(EVENT_CONFIG_CHANGED, long_name, ""));
        (void)look(f, NULL);
        assert_int_equal(journal_file_save(&file, &f->view, &mark, &why), ERR_NONE);
        assert_true(file.size <= JOURNAL_FILE_BYTES_MAX);
    }
    journal_file_deinit(&file);

    size_t count = f->view.count;

    forget(f);
    assert_true(journal_file_init(&file, &f->env.env, f->env.dir, f->journal, &mark));
    assert_int_equal(look(f, NULL), count);
    assert_int_equal(mark.index, 100);
    assert_int_equal(f->view.complete_since_ms, 50);
    expect(f, 0, EVENT_TOPIC_DELETED, "User:a: one\\x0atwo.");
    journal_file_deinit(&file);
}

static void late_commands_are_dated_by_the_newest(void **state)
{
    struct entry_clock c = {0};

    (void)state;
    entry_clock_on_command(&c, 1000, 0);
    assert_false(c.is_unsettled);
    entry_clock_on_command(&c, 11000, 60000); /* the node catches up */
    entry_clock_on_command(&c, 61000, 60000);
    entry_clock_tick(&c, false, 63000);
    assert_true(c.is_unsettled);
    entry_clock_tick(&c, true, 63000);
    assert_int_equal(entry_clock_age_ms(&c, 11000, 63000), 53000);
    entry_clock_on_command(&c, 62000, 500000); /* cluster time has stood still */
    assert_int_equal(entry_clock_age_ms(&c, 62000, 503000), 3000);
}

static void tiered_storage_records_all_but_uploads(void **state)
{
    struct fixture *f = *state;
    struct meta *m = f->meta;

    tier_prepare(m, TIERED_STORAGE_LEVEL);
    assert_int_equal(meta_do(m, create_tiered("t", 2)), ERR_NONE);

    const struct uuid folder = tiered(m, "t")->folder;
    MetaCommand *upload = tier_upload(m, 0, 1);

    assert_false(command_is_watched(upload));
    meta_command__free_unpacked(upload, NULL);
    assert_int_equal(commit(f, tier_owner(1, false)), 0);
    assert_int_equal(commit(f, by("User:a", tier_owner(2, true)), tier_owner(2, true)), 1);
    expect(f, 0, EVENT_TIER_CLAIMED, "User:a: this cluster claimed");
    assert_int_equal(commit(f, tier_adopt(m, 1, manifest_of(1, 5, 0))), 2);
    expect(f, 0, EVENT_TIER_ADOPTED, "1 partition of topic t adopted");
    expect(f, 1, EVENT_MIN_ISR_LOST, "t-1");
    assert_int_equal(commit(f, tier_restore("u", folder, manifest_of(1, 5, 0))), 0);
    assert_int_equal(commit(f, delete_topic("t")), 2);
    expect(f, 1, EVENT_TIER_FOLDER_RETIRED, "of topic t was retired");
    assert_int_equal(commit(f, tier_restore("u", folder, manifest_of(1, 5, 0))), 3);
    expect(f, 1, EVENT_CONFIG_CHANGED, TIER_ENABLE_KEY);
    expect(f, 2, EVENT_TIER_RESTORED, "topic u was restored from the bucket's folder ");
    assert_int_equal(commit(f, delete_topic("u")), 2);
    for (size_t k = 0; k < 2; k++)
        assert_int_equal(commit(f, tier_folder(folder, META_TIER_FOLDER__STEP__EMPTY, m->now_ms)),
                         1 - k);
    assert_int_equal(commit(f, tier_folder(folder, META_TIER_FOLDER__STEP__FORGET, 0)), 1);
    expect(f, 0, EVENT_TIER_FOLDER_DELETED, "of topic u has been emptied");

    MetaCommand *drop = tier_owner(1, true);

    drop->tier_owner->token.len = 0;
    assert_int_equal(commit(f, drop), 0); /* a copy that drops its token has claimed nothing */
}

/* A process of the node loads the fixture's image as a snapshot, and applies the creation of topic
 * "t". It crashes before its registration, when it has saved the journal and the mark. */
static void run_until_a_crash(struct fixture *f, struct node *n, uint8_t incarnation)
{
    struct meta *m = f->meta;
    struct fsm_step *s = fsm_begin(m->image, m->index + 1);
    MetaCommand *c = create_topic("t", 1, 1);
    struct watched_entry entry = {0};
    struct commit_watch w;

    commit_watch_init(&w, n, &(struct uuid){{0xff, incarnation}});
    w.watcher.on_snapshot(&w.watcher, m->image);
    controller_complete(&m->controller, m->image, m->now_ms, c);
    c->unix_ms = 1000;
    meta_outcome__free_unpacked(watched_entry_apply(&entry, s, c), NULL);
    watched_entry_show(&entry, &w.watcher, fsm_finish(s));
    watched_entry_clear(&entry);
    fsm_step_free(s);
    commit_watch_end(&w);
}

/* EJ8. The snapshot hides earlier entries, so the journal has a gap before the event. */
static void a_crash_before_the_registration_repeats_no_event(void **state)
{
    struct fixture *f = *state;
    struct config config = {.node_id = 1, .metadata_log_dir = f->env.dir};
    struct node n = {
        .env = &f->env.env, .config = &config, .logger = &f->logger, .journal = f->journal};

    n.recorder = recorder_new(&n, &(struct uuid){{1}});
    run_until_a_crash(f, &n, 1);
    run_until_a_crash(f, &n, 2);
    recorder_free(n.recorder);
    assert_int_equal(look(f, NULL), 2);
    expect(f, 0, EVENT_HISTORY_GAP, "node 1 may lack events");
    expect(f, 1, EVENT_TOPIC_CREATED, "topic t was created");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(commands_of_one_entry_keep_their_principals),
        TEST(a_retried_command_gives_no_event),
        TEST(secrets_stay_hidden),
        TEST(tiered_storage_records_all_but_uploads),
        TEST(a_partition_loses_and_regains),
        TEST(a_summary_remembers_its_topics_or_says_maybe),
        TEST(a_flood_pushes_out_only_its_own_events),
        TEST(a_flood_is_logged_as_one_line_with_all_names),
        TEST(lines_for_each_replica_have_a_budget),
        TEST(the_file_stays_small_and_keeps_the_reach),
        TEST(late_commands_are_dated_by_the_newest),
        TEST(a_crash_before_the_registration_repeats_no_event),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
