/* Y19: unknown is not zero. The link has the mirror "a", with one partition. */
#include "broker/client/links_json.h"
#include "broker/links/round_backlog.h"
#include "broker/status/links.h"
#include "raft-meta/fsm/fsm_link_findings.h"
#include "raft-meta/image/image_usage.h"
#include "tests/support/c/link_commands.h"

#define LINK                    STR_LIT(LINK_NAME)
#define assert_done(f, command) assert_int_equal(meta_do((f)->m, command), ERR_NONE)
#define LOST                    (-1)

struct fixture {
    struct meta *m;
    struct arena arena;
    struct metadata_response source;
    struct round_topics *list;
    struct round_report *report;
    int64_t now_ms;
};

static void set_level(struct meta *m, int16_t level)
{
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    image_unref(m->image);
    m->image = i;
}

static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    f->m = link_meta_new();
    f->now_ms = LINK_UNIX_MS;
    set_level(f->m, SAFE_LINKS_LEVEL);
    assert_done(f, create_mirror(f->m, "a", 1));
    arena_init(&f->arena, ROUND_ARENA_BYTES);
    CHECK(CODEC_ARRAY(&f->arena, f->source.brokers, 1, metadata_response_metadata_response_broker));
    CHECK(CODEC_ARRAY(&f->arena, f->source.topics, 1, metadata_response_metadata_response_topic));
    CHECK(CODEC_ARRAY(&f->arena, f->source.topics.v->partitions, 2,
                      metadata_response_metadata_response_partition));
    f->source.topics.v->name = STR_LIT("a");
    f->source.topics.v->topic_id = mirror_of(f->m, "a")->source_topic_id;
    f->source.topics.v->partitions.v[1].partition_index = 1;
    f->source.topics.v->partitions.n = 1;
    return 0;
}

static void restart(struct fixture *f)
{
    const int64_t usage = usage_total(image_usage(f->m->image));

    round_topics_free(f->list);
    round_report_free(f->report);
    f->list = NULL;
    f->report = NULL;
    meta_reload(f->m);
    assert_int_equal(usage_total(image_usage(f->m->image)), usage);
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    restart(f);
    arena_deinit(&f->arena);
    meta_free(f->m);
    free(f);
    return 0;
}

static const struct link_rounds_view *run_round(struct fixture *f, int64_t source, int64_t local)
{
    const struct round_topics_input in = {.metadata = source != LOST ? &f->source : NULL,
                                          .image = f->m->image,
                                          .link = LINK,
                                          .previous = f->list};
    struct round_report *report = round_report_new();

    round_report_begin(report, f->report, f->m->image, LINK);

    struct round_topics *l = round_topics_new(&in, report);

    for (int32_t p = 0; p < l->topics->count; p++)
        l->topics->partitions[p].ends[END_SOURCE] = source;
    l->topics->partitions[0].ends[END_LOCAL] = local;
    if (source != LOST)
        round_topics_confirm(l, &f->source);
    f->now_ms += 1000;
    round_backlog_report(l, f->now_ms, report);
    round_topics_report(l, f->m->image, report);
    round_report_finish(report, f->now_ms);
    round_topics_free(f->list);
    round_report_free(f->report);
    f->list = l;
    f->report = report;
    return &report->view;
}

static MetaCommand *command_of(struct fixture *f, MetaLinkFindings *body)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_LINK_FINDINGS);

    body->revision = link_of(f->m)->revision;

    uint8_t *bytes = ROUND_ARRAY(&f->arena, uint8_t, meta_link_findings__get_packed_size(body));

    c->link_findings =
        meta_link_findings__unpack(NULL, meta_link_findings__pack(body, bytes), bytes);
    return by_link(f->m, c);
}

static MetaCommand *store_list(struct fixture *f, const char *kind, const struct link_notes *notes)
{
    MetaLinkFindings body = META_LINK_FINDINGS__INIT;
    MetaLinkNotes *list = link_notes_to_proto(&f->arena, LINK, str_from(kind), notes);

    body.n_lists = 1;
    body.lists = &list;
    return command_of(f, &body);
}

/* Returns whether the round had something to store. */
static bool stores_backlog(struct fixture *f, int64_t source, int64_t local)
{
    MetaLinkFindings body = META_LINK_FINDINGS__INIT;
    int32_t cursor = 0;

    round_backlog_plan(run_round(f, source, local), f->m->image, &cursor, &f->arena, &body);
    assert_done(f, command_of(f, &body));
    return body.n_backlogs > 0;
}

