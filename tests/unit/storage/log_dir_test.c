/* All logs of a node: directories, clean and unclean starts, creation, deletion, space. */
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/os/disk_posix.h"
#include "storage/dir/log_dir_health.h"
#include "storage/dir/log_manager.h"
#include "tests/support/c/log_fixture.h"

static int setup(void **state)
{
    struct log_fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(f);
    log_fixture_open(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    log_fixture_deinit(*state);
    free(*state);
    return 0;
}

static bool exists(struct log_fixture *f, const char *name)
{
    char path[1024];

    (void)snprintf(path, sizeof path, "%s/%s", f->dir, name);
    return access(path, F_OK) == 0;
}

static void put(struct log_fixture *f, const char *name, const char *text)
{
    char path[1024];

    (void)snprintf(path, sizeof path, "%s/%s", f->dir, name);

    FILE *out = fopen(path, "w");

    assert_non_null(out);
    fputs(text, out);
    fclose(out);
}

static enum err try_new(struct log_fixture *f, int32_t node_id, const char *cluster_id, bool adopt,
                        struct errmsg *why)
{
    struct log_manager *m;
    struct log_manager_options o = {.env = &f->t.env,
                                    .dirs = f->dirs,
                                    .dir_count = 1,
                                    .node_id = node_id,
                                    .cluster_id = cluster_id,
                                    .default_config = f->config};
    enum err e = log_manager_new(&o, adopt, &m, why);

    if (e == ERR_NONE)
        log_manager_unref(m); /* without a word to the disk */
    return e;
}

/* D1: a directory that another process holds is not touched. */
static void locked_directory_is_refused(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};

    assert_int_equal(try_new(f, 1, "cluster", false, &why), ERR_IO);
    assert_non_null(strstr(why.text, "locked"));
}

/* A directory of another node or cluster is refused by name, found and expected. */
static void foreign_directory_is_refused(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};

    assert_int_equal(log_manager_set_cluster_id(f->manager, "cluster", &why), ERR_NONE);
    log_fixture_close(f);
    assert_int_equal(try_new(f, 2, "cluster", false, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "node.id: found 1, expected 2"));
    assert_int_equal(try_new(f, 1, "other", false, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "cluster.id: found cluster, expected other"));
    assert_int_equal(try_new(f, 1, NULL, false, &why), ERR_NONE);
    log_fixture_open(f);
}

/* Kafka's data is taken over on request alone; what `kafka-storage format` leaves is empty. */
static void kafka_data_needs_adoption(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};
    char path[1024];

    log_fixture_close(f);
    (void)snprintf(path, sizeof path, "%s/fluxmq-format", f->dir);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(try_new(f, 1, "cluster", false, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "orders-0"));
    assert_int_equal(try_new(f, 1, "cluster", true, &why), ERR_NONE);
    assert_true(exists(f, "fluxmq-format"));

    assert_int_equal(unlink(path), 0);
    (void)snprintf(path, sizeof path, "%s/orders-0", f->dir);
    assert_int_equal(disk_remove_tree(&f->t.env, path, &why), ERR_NONE);
    (void)snprintf(path, sizeof path, "%s/__cluster_metadata-0", f->dir);
    assert_int_equal(mkdir(path, 0755), 0);
    put(f, "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", "x");
    assert_int_equal(try_new(f, 1, "cluster", false, &why), ERR_NONE);
    log_fixture_open(f);
}

/* Nobody here could end a transaction that Kafka has left open: the directory stays Kafka's. One
 * that was ours before is no better. */
static void open_transactions_are_not_adopted(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};
    char path[1024];

    assert_int_equal(log_fixture_append(f, .producer_id = 41), ERR_NONE);
    assert_int_equal(
        log_fixture_append(f, .producer_id = 42, .attributes = RECORD_BATCH_TRANSACTIONAL),
        ERR_NONE);
    log_fixture_close(f);
    (void)snprintf(path, sizeof path, "%s/fluxmq-format", f->dir);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(try_new(f, 1, "cluster", true, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "topic orders: partition 0"));
    assert_non_null(strstr(why.text, "producer id 42"));
    assert_false(exists(f, "fluxmq-format"));
    assert_true(exists(f, ".kafka_cleanshutdown"));
    put(f, "fluxmq-format", "version=1\n");
    put(f, ".kafka_cleanshutdown", "{\"version\":0,\"brokerEpoch\":13}");
    assert_int_equal(try_new(f, 1, "cluster", false, &why), ERR_CONFIG);
}

/* D2: the marker and the state beside it are gone as soon as a start begins. */
static void marker_lives_for_one_start(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    log_fixture_close(f);
    assert_true(exists(f, ".kafka_cleanshutdown"));
    assert_true(exists(f, "fluxmq-clean-state"));
    log_fixture_open(f);
    assert_true(log_manager_started_clean(f->manager));
    assert_false(exists(f, ".kafka_cleanshutdown"));
    assert_false(exists(f, "fluxmq-clean-state"));
    assert_int_equal(log_durable_end_offset(f->log), 3);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_false(log_manager_started_clean(f->manager));
    assert_int_equal(log_end_offset(f->log), 3);
}

/* A clean start opens nothing: no descriptor, no walk; the first read does. */
static void clean_start_opens_no_file(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100), ERR_NONE);
    log_fixture_close(f);
    log_fixture_open(f);
    for (int i = 0; i < f->log->segment_count; i++)
        assert_null(f->log->segments[i]->file);
    assert_null(f->log->hints);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 300);
}

/* A damaged clean state costs a look at every partition, not a record. */
static void damaged_clean_state_is_passed_over(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    log_fixture_close(f);
    log_fixture_flip(f, "../fluxmq-clean-state", 40);
    log_fixture_open(f);
    assert_int_equal(log_end_offset(f->log), 3);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 3);
}

/* A directory may go back to Kafka and return: what we knew of it then says nothing. */
static void clean_state_from_before_kafka_is_passed_over(void **state)
{
    struct log_fixture *f = *state;
    char path[1024], aside[1024];

    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    log_fixture_close(f);
    (void)snprintf(path, sizeof path, "%s/fluxmq-clean-state", f->dir);
    (void)snprintf(aside, sizeof aside, "%s/aside", f->dir);
    assert_int_equal(rename(path, aside), 0);
    log_fixture_open(f);
    assert_int_equal(log_fixture_append(f, .records = 4), ERR_NONE);
    log_fixture_close(f);
    assert_int_equal(rename(aside, path), 0);
    put(f, ".kafka_cleanshutdown", "{\"version\":0,\"brokerEpoch\":13}");
    log_fixture_open(f);
    assert_int_equal(log_end_offset(f->log), 7);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 7);
}

/* The high watermark comes back from its checkpoint. */
static void high_watermark_is_checkpointed(void **state)
{
    struct log_fixture *f = *state;

    f->high_watermark = 2;
    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    assert_int_equal(log_checkpointed_high_watermark(f->log), -1);
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_checkpointed_high_watermark(f->log), 2);
}

