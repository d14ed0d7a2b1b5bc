/* What `fluxmq status` says of a cluster, from what its nodes have answered. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "broker/config/config.h"
#include "broker/status/print.h"
#include "broker/status/unsynced.h"
#include "raft-meta/fsm/healing.h"

#define IDS(...)                                                                                   \
    ((struct int32_array){(int32_t[]){__VA_ARGS__},                                                \
                          (int32_t)(sizeof((int32_t[]){__VA_ARGS__}) / sizeof(int32_t))})

#define NODE_DEFAULTS ",\"maintenance\":false,\"version\":null,\"highest_level\":null"

struct fixture {
    struct cluster_status s;
    struct status_node nodes[3];
    struct status_voter voters[3];
    struct status_trouble troubles[4];
    struct status_partition partitions[64];
};

/* Three nodes that are well, node 1 leads the quorum; 12 partitions of which nothing is to be said.
 */
static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    for (int32_t i = 0; i < 3; i++) {
        f->nodes[i] = (struct status_node){.id = i + 1,
                                           .host = STR_LIT("127.0.0.1"),
                                           .port = 9092 + 3 * i,
                                           .for_ms = -1,
                                           .cause = STR_NULL,
                                           .silence = STR_NULL};
        f->voters[i] =
            (struct status_voter){.id = i + 1, .log_end_offset = 1000, .caught_up_ms = 500000};
    }
    f->s = (struct cluster_status){.cluster_id = STR_LIT("abc"),
                                   .quorum_leader = 1,
                                   .quorum_epoch = 7,
                                   .voters = f->voters,
                                   .voter_count = 3,
                                   .nodes = f->nodes,
                                   .node_count = 3,
                                   .troubles = f->troubles,
                                   .partitions = f->partitions,
                                   .partitions_total = 12,
                                   .topics_total = 2};
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    free(*state);
    return 0;
}

static struct status_partition *add(struct fixture *f, int32_t leader, struct int32_array isr)
{
    static int32_t replicas[] = {1, 2, 3};
    struct status_partition *p = &f->partitions[f->s.partition_count];

    *p = (struct status_partition){.topic = STR_LIT("orders"),
                                   .index = (int32_t)f->s.partition_count++,
                                   .leader = leader,
                                   .replicas = {replicas, 3},
                                   .isr = isr,
                                   .min_isr = 2};
    return p;
}

static void fence(struct fixture *f, int32_t node, const char *cause)
{
    f->nodes[node - 1].fenced = true;
    f->nodes[node - 1].for_ms = 12345;
    f->nodes[node - 1].cause = str_from(cause);
}

static void expect(const struct fixture *f, bool well, const char *text)
{
    struct text out = {.ptr = NULL};
    struct status_totals n;

    status_print(&f->s, 10, &out);
    if (strstr(out.ptr, text) == NULL)
        fail_msg("expected \"%s\", found\n%s", text, out.ptr);
    text_deinit(&out);
    status_count(&f->s, &n);
    assert_int_equal(n.well, well);
}

static void a_cluster_that_is_well_is_told_in_few_lines(void **state)
{
    expect(*state, true,
           "cluster abc: 3 nodes, 2 topics, 12 partitions: 0 offline, 0 under min ISR, 0 "
           "under-replicated, 0 being reassigned\n"
           "quorum: node 1 leads in epoch 7; 3 voters, 0 observers\n"
           "nodes: 3 of 3 serve\n"
           "all is well\n");
}

static void followers_are_not_blamed_for_the_address_of_their_leader(void **state)
{
    struct fixture *f = *state;

    f->nodes[2].silence = STR_LIT("node 1 responds there");
    f->nodes[2].wrong_address = true;
    add(f, 3, IDS(3));
    expect(f, false, "node 2 may be unable to fetch, because the leader, node 3, advertises");
}

static void a_replica_that_lacks_is_explained_by_its_node(void **state)
{
    struct fixture *f = *state;

    fence(f, 3, "silent for 3012 ms");
    (void)add(f, 1, IDS(1, 2));
    expect(f, false, "nodes: 2 of 3 serve\n  node 3 is fenced (for 12 s): silent for 3012 ms\n");
    expect(f, false,
           "under-replicated:\n  orders-0: 2 of 3 replicas in sync; node 3 is fenced (for 12 s): "
           "silent for 3012 ms\n");
}