static void only_a_lasting_backlog_is_stored(void **state)
{
    struct fixture *f = *state;

    for (int64_t end = 10; end <= 50; end += 10)
        assert_false(stores_backlog(f, end, end - 5));
    assert_true(stores_backlog(f, 60, 45));
    assert_false(stores_backlog(f, 60, 50));
    assert_false(stores_backlog(f, 70, 65));
    assert_true(stores_backlog(f, LOST, 65));
    assert_false(stores_backlog(f, LOST, 65));
    restart(f);
    assert_false(stores_backlog(f, LOST, 65));
    assert_int_equal(mirror_partition_of(f->m, "a", 0).source_end, 70);
    assert_true(stores_backlog(f, 65, 65));
    assert_int_equal(mirror_partition_of(f->m, "a", 0).source_end, 65);
}

static void a_missing_partition_is_reported_until_a_round_has_checked_it(void **state)
{
    struct fixture *f = *state;

    f->source.topics.v->partitions.n = 2;
    assert_done(
        f, store_list(f, "partitions_not_mirrored", &run_round(f, 7, 7)->partitions_not_mirrored));
    restart(f);

    const struct link_notes *kept = &run_round(f, LOST, 7)->partitions_not_mirrored;

    assert_int_equal(kept->count, 1);
    assert_int_equal(kept->items[0].count, 7);
    assert_int_equal(kept->items[0].since_unix_ms, LINK_UNIX_MS + 1000);
    f->source.topics.v->partitions.n = 1;
    assert_int_equal(run_round(f, 7, 7)->partitions_not_mirrored.total, 0);
}

static void writes_to_a_restored_source_count_below_the_cut(void **state)
{
    struct fixture *f = *state;

    assert_done(f, move_mirrors(STEP(FAILOVER), "a"));
    assert_done(f, mirror_report(f->m, "a", 0, REPORT(CUT), 100));
    assert_done(f, mirror_report(f->m, "a", 0, REPORT(ABORTED), 0));
    assert_int_equal(run_round(f, 95, -1)->records_beyond_cut, 0); /* read before the cut */
    assert_int_equal(run_round(f, 100, -1)->records_beyond_cut, 0);
    assert_int_equal(run_round(f, LOST, -1)->not_watched.count, 1);
    assert_int_equal(run_round(f, 40, -1)->not_watched.count, 0);
    assert_int_equal(run_round(f, 43, -1)->records_beyond_cut, 3);
    assert_int_equal(run_round(f, LOST, -1)->records_beyond_cut, 3);
}

static MetaCommand *skip_report(const struct fixture *f, int64_t from, int64_t to)
{
    MetaCommand *c = mirror_report(f->m, "a", 0, REPORT(SKIP), to);

    c->mirror_reports->items[0]->skipped_from = from;
    return c;
}

static void a_repeated_skip_counts_once(void **state)
{
    struct fixture *f = *state;

    assert_done(f, skip_report(f, 10, 30));
    restart(f);
    assert_done(f, skip_report(f, 10, 30));
    assert_done(f, skip_report(f, 10, 35));
    assert_done(f, skip_report(f, 50, 60));
    assert_int_equal(mirror_partition_of(f->m, "a", 0).skipped_offsets, 35);
}

/* Y7 */
static void a_failover_leaves_no_offset_below_a_skip(void **state)
{
    struct fixture *f = *state;
    struct committed_offset o;

    assert_done(f, link_offset(f->m, "g", "a", 7));
    assert_done(f, skip_report(f, 10, 30));
    assert_done(f, move_mirrors(STEP(FAILOVER), "a"));
    assert_done(f, mirror_report(f->m, "a", 0, REPORT(CUT), 40));
    assert_done(f, mirror_report(f->m, "a", 0, REPORT(ABORTED), 0));
    meta_reload(f->m);
    assert_true(group_image_offset(group_table_find(image_groups(f->m->image), STR_LIT("g")),
                                   &(struct topic_partition){*id_of(f->m, "a"), 0}, &o));
    assert_int_equal(o.offset, 30);
    assert_true(o.has_safe_offset && o.safe_offset == 7); /* Y14: a snapshot keeps it. */
}

