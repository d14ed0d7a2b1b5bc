#include "broker/cluster/meta_turns.h"

#include "protocol/base/elapsed.h"

/* The CPU clock costs a system call, so turns that follow each other quickly are read together. A
 * turn's time is therefore up to this much too high. */
#define READ_EVERY_NS UINT64_C(1000000)

void meta_turns_on_turn_end(void *ctx)
{
    struct meta_turns *t = ctx;
    uint64_t now_ns = env_now_ns(t->env), window = now_ns / META_TURN_WINDOW_NS;

    if (t->read_ns != 0 && elapsed_ns(now_ns, t->read_ns) < READ_EVERY_NS)
        return;

    uint64_t cpu_ns = env_thread_cpu_ns(t->env);
    uint64_t turn_ns = t->read_ns != 0 ? elapsed_ns(cpu_ns, t->cpu_ns) : 0;
    struct counter *longest = &t->slots[window % 2].longest_ns;

    t->read_ns = now_ns;
    t->cpu_ns = cpu_ns;
    counter_add(&t->long_turns, turn_ns > META_TURN_LONG_NS);
    if (counter_get(&t->slots[window % 2].window) == window && turn_ns <= counter_get(longest))
        return;
    atomic_store(&longest->value, turn_ns);
    atomic_store(&t->slots[window % 2].window.value, window);
}

static double read_longest(void *ctx)
{
    const struct meta_turns *t = ctx;
    uint64_t window = env_now_ns(t->env) / META_TURN_WINDOW_NS, longest_ns = 0;

    for (size_t k = 0; k < ARRAY_COUNT(t->slots); k++)
        if (atomic_load(&t->slots[k].window.value) + 1 >= window)
            longest_ns = MAX(longest_ns, counter_get(&t->slots[k].longest_ns));
    return (double)longest_ns / 1e9;
}

void meta_turns_register(struct meta_turns *t, struct env *env, struct metrics *m)
{
    t->env = env;
    metrics_add_callback(m, METRIC_GAUGE, "fluxmq_meta_turn_cpu_max_seconds", "",
                         "CPU time of the meta thread's longest event-loop iteration in the last "
                         "30 to 60 seconds",
                         read_longest, t);
    metrics_add(m, METRIC_COUNTER, "fluxmq_meta_long_turns_total", "",
                "Event-loop iterations of the meta thread that took more than 10 ms of CPU time",
                &t->long_turns);
}