/* [H29]: acks=1 producers succeed, and their records are not seen. */
static void below_min_isr_says_what_stands_still(void **state)
{
    struct fixture *f = *state;

    fence(f, 3, "silent for 3012 ms");
    (void)add(f, 1, IDS(1));
    expect(f, false,
           "under min ISR:\n  orders-0: acks=all writes are refused and consumers get nothing new: "
           "1 of 2 required replicas in sync; node 2 is catching up; node 3 is fenced");
}

/* More than there are replicas cannot be required. */
static void min_isr_is_bounded_by_the_replicas(void **state)
{
    struct fixture *f = *state;
    struct status_partition *p = add(f, 1, IDS(1, 2, 3));
    struct status_totals n;

    p->min_isr = 5;
    status_count(&f->s, &n);
    assert_int_equal(n.under_min_isr, 0);
}

static void a_partition_without_leader_says_whom_it_waits_for(void **state)
{
    struct fixture *f = *state;
    struct status_partition *p = add(f, -1, (struct int32_array){NULL, 0});

    fence(f, 2, "its process is gone");
    p->elr = IDS(2);
    expect(f, false,
           "offline:\n  orders-0: no leader: it waits for node 2, which has all acknowledged "
           "records; node 2 is fenced (for 12 s): its process is gone\n");
    p->elr.n = 0;
    p->last_known_elr = IDS(2, 3);
    expect(f, false, "it waits for node 2, which may have the most records; node 2 is fenced");
    expect(f, false, "; node 3 serves, but its replica may lack acknowledged records\n");
    p->last_known_elr.n = 0;
    fence(f, 1, "its process is gone");
    expect(f, false, "it waits for the nodes 1, 2, which may have the most records; ");
}

static void a_partition_never_waits_for_a_node_that_serves(void **state)
{
    struct fixture *f = *state;
    struct status_partition *p = add(f, -1, (struct int32_array){NULL, 0});

    p->replicas = p->last_known_elr = p->offline = IDS(3);
    expect(
        f, false,
        "orders-0: no leader: node 3 serves, but the log directory that held its replica is gone");
    expect(f, false, "--election-type unclean --topic orders --partition 0\n");

    /* An unclean election cannot put a damaged log back into use. */
    f->troubles[f->s.trouble_count++] = (struct status_trouble){
        .node = 3, .topic = STR_LIT("orders"), .text = STR_LIT("CRC mismatch")};
    expect(f, false,
           "no leader: its replica on node 3 is offline: CRC mismatch; stop the node and run "
           "`fluxmq repair`");

    /* After a power failure, with unclean.recovery.strategy=none. */
    f->s.trouble_count = p->offline.n = 0;
    p->replicas = p->last_known_elr = IDS(2, 3);
    expect(f, false, "no leader: node 2 serves, but its replica may lack acknowledged records; ");
    expect(f, false,
           "if no leader is elected, accept the possible loss of records with an unclean");
}

static void a_failed_directory_does_not_explain_replicas_elsewhere(void **state)
{
    struct fixture *f = *state;

    (void)add(f, 1, IDS(1, 2));
    f->troubles[f->s.trouble_count++] = (struct status_trouble){
        .node = 3, .directory = STR_LIT("/other"), .topic = STR_NULL, .text = STR_LIT("EIO")};
    expect(f, false, "2 of 3 replicas in sync; node 3 is catching up\n");
}

static void a_dedicated_controller_that_is_away_is_a_finding(void **state)
{
    struct fixture *f = *state;
    struct status_node controller = {
        .id = 7, .host = STR_NULL, .for_ms = -1, .cause = STR_LIT("silent"), .silence = STR_NULL};

    f->s.controllers = &controller;
    f->s.controller_count = 1;
    expect(f, true, "controllers: 1 of 1 serve\nnodes: 3 of 3 serve\n");
    controller.fenced = true;
    expect(f, false, "controllers: 0 of 1 serve\n  node 7 is fenced: silent\n");
}

