/* The decisions of a link's coordinator. The source has two brokers, and each test starts with the
 * mirrors "in" and "out", which have one partition and have finished their first copy. */
#include "broker/links/promotion.h"
#include "broker/links/round_acls.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/fsm_acl.h"
#include "raft-meta/groups/offset_expiry.h"
#include "broker/links/round_starts.h"
#include "tests/support/c/link_commands.h"

#define SECOND_NS  UINT64_C(1000000000)
#define TOPICS_MAX 12

#define assert_done(f, command) assert_int_equal(meta_do((f)->m, command), ERR_NONE)
#define assert_says(notes, index, words)                                                           \
    assert_true((notes).count > (index) && strstr((notes).items[index].text.ptr, words) != NULL)

struct fixture {
    struct meta *m;
    struct arena arena;
    struct link_pattern *all;
    struct metadata_response source;
    struct round_topics *list;
    struct round_report *report;
    struct link_rounds_view *view;
    struct round_offsets *copy, *previous;
    uint64_t now_ns;
    bool is_overdue;
};

static struct metadata_response_metadata_response_topic *add_source_topic(struct fixture *f,
                                                                          const char *name)
{
    struct metadata_response_metadata_response_topic *t = &f->source.topics.v[f->source.topics.n++];
    ProtobufCBinaryData id = binary_id(200, (uint8_t)name[0]);

    t->name = str_from(name);
    memcpy(t->topic_id.b, id.data, id.len);
    free(id.data);
    assert_true(
        CODEC_ARRAY(&f->arena, t->partitions, 2, metadata_response_metadata_response_partition));
    for (int32_t p = 0; p < 2; p++)
        t->partitions.v[p] = (struct metadata_response_metadata_response_partition){
            .partition_index = p, .leader_id = 1, .isr_nodes.n = 2, .replica_nodes.n = 2};
    t->partitions.n = 1;
    return t;
}

/* Begins a round a second after the last one. */
static void begin(struct fixture *f)
{
    const struct round_topics_input in = {&f->source, f->m->image, STR_LIT(LINK_NAME), f->all,
                                          f->list};

    round_report_free(f->report);
    f->report = round_report_new();
    f->view = &f->report->view;
    f->now_ns += SECOND_NS;

    struct round_topics *l = round_topics_new(&in, f->report);

    round_topics_free(f->list);
    f->list = l;
}

static struct round_topic *topic(const struct fixture *f, const char *name)
{
    return round_topics_find(f->list, str_from(name));
}

static int64_t *ends(const struct fixture *f, const char *name)
{
    return topic(f, name)->partitions[0].ends;
}

/* A round in which both brokers confirm the topics. The mirror "in" is complete at offset 10. */
static void run_round(struct fixture *f, int64_t source_out, int64_t local_out)
{
    begin(f);
    for (enum round_end kind = END_SOURCE; kind < ROUND_ENDS; kind++) {
        ends(f, "in")[kind] = 10;
        ends(f, "out")[kind] = kind < END_LOCAL ? source_out : local_out;
    }
    round_topics_confirm(f->list, &f->source);
    round_topics_confirm(f->list, &f->source);
    topic(f, "out")->has_configs = true;
    topic(f, "out")->source_min_isr = 2;
}

static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    f->m = link_meta_new();
    f->all = link_pattern_new(STR_LIT("[^x].*"), STR_EMPTY);
    arena_init(&f->arena, 1 << 20);
    assert_true(
        CODEC_ARRAY(&f->arena, f->source.brokers, 2, metadata_response_metadata_response_broker));
    assert_true(CODEC_ARRAY(&f->arena, f->source.topics, TOPICS_MAX,
                            metadata_response_metadata_response_topic));
    f->source.brokers.v[1].node_id = 1;
    f->source.topics.n = 0;
    for (const char *const *name = (const char *const[]){"in", "out", NULL}; *name != NULL;
         name++) {
        MetaCommand *c = link_round(f->m, "");

        add_source_topic(f, *name);
        assert_done(f, create_mirror(f->m, *name, 1));
        c->link_round->caught_up = xmalloc(sizeof *c->link_round->caught_up);
        c->link_round->caught_up[c->link_round->n_caught_up++] = binary(id_of(f->m, *name), 16);
        c->link_round->caught_up_unix_ms = LINK_UNIX_MS;
        assert_done(f, c);
    }
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    round_offsets_free(f->copy);
    round_offsets_free(f->previous);
    round_topics_free(f->list);
    round_report_free(f->report);
    link_pattern_free(f->all);
    arena_deinit(&f->arena);
    meta_free(f->m);
    free(f);
    return 0;
}

