#include "protocol/base/descriptors.h"

#define RESERVE_MIN INT64_C(128) /* or a quarter of a small limit */
#define RESERVE_MAX INT64_C(2048)
/* What a node holds from its start: listeners, locks, and the event loop of each thread. */
#define OWN_PER_NODE   48
#define OWN_PER_WORKER 6

#define SHORTAGE_NS UINT64_C(10000000000)

static int64_t reserve(int64_t limit)
{
    return MAX(MIN(RESERVE_MIN, limit / 4), MIN(limit / 16, RESERVE_MAX));
}

int64_t descriptors_for_logs(int64_t limit)
{
    return limit / 4;
}

int64_t descriptors_for_connections(int64_t limit, int workers)
{
    int64_t own = OWN_PER_NODE + (int64_t)OWN_PER_WORKER * workers;

    return MAX(descriptors_reserve_start(limit) - descriptors_for_logs(limit) - own, limit / 8);
}

int64_t descriptors_reserve_start(int64_t limit)
{
    return limit - reserve(limit);
}

int64_t descriptors_peers_end(int64_t limit)
{
    return limit - reserve(limit) / 4;
}

void descriptors_note_shortage(struct env *env)
{
    env->descriptor_shortage_ns = env_now_ns(env);
    env->descriptor_shortages++;
}

bool descriptors_are_short(struct env *env)
{
    return env->descriptor_shortages > 0 &&
           env_now_ns(env) < env->descriptor_shortage_ns + SHORTAGE_NS;
}

bool descriptors_awaited(struct env *env, enum err e)
{
    if (e != ERR_NO_DESCRIPTORS || env->disk->await_descriptor == NULL)
        return false;
    env->disk->await_descriptor(env);
    return true;
}

bool descriptors_file_is_shared(const struct file *f)
{
    return f->ops->is_shared != NULL && f->ops->is_shared(f);
}