/* F4: the records that take the offsets of lost ones are not committed yet. */
static void high_watermark_of_lost_records_does_not_return(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    log_fixture_crash(f);
    put(f, "replication-offset-checkpoint", "0\n1\norders 0 9\n");
    put(f, "storage-life", "");
    log_fixture_open(f);
    assert_int_equal(log_fixture_append(f, .records = 10), ERR_NONE);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_in_range(log_checkpointed_high_watermark(f->log), 0, 3);
}

/* D3, [H19]: a topic that was deleted and made again begins empty, with nothing of its forerunner:
 * neither records nor a recovery point that would make its log look cut. */
static void recreated_topic_is_new(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why;

    assert_int_equal(log_fixture_append(f, .records = 50), ERR_NONE);
    log_request_sync(f->log);
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);
    log_manager_delete(f->manager, f->log);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_KAFKA_STORAGE_ERROR);
    log_unref(f->log);
    f->id.topic_id.b[0]++;
    assert_int_equal(log_manager_create(f->manager, &f->id, &f->config, &f->log, &why), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 0);
    assert_int_equal(log_fixture_append(f, .records = 2), ERR_NONE);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_null(log_offline_reason(f->log));
    assert_int_equal(log_end_offset(f->log), 2);
}

/* Nor after a crash, if the new folder's name is all that reached the disk: what the life before
 * wrote down of the deleted log would say that records are missing. */
static void recreated_topic_is_new_after_crashes(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    assert_int_equal(log_fixture_append(f, .records = 50), ERR_NONE);
    log_request_sync(f->log);
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);
    log_manager_delete(f->manager, f->log);
    log_fixture_crash(f);
    f->id.topic_id.b[0]++;
    log_fixture_open(f); /* creates it */
    log_fixture_crash(f);
    assert_int_equal(unlink(log_fixture_path(f, path, "partition.metadata")), 0);
    log_fixture_open(f);
    assert_null(log_offline_reason(f->log));
    assert_int_equal(log_end_offset(f->log), 0);
    assert_int_equal(log_fixture_append(f, .records = 2), ERR_NONE);
}

/* A deleted folder is renamed at once and removed after file.delete.delay.ms; a read in flight
 * keeps its file. */
static void deletion_waits_for_its_delay(void **state)
{
    struct log_fixture *f = *state;
    struct log_read_result r;
    struct log_read_options o = {.offset_limit = INT64_MAX, .bytes_max = 1000};

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    assert_int_equal(log_read(f->log, &o, &r), ERR_NONE);
    log_manager_delete(f->manager, f->log);
    assert_false(exists(f, "orders-0"));
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);

    uint8_t bytes[16];
    size_t n;
    const struct ioslice *s = ioqueue_at(&r.data, 0);

    assert_int_equal(file_read(s->buf->file, 0, bytes, sizeof bytes, &n), ERR_NONE);
    assert_int_equal(n, sizeof bytes);
    ioqueue_deinit(&r.data);
}

/* A reader on a thread of its own, who has looked at a segment at rest and is about to open it. */
static struct {
    struct log_fixture *f;
    struct log *log;
    int64_t offset;
    sem_t is_late, may_open;
    enum err err;
} reader;

static enum err open_late(struct env *env, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    reader.f->t.disk.open = disk_posix_ops.open;
    sem_post(&reader.is_late);
    sem_wait(&reader.may_open);
    return disk_posix_ops.open(env, path, flags, out, why);
}

static void *read_late(void *ctx)
{
    reader.err = log_load(reader.log, reader.offset, 1000);
    return ctx;
}

static void wait_for_reader(struct mutex *m)
{
    m->env = &reader.f->t.env;
    sem_post(&reader.may_open);
    mutex_lock(m);
}

static void make_topic_anew(struct log_fixture *f)
{
    struct errmsg why;

    log_manager_delete(f->manager, f->log);
    log_unref(f->log);
    f->id.topic_id.b[0]++;
    assert_int_equal(log_manager_create(f->manager, &f->id, &f->config, &f->log, &why), ERR_NONE);
}

static void cut_last_segment(struct log_fixture *f)
{
    assert_int_equal(log_truncate(f->log, log_active(f->log)->base_offset), ERR_NONE);
}

/* [H19] What has taken the name of a segment is not touched by whoever was about to open that. Nor
 * has he met an error of the disk. */
static void late_readers_leave_a_new_segment_alone(void **state)
{
    static void (*const changes[])(struct log_fixture *) = {make_topic_anew, cut_last_segment};
    const struct env_ops ops = {.mutex_lock = wait_for_reader};
    struct env watched = {.ops = &ops};
    struct log_fixture *f = *state;
    pthread_t thread;

    for (size_t i = 0; i < ARRAY_COUNT(changes); i++) {
        while (log_segment_count(f->log) < 2)
            assert_int_equal(log_fixture_append(f, .value_bytes = 2000), ERR_NONE);
        log_fixture_close(f);
        log_fixture_open(f);
        reader.f = f;
        reader.log = log_ref(f->log);
        reader.offset = log_end_offset(f->log) - 1;
        assert_int_equal(sem_init(&reader.is_late, 0, 0), 0);
        assert_int_equal(sem_init(&reader.may_open, 0, 0), 0);
        f->t.disk.open = open_late;
        assert_int_equal(pthread_create(&thread, NULL, read_late, NULL), 0);
        sem_wait(&reader.is_late);
        reader.log->opening.env = &watched;
        changes[i](f);
        for (int k = 0; k < 21; k++) /* four to a segment */
            assert_int_equal(log_fixture_append(f, .value_bytes = 2000), ERR_NONE);
        reader.log->opening.env = &f->t.env;
        sem_post(&reader.may_open);
        assert_int_equal(pthread_join(thread, NULL), 0);
        assert_null(log_offline_reason(reader.log));
        assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), log_end_offset(f->log));
        log_unref(reader.log);
    }
}

static enum log_claim claim_none(void *ctx, const struct log_identity *id, struct uuid *right_id)
{
    (void)ctx;
    (void)id;
    (void)right_id;
    return LOG_STRAY;
}

/* D3: what the image does not know is set aside, and its name can be used again. */
static void strays_are_set_aside(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why;

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    log_manager_set_aside_strays(f->manager, claim_none, NULL);
    assert_null(log_manager_find(f->manager, &f->id.topic_id, 0));
    assert_false(exists(f, "orders-0"));
    log_unref(f->log);
    f->id.topic_id.b[0]++;
    assert_int_equal(log_manager_create(f->manager, &f->id, &f->config, &f->log, &why), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 0);
    test_env_advance_ms(&f->t, 10 * f->config.file_delete_delay_ms);
    (void)test_env_run(&f->t);
    assert_int_equal(log_fixture_strays(f), 1); /* nobody but the operator removes it */
}

/* A folder that cannot tell whose it is, and that held records, keeps its name: the partition is
 * offline with a reason, and nothing in the folder is touched. */
static void nameless_folder_keeps_its_place(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    log_fixture_crash(f);
    put(f, "orders-0/partition.metadata", "rubbish");
    for (int life = 0; life < 2; life++) {
        log_fixture_open(f);
        assert_non_null(log_offline_reason(f->log));
        assert_non_null(strstr(log_offline_reason(f->log), "partition.metadata"));
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_KAFKA_STORAGE_ERROR);
        assert_int_equal(log_fixture_strays(f), 0);
        if (life == 0)
            log_fixture_close(f);
        else
            log_fixture_crash(f);
    }
    log_fixture_open(f);
}