/* ---- topics ---- */

static void only_new_ordinary_topics_are_candidates(void **state)
{
    struct fixture *f = *state;

    assert_done(f, create_topic("local", 1, 1));

    struct str own = image_cluster_id(f->m->image);

    add_source_topic(f, "new");
    add_source_topic(f, "new");
    add_source_topic(f, "local");
    add_source_topic(f, "x-unmatched");
    add_source_topic(f, "_schemas");
    add_source_topic(f, "bad\tname");
    add_source_topic(f, "__consumer_offsets")->is_internal = true;
    assert_true(own_tag_add(&f->arena, &add_source_topic(f, "ours")->unknown_tags,
                            OWN_TAG_MIRROR_OF, own.ptr, (size_t)own.len));
    begin(f);
    assert_int_equal(f->list->count, 5);
    for (const struct round_topic *t = f->list->topics; t < f->list->topics + 5; t++)
        assert_int_equal(round_topic_is_candidate(t), str_eq_lit(t->name, "new"));
    round_topics_report(f->list, f->m->image, f->report);
    assert_int_equal(f->view->not_mirrored.count, 4);
    assert_says(f->view->not_mirrored, 0, "internal");
    assert_string_equal(f->view->not_mirrored.items[1].name.ptr, "bad\\x09name");
    assert_says(f->view->not_mirrored, 2, "exists");
}

static bool is_gone_after_seconds(struct fixture *f, enum err error, int answers)
{
    bool is_gone = false;

    f->source.topics.v[0].error_code = (int16_t)error;
    for (int k = 0; k <= ROUND_EVIDENCE_MS / 1000; k++) {
        assert_false(is_gone);
        begin(f);
        for (int broker = 0; broker < answers; broker++)
            round_topics_confirm(f->list, &f->source);
        is_gone = round_topic_is_gone(f->list, topic(f, "in"), f->now_ns);
    }
    return is_gone;
}

/* Y3 */
static void a_mirror_stops_only_if_all_brokers_keep_denying_its_topic(void **state)
{
    struct fixture *f = *state;

    assert_false(is_gone_after_seconds(f, ERR_TOPIC_AUTHORIZATION_FAILED, 2));
    assert_false(is_gone_after_seconds(f, ERR_UNKNOWN_TOPIC_OR_PARTITION, 1));
    assert_true(is_gone_after_seconds(f, ERR_UNKNOWN_TOPIC_OR_PARTITION, 2));
    assert_false(is_gone_after_seconds(f, ERR_NONE, 2));
    f->source.topics.v[0].topic_id.b[9]++;
    assert_true(is_gone_after_seconds(f, ERR_NONE, 2));

    /* The listing came from a stale broker, which does not know the third one. */
    begin(f);
    f->source.brokers.v[1].node_id = 2;
    round_topics_confirm(f->list, &f->source);
    round_topics_confirm(f->list, &f->source);
    assert_false(round_topic_is_gone(f->list, topic(f, "in"), f->now_ns));
}

