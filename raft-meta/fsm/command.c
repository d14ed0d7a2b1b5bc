/* raft-meta/fsm/command.c -- see command.h. */
#include "raft-meta/fsm/command.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/image/image.h"

bool command_is_control(const MetaCommand *c)
{
    switch (c->body_case) {
    case META_COMMAND__BODY_FORM_CLUSTER:
    case META_COMMAND__BODY_REGISTER_BROKER:
    case META_COMMAND__BODY_UNFENCE_BROKER:
    case META_COMMAND__BODY_FENCE_BROKER:
    case META_COMMAND__BODY_CONTROLLED_SHUTDOWN:
    case META_COMMAND__BODY_PARTITION_CHANGE:
    case META_COMMAND__BODY_REPLICA_OFFLINE:
    case META_COMMAND__BODY_REPLICA_ONLINE:
    case META_COMMAND__BODY_ELECT_LEADERS:
    case META_COMMAND__BODY_REPLICA_ENDS:
    case META_COMMAND__BODY_RECORD_VOTERS:
    case META_COMMAND__BODY_ADD_VOTER:
    case META_COMMAND__BODY_REMOVE_VOTER:
    case META_COMMAND__BODY_SETTLE_VOTER:
        return true;
    default:
        return false;
    }
}

/* Fields that came with level 4 change what a command of an earlier one does. */
static bool has_newer_fields(const MetaCommand *c)
{
    for (size_t i = 0;
         c->body_case == META_COMMAND__BODY_GROUP_BATCH && i < c->group_batch->n_items; i++) {
        const MetaGroupBatch__Item *item = c->group_batch->items[i];

        if (item->body_case == META_GROUP_BATCH__ITEM__BODY_COMMIT && item->commit->adopted)
            return true;
    }
    for (size_t t = 0;
         c->body_case == META_COMMAND__BODY_CREATE_TOPICS && t < c->create_topics->n_topics; t++) {
        const MetaCreateTopics__Topic *topic = c->create_topics->topics[t];

        for (size_t m = 0; m < topic->n_manual; m++) {
            if (topic->manual[m]->leader_epoch > 0)
                return true;
        }
    }
    return false;
}

static bool has_group_parts(const MetaCommand *c)
{
    for (size_t i = 0;
         c->body_case == META_COMMAND__BODY_GROUP_BATCH && i < c->group_batch->n_items; i++) {
        const MetaGroupBatch__Item *item = c->group_batch->items[i];

        if (item->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE && item->change->part != 0)
            return true;
    }
    return false;
}

static bool sets_quotas(const MetaCommand *c)
{
    for (size_t i = 0;
         c->body_case == META_COMMAND__BODY_SET_CONFIGS && i < c->set_configs->n_resources; i++) {
        if (c->set_configs->resources[i]->type == CONFIG_QUOTA)
            return true;
    }
    return false;
}

static bool sets_maintenance(const MetaCommand *c)
{
    for (size_t i = 0;
         c->body_case == META_COMMAND__BODY_SET_CONFIGS && i < c->set_configs->n_resources; i++) {
        const MetaSetConfigs__Resource *r = c->set_configs->resources[i];

        for (size_t e = 0; r->type == CONFIG_BROKER && e < r->n_entries; e++)
            if (r->entries[e]->op != META_SET_CONFIGS__OP__DELETE &&
                str_eq_lit(proto_view(r->entries[e]->key), MAINTENANCE_KEY))
                return true;
    }
    return false;
}

static bool evicts_id(const MetaCommand *c)
{
    for (size_t i = 0; c->body_case == META_COMMAND__BODY_TXN_BATCH && i < c->txn_batch->n_items;
         i++) {
        const MetaGroupBatch__Item *item = c->txn_batch->items[i];

        if (item->body_case == META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE && item->txn_expire->evicts)
            return true;
    }
    return false;
}

static bool reports_replicated_markers(const MetaCommand *c)
{
    for (size_t i = 0;
         c->body_case == META_COMMAND__BODY_RETIRE_MARKERS && i < c->retire_markers->n_items; i++) {
        if (c->retire_markers->items[i]->replicated != 0)
            return true;
    }
    return false;
}