/* The same when the file is gone, or empty, and a checkpoint knows of the partition. */
static void lost_name_is_remembered_by_a_checkpoint(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    log_request_sync(f->log);
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);
    log_fixture_crash(f);
    assert_int_equal(unlink(log_fixture_path(f, path, "partition.metadata")), 0);
    log_fixture_open(f);
    assert_non_null(log_offline_reason(f->log));
    assert_non_null(strstr(log_offline_reason(f->log), "is missing"));
    assert_int_equal(log_durable_end_offset(f->log), 5);
}

/* And for as long as nobody has asked for the partition: checkpoints that are written meanwhile do
 * not forget it. */
static void checkpoints_keep_what_they_know_of_the_nameless(void **state)
{
    struct log_fixture *f = *state;

    log_fixture_crash(f);
    put(f, "recovery-point-offset-checkpoint", "0\n2\norders 0 0\nother 3 7\n");
    char path[1024];

    (void)snprintf(path, sizeof path, "%s/other-3", f->dir);
    assert_int_equal(mkdir(path, 0755), 0);
    log_fixture_open(f);
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);
    log_fixture_close(f);

    char text[256] = "";
    FILE *in;

    (void)snprintf(path, sizeof path, "%s/recovery-point-offset-checkpoint", f->dir);
    in = fopen(path, "r");
    assert_non_null(in);
    assert_true(fread(text, 1, sizeof text - 1, in) > 0);
    fclose(in);
    assert_non_null(strstr(text, "other 3 7"));
    log_fixture_open(f);
}

/* A name that never reached the disk goes with the records that were never safe: the folder makes
 * way, and is kept. */
static void folder_that_was_never_named_makes_way(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    log_fixture_crash(f);
    put(f, "orders-0/partition.metadata", "");
    log_fixture_open(f); /* creates it anew */
    assert_null(log_offline_reason(f->log));
    assert_int_equal(log_end_offset(f->log), 0);
    assert_int_equal(log_fixture_strays(f), 1);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    log_fixture_crash(f);
    put(f, "orders-0/partition.metadata", "version: 0\ntopic_id: AB"); /* a part of it did */
    log_fixture_open(f);
    assert_null(log_offline_reason(f->log));
    assert_int_equal(log_fixture_strays(f), 2);
}

static enum log_claim claim_wrong(void *ctx, const struct log_identity *id, struct uuid *right_id)
{
    *right_id = *(const struct uuid *)ctx;
    return uuid_eq(right_id, &id->topic_id) ? LOG_OURS : LOG_WRONG_ID;
}

/* A folder with another topic's id, under a name that is ours, is offline under the right id. */
static void damaged_id_takes_the_partition_offline(void **state)
{
    struct log_fixture *f = *state;
    struct uuid right = f->id.topic_id;

    right.b[3] ^= 4;
    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    log_manager_set_aside_strays(f->manager, claim_wrong, &right);
    assert_null(log_manager_find(f->manager, &f->id.topic_id, 0));
    log_unref(f->log);
    f->log = log_manager_find(f->manager, &right, 0);
    assert_non_null(f->log);
    assert_non_null(strstr(log_offline_reason(f->log), "partition.metadata: found topic_id"));
    assert_int_equal(log_fixture_strays(f), 0);
    assert_true(exists(f, "orders-0"));
}

static enum log_claim claim_all(void *ctx, const struct log_identity *id, struct uuid *right_id)
{
    (void)ctx;
    (void)id;
    (void)right_id;
    return LOG_OURS;
}

static void on_open(struct message *m)
{
    (void)m;
}

/* A partition that lies in two directories: neither is served, the reason names both, and it is the
 * same at each start. */
static void partition_in_two_directories_is_offline(void **state)
{
    struct log_fixture *f = *state;
    char second[600], metadata[700];
    const char *dirs[2] = {f->dir, second};
    struct log_manager_options o = {.env = &f->t.env,
                                    .dirs = dirs,
                                    .dir_count = 2,
                                    .node_id = 1,
                                    .cluster_id = "cluster",
                                    .recovery_threads_per_dir = 1,
                                    .default_config = f->config};
    struct text t = {.ptr = NULL};
    struct errmsg why = {""};
    struct log_manager *m;

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    log_fixture_crash(f);
    (void)snprintf(second, sizeof second, "%s2", f->dir);
    assert_int_equal(log_manager_new(&o, false, &m, &why), ERR_NONE); /* makes the second */
    log_manager_close(m);
    (void)snprintf(metadata, sizeof metadata, "%s/orders-0", second);
    assert_int_equal(disk_mkdir(&f->t.env, metadata, &why), ERR_NONE);
    (void)snprintf(metadata, sizeof metadata, "%s/orders-0/partition.metadata", second);
    partition_metadata_format(&t, &f->id.topic_id);
    assert_int_equal(file_replace(&f->t.env, metadata, t.ptr, t.size, &why), ERR_NONE);
    text_deinit(&t);
    for (int life = 0; life < 3; life++) {
        struct message opened = {.run = on_open};

        assert_int_equal(log_manager_new(&o, false, &m, &why), ERR_NONE);
        log_manager_open_all(m, test_env_loop(&f->t), &opened);
        (void)test_env_run(&f->t);
        log_manager_set_aside_strays(m, claim_all, NULL);

        struct log *l = log_manager_find(m, &f->id.topic_id, 0);

        assert_non_null(l);
        assert_int_equal(log_directory_index(log_directory(l)), 0);
        assert_non_null(strstr(log_offline_reason(l), f->dir));
        assert_non_null(strstr(log_offline_reason(l), second));
        log_unref(l);
        log_manager_close(m);
        (void)test_env_run(&f->t);
    }
    log_fixture_open(f);
}

static enum err little_space(struct env *env, const char *path, struct disk_space *out,
                             struct errmsg *why)
{
    (void)env;
    (void)path;
    (void)why;
    *out = (struct disk_space){.total_bytes = 1000000000, .free_bytes = 1000000};
    return ERR_NONE;
}

static enum err much_space(struct env *env, const char *path, struct disk_space *out,
                           struct errmsg *why)
{
    (void)env;
    (void)path;
    (void)why;
    *out = (struct disk_space){.total_bytes = 1000000000, .free_bytes = 900000000};
    return ERR_NONE;
}

/* D4: below the reserve appends are refused, room is given back, reads and deletion go on; writing
 * resumes by itself. */
static void reserve_is_kept(void **state)
{
    struct log_fixture *f = *state;

    log_fixture_close(f);
    f->reserve_bytes = 50000000;
    log_fixture_open(f);
    f->t.disk.space = much_space;
    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    assert_true(file_ready_end(log_active(f->log)->file) > log_active(f->log)->size_bytes);
    f->t.disk.space = little_space;
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(log_fixture_append(f, .records = 5), ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(file_ready_end(log_active(f->log)->file), log_active(f->log)->size_bytes);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 5);
    assert_int_equal(log_advance_start(f->log, 2), ERR_NONE);

    struct log_dir_view view;

    log_manager_dir_view(f->manager, 0, &view);
    assert_true(view.below_reserve);
    f->t.disk.space = much_space;
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
}

