/* What large metadata costs: bytes written for snapshots, the size of their syncs, and the memory
 * of the log and of the history of offsets. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/image/commit_history.h"
#include "raft-meta/libraft/append_window.h"
#include "raft-meta/libraft/raft_snapshot_file.h"
#include "raft-meta/libraft/raft_snapshot_policy.h"
#include "tests/support/c/test_env.h"

#define MIB ((uint64_t)1 << 20)

static struct log_growth grow_until_due(uint64_t snapshot_bytes, uint64_t entry_bytes)
{
    struct log_growth g = {.snapshot_bytes = snapshot_bytes};

    while (!snapshot_policy_is_due(&g)) {
        g.bytes += entry_bytes;
        g.entries++;
    }
    return g;
}

/* Q35 */
static void snapshots_add_two_bytes_to_each_byte_of_the_log(void **state)
{
    const uint64_t entry_bytes = 64 << 10;

    (void)state;
    for (uint64_t size = 1024; size <= SNAPSHOT_BYTES_MAX; size *= 2) {
        struct log_growth g = grow_until_due(size, entry_bytes);
        uint64_t trail = snapshot_policy_trailing(&g, true) * entry_bytes;

        assert_true((double)size <= 2.01 * (double)g.bytes);
        assert_true(g.bytes <= MAX(size / 2, 16 * MIB) + entry_bytes);
        assert_true(trail <= MAX(size / 16, 16 * MIB));
        assert_true(snapshot_policy_may_wait(&g) == (size > 16 * MIB));
        while (snapshot_policy_may_wait(&g))
            g.bytes += entry_bytes;
        assert_true(g.bytes + trail <= snapshot_policy_log_bytes_max(size));
    }
}

static void small_entries_count_with_their_memory(void **state)
{
    struct log_growth g = grow_until_due(200 * MIB, 64);

    (void)state;
    assert_true(g.bytes + g.entries * sizeof(struct raft_entry) <= 100 * MIB);
}

/* Otherwise a leader under heavy commits adds the wait to the growth during the snapshot. */
static void the_wait_for_a_follower_leaves_room_for_the_snapshot(void **state)
{
    (void)state;
    for (uint64_t overrun = 0; overrun <= 80 * MIB; overrun += 20 * MIB) {
        struct log_growth g = grow_until_due(200 * MIB, MIB);

        g.overrun_bytes = overrun;
        while (snapshot_policy_may_wait(&g))
            g.bytes += MIB;
        assert_int_equal(g.bytes + overrun, MAX(150 * MIB, 100 * MIB + overrun));
    }
}

/* Returns the next image, in which each group in [first, end) has 1 MB of new offsets. */
static struct image *with_commits(struct image *before, int first, int end)
{
    static const char metadata[4000];
    struct image *i = image_edit(before);
    struct group_table *t = image_edit_groups(i);
    char id[16];

    for (int g = first; g < end; g++) {
        (void)snprintf(id, sizeof id, "g%d", g);
        for (int32_t p = 0; p < 250; p++)
            group_table_put_offset(t, group_table_make(t, str_from(id)),
                                   &(struct topic_partition){.partition = p},
                                   &(struct committed_offset){.metadata = {metadata, 4000}});
    }
    image_advance_time(i, image_time_ms(before) + COMMIT_HISTORY_INTERVAL_MS);
    image_unref(before);
    return i;
}

/* The real disk, with a look at each write-back and sync. */
struct watched_disk {
    struct test_env t;
    struct file_ops ops;
    const struct disk_ops *real_disk;
    struct disk_ops disk;
    uint64_t synced, largest_sync;
};

static enum err watch_sync(struct file *f, struct errmsg *why)
{
    struct watched_disk *w = CONTAINER_OF(f->ops, struct watched_disk, ops);

    (void)why;
    w->largest_sync = MAX(w->largest_sync, file_size(f) - w->synced);
    w->synced = file_size(f);
    return ERR_NONE;
}

static enum err watch_write_back(struct file *f, uint64_t offset, uint64_t size, struct errmsg *why)
{
    assert_int_equal(offset, CONTAINER_OF(f->ops, struct watched_disk, ops)->synced);
    assert_int_equal(offset + size, file_size(f));
    return watch_sync(f, why);
}

static enum err watch_open(struct env *env, const char *path, unsigned flags, struct file **out,
                           struct errmsg *why)
{
    struct watched_disk *w = CONTAINER_OF(env, struct watched_disk, t.env);
    enum err e = w->real_disk->open(env, path, flags, out, why);

    if (e == ERR_NONE) {
        w->ops = *(*out)->ops;
        w->ops.sync = watch_sync;
        w->ops.write_back = watch_write_back;
        (*out)->ops = &w->ops;
    }
    return e;
}