int16_t command_level(const MetaCommand *c)
{
    if (c->link != NULL)
        return LINKS_LEVEL;
    if (evicts_id(c))
        return TXN_FAIRNESS_LEVEL;
    if (reports_replicated_markers(c))
        return REPLICATED_MARKERS_LEVEL;
    if (sets_maintenance(c))
        return MAINTENANCE_LEVEL;
    if (sets_quotas(c))
        return SECURITY_LEVEL;
    if (has_group_parts(c))
        return WIDE_GROUPS_LEVEL;
    if (c->body_case == META_COMMAND__BODY_REGISTER_BROKER && c->register_broker->controller_only)
        return DEDICATED_CONTROLLER_LEVEL;
    if (has_newer_fields(c))
        return ADOPTION_LEVEL;
    switch (c->body_case) {
    case META_COMMAND__BODY_RECORD_VOTERS:
    case META_COMMAND__BODY_ADD_VOTER:
    case META_COMMAND__BODY_REMOVE_VOTER:
    case META_COMMAND__BODY_SETTLE_VOTER:
        return VOTERS_LEVEL;
    case META_COMMAND__BODY_REPLICA_ENDS:
        return REPLICA_ENDS_LEVEL;
    case META_COMMAND__BODY_RAISE_REMOVAL_OFFSETS:
        return COMPACTION_LEVEL;
    case META_COMMAND__BODY_ALTER_REASSIGNMENTS:
        return REASSIGNMENT_LEVEL;
    case META_COMMAND__BODY_GROUP_BATCH:
        return GROUPS_LEVEL;
    case META_COMMAND__BODY_ALTER_USERS:
        return SECURITY_LEVEL;
    case META_COMMAND__BODY_TXN_BATCH:
    case META_COMMAND__BODY_RETIRE_MARKERS:
        return TRANSACTIONS_LEVEL;
    case META_COMMAND__BODY_CREATE_ACLS:
    case META_COMMAND__BODY_DELETE_ACLS:
        return SECURITY_LEVEL;
    case META_COMMAND__BODY_CHANGE_SUBJECT:
        return SCHEMAS_LEVEL;
    case META_COMMAND__BODY_PUT_LINK:
    case META_COMMAND__BODY_DELETE_LINK:
    case META_COMMAND__BODY_LINK_ROUND:
    case META_COMMAND__BODY_LINK_OFFSETS:
    case META_COMMAND__BODY_MOVE_MIRRORS:
    case META_COMMAND__BODY_MIRROR_REPORTS:
    case META_COMMAND__BODY_REVERSE_MIRRORS:
        return LINKS_LEVEL;
    default:
        return FIRST_LEVEL;
    }
}