static void stored_lists_are_bounded_and_fenced_and_go_with_the_link(void **state)
{
    struct fixture *f = *state;
    struct link_note note = {.name = STR_LIT("t"), .text = STR_LIT("why")};
    const struct link_notes notes = {.items = &note, .count = 1, .total = 1};
    MetaCommand *outdated = store_list(f, "kind", &notes);

    assert_done(f, put_link(LINK_NAME, link_of(f->m)->revision));
    assert_int_equal(meta_do(f->m, outdated), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(f->m, store_list(f, "a/b", &notes)), ERR_POLICY_VIOLATION);
    for (int k = 0; k <= LINK_NOTE_KINDS_MAX; k++)
        assert_int_equal(
            meta_do(f->m, store_list(f, arena_printf(&f->arena, "k%d", k).ptr, &notes)),
            k < LINK_NOTE_KINDS_MAX ? ERR_NONE : ERR_POLICY_VIOLATION);
    note.count = -1;
    assert_int_equal(meta_do(f->m, store_list(f, "k0", &notes)), ERR_POLICY_VIOLATION);
    restart(f);
    assert_done(f, delete_topic("a"));
    assert_done(f, delete_link());
    assert_int_equal(link_notes_next_kind(image_links(f->m->image), LINK, STR_EMPTY).len, 0);
}

/* A description of a link whose mirror is in step at offset 10. */
static struct peer_link_result_peer_mirror *describe(struct fixture *f,
                                                     struct peer_link_result *all)
{
    all->now_ms = f->now_ms;
    CHECK(CODEC_ARRAY(&f->arena, all->links, 1, peer_link_result_peer_link));
    CHECK(CODEC_ARRAY(&f->arena, all->links.v->mirrors, 1, peer_link_result_peer_mirror));

    struct peer_link_result_peer_mirror *m = all->links.v->mirrors.v;

    all->links.v->source_cluster_id = STR_LIT("source");
    CHECK(CODEC_ARRAY(&f->arena, m->partitions, 1, peer_link_result_peer_mirror_partition));
    *m->partitions.v = (struct peer_link_result_peer_mirror_partition){
        .end_offset = 10, .high_watermark = 10, .source_end_offset = 10, .complete_ms = f->now_ms};
    m->partition_count = 1;
    m->has_caught_up = true;
    m->caught_up_ms = f->now_ms - 50000;
    m->listed_ms = f->now_ms - 2000;
    return m;
}

static void the_lag_claims_only_what_was_checked(void **state)
{
    struct peer_link_result all = {0};
    struct peer_link_result_peer_mirror *m = describe(*state, &all);

    assert_int_equal(links_json_sums(m).lag, 0);
    assert_int_equal(links_lag_complete_ms(m, all.now_ms), m->listed_ms);
    m->partitions.v->lag_ms = 4000; /* a quota empties the responses */
    assert_int_equal(links_json_sums(m).lag, -1);
    m->partitions.v->round_end_offset = 25;
    assert_int_equal(links_json_sums(m).lag, 15);
    m->lacks_partitions = true;
    m->lacked_offsets = 5;
    assert_int_equal(links_json_sums(m).lag, 20);
    assert_int_equal(links_lag_complete_ms(m, all.now_ms), m->caught_up_ms);
    m->state = MIRROR_STOPPED;
    assert_int_equal(links_json_sums(m).lag, -1);
    assert_int_equal(links_lag_missing(m, NULL).at_least, 20);
}

static void a_stuck_step_is_not_well(void **state)
{
    struct cluster_status s = {0};
    struct peer_link_result_peer_mirror *m = describe(*state, &s.links.all);
    struct peer_link_result_peer_link *l = s.links.all.links.v;

    for (int64_t age_ms = 1000; age_ms <= 61000; age_ms += 60000) {
        m->partitions.v->lag_ms = age_ms;
        m->sealed_ms = l->good_round_ms = s.links.all.now_ms - age_ms;
        m->state = MIRROR_FROZEN;
        assert_false(status_links_are_well(&s));
        m->state = MIRROR_PAUSED;
        assert_int_equal(status_links_are_well(&s), age_ms == 1000);
        m->state = MIRROR_ABORTING;
        assert_int_equal(status_links_are_well(&s), age_ms == 1000);
        m->state = MIRROR_PROMOTED;
        l->is_paused = true;
        assert_int_equal(status_links_are_well(&s), age_ms == 1000);
        l->is_paused = false;
        assert_true(status_links_are_well(&s));
    }
    l->source_cluster_id = STR_EMPTY;
    assert_false(status_links_are_well(&s));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_a_lasting_backlog_is_stored),
        TEST(a_missing_partition_is_reported_until_a_round_has_checked_it),
        TEST(writes_to_a_restored_source_count_below_the_cut),
        TEST(a_repeated_skip_counts_once),
        TEST(a_failover_leaves_no_offset_below_a_skip),
        TEST(stored_lists_are_bounded_and_fenced_and_go_with_the_link),
        TEST(the_lag_claims_only_what_was_checked),
        TEST(a_stuck_step_is_not_well),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