static void a_snapshot_is_written_back_in_small_steps(void **state)
{
    struct image *i = with_commits(image_new(), 0, 20), *restored;
    struct snapshot_plan *plan = snapshot_plan_new(i);
    struct watched_disk w = {.synced = 0};
    _Atomic bool cancelled = true;
    struct errmsg why;
    char path[512];

    (void)state;
    test_env_init(&w.t);
    w.real_disk = w.t.env.disk;
    w.disk = *w.real_disk;
    w.disk.open = watch_open;
    w.t.env.disk = &w.disk;
    test_env_path(&w.t, path, "snapshot");
    assert_int_equal(snapshot_file_write(&w.t.env, path, plan, &cancelled, &why), ERR_CLOSED);
    assert_int_equal(snapshot_file_decode(&w.t.env, path, &restored, &why), ERR_NOT_FOUND);

    cancelled = false;
    assert_int_equal(snapshot_file_write(&w.t.env, path, plan, &cancelled, &why), ERR_NONE);
    assert_int_equal(w.synced, snapshot_plan_bytes(plan));
    assert_in_range(w.largest_sync, 1, 2 * MIB);
    assert_int_equal(snapshot_file_decode(&w.t.env, path, &restored, &why), ERR_NONE);
    assert_true(snapshot_digest(restored) == snapshot_digest(i));
    image_unref(restored);
    snapshot_plan_free(plan);
    image_unref(i);
    test_env_deinit(&w.t);
}

static bool remembers(struct commit_history *h, int64_t unix_ms)
{
    int64_t found_ms;
    struct image *i = commit_history_find(h, unix_ms, &found_ms);

    if (i != NULL)
        image_unref(i);
    return i != NULL;
}

static void history_of_a_large_table_is_kept_while_it_is_cheap(void **state)
{
    struct image *i = with_commits(image_new(), 0, 70);
    struct commit_history *h;
    struct test_env t;

    (void)state;
    test_env_init(&t);
    h = commit_history_new(&t.env, 8);
    commit_history_add(h, i, 0);

    int64_t first_ms = t.unix_ms;

    test_env_advance_ms(&t, COMMIT_HISTORY_INTERVAL_MS);
    i = with_commits(i, 0, 10);
    commit_history_add(h, i, 0);
    assert_true(remembers(h, first_ms));

    int64_t second_ms = t.unix_ms;

    for (int g = 10; g < 20; g++) { /* within the minute, so that no third image is kept */
        struct image *next = image_edit(i);
        char id[16];

        (void)snprintf(id, sizeof id, "g%d", g);
        group_table_remove(image_edit_groups(next), str_from(id));
        image_unref(i);
        i = next;
    }
    commit_history_add(h, i, 0);
    assert_false(remembers(h, first_ms)); /* the two would take 20 MB beside the table's 70 */
    assert_true(remembers(h, second_ms));
    commit_history_free(h);
    image_unref(i);
    test_env_deinit(&t);
}

/* G32. Each acknowledgement makes libraft offer the rest of the log again. */
static void a_lagging_follower_is_sent_each_entry_once(void **state)
{
    struct raft_entry log[100];
    raft_index sent = 0, received = 0;
    bool has_more = true;

    (void)state;
    for (size_t k = 0; k < ARRAY_COUNT(log); k++)
        log[k] = (struct raft_entry){.term = k + 1, .buf.len = k == 50 ? 5000 : 100};
    for (unsigned offers = 0; has_more; offers++) {
        unsigned acknowledged = offers / 2; /* every other offer is a heartbeat's */
        struct raft_append_entries a = {.prev_log_index = acknowledged,
                                        .prev_log_term = acknowledged,
                                        .entries = log + acknowledged,
                                        .n_entries = 100 - acknowledged};

        has_more = append_window_narrow(&a, 1000, &sent);
        assert_int_equal(a.prev_log_index, received);
        assert_int_equal(a.prev_log_term, received);
        assert_ptr_equal(a.entries, log + received);
        received += a.n_entries;
        assert_in_range(received - acknowledged, 1, 10);
    }
    assert_int_equal(received, 100);
    assert_int_equal(sent, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(snapshots_add_two_bytes_to_each_byte_of_the_log),
        cmocka_unit_test(small_entries_count_with_their_memory),
        cmocka_unit_test(the_wait_for_a_follower_leaves_room_for_the_snapshot),
        cmocka_unit_test(a_snapshot_is_written_back_in_small_steps),
        cmocka_unit_test(history_of_a_large_table_is_kept_while_it_is_cheap),
        cmocka_unit_test(a_lagging_follower_is_sent_each_entry_once),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