const char *command_name(uint32_t type)
{
    switch (type) {
    case META_COMMAND__BODY_FORM_CLUSTER:
        return "FormCluster";
    case META_COMMAND__BODY_REGISTER_BROKER:
        return "RegisterBroker";
    case META_COMMAND__BODY_UNFENCE_BROKER:
        return "UnfenceBroker";
    case META_COMMAND__BODY_FENCE_BROKER:
        return "FenceBroker";
    case META_COMMAND__BODY_CONTROLLED_SHUTDOWN:
        return "ControlledShutdown";
    case META_COMMAND__BODY_UNREGISTER_BROKER:
        return "UnregisterBroker";
    case META_COMMAND__BODY_CREATE_TOPICS:
        return "CreateTopics";
    case META_COMMAND__BODY_DELETE_TOPICS:
        return "DeleteTopics";
    case META_COMMAND__BODY_CREATE_PARTITIONS:
        return "CreatePartitions";
    case META_COMMAND__BODY_SET_CONFIGS:
        return "SetConfigs";
    case META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS:
        return "AllocateProducerIds";
    case META_COMMAND__BODY_UPDATE_FEATURES:
        return "UpdateFeatures";
    case META_COMMAND__BODY_PARTITION_CHANGE:
        return "PartitionChange";
    case META_COMMAND__BODY_REPLICA_OFFLINE:
        return "ReplicaOffline";
    case META_COMMAND__BODY_REPLICA_ONLINE:
        return "ReplicaOnline";
    case META_COMMAND__BODY_ASSIGN_DIRECTORIES:
        return "AssignDirectories";
    case META_COMMAND__BODY_ELECT_LEADERS:
        return "ElectLeaders";
    case META_COMMAND__BODY_ALTER_USERS:
        return "AlterUsers";
    case META_COMMAND__BODY_CHANGE_SUBJECT:
        return "ChangeSubject";
    case META_COMMAND__BODY_PUT_LINK:
        return "PutLink";
    case META_COMMAND__BODY_DELETE_LINK:
        return "DeleteLink";
    case META_COMMAND__BODY_LINK_ROUND:
        return "LinkRound";
    case META_COMMAND__BODY_LINK_OFFSETS:
        return "LinkOffsets";
    case META_COMMAND__BODY_MOVE_MIRRORS:
        return "MoveMirrors";
    case META_COMMAND__BODY_MIRROR_REPORTS:
        return "MirrorReports";
    case META_COMMAND__BODY_REVERSE_MIRRORS:
        return "ReverseMirrors";
    case META_COMMAND__BODY_NO_OP:
        return "NoOp";
    case META_COMMAND__BODY_REPLICA_ENDS:
        return "ReplicaEnds";
    case META_COMMAND__BODY_RAISE_REMOVAL_OFFSETS:
        return "RaiseRemovalOffsets";
    case META_COMMAND__BODY_RECORD_VOTERS:
        return "RecordVoters";
    case META_COMMAND__BODY_ADD_VOTER:
        return "AddVoter";
    case META_COMMAND__BODY_REMOVE_VOTER:
        return "RemoveVoter";
    case META_COMMAND__BODY_SETTLE_VOTER:
        return "SettleVoter";
    case META_COMMAND__BODY_ALTER_REASSIGNMENTS:
        return "AlterReassignments";
    case META_COMMAND__BODY_GROUP_BATCH:
        return "GroupBatch";
    case META_COMMAND__BODY_TXN_BATCH:
        return "TxnBatch";
    case META_COMMAND__BODY_RETIRE_MARKERS:
        return "RetireMarkers";
    case META_COMMAND__BODY_CREATE_ACLS:
        return "CreateAcls";
    case META_COMMAND__BODY_DELETE_ACLS:
        return "DeleteAcls";
    default:
        return "unknown";
    }
}

/* ---- writing ---- */

void entry_writer_init(struct entry_writer *w)
{
    *w = (struct entry_writer){0};
}

void entry_writer_deinit(struct entry_writer *w)
{
    free(w->bytes);
    entry_writer_init(w);
}

static void reserve(struct entry_writer *w, size_t more)
{
    if (w->size + more <= w->capacity)
        return;
    w->capacity = MAX(2 * w->capacity, w->size + more + 512);
    w->bytes = xrealloc(w->bytes, w->capacity);
}

enum err entry_writer_add(struct entry_writer *w, const MetaCommand *c)
{
    size_t length = meta_command__get_packed_size(c);

    if (length > COMMAND_BYTES_MAX)
        return ERR_TOO_LARGE;
    if (w->count > 0 && (w->size + COMMAND_FRAME_SIZE + length > ENTRY_BULK_BYTES_MAX ||
                         w->count == COMMAND_COUNT_PER_ENTRY_MAX))
        return ERR_AGAIN;
    reserve(w, COMMAND_FRAME_SIZE + length);

    uint8_t *p = w->bytes + w->size;

    store_be16(p, COMMAND_VERSION);
    store_be16(p + 2, (uint16_t)c->body_case);
    store_be32(p + 4, (uint32_t)length);
    (void)meta_command__pack(c, p + COMMAND_FRAME_SIZE);
    w->size += COMMAND_FRAME_SIZE + length;
    w->count++;
    return ERR_NONE;
}

uint8_t *entry_writer_take(struct entry_writer *w, size_t *size)
{
    size_t padded = (w->size + 7) & ~(size_t)7;
    uint8_t *bytes;

    reserve(w, padded - w->size);
    memset(w->bytes + w->size, 0, padded - w->size);
    bytes = w->bytes;
    *size = padded;
    entry_writer_init(w);
    return bytes;
}

