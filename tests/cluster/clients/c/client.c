/* client.c -- librdkafka's C interface under the commands of tests/cluster/README.md.
 *
 * One JSON command a line on stdin, one JSON answer a line on stdout. `read` uses librdkafka's
 * simple consumer (partitions and offsets given by us, no group), `join` the one of groups. A test
 * program: memory that lives as long as the process is not freed.
 */
#include <ctype.h>
#include <jansson.h>
#include <librdkafka/rdkafka.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define TIMEOUT_MS       15000
#define READ_SECONDS_MAX 20
#define PARTITIONS_MAX   64

/* An answer {"error": name}; the name is Kafka's where the error came from the broker. */
static json_t *failed(rd_kafka_resp_err_t err)
{
    return json_pack("{s:s}", "error", rd_kafka_err2name(err));
}

static json_t *failed_text(const char *text)
{
    fprintf(stderr, "%s\n", text);
    return json_pack("{s:s}", "error", text);
}

static const char *text_of(const json_t *object, const char *key)
{
    return json_string_value(json_object_get(object, key));
}

static int64_t int_of(const json_t *object, const char *key)
{
    return json_integer_value(json_object_get(object, key));
}

static int partitions_of(const json_t *c)
{
    int64_t partitions = int_of(c, "partitions");

    if (partitions < 0 || partitions > PARTITIONS_MAX) {
        fprintf(stderr, "more than %d partitions\n", PARTITIONS_MAX);
        exit(2);
    }
    return (int)partitions;
}

static void set(rd_kafka_conf_t *conf, const char *key, const char *value)
{
    char error[256];

    if (rd_kafka_conf_set(conf, key, value, error, sizeof(error)) != RD_KAFKA_CONF_OK) {
        fprintf(stderr, "%s\n", error);
        exit(2);
    }
}

static void set_int(rd_kafka_conf_t *conf, const char *key, const json_t *value)
{
    char text[32];

    if (!json_is_integer(value))
        return;
    snprintf(text, sizeof(text), "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    set(conf, key, text);
}

/* The file that MATRIX_SECURITY names (see secure_test.py), or NULL. */
static json_t *load_security(rd_kafka_conf_t *conf)
{
    const char *path = getenv("MATRIX_SECURITY"), *key;
    json_t *security = path ? json_load_file(path, 0, NULL) : NULL, *value;

    json_object_foreach(json_object_get(security, "librdkafka"), key, value)
        set(conf, key, json_string_value(value));
    return security;
}

/* Debian's librdkafka cannot fetch a token itself. */
static void set_token(rd_kafka_t *rk, const json_t *security)
{
    const char *token = text_of(security, "token");
    char error[256];

    if (token && rd_kafka_oauthbearer_set_token(rk, token, (time(NULL) + 3600) * 1000, "unused",
                                                NULL, 0, error, sizeof(error))) {
        fprintf(stderr, "%s\n", error);
        exit(2);
    }
}

static rd_kafka_t *new_handle(rd_kafka_type_t type, rd_kafka_conf_t *conf, const char *bootstrap)
{
    json_t *security = load_security(conf);
    char error[256];

    set(conf, "bootstrap.servers", bootstrap);
    rd_kafka_t *rk = rd_kafka_new(type, conf, error, sizeof(error));

    if (!rk) {
        fprintf(stderr, "%s\n", error);
        exit(2);
    }
    set_token(rk, security);
    json_decref(security);
    return rk;
}

/* Hexadecimal text of bytes as a JSON string; JSON null for NULL. */
static json_t *hex_json(const void *bytes, size_t length)
{
    static const char digits[] = "0123456789abcdef";

    if (!bytes)
        return json_null();
    char *text = malloc(2 * length + 1);

    for (size_t i = 0; i < length; i++) {
        unsigned char b = ((const unsigned char *)bytes)[i];
        text[2 * i] = digits[b >> 4];
        text[2 * i + 1] = digits[b & 15];
    }
    json_t *json = json_stringn(text, 2 * length);

    free(text);
    return json;
}

static int nibble(char digit)
{
    return digit <= '9' ? digit - '0' : digit - 'a' + 10;
}

/* The reverse of hex_json. An empty string gives a pointer that is not NULL, since Kafka tells them
 * apart. */
static void *unhex(const json_t *json, size_t *length)
{
    *length = json_string_length(json) / 2;
    if (!json_is_string(json))
        return NULL;
    const char *text = json_string_value(json);
    unsigned char *bytes = malloc(*length + 1);

    for (size_t i = 0; i < *length; i++)
        bytes[i] = (unsigned char)(nibble(text[2 * i]) << 4 | nibble(text[2 * i + 1]));
    return bytes;
}

static void write_line(FILE *f, json_t *line)
{
    json_dumpf(line, f, JSON_COMPACT);
    fputc('\n', f);
    json_decref(line);
}

/* --- producing ------------------------------------------------------------------------- */

struct produced {
    json_t *note; /* what was sent; the delivery report adds what was answered */
    rd_kafka_resp_err_t *err;
};

static void on_delivery(rd_kafka_t *rk, const rd_kafka_message_t *m, void *opaque)
{
    struct produced *sent = m->_private;

    (void)rk;
    (void)opaque;
    if (m->err) {
        *sent->err = m->err;
        return;
    }
    json_object_set_new(sent->note, "offset", json_integer(m->offset));
    json_object_set_new(sent->note, "answered_timestamp",
                        json_integer(rd_kafka_message_timestamp(m, NULL)));
}

static rd_kafka_headers_t *headers_of(const json_t *list)
{
    rd_kafka_headers_t *headers = rd_kafka_headers_new(json_array_size(list));
    size_t i, length;
    json_t *header;

    json_array_foreach(list, i, header)
    {
        void *value = unhex(json_array_get(header, 1), &length);
        rd_kafka_header_add(headers, json_string_value(json_array_get(header, 0)), -1, value,
                            (ssize_t)length);
        free(value);
    }
    return headers;
}

static rd_kafka_resp_err_t send_one(rd_kafka_t *rk, const char *topic, struct produced *sent)
{
    size_t key_length, value_length;
    void *key = unhex(json_object_get(sent->note, "key"), &key_length);
    void *value = unhex(json_object_get(sent->note, "value"), &value_length);
    rd_kafka_resp_err_t err;

    do {
        rd_kafka_headers_t *headers = headers_of(json_object_get(sent->note, "headers"));
        err = rd_kafka_producev(rk, RD_KAFKA_V_TOPIC(topic),
                                RD_KAFKA_V_PARTITION((int32_t)int_of(sent->note, "partition")),
                                RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY),
                                RD_KAFKA_V_KEY(key, key_length),
                                RD_KAFKA_V_VALUE(value, value_length), RD_KAFKA_V_HEADERS(headers),
                                RD_KAFKA_V_TIMESTAMP(int_of(sent->note, "timestamp")),
                                RD_KAFKA_V_OPAQUE(sent), RD_KAFKA_V_END);
        if (err)
            rd_kafka_headers_destroy(headers); /* else the message has taken them */
        rd_kafka_poll(rk, err ? 50 : 0);
    } while (err == RD_KAFKA_RESP_ERR__QUEUE_FULL);
    free(key);
    free(value);
    return err;
}

