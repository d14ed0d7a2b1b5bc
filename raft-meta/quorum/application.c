#include "raft-meta/quorum/application.h"

#include <stdlib.h>

#include "raft-meta/fsm/command_work.h"
#include "raft-meta/fsm/routine.h"
#include "raft-meta/quorum/feed_concerns.h"

#define DECODED_BYTES_PER_WORK 32
#define COPIED_BYTES_PER_WORK  512
/* An entry that exceeds one of these joins no run. */
#define JOINED_COMMANDS_MAX      128
#define JOINED_DECODED_BYTES_MAX (1 << 20)

void application_init(struct application *a, const struct image *base, uint64_t index,
                      struct bytes entry, int32_t node_id)
{
    *a = (struct application){.index = index, .node_id = node_id, .step = fsm_begin(base, index)};
    entry_reader_init(&a->reader, entry.ptr, (size_t)entry.len);
    a->entry_count = 1;
    a->entry_bytes = (size_t)entry.len;
}

void application_init_run(struct application *a, const struct image *base, int32_t node_id)
{
    application_init(a, base, image_index(base), (struct bytes){(const uint8_t *)"", 0}, node_id);
    a->entry_count = 0;
    arena_init(&a->arena, JOINED_DECODED_BYTES_MAX);
    concerns_add_all(&a->concerns); /* they are not noted */
}

bool application_join(struct application *a, uint64_t index, struct bytes entry, int64_t work_max)
{
    MetaCommand *commands[JOINED_COMMANDS_MAX], *c;
    struct entry_reader r;
    int64_t work = a->work + entry.len / DECODED_BYTES_PER_WORK;
    int count = 0;

    if (work > work_max)
        return false;
    arena_reset(&a->arena);
    entry_reader_init(&r, entry.ptr, (size_t)entry.len);
    for (;;) {
        if (entry_reader_next_in(&r, &a->arena, &c) != ERR_NONE)
            return false;
        if (c == NULL)
            break;
        if (count == JOINED_COMMANDS_MAX || c->node == a->node_id || !fsm_is_routine(c))
            return false;
        work += command_work(fsm_step_image(a->step), c);
        if (work > work_max)
            return false;
        commands[count++] = c;
    }
    fsm_continue(a->step, index);
    for (int k = 0; k < count; k++)
        meta_outcome__free_unpacked(fsm_apply(a->step, commands[k]), NULL);
    a->index = index;
    a->work = work;
    a->command_count += count;
    a->entry_count++;
    a->entry_bytes += (size_t)entry.len;
    return true;
}

static void keep_own(struct application *a, MetaCommand *c, MetaOutcome *o)
{
    if ((a->own_count & (a->own_count - 1)) == 0) /* the list is full at each power of two */
        a->own = xrealloc(a->own, (2 * (size_t)a->own_count + 1) * sizeof *a->own);
    a->own[a->own_count++] = (struct own_command){c, o};
}

/* A node finds its own commands by their request ids, whichever leader has stored them. */
static void apply_command(struct application *a, MetaCommand *c)
{
    bool is_watched = command_is_watched(c);
    MetaOutcome *o =
        is_watched ? watched_entry_apply(&a->watched, a->step, c) : fsm_apply(a->step, c);

    a->command_count++;
    feed_concerns_add(&a->concerns, c);
    if (c->node == a->node_id) {
        keep_own(a, c, o);
        return;
    }
    meta_outcome__free_unpacked(o, NULL);
    if (!is_watched)
        meta_command__free_unpacked(c, NULL);
}

/* The work of decoding the next command, by its frame. A worker's batch has few items, so a large
 * one is mostly the texts of offsets and members. Those stay on the meta thread if they can. There
 * they reuse the memory of the texts that they replace, which another malloc arena would not. */
static int64_t decoding_work(const struct entry_reader *r)
{
    if (r->size - r->at < COMMAND_FRAME_SIZE)
        return 0;

    uint16_t type = load_be16(r->bytes + r->at + 2);
    bool is_batch = type == META_COMMAND__BODY_GROUP_BATCH || type == META_COMMAND__BODY_TXN_BATCH;

    return load_be32(r->bytes + r->at + 4) /
           (is_batch ? COPIED_BYTES_PER_WORK : DECODED_BYTES_PER_WORK);
}

bool application_run(struct application *a, int64_t work_max)
{
    if (a->notes_concerns)
        fsm_note_concerns(a->step, &a->concerns);
    for (;;) {
        if (a->next == NULL) {
            a->work += decoding_work(&a->reader);
            if (a->work > work_max)
                return false;
            a->error = entry_reader_next(&a->reader, &a->next);
        }
        if (a->next == NULL)
            break;

        int64_t work = work_max < INT64_MAX ? command_work(fsm_step_image(a->step), a->next) : 0;

        if (a->work + work > work_max)
            return false;
        a->work += work;
        apply_command(a, a->next);
        a->next = NULL;
    }
    if (a->error == ERR_NONE)
        a->delta = fsm_finish(a->step);
    return true;
}

void application_deinit(struct application *a)
{
    for (int k = 0; k < a->own_count; k++) {
        if (!command_is_watched(a->own[k].command))
            meta_command__free_unpacked(a->own[k].command, NULL);
        if (a->own[k].outcome != NULL)
            meta_outcome__free_unpacked(a->own[k].outcome, NULL);
    }
    free(a->own);
    arena_deinit(&a->arena);
    if (a->next != NULL)
        meta_command__free_unpacked(a->next, NULL);
    watched_entry_clear(&a->watched);
    fsm_step_free(a->step);
}