static void clusters_are_told_apart(void **state)
{
    struct peer_members_peer_member of_a[] = {{.node_id = 1, .process = 11},
                                              {.node_id = 2, .process = 22}};
    struct peer_members_peer_member of_b[] = {{.node_id = 1, .process = 11},
                                              {.node_id = 2, .process = 22}};
    struct status_identity a = {
        STR_LIT("abc"), true, {.node_id = 1, .process = 11, .members = {of_a, 2}}};
    struct status_identity b = {
        STR_LIT("abc"), true, {.node_id = 2, .process = 22, .members = {of_b, 2}}};

    (void)state;
    assert_false(status_clusters_differ(&a, &b));

    /* Node 2 is cut off and has missed a restart of node 1. */
    of_b[0].process = 10;
    b.knows_leader = false;
    assert_false(status_clusters_differ(&a, &b));

    /* A copy of node 2 has registered in its own quorum, and still lists the original node 1. */
    of_b[0].process = 11;
    of_b[1].process = b.members.process = 23;
    b.knows_leader = true;
    assert_true(status_clusters_differ(&a, &b));
    assert_true(status_clusters_differ(&b, &a));

    /* Of older software only the cluster id is known. */
    b.members = (struct peer_members){.node_id = -1};
    assert_false(status_clusters_differ(&a, &b));
    b.cluster_id = STR_LIT("xyz");
    assert_true(status_clusters_differ(&a, &b));
}

static void an_address_of_another_cluster_is_a_finding(void **state)
{
    struct fixture *f = *state;
    struct status_foreign other = {STR_LIT("two"), 9092, STR_LIT("xyz")};

    f->s.host = STR_LIT("one");
    f->s.port = 9092;
    f->s.foreign = &other;
    f->s.foreign_count = 1;
    expect(f, false, "  two:9092 belongs to cluster xyz, but one:9092 belongs to cluster abc\n");
    other.cluster_id = STR_LIT("abc");
    expect(f, false, "  two:9092 has the same cluster id as one:9092, but belongs to a separate");
}

static void a_failed_disk_is_the_reason_where_it_is(void **state)
{
    struct fixture *f = *state;

    (void)add(f, 1, IDS(1, 2));
    f->partitions[0].offline = IDS(3);
    f->s.more_troubles = 1; /* its finding may be among those that the node did not list */
    expect(f, false, "its replica on node 3 is offline\n");
    f->s.more_troubles = 0;
    f->troubles[0] = (struct status_trouble){.node = 3,
                                             .directory = STR_LIT("/data"),
                                             .topic = STR_LIT("orders"),
                                             .partition = 0,
                                             .text = STR_LIT("CRC mismatch")};
    f->s.trouble_count = 1;
    expect(f, false, "disks:\n  node 3, orders-0: CRC mismatch\n");
    expect(f, false, "its replica on node 3 is offline: CRC mismatch\n");
    f->troubles[0].topic = STR_NULL;
    f->troubles[0].text = STR_LIT("Input/output error");
    expect(f, false, "disks:\n  node 3, /data: Input/output error\n");
    expect(f, false, "the log directory of node 3, /data, has failed: Input/output error\n");
}

/* Who does not follow for good, or cannot write, is not said to catch up. */
static void a_follower_that_stands_still_says_why(void **state)
{
    struct fixture *f = *state;

    (void)add(f, 1, IDS(1, 2));
    expect(f, false, "node 3 is catching up\n");
    f->troubles[0] = (struct status_trouble){.node = 3,
                                             .directory = STR_LIT("/data"),
                                             .topic = STR_NULL,
                                             .is_full = true,
                                             .text = STR_LIT("writes are refused")};
    f->s.trouble_count = 1;
    expect(f, false, "disks:\n  node 3, /data: writes are refused\n");
    expect(f, false, "2 of 3 replicas in sync; node 3, /data: writes are refused\n");
    f->troubles[1] = (struct status_trouble){.node = 3,
                                             .directory = STR_LIT("/data"),
                                             .topic = STR_LIT("orders"),
                                             .text = STR_LIT("cannot follow node 1: its reason")};
    f->s.trouble_count = 2;
    expect(f, false, "2 of 3 replicas in sync; node 3 cannot follow node 1: its reason\n");
}