/* Without this, a new producer may look for its topic only a second later. */
static void find_topic(rd_kafka_t *rk, const char *name)
{
    rd_kafka_topic_t *topic = rd_kafka_topic_new(rk, name, NULL);
    const struct rd_kafka_metadata *metadata;

    if (!rd_kafka_metadata(rk, 0, topic, &metadata, TIMEOUT_MS))
        rd_kafka_metadata_destroy(metadata);
    rd_kafka_topic_destroy(topic);
}

static json_t *do_produce(rd_kafka_t *admin, const json_t *c)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    const json_t *idempotent = json_object_get(c, "idempotent");
    json_t *answer = NULL;

    (void)admin;
    set(conf, "linger.ms", "5");
    set(conf, "delivery.timeout.ms", "15000");
    if (text_of(c, "compression"))
        set(conf, "compression.type", text_of(c, "compression"));
    if (json_is_boolean(idempotent))
        set(conf, "enable.idempotence", json_is_true(idempotent) ? "true" : "false");
    set_int(conf, "max.in.flight.requests.per.connection", json_object_get(c, "in_flight"));
    set_int(conf, "batch.size", json_object_get(c, "batch_bytes"));
    rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);

    rd_kafka_t *rk = new_handle(RD_KAFKA_PRODUCER, conf, text_of(c, "bootstrap"));
    FILE *plan = fopen(text_of(c, "plan"), "r");
    json_t *notes = json_array();
    rd_kafka_resp_err_t err = RD_KAFKA_RESP_ERR_NO_ERROR;
    rd_kafka_resp_err_t refused = RD_KAFKA_RESP_ERR_NO_ERROR;
    json_t *note;

    find_topic(rk, text_of(c, "topic"));
    while (!refused && (note = json_loadf(plan, JSON_DISABLE_EOF_CHECK, NULL))) {
        struct produced *sent = malloc(sizeof(*sent));
        *sent = (struct produced){.note = note, .err = &err};
        json_array_append_new(notes, note);
        refused = send_one(rk, text_of(c, "topic"), sent);
    }
    fclose(plan);
    rd_kafka_resp_err_t late = rd_kafka_flush(rk, TIMEOUT_MS + 1000);

    if (refused || err || late) {
        answer = failed(refused ? refused : err ? err : late);
    } else {
        FILE *out = fopen(text_of(c, "out"), "w");
        size_t i;
        json_array_foreach(notes, i, note) write_line(out, json_incref(note));
        fclose(out);
        answer = json_object();
    }
    json_decref(notes);
    rd_kafka_destroy(rk);
    return answer;
}

/* --- reading --------------------------------------------------------------------------- */

