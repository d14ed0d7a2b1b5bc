/* broker/context/backup_slot.c -- see backup_slot.h. */
#include "broker/context/backup_slot.h"

#include <stdlib.h>

struct backup_slot *backup_slot_new(struct env *env)
{
    struct backup_slot *s = xcalloc(1, sizeof *s);

    mutex_init(&s->lock, env);
    return s;
}

bool backup_slot_hold(struct backup_slot *s, uint64_t expected, uint64_t next)
{
    mutex_lock(&s->lock);

    bool ok = !s->is_held && s->transfer == expected;

    if (ok) {
        s->is_held = true;
        s->transfer = next;
    }
    mutex_unlock(&s->lock);
    return ok;
}

void backup_slot_release(struct backup_slot *s, bool ends_transfer, uint64_t now_ns)
{
    if (ends_transfer && s->plan != NULL) {
        snapshot_plan_free(s->plan);
        image_unref(s->image);
        s->plan = NULL;
    }
    mutex_lock(&s->lock);
    s->is_held = false;
    s->idle_since_ns = now_ns;
    if (ends_transfer)
        s->transfer = 0;
    mutex_unlock(&s->lock);
}

void backup_slot_free(struct backup_slot *s)
{
    backup_slot_release(s, true, 0);
    mutex_deinit(&s->lock);
    free(s);
}

void backup_slot_tick(struct backup_slot *s, uint64_t now_ns)
{
    mutex_lock(&s->lock);

    uint64_t idle = now_ns >= s->idle_since_ns + BACKUP_IDLE_NS ? s->transfer : 0;

    mutex_unlock(&s->lock);
    if (idle != 0 && backup_slot_hold(s, idle, idle))
        backup_slot_release(s, true, now_ns);
}