static void nodes_say_how_they_are_away(void **state)
{
    struct fixture *f = *state;

    f->nodes[0].shutting_down = true;
    f->nodes[0].for_ms = 900;
    f->nodes[1].fenced = f->nodes[1].shutting_down = true;
    f->nodes[1].for_ms = 7200 * 1000;
    f->nodes[2].silence = STR_LIT("Connection refused");
    expect(f, false,
           "nodes: 0 of 3 serve\n  node 1 is shutting down (for 0 s)\n"
           "  node 2 was stopped 2 h ago\n"
           "  node 3 does not answer at 127.0.0.1:9098: Connection refused\n");
    f->nodes[0].shutting_down = false;
    f->nodes[0].fenced = true;
    expect(f, false, "node 1 is fenced: it has registered and does not serve yet (for 0 s)\n");
}

/* Kafka counts the replicas of before, while new ones come. */
static void a_reassignment_is_no_fault(void **state)
{
    struct fixture *f = *state;
    struct status_partition *p = add(f, 1, IDS(1, 2));

    p->replicas = IDS(1, 2, 3);
    p->adding = IDS(3);
    p->removing = IDS(1);
    expect(
        f, true,
        "being reassigned:\n  orders-0: adding node 3, removing node 1; node 3 is catching up\n");
    p->adding.n = 0;
    p->isr = IDS(1, 2, 3);
    expect(f, true, "orders-0: removing node 1\n");
}

static void the_quorum_is_told_of(void **state)
{
    struct fixture *f = *state;

    f->voters[1].log_end_offset = 900;
    f->voters[1].caught_up_ms = 500000 - 14000;
    f->voters[2].caught_up_ms = -1;
    fence(f, 3, "silent for 3012 ms");
    expect(f, false, "  voter 2 is 100 entries behind, and was last caught up 14 s ago\n");
    expect(f, false,
           "  voter 3 is behind, and has not caught up under this leader; node 3 is fenced");
    f->s.quorum_leader = -1;
    expect(f, false, "quorum: no leader is known, so topics, configs and leaders cannot change");
}

static void lists_are_bounded(void **state)
{
    struct fixture *f = *state;
    struct int32_array isr = IDS(1, 2);

    for (int i = 0; i < 25; i++)
        (void)add(f, 1, isr);
    expect(f, false, "  orders-9: 2 of 3 replicas in sync; node 3 is catching up\n  and 15 more\n");
}