static json_t *line_of(const rd_kafka_message_t *m)
{
    rd_kafka_timestamp_type_t type;
    int64_t timestamp = rd_kafka_message_timestamp(m, &type);
    rd_kafka_headers_t *headers = NULL;
    json_t *list = json_array();
    const char *name;
    const void *value;
    size_t length;

    rd_kafka_message_headers(m, &headers);
    for (size_t i = 0; headers && !rd_kafka_header_get_all(headers, i, &name, &value, &length); i++)
        json_array_append_new(list, json_pack("[s, o]", name, hex_json(value, length)));

    return json_pack(
        "{s:i, s:I, s:I, s:s, s:o, s:o, s:o}", "partition", (int)m->partition, "offset",
        (json_int_t)m->offset, "timestamp", (json_int_t)timestamp, "timestamp_type",
        type == RD_KAFKA_TIMESTAMP_LOG_APPEND_TIME ? "append" : "create", "key",
        hex_json(m->key, m->key_len), "value", hex_json(m->payload, m->len), "headers", list);
}

static rd_kafka_resp_err_t offsets_at_time(rd_kafka_t *rk, const char *topic, int partitions,
                                           int64_t ms, int64_t *offsets)
{
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(partitions);

    for (int p = 0; p < partitions; p++)
        rd_kafka_topic_partition_list_add(list, topic, p)->offset = ms;
    rd_kafka_resp_err_t err = rd_kafka_offsets_for_times(rk, list, TIMEOUT_MS);

    for (int i = 0; i < list->cnt; i++) {
        rd_kafka_topic_partition_t *tp = &list->elems[i];
        offsets[tp->partition] = tp->offset < 0 ? -1 : tp->offset;
        if (!err)
            err = tp->err;
    }
    rd_kafka_topic_partition_list_destroy(list);
    return err;
}

static rd_kafka_resp_err_t watermarks(rd_kafka_t *rk, const char *topic, int partitions,
                                      int64_t *low, int64_t *high)
{
    rd_kafka_resp_err_t err = RD_KAFKA_RESP_ERR_NO_ERROR;

    for (int p = 0; p < partitions && !err; p++)
        err = rd_kafka_query_watermark_offsets(rk, topic, p, &low[p], &high[p], TIMEOUT_MS);
    return err;
}

/* Consumes until each partition that starts below its end has reached it. */
static json_t *consume(rd_kafka_t *rk, const char *topic, int partitions, const int64_t *start,
                       const int64_t *end, FILE *out)
{
    rd_kafka_topic_t *rkt = rd_kafka_topic_new(rk, topic, NULL);
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    time_t deadline = time(NULL) + READ_SECONDS_MAX;
    json_t *error = NULL;
    int missing = 0;

    for (int p = 0; p < partitions; p++) {
        if (start[p] >= end[p])
            continue;
        missing++;
        rd_kafka_consume_start_queue(rkt, p, start[p], queue);
    }
    while (missing > 0 && !error) {
        rd_kafka_message_t *m = rd_kafka_consume_queue(queue, 200);

        if (time(NULL) > deadline)
            error = failed_text("not at the end in time");
        if (!m)
            continue;
        if (m->err) {
            fprintf(stderr, "%s\n", rd_kafka_message_errstr(m));
            error = failed(m->err);
        } else {
            missing -= m->offset + 1 == end[m->partition];
            write_line(out, line_of(m));
        }
        rd_kafka_message_destroy(m);
    }
    for (int p = 0; p < partitions; p++) {
        if (start[p] < end[p])
            rd_kafka_consume_stop(rkt, p);
    }
    rd_kafka_queue_destroy(queue);
    rd_kafka_topic_destroy(rkt);
    return error ? error : json_object();
}

static json_t *do_read(rd_kafka_t *admin, const json_t *c)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    const char *topic = text_of(c, "topic");
    const json_t *given = json_object_get(c, "offsets");
    const json_t *ms = json_object_get(c, "time");
    int partitions = partitions_of(c);
    int64_t start[PARTITIONS_MAX], end[PARTITIONS_MAX];

    (void)admin;
    set(conf, "auto.offset.reset", "error");
    set(conf, "fetch.wait.max.ms", "50");
    rd_kafka_t *rk = new_handle(RD_KAFKA_CONSUMER, conf, text_of(c, "bootstrap"));
    rd_kafka_resp_err_t err = watermarks(rk, topic, partitions, start, end);

    if (!err && ms)
        err = offsets_at_time(rk, topic, partitions, json_integer_value(ms), start);
    for (int p = 0; p < partitions; p++) {
        if (given)
            start[p] = json_integer_value(json_array_get(given, (size_t)p));
        if (start[p] < 0)
            start[p] = end[p];
    }
    json_t *answer = NULL;

    if (err) {
        answer = failed(err);
    } else {
        FILE *out = fopen(text_of(c, "out"), "w");
        answer = consume(rk, topic, partitions, start, end, out);
        fclose(out);
    }
    rd_kafka_destroy(rk);
    return answer;
}

/* Notes the positions that differ from those in `noted`. */
static void note_positions(rd_kafka_t *rk, rd_kafka_topic_partition_list_t *noted, FILE *out)
{
    rd_kafka_topic_partition_list_t *now = rd_kafka_topic_partition_list_copy(noted);

    rd_kafka_position(rk, now);
    for (int i = 0; i < now->cnt; i++) {
        const rd_kafka_topic_partition_t *tp = &now->elems[i];

        if (tp->offset != noted->elems[i].offset)
            write_line(out, json_pack("{s:s, s:i, s:I}", "topic", tp->topic, "partition",
                                      (int)tp->partition, "position", (json_int_t)tp->offset));
        noted->elems[i].offset = tp->offset;
    }
    rd_kafka_topic_partition_list_destroy(now);
}