/* Y10 */
static void configs_that_this_cluster_refuses_are_reported(void **state)
{
    struct fixture *f = *state;
    struct describe_configs_response_describe_configs_resource_result values[] = {
        {.name = STR_LIT("cleanup.policy"), .value = STR_LIT("compact")},
        {.name = STR_LIT("segment.bytes"), .value = STR_LIT("14")},
        {.name = STR_LIT("min.insync.replicas"), .value = STR_LIT("3")},
        {.name = STR_LIT("message.timestamp.difference.max.ms"), .value = STR_LIT("7")},
    };
    struct describe_configs_response_describe_configs_result in = {
        .error_code = ERR_TOPIC_AUTHORIZATION_FAILED, .configs = {values, ARRAY_COUNT(values)}};

    begin(f);

    struct round_topic *t = topic(f, "in");

    round_topic_take_configs(f->list, t, f->m->image, &in);
    assert_false(t->has_configs);
    in.error_code = 0;
    round_topic_take_configs(f->list, t, f->m->image, &in);
    assert_int_equal(t->config_count, 3);
    assert_string_equal(t->configs[1].key.ptr, "message.timestamp.after.max.ms");
    assert_string_equal(t->configs[1].value.ptr, "7");
    assert_int_equal(t->source_min_isr, 3);
    begin(f);
    round_topics_report(f->list, f->m->image, f->report);
    assert_says(f->view->topic_warnings, 0, "segment.bytes is not copied");
}

/* Y9 */
static void a_lagging_mirror_has_caught_up_with_an_earlier_time(void **state)
{
    struct fixture *f = *state;
    const int64_t local[] = {50, 99, 100, 300, 500}, noted[] = {0, 0, 0, 3000, 5000};

    for (int64_t k = 0; k < 5; k++) {
        run_round(f, 100 * (k + 1), local[k]);
        assert_int_equal(
            round_topic_caught_up(f->list, topic(f, "out"), LINK_UNIX_MS + 1000 * (k + 1), 2000),
            noted[k] != 0 ? LINK_UNIX_MS + noted[k] : 0);
    }
}

/* ---- group offsets ---- */

/* Reads the offset of the group "g" in one topic. */
static void read_offset(struct fixture *f, const char *name, int64_t offset)
{
    struct offset_fetch_response_offset_fetch_response_partitions p = {.committed_offset = offset};
    struct offset_fetch_response_offset_fetch_response_topics t = {.name = str_from(name),
                                                                   .partitions = {&p, 1}};
    const struct offset_fetch_response_offset_fetch_response_group g = {.group_id = STR_LIT("g"),
                                                                        .topics = {&t, 1}};

    round_offsets_free(f->previous);
    f->previous = f->copy;
    f->copy = round_offsets_new(f->list, f->now_ns, LINK_UNIX_MS);
    if (offset >= 0)
        round_offsets_add_group(f->copy, g.group_id, false);
    round_offsets_end_listing(f->copy, f->m->image, f->all);
    round_offsets_take(f->copy, &g);
    assert_true(round_offsets_take_ends(f->copy, f->list));
}

/* The offset that would be stored, or -2 if there is none. */
static int64_t planned(struct fixture *f)
{
    const struct round_offsets_input in = {f->list, f->m->image, f->previous, f->copy->session,
                                           f->is_overdue};

    (void)round_offsets_obstacles(f->copy, f->list, f->m->image, f->report);
    if (!round_offsets_plan(f->copy, &in))
        return -2;
    return f->copy->change_count == 1 ? f->copy->changes[0].value.offset : -2;
}

/* Y7 */
static void an_input_offset_waits_for_the_output_of_its_time(void **state)
{
    struct fixture *f = *state;

    run_round(f, 100, 99);
    read_offset(f, "in", 7);
    assert_int_equal(planned(f), -2);
    assert_says(f->view->offsets_waits, 0, "must reach 100");
    run_round(f, 200, 150);
    assert_true(round_offsets_take_ends(f->copy, f->list));
    ends(f, "out")[END_LOCAL_STABLE] = 99;
    assert_int_equal(planned(f), -2);
    assert_says(f->view->offsets_waits, 0, "open transaction");
    ends(f, "out")[END_LOCAL_STABLE] = 100;
    assert_int_equal(planned(f), 7);

    run_round(f, 90, 90); /* The source has lost records, so that target may never be reached. */
    assert_false(round_offsets_take_ends(f->copy, f->list));
}

