/* tests/fuzz/group_fuzz.c -- what members of groups say in the classic consumer protocol, and what
 * coordinators find stored.
 *
 * The first byte chooses: a subscription; an assignment; records of a group (kind, length of the
 * id, two bytes of length of the value, id, value; again). A group that can be made of those goes
 * on until everybody is gone.
 */
#include <stdlib.h>

#include "raft-meta/groups/consumer_protocol.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/image/image_edit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ID STR_LIT("g")

static struct image *with_topic(void)
{
    struct image *i = image_new();
    struct uuid topic = {{7}}, directories[1] = {{{9}}};
    int32_t replicas[] = {1};

    image_put_topic(i, &topic, STR_LIT("t"), 3);
    for (int p = 0; p < 3; p++)
        image_add_partition(i, &topic,
                            &(struct partition_image){.replicas = replicas,
                                                      .replica_count = 1,
                                                      .isr = replicas,
                                                      .isr_count = 1,
                                                      .directories = directories,
                                                      .leader = 1,
                                                      .effective_min_isr = 1});
    image_set_applied(i, 10);
    return i;
}

static void read_subscription(const struct image *i, struct bytes b)
{
    struct consumer_subscription s = {0};
    struct arena a;

    arena_init(&a, 1 << 20);
    if (consumer_subscription_read(b, i, &a, &s)) {
        size_t size;

        free(consumer_assignment_write(&s.owned, i, 1, &size));
    }
    partition_set_clear(&s.owned);
    arena_deinit(&a);
}

static void read_assignment(const struct image *i, struct bytes b)
{
    struct partition_set s = {0};

    if (consumer_assignment_read(b, i, &s) == ERR_NONE) {
        size_t size;

        free(consumer_assignment_write(&s, i, 1, &size));
    }
    partition_set_clear(&s);
}

static void fill(struct group_table *t, const uint8_t *data, size_t size)
{
    while (size >= 4) {
        size_t id = data[1], value = load_be16(data + 2);
        uint8_t key[256] = {data[0]};

        data += 4;
        size -= 4;
        if (id + value > size)
            return;
        memcpy(key + 1, data, id);
        group_table_put_record(t, ID, (struct bytes){key, (int32_t)id + 1},
                               (struct bytes){data + id, (int32_t)value});
        data += id + value;
        size -= id + value;
    }
}

static void join_share_group(const struct image *i, struct group *g)
{
    struct str topic = STR_LIT("t");
    struct group_share_heartbeat h = {.member_id = ID, .topics = &topic, .topic_count = 1};
    struct group_share_result result;

    (void)!group_on_share_heartbeat(g, true, &h, i, 1, &result);
}

/* Goes on from what is stored, until everybody is gone. */
static void live(const struct image *i, struct group_table *t)
{
    struct group_options o = {.may_upgrade = true,
                              .may_downgrade = true,
                              .classic = {.size_max = 100, .seed = 1},
                              .consumer = {.size_max = 100, .session_timeout_ms = 1, .seed = 1},
                              .share = {.size_max = 100, .session_timeout_ms = 1, .seed = 1}};
    struct consumer_heartbeat h = {.member_id = ID};
    struct classic_output out = {0};
    struct consumer_answer a;
    struct group_changes c;
    struct group g;

    if (group_init(&g, &o, group_table_find(t, ID), 1) != ERR_NONE)
        return;
    if (g.consumer == NULL && group_on_consumer_heartbeat(&g, &h, i, 1, &out, &a) == ERR_NONE) {
        h.epoch = CONSUMER_EPOCH_LEAVE;
        (void)!group_on_consumer_heartbeat(&g, &h, i, 1, &out, &a);
    }
    if (g.kind == GROUP_SHARE)
        join_share_group(i, &g);
    if (group_said_bytes(&g) % 2 == 1) /* either stored form is written */
        group_widen(&g);
    (void)group_settle(&g, i, 1, &out);
    for (int turn = 0; turn < 3 && group_next_ns(&g) != UINT64_MAX; turn++) {
        classic_output_reset(&out);
        (void)group_on_time(&g, group_next_ns(&g), &out);
    }
    group_changes_init(&c);
    group_store(&g, 1, &c);
    group_changes_deinit(&c);
    classic_output_deinit(&out);
    group_deinit(&g);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct image *i;
    struct group_table t;

    if (size == 0 || size > (64 << 10))
        return 0;
    i = with_topic();
    group_table_init(&t);
    if (data[0] % 3 == 0) {
        read_subscription(i, (struct bytes){data + 1, (int32_t)size - 1});
    } else if (data[0] % 3 == 1) {
        read_assignment(i, (struct bytes){data + 1, (int32_t)size - 1});
    } else {
        fill(&t, data + 1, size - 1);
        live(i, &t);
    }
    group_table_drop(&t);
    image_unref(i);
    return 0;
}