static json_t *do_follow(rd_kafka_t *admin, const json_t *c)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(1);
    FILE *out = fopen(text_of(c, "out"), "w");
    json_t *start, *error = NULL;
    size_t i;

    (void)admin;
    set(conf, "group.id", text_of(c, "group"));
    set(conf, "enable.auto.commit", "false");
    set(conf, "auto.offset.reset", "error");
    set(conf, "fetch.wait.max.ms", "100");
    set(conf, "isolation.level",
        json_is_true(json_object_get(c, "committed")) ? "read_committed" : "read_uncommitted");
    set_int(conf, "max.partition.fetch.bytes", json_object_get(c, "fetch_bytes"));
    rd_kafka_t *rk = new_handle(RD_KAFKA_CONSUMER, conf, text_of(c, "bootstrap"));

    rd_kafka_poll_set_consumer(rk);
    json_array_foreach(json_object_get(c, "starts"), i, start)
    {
        int partition = (int)int_of(start, "partition");

        rd_kafka_topic_partition_list_add(list, text_of(start, "topic"), partition)->offset =
            int_of(start, "offset");
    }
    rd_kafka_assign(rk, list);
    while (!error && access(text_of(c, "until"), F_OK) != 0) {
        rd_kafka_message_t *m = rd_kafka_consumer_poll(rk, 50);

        if (!m) {
            note_positions(rk, list, out);
        } else if (m->err) {
            error = failed_text(rd_kafka_message_errstr(m));
        } else {
            json_t *line = line_of(m);

            json_object_set_new(line, "topic", json_string(rd_kafka_topic_name(m->rkt)));
            write_line(out, line);
        }
        if (m)
            rd_kafka_message_destroy(m);
        fflush(out);
    }
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_consumer_close(rk);
    rd_kafka_destroy(rk);
    fclose(out);
    return error ? error : json_object();
}

/* --- consumer groups ------------------------------------------------------------------- */

struct member {
    FILE *out; /* notes what we do as it happens, for we may be killed */
    int64_t ahead;
    rd_kafka_topic_partition_list_t *pending; /* processed, to be committed */
    json_t *assigned;
    rd_kafka_resp_err_t err;
};

static void note(struct member *m, const char *kind, json_t *rows)
{
    write_line(m->out, json_pack("{s:o}", kind, rows));
    fflush(m->out);
}

static void commit(rd_kafka_t *rk, struct member *m)
{
    json_t *rows = json_array();

    if (m->pending->cnt == 0)
        return;
    rd_kafka_resp_err_t err = rd_kafka_commit(rk, m->pending, 0);

    if (err == RD_KAFKA_RESP_ERR_REBALANCE_IN_PROGRESS)
        return; /* again after the next batch, or before a partition is given away */
    if (err) {
        m->err = err;
        return;
    }
    for (int i = 0; i < m->pending->cnt; i++) {
        const rd_kafka_topic_partition_t *tp = &m->pending->elems[i];
        json_array_append_new(
            rows, json_pack("[s, i, I]", tp->topic, (int)tp->partition, (json_int_t)tp->offset));
    }
    note(m, "committed", rows);
    rd_kafka_topic_partition_list_destroy(m->pending);
    m->pending = rd_kafka_topic_partition_list_new(1);
}

/* Called within rd_kafka_consumer_poll() and rd_kafka_consumer_close(). */
static void on_rebalance(rd_kafka_t *rk, rd_kafka_resp_err_t event,
                         rd_kafka_topic_partition_list_t *list, void *opaque)
{
    bool cooperative = strcmp(rd_kafka_rebalance_protocol(rk), "COOPERATIVE") == 0;
    bool assign = event == RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS;

    if (!assign)
        commit(rk, opaque);
    if (!cooperative)
        rd_kafka_assign(rk, assign ? list : NULL);
    else if (assign)
        rd_kafka_error_destroy(rd_kafka_incremental_assign(rk, list));
    else
        rd_kafka_error_destroy(rd_kafka_incremental_unassign(rk, list));
}

static void note_assignment(rd_kafka_t *rk, struct member *m)
{
    rd_kafka_topic_partition_list_t *list = NULL;
    json_t *rows = json_array();

    rd_kafka_assignment(rk, &list);
    rd_kafka_topic_partition_list_sort(list, NULL, NULL);
    for (int i = 0; i < list->cnt; i++)
        json_array_append_new(
            rows, json_pack("[s, i]", list->elems[i].topic, (int)list->elems[i].partition));
    rd_kafka_topic_partition_list_destroy(list);
    if (!json_equal(rows, m->assigned))
        note(m, "assigned", json_incref(rows));
    json_decref(m->assigned);
    m->assigned = rows;
}

static void process(struct member *m, const rd_kafka_message_t *message)
{
    const char *topic = rd_kafka_topic_name(message->rkt);
    rd_kafka_topic_partition_t *tp =
        rd_kafka_topic_partition_list_find(m->pending, topic, message->partition);

    note(m, "processed",
         json_pack("[[s, i, I, o]]", topic, (int)message->partition, (json_int_t)message->offset,
                   hex_json(message->key, message->key_len)));
    if (!tp)
        tp = rd_kafka_topic_partition_list_add(m->pending, topic, message->partition);
    tp->offset = message->offset + 1 + m->ahead;
}