static void ends_do_not_count_if_the_topic_has_changed_meanwhile(void **state)
{
    struct fixture *f = *state;

    run_round(f, 100, 100);
    f->source.topics.v[1].partitions.n = 2;
    round_topics_confirm(f->list, &f->source);
    read_offset(f, "in", 7);
    assert_int_equal(planned(f), -2);
    run_round(f, 100, 100);
    topic(f, "out")->partitions[1].ends[END_SOURCE] = 1;
    assert_true(round_offsets_take_ends(f->copy, f->list));
    assert_int_equal(planned(f), -2);
    assert_says(f->view->offsets_waits, 0, "Partition 1");
}

static void a_paused_output_holds_offsets_and_for_a_while_deletions(void **state)
{
    struct fixture *f = *state;
    int64_t source_start = 2;

    assert_done(f, link_offset(f->m, "g", "in", 3));
    assert_done(f, move_mirrors(STEP(PAUSE), "out"));
    run_round(f, 40, 40);
    read_offset(f, "in", 7);
    assert_int_equal(planned(f), 7);

    run_round(f, 100, 40);
    ends(f, "in")[END_LOCAL_START] = 0;
    topic(f, "in")->memory.starts = (struct round_target){&source_start, 1};
    read_offset(f, "in", 7);
    assert_int_equal(planned(f), -2);
    assert_says(f->view->offsets_waits, 0, "paused");
    assert_true(f->copy->is_held && !f->copy->holds_deletion);
    ends(f, "in")[END_LOCAL_STABLE] = 9; /* an open transaction */
    assert_int_equal(planned(f), -2);
    assert_true(f->copy->holds_deletion);
    ends(f, "in")[END_LOCAL_STABLE] = 10;
    source_start = 5;
    assert_int_equal(planned(f), -2);
    assert_true(f->copy->holds_deletion);
    f->is_overdue = true;
    assert_int_equal(planned(f), 5);
    assert_false(f->copy->holds_deletion);
    assert_int_equal(f->copy->groups[0].without_output, 2);

    assert_false(round_topics_lacks(f->list, &f->source, f->all));
    add_source_topic(f, "new");
    assert_true(round_topics_lacks(f->list, &f->source, f->all));
}

/* Y8 */
static void a_copied_offset_stays_until_its_coordinator_says_that_it_is_gone(void **state)
{
    struct fixture *f = *state;
    struct expired_offsets expired;

    assert_done(f, link_offset(f->m, "g", "in", 7));
    offsets_expire(f->m->image, group_table_find(image_groups(f->m->image), STR_LIT("g")), NULL,
                   INT64_MAX / 2, (struct offset_retention){.ms = 1}, &expired);
    assert_true(expired.due.n == 0 && !expired.group_is_over);
    run_round(f, 0, 0);
    ends(f, "in")[END_LOCAL_START] = 0;
    read_offset(f, "in", 7);
    assert_int_equal(planned(f), -2);
    assert_int_equal(f->copy->groups[0].state, LINK_GROUP_COPIED);
    read_offset(f, "in", -1);
    f->copy->session++; /* Y15: the source may have been restored. */
    assert_int_equal(planned(f), -2);
    f->copy->session--;
    f->copy->read_ns--; /* A copy that has waited may be older than the offset. */
    assert_int_equal(planned(f), -2);
    f->copy->read_ns++;
    assert_int_equal(planned(f), -1);
    f->copy->groups[0].is_read = false;
    assert_int_equal(planned(f), -2);
}

static void a_group_fails_if_a_share_group_has_its_id(void **state)
{
    struct fixture *f = *state;
    struct image *next = image_edit(f->m->image);
    const uint8_t key = GROUP_RECORD_SHARE;

    group_table_put_record(image_edit_groups(next), STR_LIT("g"), (struct bytes){&key, 1},
                           (struct bytes){&key, 0});
    image_unref(f->m->image);
    f->m->image = next;
    run_round(f, 7, 7);
    read_offset(f, "in", 7);
    assert_int_equal(planned(f), -2);
    assert_int_equal(f->copy->groups[0].state, LINK_GROUP_FAILED);
    assert_non_null(strstr(f->copy->problem.text, "share group"));
}