static void look_for_segment(void *ctx, const struct dir_entry *e)
{
    if (strcmp(e->name, "00000000000000000000.log") == 0)
        *(bool *)ctx = !e->is_dir && e->size_bytes > 0;
}

/* A segment that cannot even be examined is not gone: the log would seem to begin behind it. */
static void what_cannot_be_examined_is_listed(void **state)
{
    struct log_fixture *f = *state;
    char folder[1024];
    struct errmsg why;
    bool found = false;

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(chmod(f->t.dir, 0755), 0);
    assert_int_equal(chmod(log_fixture_path(f, folder, ""), 0444), 0);
    (void)setfsuid(1); /* root may examine anything */

    enum err e = dir_list(&f->t.env, folder, look_for_segment, &found, &why);

    (void)setfsuid(0);
    assert_int_equal(chmod(folder, 0755), 0);
    assert_int_equal(e, ERR_NONE);
    assert_true(found);
}

static enum err broken_list(struct env *env, const char *path,
                            void (*fn)(void *ctx, const struct dir_entry *e), void *ctx,
                            struct errmsg *why)
{
    (void)env;
    (void)fn;
    (void)ctx;
    errmsg_set(why, "%s: Input/output error", path);
    return ERR_IO;
}

/* D5: a directory that cannot be read is offline; with another one the node starts. */
static void one_broken_directory_is_not_the_end(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};

    log_fixture_close(f);
    f->t.disk.dir_list = broken_list;
    f->t.disk.dir_scan = NULL;
    assert_int_equal(try_new(f, 1, "cluster", false, &why), ERR_IO);
    assert_non_null(strstr(why.text, "Input/output error"));
    f->t.disk.dir_list = disk_posix_ops.dir_list;
    log_fixture_open(f);
}

/* Every written partition is synced within sync_behind_ms, for nobody who asked. */
static void sync_follows_behind(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    for (int i = 0; i < 29; i++) {
        test_env_advance_ms(&f->t, 1000);
        (void)test_env_run(&f->t);
        (void)log_fixture_read(f, 0, INT64_MAX, 100); /* not silent */
    }
    assert_int_equal(log_durable_end_offset(f->log), 5);
}

static int parent_syncs;

static enum err count_parent_sync(struct env *env, const char *path, struct errmsg *why)
{
    size_t n = strlen(path);

    parent_syncs += n > 5 && strcmp(path + n - 5, "/data") == 0;
    return disk_posix_ops.dir_sync(env, path, why);
}

/* D3: a log's folder has a name on stable storage before its durable end moves. One sync of the
 * parent is enough for all folders that were there when it began. */
static void folders_share_the_sync_of_their_parent(void **state)
{
    struct log_fixture *f = *state;
    struct log *first = f->log, *logs[4];
    struct errmsg why;

    parent_syncs = 0;
    f->t.disk.dir_sync = count_parent_sync;
    for (int i = 0; i < 4; i++) {
        struct log_identity id = {.topic = "many", .topic_id = {{9}}, .partition = i};

        if (i == 3) { /* one that comes later */
            for (int k = 0; k < i; k++) {
                log_request_sync(logs[k]);
                assert_int_equal(log_durable_end_offset(logs[k]), 1);
                assert_int_equal(parent_syncs, 1);
            }
        }
        assert_int_equal(log_manager_create(f->manager, &id, &f->config, &logs[i], &why), ERR_NONE);
        f->log = logs[i];
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    }
    log_request_sync(logs[3]);
    assert_int_equal(parent_syncs, 2);
    for (int i = 0; i < 4; i++)
        log_unref(logs[i]);
    f->log = first;
}

static int checkpoints;

static enum err count_checkpoint(struct env *env, const char *from, const char *to,
                                 struct errmsg *why)
{
    checkpoints += strstr(to, "recovery-point-offset-checkpoint") != NULL;
    return disk_posix_ops.rename(env, from, to, why);
}

/* New replicas come by the thousand, and each begins anew where its leader's log does: there is
 * nothing about them that would have to be taken back first. */
static void new_log_begins_anew_without_a_checkpoint(void **state)
{
    struct log_fixture *f = *state;

    checkpoints = 0;
    f->t.disk.rename = count_checkpoint;
    for (int i = 0; i < 2; i++)
        assert_int_equal(log_restart(f->log, 500, NULL, 0), ERR_NONE);
    assert_int_equal(checkpoints, 0);
    assert_int_equal(log_fixture_follow(f, 500), ERR_NONE);
    assert_int_equal(log_save_checkpoints(f->log), ERR_NONE);
    assert_int_equal(log_restart(f->log, 7, NULL, 0), ERR_NONE); /* the file says 500 */
    assert_int_equal(checkpoints, 2);
}

/* What the checkpoints say of a deleted log is taken back when its name returns, and for no other
 * log that is made. */
static void a_new_name_needs_no_checkpoint(void **state)
{
    const struct log_identity other = {.topic = "other", .topic_id = {{9}}};
    struct log_fixture *f = *state;
    struct errmsg why;
    struct log *l;

    checkpoints = 0;
    f->t.disk.rename = count_checkpoint;
    log_manager_delete(f->manager, f->log);
    log_unref(f->log);
    assert_int_equal(log_manager_create(f->manager, &other, &f->config, &l, &why), ERR_NONE);
    log_unref(l);
    assert_int_equal(checkpoints, 0);
    f->id.topic_id.b[0]++;
    assert_int_equal(log_manager_create(f->manager, &f->id, &f->config, &f->log, &why), ERR_NONE);
    assert_int_equal(checkpoints, 1);
}

static struct log_fixture *one_waits; /* for the lock, while another one writes */

static void lock_as_second(struct mutex *m)
{
    struct log_fixture *f = one_waits;

    m->env = &f->t.env;
    assert_int_equal(log_save_checkpoints(f->log), ERR_NONE);
    m->env->ops->mutex_lock(m);
}

/* Whoever waited for the lock when the checkpoints were begun has them. */
static void one_write_of_the_checkpoints_serves_all_who_wait(void **state)
{
    struct log_fixture *f = *state;
    struct env_ops ops = {.mutex_lock = lock_as_second};
    struct env second = {.ops = &ops};
    struct errmsg why;

    one_waits = f;
    checkpoints = 0;
    f->t.disk.rename = count_checkpoint;
    f->log->dir->checkpoint_lock.env = &second;
    assert_int_equal(log_save_checkpoints(f->log), ERR_NONE);
    assert_int_equal(checkpoints, 1);
    assert_int_equal(log_save_checkpoints(f->log), ERR_NONE); /* they say it */
    assert_int_equal(checkpoints, 1);
    f->high_watermark = 5;
    assert_int_equal(log_dir_write_checkpoints(f->log->dir, &why), ERR_NONE);
    f->high_watermark = 4;
    for (int i = 0; i < 2; i++)
        assert_int_equal(log_save_checkpoints(f->log), ERR_NONE);
    assert_int_equal(checkpoints, 3);
}

static enum err fail_parent_sync(struct env *env, const char *path, struct errmsg *why)
{
    size_t n = strlen(path);