static void process_batch(rd_kafka_t *rk, struct member *m)
{
    for (int i = 0; i < 50 && !m->err; i++) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(rk, 100);

        if (!message)
            return;
        if (message->err)
            m->err = message->err;
        else
            process(m, message);
        rd_kafka_message_destroy(message);
    }
}

static json_t *do_join(rd_kafka_t *admin, const json_t *c)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    struct member m = {.out = fopen(text_of(c, "out"), "w"),
                       .ahead = int_of(c, "ahead"),
                       .pending = rd_kafka_topic_partition_list_new(1),
                       .assigned = json_array()};
    size_t i;
    json_t *topic;

    (void)admin;
    set(conf, "group.id", text_of(c, "group"));
    set(conf, "partition.assignment.strategy", text_of(c, "protocol"));
    set_int(conf, "session.timeout.ms", json_object_get(c, "session_ms"));
    set(conf, "heartbeat.interval.ms", "300");
    set(conf, "enable.auto.commit", "false");
    set(conf, "auto.offset.reset", "earliest");
    if (text_of(c, "instance"))
        set(conf, "group.instance.id", text_of(c, "instance"));
    rd_kafka_conf_set_rebalance_cb(conf, on_rebalance);
    rd_kafka_conf_set_opaque(conf, &m);
    rd_kafka_t *rk = new_handle(RD_KAFKA_CONSUMER, conf, text_of(c, "bootstrap"));

    rd_kafka_poll_set_consumer(rk);
    json_array_foreach(json_object_get(c, "topics"), i, topic)
        rd_kafka_topic_partition_list_add(topics, json_string_value(topic), -1);
    m.err = rd_kafka_subscribe(rk, topics);
    /* A commit that a rebalance has refused must come before the end. */
    while (!m.err && (m.pending->cnt > 0 || access(text_of(c, "until"), F_OK) != 0)) {
        note_assignment(rk, &m);
        process_batch(rk, &m);
        commit(rk, &m);
    }
    rd_kafka_consumer_close(rk);
    rd_kafka_destroy(rk);
    fclose(m.out);
    return m.err ? failed(m.err) : json_object();
}

static json_t *do_committed(rd_kafka_t *admin, const json_t *c)
{
    int partitions = partitions_of(c);
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(partitions);
    json_t *offsets = json_array();

    (void)admin;
    set(conf, "group.id", text_of(c, "group"));
    rd_kafka_t *rk = new_handle(RD_KAFKA_CONSUMER, conf, text_of(c, "bootstrap"));

    for (int p = 0; p < partitions; p++)
        rd_kafka_topic_partition_list_add(list, text_of(c, "topic"), p);
    rd_kafka_resp_err_t err = rd_kafka_committed(rk, list, TIMEOUT_MS);

    for (int p = 0; p < partitions; p++)
        json_array_append_new(offsets,
                              json_integer(list->elems[p].offset < 0 ? -1 : list->elems[p].offset));
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_destroy(rk);
    return err ? failed(err) : json_pack("{s:o}", "offsets", offsets);
}

/* --- administration -------------------------------------------------------------------- */

/* The error of an admin call about one thing: that of the call, or that of the thing. */
static rd_kafka_resp_err_t topic_error(const rd_kafka_topic_result_t **results)
{
    return rd_kafka_topic_result_error(results[0]);
}

static rd_kafka_resp_err_t error_in(rd_kafka_event_t *event)
{
    size_t n;

    if (rd_kafka_event_error(event))
        return rd_kafka_event_error(event);
    switch (rd_kafka_event_type(event)) {
    case RD_KAFKA_EVENT_CREATETOPICS_RESULT:
        return topic_error(
            rd_kafka_CreateTopics_result_topics(rd_kafka_event_CreateTopics_result(event), &n));
    case RD_KAFKA_EVENT_DELETETOPICS_RESULT:
        return topic_error(
            rd_kafka_DeleteTopics_result_topics(rd_kafka_event_DeleteTopics_result(event), &n));
    case RD_KAFKA_EVENT_CREATEPARTITIONS_RESULT:
        return topic_error(rd_kafka_CreatePartitions_result_topics(
            rd_kafka_event_CreatePartitions_result(event), &n));
    case RD_KAFKA_EVENT_ALTERCONFIGS_RESULT:
        return rd_kafka_ConfigResource_error(rd_kafka_AlterConfigs_result_resources(
            rd_kafka_event_AlterConfigs_result(event), &n)[0]);
    case RD_KAFKA_EVENT_DESCRIBECONFIGS_RESULT:
        return rd_kafka_ConfigResource_error(rd_kafka_DescribeConfigs_result_resources(
            rd_kafka_event_DescribeConfigs_result(event), &n)[0]);
    case RD_KAFKA_EVENT_DELETERECORDS_RESULT: {
        const rd_kafka_topic_partition_list_t *list =
            rd_kafka_DeleteRecords_result_offsets(rd_kafka_event_DeleteRecords_result(event));
        for (int i = 0; i < list->cnt; i++)
            if (list->elems[i].err)
                return list->elems[i].err;
        return RD_KAFKA_RESP_ERR_NO_ERROR;
    }
    default:
        return RD_KAFKA_RESP_ERR__FAIL;
    }
}