/* Reads the start offset of the share group "q" in one topic, unless `name` is NULL. */
static void read_start(struct fixture *f, const char *name, int64_t offset)
{
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_partition p =
        {.start_offset = offset};
    struct describe_share_group_offsets_response_describe_share_group_offsets_response_topic t = {
        .topic_name = str_from(name != NULL ? name : ""), .partitions = {&p, 1}};
    const struct describe_share_group_offsets_response_describe_share_group_offsets_response_group
        g = {.group_id = STR_LIT("q"), .topics = {&t, name != NULL}};

    round_offsets_free(f->previous);
    f->previous = f->copy;
    f->copy = round_offsets_new(f->list, f->now_ns, LINK_UNIX_MS);
    if (name != NULL)
        round_offsets_add_group(f->copy, g.group_id, true);
    round_offsets_end_listing(f->copy, f->m->image, f->all);
    round_offsets_take_starts(f->copy, &g);
    assert_true(round_offsets_take_ends(f->copy, f->list));
}

/* Y22 */
static void a_share_group_follows_the_rules_of_offsets(void **state)
{
    struct fixture *f = *state;

    run_round(f, 100, 100);
    read_start(f, "in", 7);
    assert_int_equal(planned(f), -2);
    assert_string_equal(f->copy->problem.text, "");

    struct image *next = image_edit(f->m->image);

    image_put_feature(next, STR_LIT("fluxmq.version"), LINKED_SHARES_LEVEL);
    image_unref(f->m->image);
    f->m->image = next;
    run_round(f, 100, 99);
    ends(f, "in")[END_LOCAL_START] = 2;
    read_start(f, "in", 7);
    assert_int_equal(planned(f), -2);
    ends(f, "out")[END_LOCAL_STABLE] = 100;
    assert_int_equal(planned(f), 7);
    read_start(f, "in", -1); /* Kafka, before the first acknowledgement */
    assert_int_equal(planned(f), 2);

    MetaCommand *c = link_offset(f->m, "q", "in", 2);

    c->link_offsets->groups[0]->is_share = true;
    assert_done(f, c);
    read_start(f, NULL, 0);
    assert_int_equal(planned(f), -1);
    assert_true(f->copy->changes[0].group->is_share);
}

/* ---- promotion ---- */

static enum promotion_step decide(struct fixture *f, const char *offsets_obstacle)
{
    const struct promotion_input in = {f->list, f->m->image, f->now_ns, f->now_ns + 1,
                                       offsets_obstacle};
    struct round_topic *t = topic(f, "out");
    struct errmsg why;

    promotion_observe(t, f->now_ns);
    return promotion_decide(&in, &t, 1, f->report, &why);
}

/* Runs a round in which one thing is wrong. */
#define assert_waits(f, change, words)                                                             \
    do {                                                                                           \
        run_round(f, 100, 100);                                                                    \
        change;                                                                                    \
        assert_int_equal(decide(f, NULL), PROMOTION_WAIT);                                         \
        assert_says((f)->view->promotion_waits, 0, words);                                         \
    } while (0)

static enum promotion_step with_starts(struct fixture *f, enum promotion_step step, int64_t source,
                                       int64_t local)
{
    run_round(f, 100, 100);
    ends(f, "out")[END_SOURCE_START] = source;
    ends(f, "out")[END_LOCAL_START] = local;
    round_starts_take(f->list);
    (void)decide(f, NULL);

    struct round_topic *t = topic(f, "out");
    struct errmsg why;

    return round_starts_allow(step, &t, 1, f->report, &why);
}