static void json_says_the_same(void **state)
{
    struct fixture *f = *state;

    fence(f, 3, "a \"quote\"\n");
    (void)add(f, 1, IDS(1, 2));
    f->troubles[0] = (struct status_trouble){
        .node = 2, .directory = STR_LIT("/d"), .topic = STR_NULL, .text = STR_LIT("EIO")};
    f->s.trouble_count = 1;
    f->voters[1].caught_up_ms = 0;

    json_t *report = status_json(&f->s, 10);
    char *text = json_dumps(report, JSON_COMPACT);

    assert_string_equal(
        text,
        "{\"well\":false,\"cluster\":\"abc\",\"topics\":2,\"partition_count\":12,\"offline\":0,"
        "\"under_min_isr\":0,\"under_replicated\":1,\"reassigning\":0,"
        "\"quorum\":{\"leader\":1,\"epoch\":7,\"voters\":["
        "{\"id\":1,\"log_end_offset\":1000,\"behind\":false},"
        "{\"id\":2,\"log_end_offset\":1000,\"behind\":true,"
        "\"why\":\"voter 2 is behind, and was last caught up 8 min ago\"},"
        "{\"id\":3,\"log_end_offset\":1000,\"behind\":false}],\"observers\":[],\"current\":true},"
        "\"nodes\":[{\"id\":1,\"host\":\"127.0.0.1\",\"port\":9092,\"fenced\":false,"
        "\"shutting_down\":false,\"serves\":true" NODE_DEFAULTS "},"
        "{\"id\":2,\"host\":\"127.0.0.1\",\"port\":9095,\"fenced\":false,\"shutting_down\":false,"
        "\"serves\":true" NODE_DEFAULTS "},"
        "{\"id\":3,\"host\":\"127.0.0.1\",\"port\":9098,\"fenced\":true,\"shutting_down\":false,"
        "\"serves\":false,\"why\":\"node 3 is fenced (for 12 s): a "
        "\\\"quote\\\"\\n\"" NODE_DEFAULTS "}],"
        "\"disks\":[{\"node\":2,\"directory\":\"/d\",\"why\":\"EIO\"}],"
        "\"partitions\":[{\"topic\":\"orders\",\"partition\":0,\"state\":\"under_replicated\","
        "\"leader\":1,\"replicas\":[1,2,3],\"isr\":[1,2],"
        "\"why\":\"2 of 3 replicas in sync; node 3 is fenced (for 12 s): "
        "a \\\"quote\\\"\\n\"}],\"controllers\":[],\"other_clusters\":[],"
        "\"open_transactions\":[],\"compaction\":[],\"compaction_needs_upgrade\":false,"
        "\"cleanup_paused\":false,"
        "\"certificates\":[],\"level\":null,\"links\":[],\"salvage\":[],\"salvage_unknown_nodes\":["
        "],\"share_group_state\":null,"
        "\"unready_streams_groups\":{\"count\":0,\"groups\":[],\"why\":null},"
        "\"critical_racks\":null,"
        "\"stale\":false,\"view_age_ms\":null,\"view_node\":null,\"missing\":[],"
        "\"node_problems\":[],\"partitions_with_silent_leader\":0,\"disk_moves\":[],"
        "\"healing\":null,\"single_replica_topics\":{\"count\":0,\"topics\":[],\"why\":null},"
        "\"unsynced_topics\":{\"count\":0,\"topics\":[],\"why\":null}}");
    free(text);
    json_decref(report);
}

static void assert_prints(const struct fixture *f, bool well, const char *words)
{
    struct text out = {.ptr = NULL};
    struct status_totals totals;

    status_count(&f->s, &totals);
    assert_int_equal(totals.well, well);
    status_print(&f->s, 10, &out);
    assert_non_null(memmem(out.ptr, out.size, words, strlen(words)));
    text_deinit(&out);
}

/* Below level 22, the default of flush.messages is Kafka's. */
static void topics_that_are_unsynced_by_default_are_noted(void **state)
{
    struct fixture *f = *state;
    struct describe_configs_response_describe_configs_resource_result value = {
        .value = STR_LIT("1"), .config_source = CONFIG_SOURCE_DEFAULT};
    const struct describe_configs_response_describe_configs_result r = {.configs = {&value, 1}};
    struct str topic = STR_LIT("orders");

    assert_false(status_unsynced_judge(&f->s, &r));
    value.value = STR_LIT("9223372036854775807");
    assert_true(status_unsynced_judge(&f->s, &r));
    f->s.unsynced = &topic;
    f->s.unsynced_count = 1;
    assert_prints(f, true, "1 topic acknowledges records before they are on disk: orders\n");
    assert_prints(f, true, "run `fluxmq feature upgrade`");
}

static void nodes_are_grouped_by_version(void **state)
{
    struct fixture *f = *state;
    struct peer_members_peer_member members[] = {
        {.node_id = 1, .software = STR_LIT("0.2.0"), .highest_level = 11},
        {.node_id = 2, .software = STR_NULL, .highest_level = 10},
        {.node_id = 3, .software = STR_LIT("0.2.0"), .highest_level = 11}};

    f->s.members = (struct peer_members){.members = {members, 3}, .level = 10};
    assert_prints(f, true,
                  "versions: the cluster is at fluxmq.version 10\n"
                  "  0.2.0, up to level 11: node 1, 3\n"
                  "  an older release, up to level 10: node 2\nall is well");
}

static void what_healing_cannot_repair_is_not_well(void **state)
{
    struct fixture *f = *state;
    struct peer_healing report = {.mode = HEALING_ON, .narrow_partitions = 3};

    f->s.healing = &report;
    assert_prints(f, true, "healing: on");
    report.unrelieved_brokers = 1;
    assert_prints(f, false, "it cannot relieve the disks of 1 broker\n");
    report = (struct peer_healing){.mode = HEALING_ON, .unrepaired_replicas = 2};
    assert_prints(f, false, "it cannot replace 2 replicas\n");
}