/* Waits for the answer of an admin call; *event is the caller's if it wants it. */
static json_t *admin_answer(rd_kafka_queue_t *queue, rd_kafka_event_t **event)
{
    rd_kafka_event_t *e = rd_kafka_queue_poll(queue, TIMEOUT_MS);
    rd_kafka_resp_err_t err = e ? error_in(e) : RD_KAFKA_RESP_ERR__TIMED_OUT;

    if (event && !err)
        *event = e;
    else if (e)
        rd_kafka_event_destroy(e);
    rd_kafka_queue_destroy(queue);
    return err ? failed(err) : json_object();
}

static json_t *do_create(rd_kafka_t *rk, const json_t *c)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_NewTopic_t *topic =
        rd_kafka_NewTopic_new(text_of(c, "topic"), (int)int_of(c, "partitions"), 1, NULL, 0);
    const char *key;
    json_t *value;

    json_object_foreach(json_object_get(c, "config"), key, value)
        rd_kafka_NewTopic_set_config(topic, key, json_string_value(value));
    rd_kafka_CreateTopics(rk, &topic, 1, NULL, queue);
    rd_kafka_NewTopic_destroy(topic);
    return admin_answer(queue, NULL);
}

static json_t *do_delete(rd_kafka_t *rk, const json_t *c)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_DeleteTopic_t *topic = rd_kafka_DeleteTopic_new(text_of(c, "topic"));

    rd_kafka_DeleteTopics(rk, &topic, 1, NULL, queue);
    rd_kafka_DeleteTopic_destroy(topic);
    return admin_answer(queue, NULL);
}

static json_t *do_grow(rd_kafka_t *rk, const json_t *c)
{
    char error[256];
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_NewPartitions_t *more = rd_kafka_NewPartitions_new(
        text_of(c, "topic"), (size_t)int_of(c, "partitions"), error, sizeof(error));

    rd_kafka_CreatePartitions(rk, &more, 1, NULL, queue);
    rd_kafka_NewPartitions_destroy(more);
    return admin_answer(queue, NULL);
}

static json_t *do_alter(rd_kafka_t *rk, const json_t *c)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_ConfigResource_t *resource =
        rd_kafka_ConfigResource_new(RD_KAFKA_RESOURCE_TOPIC, text_of(c, "topic"));
    const char *key;
    json_t *value;

    json_object_foreach(json_object_get(c, "config"), key, value)
        rd_kafka_ConfigResource_set_config(resource, key, json_string_value(value));
    rd_kafka_AlterConfigs(rk, &resource, 1, NULL, queue);
    rd_kafka_ConfigResource_destroy(resource);
    return admin_answer(queue, NULL);
}

static json_t *do_config(rd_kafka_t *rk, const json_t *c)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_ConfigResource_t *resource =
        rd_kafka_ConfigResource_new(RD_KAFKA_RESOURCE_TOPIC, text_of(c, "topic"));
    rd_kafka_event_t *event = NULL;

    rd_kafka_DescribeConfigs(rk, &resource, 1, NULL, queue);
    rd_kafka_ConfigResource_destroy(resource);
    json_t *answer = admin_answer(queue, &event);

    if (!event)
        return answer;
    json_t *found = json_object();
    size_t n, count, i;
    json_t *name;
    const rd_kafka_ConfigEntry_t **entries =
        rd_kafka_ConfigResource_configs(rd_kafka_DescribeConfigs_result_resources(
                                            rd_kafka_event_DescribeConfigs_result(event), &n)[0],
                                        &count);

    for (size_t e = 0; e < count; e++) {
        json_array_foreach(json_object_get(c, "names"), i, name)
        {
            const char *entry = rd_kafka_ConfigEntry_name(entries[e]);
            if (strcmp(entry, json_string_value(name)) == 0)
                json_object_set_new(found, entry,
                                    json_string(rd_kafka_ConfigEntry_value(entries[e])));
        }
    }
    json_object_set_new(answer, "config", found);
    rd_kafka_event_destroy(event);
    return answer;
}

static json_t *do_delete_records(rd_kafka_t *rk, const json_t *c)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(3);
    size_t p;
    json_t *offset;

    json_array_foreach(json_object_get(c, "before"), p, offset)
        rd_kafka_topic_partition_list_add(list, text_of(c, "topic"), (int32_t)p)
            ->offset = json_integer_value(offset);
    rd_kafka_DeleteRecords_t *deletion = rd_kafka_DeleteRecords_new(list);

    rd_kafka_DeleteRecords(rk, &deletion, 1, NULL, queue);
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_DeleteRecords_destroy(deletion);
    return admin_answer(queue, NULL);
}