    if (strcmp(path + n - 5, "/data") != 0)
        return disk_posix_ops.dir_sync(env, path, why);
    errmsg_set(why, "%s: Input/output error", path);
    return ERR_IO;
}

/* S3: when the parent cannot be synced nothing is durable, whatever the files say. */
static void failed_sync_of_the_parent_is_the_logs(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    f->t.disk.dir_sync = fail_parent_sync;
    log_request_sync(f->log);
    assert_non_null(log_offline_reason(f->log));
    assert_int_equal(log_durable_end_offset(f->log), 0);
}

static void on_room(struct log_room_waiter *w)
{
    w->ready = NULL;
}

/* An append that needs room never waits behind the syncs of other logs, however slow the disk. */
static void room_is_made_while_syncs_wait(void **state)
{
    struct log_fixture *f = *state;
    struct log_room_waiter w = {.ready = on_room};

    assert_int_equal(log_fixture_append(f, .records = 5), ERR_NONE);
    f->t.pool_at_once = false;
    log_request_sync(f->log);
    log_wait_for_room(f->log, 100000, &w);
    while (test_env_run_job(&f->t, JOB_SHORT))
        ;
    assert_null(w.ready);
    assert_int_equal(log_durable_end_offset(f->log), 0);
    (void)test_env_run(&f->t);
    assert_int_equal(log_durable_end_offset(f->log), 5);
}

static void append_again(void *ctx, struct log *l)
{
    assert_int_equal(log_fixture_append((struct log_fixture *)ctx, .records = 1), ERR_NONE);
    log_request_sync(l);
}

static void note_turn(struct job *j)
{
    j->work = NULL;
}

/* A log that is written to without a pause, each record synced, keeps no thread from who waits for
 * another sync: another directory, or DeleteRecords. */
static void syncs_take_turns(void **state)
{
    struct log_fixture *f = *state;
    struct job other = {.work = note_turn};

    log_observe(f->log, &(struct log_observer){.on_durable = append_again, .ctx = f});
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    f->t.pool_at_once = false;
    log_request_sync(f->log);
    env_pool_submit(&f->t.env, JOB_SYNC, &other);
    assert_true(test_env_run_job(&f->t, JOB_SYNC));
    assert_null(other.work);
    assert_int_equal(log_durable_end_offset(f->log), 0);
    /* If threads are lacking, both classes share them. So a flusher must end its turn too. */
    assert_true(test_env_run_job(&f->t, JOB_FLUSH));
    assert_in_range(log_durable_end_offset(f->log), 1, 64);
    log_observe(f->log, &(struct log_observer){.on_durable = NULL});
    (void)test_env_run(&f->t);
}

/* ---- many logs ---- */

#define MANY 100

static void write_many(struct log_fixture *f, struct log *logs[MANY])
{
    struct log *first = f->log;
    struct errmsg why;

    for (int i = 0; i < MANY; i++) {
        struct log_identity id = {.topic = "many", .topic_id = {{9}}, .partition = i};

        assert_int_equal(log_manager_create(f->manager, &id, &f->config, &logs[i], &why), ERR_NONE);
        f->log = logs[i];
        assert_int_equal(log_fixture_append(f, .records = 1 + i % 3), ERR_NONE);
    }
    f->log = first;
}

/* Who waits for a sync does not wait for those that the clock has asked for before. */
static void an_awaited_sync_goes_first(void **state)
{
    struct log_fixture *f = *state;
    struct log *logs[MANY], *last;

    write_many(f, logs);
    last = logs[MANY - 1];
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    f->t.pool_at_once = false;
    test_env_advance_ms(&f->t, 15000);
    while (test_env_run_job(&f->t, JOB_SHORT))
        ;
    log_request_sync(last);
    assert_true(test_env_run_job(&f->t, JOB_FLUSH));
    assert_int_equal(log_durable_end_offset(last), log_end_offset(last));
    assert_int_equal(log_durable_end_offset(logs[MANY / 2]), 0);
    (void)test_env_run(&f->t);
    for (int i = 0; i < MANY; i++) {
        assert_int_equal(log_durable_end_offset(logs[i]), log_end_offset(logs[i]));
        log_unref(logs[i]);
    }
}

/* After a failover thousands of logs may be cut: what is written down is lowered for all of them at
 * once, and before the first one is shorter. */
static void many_cuts_share_one_write_of_the_checkpoints(void **state)
{
    struct log_fixture *f = *state;
    struct log *logs[MANY];
    struct errmsg why;

    write_many(f, logs);
    for (int i = 0; i < MANY; i++)
        log_request_sync(logs[i]);
    assert_int_equal(log_dir_write_checkpoints(f->log->dir, &why), ERR_NONE);
    checkpoints = 0;
    f->t.disk.rename = count_checkpoint;
    for (int i = 0; i < MANY; i++)
        log_expect_cut(logs[i], 0);
    for (int i = 0; i < MANY; i++) {
        assert_int_equal(log_truncate(logs[i], 0), ERR_NONE);
        log_unref(logs[i]);
    }
    assert_int_equal(checkpoints, 1);
    log_fixture_crash(f);
    log_fixture_open(f);
    for (int i = 0; i < MANY; i++) {
        struct log *l = log_manager_find(f->manager, &(struct uuid){{9}}, i);

        assert_null(log_offline_reason(l));
        assert_int_equal(log_end_offset(l), 0);
        log_unref(l);
    }
}

/* After a stop: each partition as it was left. */
static void check_many(struct log_fixture *f, bool clean)
{
    struct log *first;

    log_fixture_open(f);
    first = f->log;
    assert_int_equal(log_manager_started_clean(f->manager), clean);
    for (int i = 0; i < MANY; i++) {
        f->log = log_manager_find(f->manager, &(struct uuid){{9}}, i);
        assert_non_null(f->log);
        assert_int_equal(log_end_offset(f->log), 1 + i % 3);
        assert_int_equal(log_durable_end_offset(f->log), clean ? 1 + i % 3 : 0);
        assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 1 + i % 3);
        log_unref(f->log);
    }
    f->log = first;
}

static enum err fail_to_sync(struct file *f, struct errmsg *why)
{
    (void)f;
    errmsg_set(why, "Input/output error");
    return ERR_IO;
}

static enum err nothing_to_sync_all(struct file *f, struct errmsg *why)
{
    (void)f;
    (void)why;
    return ERR_NOT_FOUND;
}

static void replace_calls(struct file *file, struct file_ops *ops,
                          enum err (*sync)(struct file *, struct errmsg *),
                          enum err (*sync_all)(struct file *, struct errmsg *))
{
    *ops = *file->ops;
    if (sync != NULL)
        ops->sync = sync;
    if (sync_all != NULL)
        ops->sync_all = sync_all;
    file->ops = ops;
}

static void position_hints_begin_small_and_survive_their_growth(void **state)
{
    struct log_fixture *f = *state;

    for (int end = 1; end <= 2 * HINTS_APPENDED; end++) {
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
        assert_int_equal(f->log->hints->appended_count, end <= 4 ? 4 : HINTS_APPENDED);
        for (int offset = MAX(end - HINTS_APPENDED, 0); offset < end; offset++)
            assert_int_equal(f->log->hints->slots[offset % HINTS_APPENDED].offset, offset);
        if (end > 2) /* a third read would make them grow too */
            assert_int_equal(log_fixture_read(f, end - 1, INT64_MAX, 1000), 1);
    }
}

