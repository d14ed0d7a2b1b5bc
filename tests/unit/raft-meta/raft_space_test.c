/* Room for the quorum on a disk that fills up [H8]. */
#include "raft-meta/libraft/raft_space.h"

#include <stddef.h>
#include <stdint.h>
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#define MIB (1ull << 20)

/* A disk with a ballast file on it, and a clock, and a pool that works at once. */
struct fixture {
    struct env env;
    struct env_ops ops;
    struct disk_ops disk;
    struct loop loop;
    struct file file;
    struct file_ops file_ops;
    uint64_t free_bytes, now_ns, ballast_size;
    uint64_t synced_size, named_size; /* of the ballast; the latter: synced when it got its name */
    bool ballast_exists;
    struct raft_space *space;
};

static struct fixture *fixture_of(struct env *env)
{
    return CONTAINER_OF(env, struct fixture, env);
}

static uint64_t now_ns(struct env *env)
{
    return fixture_of(env)->now_ns;
}

static void pool_submit(struct env *env, enum job_class class, struct job *j)
{
    (void)env;
    (void)class;
    j->work(j);
    j->done(j);
}

static enum err fake_open(struct env *env, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    struct fixture *f = fixture_of(env);

    (void)path;
    (void)why;
    if (!f->ballast_exists && (flags & FILE_CREATE) == 0)
        return ERR_NOT_FOUND;
    f->ballast_exists = true;
    *out = &f->file;
    return ERR_NONE;
}

static enum err fake_rename(struct env *env, const char *from, const char *to, struct errmsg *why)
{
    struct fixture *f = fixture_of(env);

    (void)from, (void)to, (void)why;
    f->named_size = f->synced_size;
    return ERR_NONE;
}

static enum err fake_unlink(struct env *env, const char *path, struct errmsg *why)
{
    struct fixture *f = fixture_of(env);

    (void)path;
    (void)why;
    f->ballast_exists = false;
    f->free_bytes += f->ballast_size;
    f->ballast_size = 0;
    return ERR_NONE;
}

static enum err fake_space(struct env *env, const char *path, struct disk_space *out,
                           struct errmsg *why)
{
    (void)path;
    (void)why;
    out->total_bytes = 1024 * MIB;
    out->free_bytes = fixture_of(env)->free_bytes;
    return ERR_NONE;
}

static void fake_unref(struct file *f)
{
    (void)f;
}

static enum err fake_ready(struct file *f, uint64_t end, struct errmsg *why)
{
    struct fixture *x = fixture_of(f->env);

    (void)why;
    if (x->free_bytes < end - x->ballast_size)
        return ERR_NO_SPACE;
    x->free_bytes -= end - x->ballast_size;
    x->ballast_size = end;
    return ERR_NONE;
}

static enum err fake_sync(struct file *f, struct errmsg *why)
{
    struct fixture *x = fixture_of(f->env);

    (void)why;
    x->synced_size = x->ballast_size;
    return ERR_NONE;
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->ops = (struct env_ops){.now_ns = now_ns, .pool_submit = pool_submit};
    f->disk = (struct disk_ops){
        .open = fake_open, .rename = fake_rename, .unlink = fake_unlink, .space = fake_space};
    f->file_ops = (struct file_ops){.unref = fake_unref, .ready = fake_ready, .sync = fake_sync};
    f->env = (struct env){.ops = &f->ops, .disk = &f->disk};
    f->file = (struct file){.ops = &f->file_ops, .env = &f->env};
    f->free_bytes = 500 * MIB;
    f->now_ns = 1000000000;
    f->space = raft_space_new(&f->env, &f->loop, NULL, "/d", 16 * (int64_t)MIB);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    raft_space_free(f->space);
    free(f);
    return 0;
}

static enum raft_room check(struct fixture *f, uint64_t free_bytes)
{
    f->free_bytes = free_bytes;
    f->now_ns += 1000000000;
    return raft_space_check(f->space, 4096, 0);
}

/* The ballast is there from the start, is given up first, and comes back when there is room. */
static void ballast_is_given_up_first(void **state)
{
    struct fixture *f = *state;

    assert_true(f->ballast_exists);
    assert_int_equal(check(f, 400 * MIB), ROOM_ENOUGH);
    assert_true(f->ballast_exists);
    /* 20 MiB and the ballast's 16 are enough for the next segments. */
    assert_int_equal(check(f, 20 * MIB), ROOM_ENOUGH);
    assert_false(f->ballast_exists);
    assert_int_equal(check(f, 40 * MIB), ROOM_ENOUGH);
    assert_false(f->ballast_exists);
    assert_int_equal(check(f, 400 * MIB), ROOM_ENOUGH);
    assert_true(f->ballast_exists);
}