static json_t *do_describe(rd_kafka_t *rk, const json_t *c)
{
    const struct rd_kafka_metadata *metadata;
    rd_kafka_topic_t *rkt = rd_kafka_topic_new(rk, text_of(c, "topic"), NULL);
    rd_kafka_resp_err_t err = rd_kafka_metadata(rk, 0, rkt, &metadata, TIMEOUT_MS);
    int led = 0;

    rd_kafka_topic_destroy(rkt);
    if (err)
        return failed(err);
    err = metadata->topics[0].err;
    for (int p = 0; p < metadata->topics[0].partition_cnt; p++)
        led += metadata->topics[0].partitions[p].leader >= 0;
    rd_kafka_metadata_destroy(metadata);
    return err ? failed(err) : json_pack("{s:i}", "partitions", led);
}

static json_t *do_offsets(rd_kafka_t *rk, const json_t *c)
{
    int partitions = partitions_of(c);
    const json_t *at = json_object_get(c, "at");
    int64_t low[PARTITIONS_MAX], high[PARTITIONS_MAX];
    json_t *list = json_array();
    rd_kafka_resp_err_t err =
        json_is_integer(at)
            ? offsets_at_time(rk, text_of(c, "topic"), partitions, json_integer_value(at), low)
            : watermarks(rk, text_of(c, "topic"), partitions, low, high);

    if (err)
        return failed(err);
    const char *word = json_string_value(at);
    const int64_t *found = word && strcmp(word, "latest") == 0 ? high : low;

    for (int p = 0; p < partitions; p++)
        json_array_append_new(list, json_integer(found[p]));
    return json_pack("{s:o}", "offsets", list);
}

/* --- transactions ---------------------------------------------------------------------- */

static json_t *producers; /* name -> the handle's address */

static rd_kafka_t *producer_of(const json_t *c)
{
    return (rd_kafka_t *)(intptr_t)int_of(producers, text_of(c, "name"));
}

/* The answer for the result of a call about transactions. */
static json_t *txn_result(rd_kafka_error_t *error)
{
    return error ? failed(rd_kafka_error_code(error)) : json_object();
}

static void on_txn_delivery(rd_kafka_t *rk, const rd_kafka_message_t *m, void *opaque)
{
    (void)rk;
    if (m->err)
        *(rd_kafka_resp_err_t *)opaque = m->err;
}

static rd_kafka_t *new_transactional(const json_t *c)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();

    set(conf, "transactional.id", text_of(c, "id"));
    set_int(conf, "transaction.timeout.ms", json_object_get(c, "timeout_ms"));
    rd_kafka_conf_set_dr_msg_cb(conf, on_txn_delivery);
    rd_kafka_conf_set_opaque(conf, calloc(1, sizeof(rd_kafka_resp_err_t)));
    return new_handle(RD_KAFKA_PRODUCER, conf, text_of(c, "bootstrap"));
}

static rd_kafka_error_t *send_in_transaction(rd_kafka_t *rk, const char *topic,
                                             const json_t *records)
{
    rd_kafka_resp_err_t *err = rd_kafka_opaque(rk);
    rd_kafka_topic_t *rkt = rd_kafka_topic_new(rk, topic, NULL);
    const struct rd_kafka_metadata *metadata;
    rd_kafka_error_t *error = rd_kafka_begin_transaction(rk);

    /* Else it finds the topic only a second later. */
    if (!rd_kafka_metadata(rk, 0, rkt, &metadata, TIMEOUT_MS))
        rd_kafka_metadata_destroy(metadata);
    for (size_t i = 0; !error && !*err && i < json_array_size(records); i++) {
        const json_t *record = json_array_get(records, i), *value = json_array_get(record, 1);

        if (rd_kafka_produce(rkt, (int32_t)json_integer_value(json_array_get(record, 0)),
                             RD_KAFKA_MSG_F_COPY, (void *)json_string_value(value),
                             json_string_length(value), NULL, 0, NULL))
            *err = rd_kafka_last_error();
    }
    if (rd_kafka_flush(rk, TIMEOUT_MS))
        *err = RD_KAFKA_RESP_ERR__TIMED_OUT;
    rd_kafka_topic_destroy(rkt);
    return error || !*err ? error : rd_kafka_error_new(*err, "a record was not delivered");
}

static rd_kafka_error_t *end_transaction(rd_kafka_t *rk, const json_t *c)
{
    return json_is_true(json_object_get(c, "commit")) ? rd_kafka_commit_transaction(rk, TIMEOUT_MS)
                                                      : rd_kafka_abort_transaction(rk, TIMEOUT_MS);
}

static rd_kafka_t *new_committed_reader(const json_t *c)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);

    set(conf, "group.id", text_of(c, "group"));
    set(conf, "isolation.level", "read_committed");
    set(conf, "enable.auto.commit", "false");
    set(conf, "auto.offset.reset", "earliest");
    set(conf, "fetch.wait.max.ms", "50");
    rd_kafka_t *rk = new_handle(RD_KAFKA_CONSUMER, conf, text_of(c, "bootstrap"));

    rd_kafka_poll_set_consumer(rk);
    rd_kafka_topic_partition_list_add(topics, text_of(c, "topic"), RD_KAFKA_PARTITION_UA);
    rd_kafka_subscribe(rk, topics);
    rd_kafka_topic_partition_list_destroy(topics);
    return rk;
}