/* Many unsynced logs are synced as one: no file of theirs is synced by itself. */
static void many_logs_stop_with_one_sync(void **state)
{
    struct log_fixture *f = *state;
    struct log *logs[MANY];

    write_many(f, logs);
    for (int i = 0; i < MANY; i++) {
        replace_calls(log_active(logs[i])->file, &f->broken, fail_to_sync, NULL);
        log_unref(logs[i]);
    }
    log_fixture_close(f);
    check_many(f, true);
}

/* One log can have as many unsynced files. Its leader epochs must still reach the disk. */
static void many_segments_stop_with_one_sync(void **state)
{
    struct log_fixture *f = *state;

    while (f->log->segment_count < MANY)
        assert_int_equal(log_fixture_append(f, .value_bytes = 1000), ERR_NONE);
    assert_int_equal(log_fixture_append(f, .leader_epoch = 7), ERR_NONE);

    int64_t end = log_end_offset(f->log);

    for (int i = 0; i < f->log->segment_count; i++)
        replace_calls(f->log->segments[i]->file, &f->broken, fail_to_sync, NULL);
    log_fixture_close(f);
    log_fixture_open(f);
    assert_int_equal(log_durable_end_offset(f->log), end);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 10000), end);
    assert_true(log_fixture_exists(f, "leader-epoch-checkpoint"));
    assert_int_equal(log_leader_epoch_at(f->log, end - 1), 7);
}

/* When that one fails nothing is vouched for: no marker, no recovery point, and every log is looked
 * at by the next start. */
static void failed_sync_of_many_is_no_clean_stop(void **state)
{
    struct log_fixture *f = *state;
    struct log *logs[MANY];

    write_many(f, logs);
    for (int i = 0; i < MANY; i++)
        log_unref(logs[i]);
    replace_calls(f->manager->dirs[0].lock_file, &f->broken, NULL, fail_to_sync);
    log_fixture_close(f);
    assert_false(exists(f, ".kafka_cleanshutdown"));
    check_many(f, false);
}

/* A disk that knows no such sync does with one for each; and one that fails is that log's alone. */
static void logs_stop_with_a_sync_each(void **state)
{
    struct log_fixture *f = *state;
    struct file_ops whole_dir;
    struct log *logs[MANY];

    write_many(f, logs);
    replace_calls(f->manager->dirs[0].lock_file, &whole_dir, NULL, nothing_to_sync_all);
    replace_calls(log_active(logs[7])->file, &f->broken, fail_to_sync, NULL);
    for (int i = 0; i < MANY; i++)
        log_unref(logs[i]);
    log_fixture_close(f);
    log_fixture_open(f);
    assert_true(log_manager_started_clean(f->manager)); /* what it lists is vouched for */
    for (int i = 0; i < MANY; i++) {
        struct log *l = log_manager_find(f->manager, &(struct uuid){{9}}, i);

        assert_int_equal(log_end_offset(l), 1 + i % 3);
        assert_int_equal(log_durable_end_offset(l), i == 7 ? 0 : 1 + i % 3);
        log_unref(l);
    }
}

/* A start does not wait for folders that were deleted before it; they go soon after. */
static void deleted_folders_go_after_the_start(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    log_fixture_close(f);
    for (int i = 0; i < 200; i++) {
        (void)snprintf(path, sizeof path, "%s/gone-%d.0123456789abcdef0123456789abcdef-delete",
                       f->dir, i);
        assert_int_equal(mkdir(path, 0755), 0);
    }
    put(f, "gone-0.0123456789abcdef0123456789abcdef-delete/00000000000000000000.log", "x");
    (void)snprintf(path, sizeof path, "%s/do-not-delete", f->dir); /* an operator's */
    assert_int_equal(mkdir(path, 0755), 0);
    log_fixture_open(f);
    assert_true(exists(f, "gone-0.0123456789abcdef0123456789abcdef-delete"));
    assert_true(exists(f, "gone-199.0123456789abcdef0123456789abcdef-delete"));
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_false(exists(f, "gone-0.0123456789abcdef0123456789abcdef-delete"));
    assert_false(exists(f, "gone-199.0123456789abcdef0123456789abcdef-delete"));
    assert_true(exists(f, "do-not-delete"));
}

/* Each call for a file of records takes 80 ms. */
static struct {
    uint64_t oldest_ns; /* what the heartbeats would have told of */
    int removed;
    bool stop; /* begins with the next that is removed */
} slow;

static void wait_for_disk(struct env *env, const char *path)
{
    struct log_fixture *f =
        CONTAINER_OF(CONTAINER_OF(env, struct test_env, env), struct log_fixture, t);

    if (strstr(path, ".log") != NULL)
        f->t.now_ns += 80000000;
    slow.oldest_ns = MAX(slow.oldest_ns, log_manager_oldest_io_ns(f->manager));
}

static enum err rename_slowly(struct env *env, const char *from, const char *to, struct errmsg *why)
{
    wait_for_disk(env, from);
    return disk_posix_ops.rename(env, from, to, why);
}

static enum err remove_slowly(struct env *env, const char *path, struct errmsg *why)
{
    struct log_fixture *f =
        CONTAINER_OF(CONTAINER_OF(env, struct test_env, env), struct log_fixture, t);

    wait_for_disk(env, path);
    slow.removed += strstr(path, ".log") != NULL;
    if (slow.stop)
        f->manager->closing = true;
    return disk_posix_ops.unlink(env, path, why);
}

static void count_deleted(void *ctx, const struct dir_entry *e)
{
    *(int *)ctx += strstr(e->name, "-delete") != NULL;
}

static int deleted_folders(struct log_fixture *f)
{
    struct errmsg why;
    int n = 0;

    assert_int_equal(dir_list(&f->t.env, f->dir, count_deleted, &n, &why), ERR_NONE);
    return n;
}

/* [H9] Segments are removed while nobody waits for their log, however many go at once, and do not
 * make the node look like one whose disk does not answer. A stop before that leaves them to the
 * next start. */
static void deleted_segments_keep_nobody_waiting(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100), ERR_NONE);

    int count = log_segment_count(f->log);

    assert_true(count > 3);
    slow.oldest_ns = 0;
    slow.removed = 0;
    f->t.disk.rename = rename_slowly;
    f->t.disk.unlink = remove_slowly;
    assert_int_equal(log_advance_start(f->log, 300), ERR_NONE);
    assert_int_equal(log_segment_count(f->log), 1);
    assert_false(log_fixture_exists(f, "00000000000000000000.log"));
    assert_int_equal(slow.removed, 0);
    assert_in_range(slow.oldest_ns, 1, 80000000);
    log_fixture_close(f);
    assert_int_equal(deleted_folders(f), 1);
    log_fixture_open(f);
    assert_int_equal(slow.removed, 0);
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(slow.removed, count);
    assert_int_equal(deleted_folders(f), 0);
}

