#include "tests/support/c/model_search.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"

/* ---- sets ---- */

struct model_slot {
    uint64_t hash;
    uint32_t number; /* one more than the hash's; 0: the slot is free */
};

static struct model_slot *slot_of(const struct model_set *s, uint64_t hash)
{
    uint32_t at = (uint32_t)hash & (s->capacity - 1);

    while (s->slots[at].number != 0 && s->slots[at].hash != hash)
        at = (at + 1) & (s->capacity - 1);
    return &s->slots[at];
}

static void grow(struct model_set *s)
{
    struct model_set old = *s;

    s->capacity = MAX(2 * old.capacity, UINT32_C(1024));
    s->slots = xcalloc(s->capacity, sizeof *s->slots);
    for (uint32_t k = 0; k < old.capacity; k++) {
        if (old.slots[k].number != 0)
            *slot_of(s, old.slots[k].hash) = old.slots[k];
    }
    free(old.slots);
}

uint32_t model_set_number(struct model_set *s, uint64_t hash)
{
    if (s->count >= s->capacity / 2)
        grow(s);

    struct model_slot *slot = slot_of(s, hash);

    if (slot->number == 0)
        *slot = (struct model_slot){hash, ++s->count};
    return slot->number - 1;
}

void model_set_deinit(struct model_set *s)
{
    free(s->slots);
    *s = (struct model_set){.slots = NULL};
}

/* ---- the search ---- */

/* How a state was first reached. */
struct arrival {
    uint32_t parent;
    uint8_t kind, argument, depth;
};

struct search {
    const struct model *model;
    const struct model_root *root;
    struct model_set seen;
    uint8_t *states, *next;
    struct arrival *arrivals;
    int64_t step_counts[MODEL_KINDS_MAX], outcome_counts[MODEL_KINDS_MAX];
    char failure[512];
};

static struct search running;

void model_require(bool holds, const char *format, ...)
{
    va_list arguments;

    if (holds || running.failure[0] != '\0')
        return;
    va_start(arguments, format);
    (void)vsnprintf(running.failure, sizeof running.failure, format, arguments);
    va_end(arguments);
}

void model_note(int outcome)
{
    running.outcome_counts[outcome]++;
}

static void print_history(const struct search *s, struct arrival last)
{
    struct arrival steps[UINT8_MAX + 1];

    for (struct arrival a = last; a.depth > 0; a = s->arrivals[a.parent])
        steps[a.depth] = a;
    print_error("%s\nThe history is: %s", s->failure, s->root->steps);
    for (int k = 1; k <= last.depth; k++)
        print_error(", %s %d", s->model->kinds[steps[k].kind].name, steps[k].argument);
    print_error("\n");
}

/* Takes `next` into the search. Returns false if a rule is broken. */
static bool arrive(struct search *s, struct arrival how)
{
    const size_t size = s->model->state_size;
    const uint32_t count = s->seen.count;

    if (s->failure[0] == '\0' &&
        model_set_number(&s->seen, hash_bytes(0, s->next, size)) == count) {
        if ((count & (count - 1)) == 0) {
            s->states = xrealloc(s->states, (2 * (size_t)count + 1) * size);
            s->arrivals = xrealloc(s->arrivals, (2 * (size_t)count + 1) * sizeof how);
        }
        memcpy(s->states + count * size, s->next, size);
        s->arrivals[count] = how;
        if (s->model->check != NULL)
            s->model->check(s->next);
    }
    if (s->failure[0] != '\0')
        print_history(s, how);
    return s->failure[0] == '\0';
}

static bool expand(struct search *s, uint32_t parent)
{
    const struct model *m = s->model;
    struct arrival how = {.parent = parent, .depth = (uint8_t)(s->arrivals[parent].depth + 1)};

    for (how.kind = 0; how.kind < m->kind_count; how.kind++) {
        for (how.argument = 0; how.argument < m->kinds[how.kind].argument_count; how.argument++) {
            memcpy(s->next, s->states + parent * m->state_size, m->state_size);

            bool is_taken = m->kinds[how.kind].take(s->next, how.argument);

            s->step_counts[how.kind] += is_taken;
            if ((is_taken || s->failure[0] != '\0') && !arrive(s, how))
                return false;
        }
    }
    return true;
}

/* Takes the step at the beginning of the text, and returns the text after it. */
static const char *take_named_step(struct search *s, const char *text)
{
    const struct model *m = s->model;
    const size_t length = strcspn(text, ",");

    for (const struct model_kind *k = m->kinds; k < m->kinds + m->kind_count; k++) {
        if (strlen(k->name) + 2 == length && strncmp(k->name, text, length - 2) == 0) {
            model_require(k->take(s->next, text[length - 1] - '0'), "%.*s is not possible",
                          (int)length, text);
            return text + length + strspn(text + length, ", ");
        }
    }
    model_require(false, "the model has no step %s", text);
    return "";
}

static bool search_from_root(struct search *s, int depth)
{
    memcpy(s->next, s->model->first_state, s->model->state_size);
    for (const char *text = s->root->steps; *text != '\0' && s->failure[0] == '\0';)
        text = take_named_step(s, text);

    bool is_sound = arrive(s, (struct arrival){.depth = 0});

    for (uint32_t k = 0; is_sound && k < s->seen.count && s->arrivals[k].depth < depth; k++)
        is_sound = expand(s, k);
    print_message("%u states within %d steps after: %s\n", s->seen.count, depth, s->root->steps);
    model_set_deinit(&s->seen);
    return is_sound;
}

static bool has_reached_all(const struct search *s)
{
    const struct model *m = s->model;
    bool has_all = true;

    for (int k = 0; k < m->kind_count + m->outcome_count; k++) {
        bool is_step = k < m->kind_count;
        int64_t count = is_step ? s->step_counts[k] : s->outcome_counts[k - m->kind_count];

        print_message("%10lld %s\n", (long long)count,
                      is_step ? m->kinds[k].name : m->outcomes[k - m->kind_count]);
        has_all = has_all && count > 0;
    }
    return has_all;
}

void model_search(const struct model *m)
{
    const char *extra = getenv("FLUXMQ_MODEL_DEPTH");
    const int extra_steps = extra != NULL ? (int)strtol(extra, NULL, 10) : 0;
    struct search *s = &running;
    bool is_sound = true;

    CHECK(m->kind_count <= MODEL_KINDS_MAX && m->outcome_count <= MODEL_KINDS_MAX);
    *s = (struct search){.model = m, .next = xmalloc(m->state_size)};
    for (s->root = m->roots; is_sound && s->root < m->roots + m->root_count; s->root++)
        is_sound = search_from_root(s, s->root->depth + extra_steps);
    free(s->next);
    free(s->states);
    free(s->arrivals);
    assert_true(is_sound);
    assert_true(has_reached_all(s));
}