/* A voter that is cut off writes nothing, and its next vote may meet a disk that is full again. */
static void ballast_comes_back_without_entries(void **state)
{
    struct fixture *f = *state;

    (void)check(f, 1 * MIB);
    raft_space_renew(f->space, 0);
    assert_false(f->ballast_exists);
    f->free_bytes = 400 * MIB;
    raft_space_renew(f->space, 0);
    assert_true(f->ballast_exists);
}

/* Else a power failure could leave the name, and no room behind it. */
static void ballast_is_synced_before_it_is_named(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(f->named_size, 16 * MIB);
}

/* Then what makes room still goes on, and nothing once the last of it is used. */
static void what_makes_room_goes_on(void **state)
{
    struct fixture *f = *state;

    (void)check(f, 1 * MIB); /* the ballast is gone now */
    assert_int_equal(check(f, 20 * MIB), ROOM_RESERVED);
    assert_int_equal(check(f, 13 * MIB), ROOM_RESERVED);
    assert_int_equal(check(f, 11 * MIB), ROOM_NONE); /* the next segment would not fit */
    assert_int_equal(check(f, 40 * MIB), ROOM_ENOUGH);
}

/* A large snapshot needs its place twice: the old one stays until the new one is whole. */
static void snapshots_are_reckoned_with(void **state)
{
    struct fixture *f = *state;

    (void)check(f, 1 * MIB);
    assert_int_equal(check(f, 60 * MIB), ROOM_ENOUGH);
    f->now_ns += 1000000000;
    assert_int_equal(raft_space_check(f->space, 0, 40 * MIB), ROOM_RESERVED);
}

/* The disk has filled while the node was down. */
static void ballast_of_an_earlier_life_is_given_up(void **state)
{
    struct fixture *f = *state;

    raft_space_free(f->space);
    f->free_bytes = 0;
    f->ops.pool_submit = NULL; /* nothing has to be reserved first */
    f->space = raft_space_new(&f->env, &f->loop, NULL, "/d", 16 * (int64_t)MIB);
    (void)raft_space_check(f->space, 0, 0);
    assert_false(f->ballast_exists);
    assert_int_equal(f->free_bytes, 16 * MIB);
}

/* Records that leave the published reserve free never make the quorum refuse anything. */
static void published_reserve_is_enough(void **state)
{
    struct fixture *f = *state;
    static _Atomic uint64_t reserve;

    raft_space_publish_to(f->space, &reserve);
    for (size_t snapshot = 0; snapshot <= 64 * MIB; snapshot = snapshot * 2 + MIB / 4) {
        uint64_t log_growth = MIN(2 * MIB + 8 * snapshot, 48 * MIB);

        f->free_bytes = 1000 * MIB;
        (void)raft_space_check(f->space, 0, snapshot);
        f->free_bytes = reserve - log_growth;
        assert_int_equal(raft_space_check(f->space, 256 << 10, snapshot), ROOM_ENOUGH);
        assert_true(f->ballast_exists);
    }
}

static void released_ballast_is_added_to_the_reserve(void **state)
{
    struct fixture *f = *state;
    static _Atomic uint64_t reserve;

    raft_space_publish_to(f->space, &reserve);

    uint64_t with_ballast = reserve;

    (void)check(f, 1 * MIB);
    assert_int_equal(reserve, with_ballast + 16 * MIB);
    (void)check(f, 400 * MIB);
    assert_int_equal(reserve, with_ballast);
}

/* Without a snapshot the log would never shrink, and the quorum would never recover by itself. */
static void snapshot_may_use_the_room_of_control_commands(void **state)
{
    struct fixture *f = *state;

    (void)check(f, 1 * MIB);
    assert_int_equal(check(f, 16 * MIB), ROOM_RESERVED);
    assert_true(raft_space_fits_snapshot(f->space, 1 * MIB));
    assert_false(raft_space_fits_snapshot(f->space, 3 * MIB));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(ballast_is_given_up_first, setup, teardown),
        cmocka_unit_test_setup_teardown(published_reserve_is_enough, setup, teardown),
        cmocka_unit_test_setup_teardown(released_ballast_is_added_to_the_reserve, setup, teardown),
        cmocka_unit_test_setup_teardown(snapshot_may_use_the_room_of_control_commands, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(ballast_comes_back_without_entries, setup, teardown),
        cmocka_unit_test_setup_teardown(ballast_is_synced_before_it_is_named, setup, teardown),
        cmocka_unit_test_setup_teardown(what_makes_room_goes_on, setup, teardown),
        cmocka_unit_test_setup_teardown(snapshots_are_reckoned_with, setup, teardown),
        cmocka_unit_test_setup_teardown(ballast_of_an_earlier_life_is_given_up, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