/* A stop waits for the removal of one file, not of all that a deleted partition had. */
static void a_stop_ends_the_removal_of_a_folder(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100), ERR_NONE);
    log_manager_delete(f->manager, f->log);
    slow.removed = 0;
    slow.stop = true;
    f->t.disk.unlink = remove_slowly;
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);
    slow.stop = false;
    assert_true(slow.removed <= 1);
    assert_int_equal(deleted_folders(f), 1);
    log_fixture_close(f);
    log_fixture_open(f);
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(deleted_folders(f), 0);
}

static enum err sync_slowly(struct file *f, struct errmsg *why)
{
    (void)why;
    wait_for_disk(f->env, ".log");
    return ERR_NONE;
}

/* [H9] Nor does a sync of many files. */
static void each_file_is_synced_by_itself(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100), ERR_NONE);
    for (int i = 0; i < log_segment_count(f->log); i++)
        replace_calls(f->log->segments[i]->file, &f->broken, sync_slowly, NULL);
    slow.oldest_ns = 0;
    log_request_sync(f->log);
    assert_int_equal(log_durable_end_offset(f->log), 300);
    assert_in_range(slow.oldest_ns, 1, 80000000);
}

/* ---- metadata.log.dir ---- */

static struct log_manager *open_with_metadata(struct log_fixture *f, const char *metadata_dir,
                                              enum err expected, struct errmsg *why)
{
    struct log_manager *m = NULL;
    struct log_manager_options o = {.env = &f->t.env,
                                    .dirs = f->dirs,
                                    .dir_count = 1,
                                    .metadata_dir = metadata_dir,
                                    .node_id = 1,
                                    .default_config = f->config};

    assert_int_equal(log_manager_new(&o, false, &m, why), expected);
    return m;
}

/* Outside log.dirs it is known by an id of its own, which stays; it has its own lock, and it is
 * there that the raft files are noted, and the cluster. */
static void metadata_directory_is_its_own(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};
    struct log_dir_view view;
    char dir[600], path[700];

    log_fixture_close(f);
    (void)snprintf(dir, sizeof dir, "%s/metadata", f->t.dir);

    struct log_manager *m = open_with_metadata(f, dir, ERR_NONE, &why);
    struct uuid id = *log_manager_metadata_directory_id(m);

    log_manager_dir_view(m, 0, &view);
    assert_false(uuid_eq(&id, &view.directory_id));
    assert_false(uuid_is_zero(&id));
    assert_int_equal(log_manager_dir_count(m), 1);
    assert_int_equal(log_manager_set_cluster_id(m, "cluster", &why), ERR_NONE);
    assert_false(log_manager_had_raft_files(m));
    assert_int_equal(log_manager_note_raft_files(m, &why), ERR_NONE);

    (void)snprintf(path, sizeof path, "%s/.lock", dir);

    struct file *lock;

    assert_int_equal(disk_lock(&f->t.env, path, &lock, &why), ERR_EXISTS);
    log_manager_unref(m);

    m = open_with_metadata(f, dir, ERR_NONE, &why);
    assert_true(uuid_eq(&id, log_manager_metadata_directory_id(m)));
    assert_true(log_manager_had_raft_files(m));
    assert_string_equal(log_manager_cluster_id(m), "cluster");
    log_manager_unref(m);

    (void)snprintf(path, sizeof path, "%s/other", f->t.dir);
    m = open_with_metadata(f, path, ERR_NONE, &why); /* the log directory remembers */
    assert_true(log_manager_had_raft_files(m));
    log_manager_unref(m);

    /* One of log.dirs, however it is spelled, is that one. */
    (void)snprintf(path, sizeof path, "%s//./data/", f->t.dir);
    m = open_with_metadata(f, path, ERR_NONE, &why);
    log_manager_dir_view(m, 0, &view);
    assert_true(uuid_eq(&view.directory_id, log_manager_metadata_directory_id(m)));
    log_manager_unref(m);
    log_fixture_open(f);
}

/* D1: the other directories serve without one that another process holds (D5), but not without that
 * of the raft files. */
static void locked_metadata_directory_is_refused(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};
    struct log_manager *m;
    char second[600];

    (void)snprintf(second, sizeof second, "%s/second", f->t.dir);

    const char *dirs[] = {f->dir, second};
    struct log_manager_options o = {.env = &f->t.env,
                                    .dirs = dirs,
                                    .dir_count = 2,
                                    .metadata_dir = f->dir,
                                    .node_id = 1,
                                    .default_config = f->config};

    assert_int_equal(log_manager_new(&o, false, &m, &why), ERR_IO);
    assert_non_null(strstr(why.text, "locked"));
    o.metadata_dir = second;
    assert_int_equal(log_manager_new(&o, false, &m, &why), ERR_NONE);
    log_manager_unref(m);
}

/* Who removes meta.properties wants a new voter: the directory is known by another id from then on.
 */
static void a_removed_identity_is_made_anew(void **state)
{
    struct log_fixture *f = *state;
    struct log_dir_view view;
    char path[1024];
    struct uuid id;

    log_manager_dir_view(f->manager, 0, &view);
    id = view.directory_id;
    log_fixture_close(f);
    assert_int_equal(unlink(log_fixture_path(f, path, "../meta.properties")), 0);
    log_fixture_open(f);
    log_manager_dir_view(f->manager, 0, &view);
    assert_false(uuid_is_zero(&view.directory_id));
    assert_false(uuid_eq(&view.directory_id, &id));
}

/* One of another node is refused; and a voter whose metadata.log.dir is lost, or has been moved,
 * does not pass for one that never voted. */
static void metadata_directory_is_checked(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};
    char dir[600], other[600];

    assert_int_equal(log_manager_note_raft_files(f->manager, &why), ERR_NONE);
    log_fixture_close(f);
    (void)snprintf(dir, sizeof dir, "%s/metadata", f->t.dir);

    struct log_manager *m = open_with_metadata(f, dir, ERR_NONE, &why);

    assert_true(log_manager_had_raft_files(m));
    assert_int_equal(log_manager_note_raft_files(m, &why), ERR_NONE);
    log_manager_unref(m);
    (void)snprintf(other, sizeof other, "%s/other", f->t.dir);
    m = open_with_metadata(f, other, ERR_NONE, &why);
    assert_true(log_manager_had_raft_files(m));
    log_manager_unref(m);
    put(f, "../metadata/meta.properties", "version=1\nnode.id=2\ncluster.id=cluster\n");
    assert_null(open_with_metadata(f, dir, ERR_CONFIG, &why));
    assert_non_null(strstr(why.text, "metadata/meta.properties: node.id: found 2, expected 1"));
    log_fixture_open(f);
}

/* F10: the producer state comes with a batch that may begin below the leader's log start offset. */
static void a_second_restart_needs_no_checkpoint(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_restart(f->log, 500, NULL, 0), ERR_NONE);
    checkpoints = 0;
    f->t.disk.rename = count_checkpoint;
    test_env_advance_ms(&f->t, 61000);
    (void)test_env_run(&f->t);
    assert_int_equal(checkpoints, 1);
    assert_int_equal(log_kept_start_offset(f->log), 500);
    f->high_watermark = 497;
    assert_int_equal(log_save_checkpoints(f->log), ERR_NONE);
    assert_int_equal(log_restart(f->log, 497, NULL, 0), ERR_NONE);
    assert_int_equal(checkpoints, 1);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_start_offset(f->log), 497);
}