/* ---- reading ---- */

void entry_reader_init(struct entry_reader *r, const void *bytes, size_t size)
{
    *r = (struct entry_reader){bytes, size, 0};
}

/* What is left is too short for a frame: it must be padding. */
static enum err check_padding(const struct entry_reader *r)
{
    for (size_t i = r->at; i < r->size; i++) {
        if (r->bytes[i] != 0)
            return ERR_MALFORMED;
    }
    return ERR_NONE;
}

enum err entry_reader_next(struct entry_reader *r, MetaCommand **out)
{
    size_t left = r->size - r->at;
    const uint8_t *p = r->bytes + r->at;

    *out = NULL;
    if (r->size > ENTRY_BYTES_MAX)
        return ERR_MALFORMED;
    if (left < COMMAND_FRAME_SIZE)
        return check_padding(r);

    uint16_t version = load_be16(p), type = load_be16(p + 2);
    uint32_t length = load_be32(p + 4);

    if (version > COMMAND_VERSION)
        return ERR_UNSUPPORTED_VERSION;
    if (version == 0 || length > COMMAND_BYTES_MAX || length > left - COMMAND_FRAME_SIZE)
        return ERR_MALFORMED;
    if (strcmp(command_name(type), "unknown") == 0)
        return ERR_UNSUPPORTED_VERSION;

    MetaCommand *c = meta_command__unpack(NULL, length, p + COMMAND_FRAME_SIZE);

    if (c == NULL)
        return ERR_MALFORMED;
    if ((uint32_t)c->body_case != type) {
        meta_command__free_unpacked(c, NULL);
        return ERR_MALFORMED;
    }
    r->at += COMMAND_FRAME_SIZE + length;
    *out = c;
    return ERR_NONE;
}

/* ---- outcomes ---- */

char *proto_str(struct str s)
{
    size_t size = (size_t)MAX(s.len, 0);
    char *p = xmalloc(size + 1);

    if (size > 0)
        memcpy(p, s.ptr, size);
    p[size] = 0;
    return p;
}

void proto_set_str(char **field, struct str s)
{
    if (*field != NULL && *field != (char *)protobuf_c_empty_string)
        free(*field);
    *field = proto_str(s);
}

void proto_set_bytes(ProtobufCBinaryData *field, const void *bytes, size_t size)
{
    uint8_t *copy = xmalloc(size + 1);

    memcpy(copy, bytes, size);
    free(field->data);
    *field = (ProtobufCBinaryData){.len = size, .data = copy};
}

bool proto_uuid(const ProtobufCBinaryData *field, struct uuid *out)
{
    if (field->len != sizeof out->b || field->data == NULL)
        return false;
    memcpy(out->b, field->data, sizeof out->b);
    return true;
}

#define MESSAGE_MAX 600

static void set_message(char **field, const char *fmt, va_list ap)
{
    char text[MESSAGE_MAX];
    int n = vsnprintf(text, sizeof text, fmt, ap);

    if (n < 0)
        n = 0;
    proto_set_str(field, (struct str){text, MIN(n, MESSAGE_MAX - 1)});
}

MetaOutcome *outcome_new(enum err error, const char *fmt, ...)
{
    MetaOutcome *o = xmalloc(sizeof *o);

    meta_outcome__init(o);
    o->error = error;
    if (fmt != NULL) {
        va_list ap;

        va_start(ap, fmt);
        set_message(&o->message, fmt, ap);
        va_end(ap);
    }
    return o;
}

void outcome_set_items(MetaOutcome *o, size_t count)
{
    CHECK(o->n_items == 0);
    if (count == 0)
        return;
    o->items = xcalloc(count, sizeof *o->items);
    o->n_items = count;
    for (size_t i = 0; i < count; i++) {
        o->items[i] = xmalloc(sizeof **o->items);
        meta_item_outcome__init(o->items[i]);
    }
}

void item_set(MetaItemOutcome *item, enum err error, const char *fmt, ...)
{
    item->error = error;
    if (fmt != NULL) {
        va_list ap;

        va_start(ap, fmt);
        set_message(&item->message, fmt, ap);
        va_end(ap);
    }
}