/* Its offsets are unknown or old, so they show nothing about the voters. */
static void a_node_out_of_touch_calls_no_voter_behind(void **state)
{
    struct fixture *f = *state;

    f->voters[1].caught_up_ms = -1;
    f->s.is_out_of_touch = true;
    assert_false(status_is_behind(&f->s, &f->voters[1]));
    assert_prints(f, false, "no node that responded hears from that leader");
}

/* A rolling upgrade waits until the cluster is well, and raises the level only afterwards. */
static void open_transactions_are_named(void **state)
{
    struct fixture *f = *state;
    struct status_transaction open = {.id = STR_LIT("pay\nments"),
                                      .producer_id = 7,
                                      .age_ms = 45000,
                                      .timeout_ms = 600000,
                                      .topic = STR_LIT("orders"),
                                      .partition = 2,
                                      .partition_count = 3};

    f->s.transactions = &open;
    f->s.transaction_count = 1;
    assert_prints(
        f, true,
        "open transactions:\n  pay\\x0aments (producer 7): open for 45 s, times out after 10 min; "
        "read_committed consumers of orders-2 and 2 more partitions wait for it\n");
    open.partition_count = 0;
    assert_prints(f, true, "10 min; it has no partitions, but a group may wait for its offsets\n");
}

static void compaction_has_a_section_of_its_own(void **state)
{
    struct fixture *f = *state;

    f->s.below_cleaning_level = true;
    assert_prints(f, true, "compaction:\n  compacted topics are not cleaned until fluxmq.version");
    f->s.below_cleaning_level = false;
    f->s.cleanup_is_paused = true;
    assert_prints(f, true, "compaction:\n  log.cleanup.paused is true");
    f->s.cleanup_is_paused = false;
    f->s.cleaning = &(struct status_trouble){
        .node = 2, .topic = STR_LIT("users"), .partition = 1, .text = STR_LIT("cannot be cleaned")};
    f->s.cleaning_count = 1;
    assert_prints(f, false, "compaction:\n  node 2, users-1: cannot be cleaned\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_cluster_that_is_well_is_told_in_few_lines, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_replica_that_lacks_is_explained_by_its_node, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(followers_are_not_blamed_for_the_address_of_their_leader,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(what_healing_cannot_repair_is_not_well, setup, teardown),
        cmocka_unit_test_setup_teardown(below_min_isr_says_what_stands_still, setup, teardown),
        cmocka_unit_test_setup_teardown(min_isr_is_bounded_by_the_replicas, setup, teardown),
        cmocka_unit_test_setup_teardown(a_partition_without_leader_says_whom_it_waits_for, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_failed_disk_is_the_reason_where_it_is, setup, teardown),
        cmocka_unit_test_setup_teardown(a_follower_that_stands_still_says_why, setup, teardown),
        cmocka_unit_test_setup_teardown(nodes_say_how_they_are_away, setup, teardown),
        cmocka_unit_test_setup_teardown(a_reassignment_is_no_fault, setup, teardown),
        cmocka_unit_test_setup_teardown(the_quorum_is_told_of, setup, teardown),
        cmocka_unit_test_setup_teardown(a_partition_never_waits_for_a_node_that_serves, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_failed_directory_does_not_explain_replicas_elsewhere,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_dedicated_controller_that_is_away_is_a_finding, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(clusters_are_told_apart, setup, teardown),
        cmocka_unit_test_setup_teardown(an_address_of_another_cluster_is_a_finding, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(open_transactions_are_named, setup, teardown),
        cmocka_unit_test_setup_teardown(compaction_has_a_section_of_its_own, setup, teardown),
        cmocka_unit_test_setup_teardown(lists_are_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(json_says_the_same, setup, teardown),
        cmocka_unit_test_setup_teardown(topics_that_are_unsynced_by_default_are_noted, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(nodes_are_grouped_by_version, setup, teardown),
        cmocka_unit_test_setup_teardown(a_node_out_of_touch_calls_no_voter_behind, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