static void a_moved_start_rewrites_only_its_own_checkpoint(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    checkpoints = 0;
    f->t.disk.rename = count_checkpoint;
    assert_int_equal(log_advance_start(f->log, 2), ERR_NONE);
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(checkpoints, 0);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_start_offset(f->log), 2);
}

static void a_read_names_the_next_segment(void **state)
{
    struct log_fixture *f = *state;
    const struct {
        int64_t offset, limit, next;
    } cases[] = {{0, 6, 3}, {0, 3, 0}, {3, 6, 0}};

    f->config.segment_bytes = 2000;
    log_configure(f->log, &f->config);
    for (int i = 0; i < 2; i++)
        assert_int_equal(log_fixture_append(f, .records = 3, .value_bytes = 500), ERR_NONE);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const struct log_read_options o = {
            .offset = cases[i].offset, .offset_limit = cases[i].limit, .bytes_max = 10000};
        struct log_read_result out;

        assert_int_equal(log_read(f->log, &o, &out), ERR_NONE);
        assert_int_equal(out.next_segment_offset, cases[i].next);
        ioqueue_deinit(&out.data);
    }
}

static struct log *log_to_restart;

static enum err restart_during_checkpoint(struct env *env, const char *from, const char *to,
                                          struct errmsg *why)
{
    struct log *l = log_to_restart;

    if (l != NULL && strstr(to, "log-start-offset-checkpoint") != NULL) {
        log_to_restart = NULL;
        assert_int_equal(log_restart(l, 500, NULL, 0), ERR_NONE);
    }
    return count_checkpoint(env, from, to, why);
}

/* The checkpoint has the offsets from before the first restart, and ends after it. */
static void an_overlapping_checkpoint_does_not_slow_the_second_restart(void **state)
{
    struct log_fixture *f = *state;

    log_to_restart = f->log;
    f->t.disk.rename = restart_during_checkpoint;
    for (int i = 0; i < 2; i++) {
        test_env_advance_ms(&f->t, 61000);
        (void)test_env_run(&f->t);
        assert_int_equal(log_kept_start_offset(f->log), 500);
    }
    checkpoints = 0;
    assert_int_equal(log_restart(f->log, 497, NULL, 0), ERR_NONE);
    assert_int_equal(checkpoints, 0);
}

/* The quorum takes a voter without a probe as working. The clock has just begun. */
static void a_directory_is_probed_as_soon_as_it_is_open(UNUSED void **state)
{
    struct log_fixture f;
    struct directory_vitals vitals;

    log_fixture_init(&f);
    log_fixture_open(&f);
    log_manager_probe(f.manager, false);
    (void)log_manager_measure(f.manager, 0, &vitals);
    assert_int_equal(vitals.sync_age_ms, 0);
    log_fixture_deinit(&f);
}

/* The second directory completes a probe and a MiB of work. Returns the work that the first one
 * reports. */
static int64_t work_after_a_neighbours_probe(struct log_fixture *f)
{
    struct directory_vitals vitals;

    log_dir_probe(&f->manager->dirs[1]);
    atomic_fetch_add(&f->manager->dirs[1].work_bytes, 1 << 20);
    (void)log_manager_measure(f->manager, 0, &vitals);
    return vitals.work_bytes;
}

/* The directories of one file system share their work, which excuses a slow probe. But a probe that
 * a much later one has overtaken does not wait in the same queue. */
static void a_neighbours_work_excuses_no_overtaken_probe(UNUSED void **state)
{
    struct log_fixture f;
    char second[512];

    log_fixture_init(&f);
    f.dirs[1] = test_env_path(&f.t, second, "second");
    f.dir_count = 2;
    log_fixture_open(&f);
    f.t.now_ns += UINT64_C(1000000000);
    atomic_store(&f.manager->dirs[0].probe_running_ns, f.t.now_ns);
    f.t.now_ns += UINT64_C(1000000000);

    int64_t shared_bytes = work_after_a_neighbours_probe(&f);

    assert_true(shared_bytes >= 1 << 20);
    f.t.now_ns += UINT64_C(1000000000);
    assert_true(work_after_a_neighbours_probe(&f) <= shared_bytes - (1 << 20));
    log_fixture_deinit(&f);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(locked_directory_is_refused),
        TEST(an_overlapping_checkpoint_does_not_slow_the_second_restart),
        TEST(a_second_restart_needs_no_checkpoint),
        TEST(a_moved_start_rewrites_only_its_own_checkpoint),
        TEST(a_read_names_the_next_segment),
        TEST(foreign_directory_is_refused),
        TEST(kafka_data_needs_adoption),
        TEST(open_transactions_are_not_adopted),
        TEST(marker_lives_for_one_start),
        TEST(clean_start_opens_no_file),
        TEST(damaged_clean_state_is_passed_over),
        TEST(clean_state_from_before_kafka_is_passed_over),
        TEST(high_watermark_is_checkpointed),
        TEST(high_watermark_of_lost_records_does_not_return),
        TEST(recreated_topic_is_new),
        TEST(recreated_topic_is_new_after_crashes),
        TEST(deletion_waits_for_its_delay),
        TEST(late_readers_leave_a_new_segment_alone),
        TEST(strays_are_set_aside),
        TEST(nameless_folder_keeps_its_place),
        TEST(lost_name_is_remembered_by_a_checkpoint),
        TEST(folder_that_was_never_named_makes_way),
        TEST(checkpoints_keep_what_they_know_of_the_nameless),
        TEST(damaged_id_takes_the_partition_offline),
        TEST(partition_in_two_directories_is_offline),
        TEST(reserve_is_kept),
        TEST(what_cannot_be_examined_is_listed),
        TEST(one_broken_directory_is_not_the_end),
        TEST(sync_follows_behind),
        TEST(folders_share_the_sync_of_their_parent),
        TEST(new_log_begins_anew_without_a_checkpoint),
        TEST(a_new_name_needs_no_checkpoint),
        TEST(one_write_of_the_checkpoints_serves_all_who_wait),
        TEST(failed_sync_of_the_parent_is_the_logs),
        TEST(room_is_made_while_syncs_wait),
        TEST(syncs_take_turns),
        TEST(an_awaited_sync_goes_first),
        TEST(many_cuts_share_one_write_of_the_checkpoints),
        TEST(position_hints_begin_small_and_survive_their_growth),
        TEST(many_logs_stop_with_one_sync),
        TEST(many_segments_stop_with_one_sync),
        TEST(failed_sync_of_many_is_no_clean_stop),
        TEST(logs_stop_with_a_sync_each),
        TEST(deleted_folders_go_after_the_start),
        TEST(deleted_segments_keep_nobody_waiting),
        TEST(each_file_is_synced_by_itself),
        TEST(a_stop_ends_the_removal_of_a_folder),
        TEST(metadata_directory_is_its_own),
        TEST(locked_metadata_directory_is_refused),
        TEST(metadata_directory_is_checked),
        TEST(a_removed_identity_is_made_anew),
        cmocka_unit_test(a_directory_is_probed_as_soon_as_it_is_open),
        cmocka_unit_test(a_neighbours_work_excuses_no_overtaken_probe),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