/* Y20 */
static void a_promotion_follows_deletions_but_not_forever(void **state)
{
    struct fixture *f = *state;

    assert_done(f, move_mirrors(STEP(DRAIN), "out"));
    assert_int_equal(with_starts(f, PROMOTION_SEAL, -1, 0), PROMOTION_WAIT);
    assert_int_equal(with_starts(f, PROMOTION_SEAL, 0, -1), PROMOTION_WAIT);
    for (int k = 2; k < ROUND_STARTS_TRIES_MAX; k++)
        assert_int_equal(with_starts(f, PROMOTION_SEAL, k, k - 1), PROMOTION_WAIT);
    assert_true(round_starts_are_pending(f->list));
    assert_int_equal(with_starts(f, PROMOTION_SEAL, 50, 1), PROMOTION_WAIT);
    assert_int_equal(with_starts(f, PROMOTION_SEAL, 51, 50), PROMOTION_SEAL);
    /* A new leader has not heard of the deletion. */
    assert_int_equal(with_starts(f, PROMOTION_CONFIRM, 51, 1), PROMOTION_ABANDON);
}

static void a_promotion_waits_for_a_quiet_source_and_a_last_round(void **state)
{
    struct fixture *f = *state;

    assert_done(f, move_mirrors(STEP(DRAIN), "out"));
    for (int k = 0; k < PROMOTION_STILL_MS / 1000; k++)
        assert_waits(f, (void)0, "stood still");
    assert_waits(f, ends(f, "out")[END_LOCAL] = 99, "ends at offset 99 here");
    assert_waits(f, ends(f, "out")[END_SOURCE_STABLE] = 99, "open transaction");
    assert_waits(f, ends(f, "out")[END_SOURCE_LOG] = 101, "above its high watermark");
    assert_waits(f, ends(f, "out")[END_SOURCE_LOG] = -1, "no leader at the source");
    assert_waits(f, topic(f, "out")->partitions[0].isr_count = 1, "in-sync replicas");
    assert_waits(f, topic(f, "out")->confirmations = 1, "Not all brokers");
    assert_waits(f, topic(f, "out")->has_configs = false, "configs");

    /* Offsets that were read before the source was found quiet are not the last ones. */
    for (int k = 0; k < 2; k++) {
        run_round(f, 100, 100);
        read_offset(f, "out", 100);
        assert_int_equal(planned(f), 100);
        round_offsets_on_stored(f->copy, NULL, f->list);
        assert_int_equal(decide(f, ""), k == 0 ? PROMOTION_WAIT : PROMOTION_SEAL);
    }
    run_round(f, 101, 101);
    assert_int_equal(decide(f, ""), PROMOTION_WAIT);
}

static void cuts_are_confirmed_only_where_the_source_ends(void **state)
{
    struct fixture *f = *state;
    MetaCommand *seal = move_mirrors(STEP(SEAL), NULL);

    assert_done(f, move_mirrors(STEP(DRAIN), "out"));
    seal->move_mirrors->promotion = mirror_of(f->m, "out")->promotion;
    assert_done(f, by_link(f->m, seal));
    assert_waits(f, (void)0, "their cut");
    assert_done(f, mirror_report(f->m, "out", 0, REPORT(CUT), 100));
    assert_waits(f, topic(f, "out")->has_moved = true, "Not all brokers");
    run_round(f, 100, 100);
    assert_int_equal(decide(f, ""), PROMOTION_CONFIRM);
    ends(f, "out")[END_SOURCE_LOG] = 101;
    assert_int_equal(decide(f, ""), PROMOTION_ABANDON);
    f->source.topics.v[1].partitions.n = 2;
    run_round(f, 100, 100);
    memset(topic(f, "out")->partitions[1].ends, 0, sizeof(int64_t[ROUND_ENDS]));
    assert_int_equal(decide(f, ""), PROMOTION_ABANDON);
}

/* ---- ACLs (Y11) ---- */

/* A name that ends in '+' is a prefix. */
static struct acl acl_of(enum acl_permission permission, const char *principal,
                         enum acl_operation operation, enum acl_resource resource, const char *name)
{
    struct acl a = {resource,       ACL_LITERAL,         operation,   permission,
                    str_from(name), str_from(principal), ACL_WILDCARD};