/* Adds `count` records to `records`, and the offsets after them to `next`. */
static rd_kafka_error_t *take(rd_kafka_t *rk, const json_t *c, bool upper, json_t *records,
                              rd_kafka_topic_partition_list_t *next)
{
    time_t deadline = time(NULL) + READ_SECONDS_MAX;

    while ((int64_t)json_array_size(records) < int_of(c, "count")) {
        if (time(NULL) > deadline)
            return rd_kafka_error_new(RD_KAFKA_RESP_ERR__TIMED_OUT, "too few records");
        rd_kafka_message_t *m = rd_kafka_consumer_poll(rk, 200);
        rd_kafka_resp_err_t err = m ? m->err : RD_KAFKA_RESP_ERR_NO_ERROR;

        if (m && !err) {
            char *text = m->payload;

            for (size_t i = 0; upper && i < m->len; i++)
                text[i] = (char)toupper((unsigned char)text[i]);
            json_array_append_new(records, json_pack("[i,s%]", m->partition, text, m->len));
            rd_kafka_topic_partition_list_del(next, text_of(c, "topic"), m->partition);
            rd_kafka_topic_partition_list_add(next, text_of(c, "topic"), m->partition)->offset =
                m->offset + 1;
        }
        if (m)
            rd_kafka_message_destroy(m);
        if (err)
            return rd_kafka_error_new(err, "the consumer failed");
    }
    return NULL;
}

static json_t *do_txn_open(rd_kafka_t *admin, const json_t *c)
{
    rd_kafka_t *rk = new_transactional(c);

    (void)admin;
    if (!producers)
        producers = json_object();
    json_object_set_new(producers, text_of(c, "name"), json_integer((intptr_t)rk));
    return txn_result(rd_kafka_init_transactions(rk, TIMEOUT_MS));
}

static json_t *do_txn_send(rd_kafka_t *admin, const json_t *c)
{
    (void)admin;
    return txn_result(
        send_in_transaction(producer_of(c), text_of(c, "topic"), json_object_get(c, "records")));
}

static json_t *do_txn_end(rd_kafka_t *admin, const json_t *c)
{
    (void)admin;
    return txn_result(end_transaction(producer_of(c), c));
}

static json_t *do_txn_close(rd_kafka_t *admin, const json_t *c)
{
    (void)admin;
    rd_kafka_destroy(producer_of(c));
    return json_object();
}

static json_t *do_txn_read(rd_kafka_t *admin, const json_t *c)
{
    rd_kafka_t *rk = new_committed_reader(c);
    json_t *records = json_array();
    rd_kafka_error_t *error = take(rk, c, false, records, rd_kafka_topic_partition_list_new(1));

    (void)admin;
    rd_kafka_consumer_close(rk);
    rd_kafka_destroy(rk);
    return error ? txn_result(error) : json_pack("{s:o}", "records", records);
}

static json_t *do_txn_transform(rd_kafka_t *admin, const json_t *c)
{
    rd_kafka_t *producer = new_transactional(c), *consumer = new_committed_reader(c);
    rd_kafka_topic_partition_list_t *next = rd_kafka_topic_partition_list_new(1);
    json_t *records = json_array();
    rd_kafka_error_t *error = rd_kafka_init_transactions(producer, TIMEOUT_MS);

    (void)admin;
    if (!error)
        error = take(consumer, c, true, records, next);
    if (!error)
        error = send_in_transaction(producer, text_of(c, "sink"), records);
    if (!error)
        error = rd_kafka_send_offsets_to_transaction(
            producer, next, rd_kafka_consumer_group_metadata(consumer), TIMEOUT_MS);
    if (!error)
        error = end_transaction(producer, c);
    rd_kafka_consumer_close(consumer);
    rd_kafka_destroy(consumer);
    rd_kafka_destroy(producer);
    return txn_result(error);
}

static json_t *do_version(rd_kafka_t *rk, const json_t *c)
{
    (void)rk;
    (void)c;
    return json_pack("{s:s}", "version", rd_kafka_version_str());
}

static const struct {
    const char *name;
    json_t *(*run)(rd_kafka_t *admin, const json_t *command);
} commands[] = {
    {"version", do_version},   {"create", do_create},
    {"describe", do_describe}, {"config", do_config},
    {"alter", do_alter},       {"grow", do_grow},
    {"offsets", do_offsets},   {"delete_records", do_delete_records},
    {"delete", do_delete},     {"produce", do_produce},
    {"read", do_read},         {"follow", do_follow},
    {"join", do_join},         {"committed", do_committed},
    {"txn_open", do_txn_open}, {"txn_send", do_txn_send},
    {"txn_end", do_txn_end},   {"txn_close", do_txn_close},
    {"txn_read", do_txn_read}, {"txn_transform", do_txn_transform},
};

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: %s BOOTSTRAP\n", argv[0]);
        return 2;
    }
    rd_kafka_t *admin = new_handle(RD_KAFKA_PRODUCER, rd_kafka_conf_new(), argv[1]);
    json_t *c;

    while ((c = json_loadf(stdin, JSON_DISABLE_EOF_CHECK, NULL))) {
        json_t *answer = NULL;

        for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
            if (strcmp(commands[i].name, text_of(c, "do")) == 0)
                answer = commands[i].run(admin, c);
        }
        write_line(stdout, answer ? answer : failed_text("unknown command"));
        fflush(stdout);
        json_decref(c);
    }
    return 0;
}