    if (name[a.name.len - 1] == '+') {
        a.name.len--;
        a.pattern = ACL_PREFIXED;
    }
    return a;
}
#define ALLOW(user, operation, resource, name)                                                     \
    acl_of(ACL_ALLOW, "User:" user, ACL_##operation, ACL_##resource, name)
#define DENY(user, operation, resource, name)                                                      \
    acl_of(ACL_DENY, "User:" user, ACL_##operation, ACL_##resource, name)

static void change_acl(struct fixture *f, struct acl a, bool adds, bool is_by_link)
{
    MetaCommand *c =
        command_new(adds ? META_COMMAND__BODY_CREATE_ACLS : META_COMMAND__BODY_DELETE_ACLS);
    MetaAcl **list = xcalloc(1, sizeof(MetaAcl *)), *m = list[0] = xmalloc(sizeof *m);

    acl_to_proto(&a, m);
    m->name = binary(m->name.data, m->name.len);
    m->principal = binary(m->principal.data, m->principal.len);
    m->host = binary(m->host.data, m->host.len);
    if (adds) {
        meta_create_acls__init(c->create_acls = xmalloc(sizeof *c->create_acls));
        c->create_acls->acls = list;
        c->create_acls->n_acls = 1;
    } else {
        meta_delete_acls__init(c->delete_acls = xmalloc(sizeof *c->delete_acls));
        c->delete_acls->filters = list;
        c->delete_acls->n_filters = 1;
    }
    assert_done(f, is_by_link ? by_link(f->m, c) : c);
}

static void copy_acls(struct fixture *f, const struct acl *acls, int32_t count)
{
    struct describe_acls_response source = {0};
    struct round_acls plan = {0};

    assert_true(CODEC_ARRAY(&f->arena, source.resources, count,
                            describe_acls_response_describe_acls_resource));
    for (int32_t k = 0; k < count; k++) {
        struct describe_acls_response_acl_description *d =
            ROUND_ARRAY(&f->arena, struct describe_acls_response_acl_description, 1);

        *d = (struct describe_acls_response_acl_description){acls[k].principal, acls[k].host,
                                                             (int8_t)acls[k].operation,
                                                             (int8_t)acls[k].permission, NULL};
        source.resources.v[k] = (struct describe_acls_response_describe_acls_resource){
            (int8_t)acls[k].resource, acls[k].name, (int8_t)acls[k].pattern, {d, 1}, NULL};
    }
    begin(f);
    assert_true(round_acls_plan(&plan,
                                &(struct round_acls_input){&source, f->m->image, link_of(f->m)->id,
                                                           f->list, f->all, f->all, NULL},
                                f->report));
    for (enum acl_phase phase = ACLS_ADD_DENIALS; phase < ACL_PHASES; phase++) {
        for (int32_t k = 0; k < plan.phases[phase].count; k++) {
            const struct acl *a = plan.phases[phase].acls[k];

            assert_int_equal(a->permission == ACL_DENY,
                             phase == ACLS_ADD_DENIALS || phase == ACLS_REMOVE_DENIALS);
            change_acl(f, *a, phase == ACLS_ADD_DENIALS || phase == ACLS_ADD_GRANTS, true);
        }
    }
    round_acls_clear(&plan);
}

static void assert_acls(const struct fixture *f, const struct acl *acls, int32_t count)
{
    assert_int_equal(acl_table_count(image_acls(f->m->image)), count);
    for (int32_t k = 0; k < count; k++)
        assert_true(acl_table_has(image_acls(f->m->image), &acls[k]));
}
#define ACLS(...)                                                                                  \
    (const struct acl[]){__VA_ARGS__},                                                             \
        (int32_t)(sizeof((const struct acl[]){__VA_ARGS__}) / sizeof(struct acl))

static void acls_do_not_reach_beyond_the_link(void **state)
{
    struct fixture *f = *state;

    assert_done(f, create_topic("inventory", 1, 1));
    copy_acls(f, ACLS(ALLOW("a", WRITE, TOPIC, "ou+"), DENY("a", READ, TOPIC, "in+"),
                      ALLOW("a", READ, TOPIC, "inventory"), ALLOW("a", READ, TOPIC, "x"),
                      ALLOW("a", READ, GROUP, "*"), DENY("*", ALL, GROUP, "*"),
                      DENY("*", WRITE, TOPIC, "out"), ALLOW("a", WRITE, TRANSACTIONAL_ID, "t+"),
                      ALLOW("b", WRITE, TRANSACTIONAL_ID, "u"),
                      DENY("admin", ALL, CLUSTER, "kafka-cluster")));
    assert_acls(f, ACLS(ALLOW("a", WRITE, TOPIC, "ou+"), DENY("a", READ, TOPIC, "in"),
                        ALLOW("a", READ, GROUP, "*"), ALLOW("a", WRITE, TRANSACTIONAL_ID, "t+")));
    assert_int_equal(f->view->acls_not_copied.count, 5);
    assert_int_equal(f->view->missing_principals.count, 1);
}

static void any_user_may_be_in_a_group(void **state)
{
    struct fixture *f = *state;
    struct acl writers = ALLOW("", WRITE, TOPIC, "out"),
               denial = DENY("", WRITE, TRANSACTIONAL_ID, "t");
    const struct acl id = ALLOW("a", WRITE, TRANSACTIONAL_ID, "t");

    writers.principal = denial.principal = STR_LIT("Group:shop");
    copy_acls(f, ACLS(ALLOW("a", WRITE, TOPIC, "out"), id, denial));
    assert_acls(f, ACLS(ALLOW("a", WRITE, TOPIC, "out"), id, denial));
    copy_acls(f, ACLS(writers, id));
    assert_acls(f, ACLS(writers, id));
    assert_done(f, move_mirrors(STEP(FAILOVER), "out"));
    copy_acls(f, ACLS(writers));
    assert_acls(f, ACLS(writers, id));
}

static void a_link_removes_only_its_own_acls_and_none_of_a_promoted_topic(void **state)
{
    struct fixture *f = *state;
    const struct acl before = ALLOW("a", READ, TOPIC, "in"),
                     adopted = ALLOW("b", READ, TOPIC, "in");
    const struct acl promoted = ALLOW("c", READ, TOPIC, "out");

    change_acl(f, before, true, false);
    change_acl(f, before, true, true);
    copy_acls(f, ACLS(before, adopted, promoted, DENY("d", READ, TOPIC, "in")));
    change_acl(f, adopted, true, false);
    change_acl(f, adopted, false, true);
    assert_done(f, move_mirrors(STEP(FAILOVER), "out"));
    meta_reload(f->m);
    copy_acls(f, ACLS(DENY("c", READ, TOPIC, "out")));
    assert_acls(f, ACLS(before, adopted, promoted));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_new_ordinary_topics_are_candidates),
        TEST(a_mirror_stops_only_if_all_brokers_keep_denying_its_topic),
        TEST(configs_that_this_cluster_refuses_are_reported),
        TEST(a_lagging_mirror_has_caught_up_with_an_earlier_time),
        TEST(an_input_offset_waits_for_the_output_of_its_time),
        TEST(ends_do_not_count_if_the_topic_has_changed_meanwhile),
        TEST(a_paused_output_holds_offsets_and_for_a_while_deletions),
        TEST(a_copied_offset_stays_until_its_coordinator_says_that_it_is_gone),
        TEST(a_group_fails_if_a_share_group_has_its_id),
        TEST(a_share_group_follows_the_rules_of_offsets),
        TEST(a_promotion_follows_deletions_but_not_forever),
        TEST(a_promotion_waits_for_a_quiet_source_and_a_last_round),
        TEST(cuts_are_confirmed_only_where_the_source_ends),
        TEST(acls_do_not_reach_beyond_the_link),
        TEST(any_user_may_be_in_a_group),
        TEST(a_link_removes_only_its_own_acls_and_none_of_a_promoted_topic),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
