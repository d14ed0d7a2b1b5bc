/* The search for an offset in a segment's index, in the entries in memory and in the file. */
#include <immintrin.h>
#include <stdio.h>
#include <stdlib.h>

#include "bench/micro/vector/forms.h"
#include "storage/format/index.h"

#define OFFSETS_PER_ENTRY 150
#define BYTES_PER_ENTRY   16000
#define AVX2_ENTRIES      16u

struct input {
    struct index_view view;
    struct index_entry *entries; /* a copy of those in the view */
    int64_t *wanted;
    int lookups;
};

/* Each form's digest is the sum of the positions that it found. */
static uint64_t by_product(void *input)
{
    struct input *in = input;
    uint64_t digest = 0;

    for (int i = 0; i < in->lookups; i++) {
        struct index_entry e;

        CHECK(index_floor_key(&in->view, in->wanted[i], &e));
        digest += (uint64_t)e.value;
    }
    return digest;
}

/* A binary search with a branch for each step. In a file, each step is also a read. */
static uint64_t by_single_entries(void *input)
{
    struct input *in = input;
    uint64_t digest = 0;

    for (int i = 0; i < in->lookups; i++) {
        struct index_entry e, found = {0};

        for (uint32_t low = 0, high = index_view_count(&in->view); low < high;) {
            uint32_t middle = low + (high - low) / 2;

            CHECK(index_get(&in->view, middle, &e));
            if (e.key <= in->wanted[i]) {
                found = e;
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        digest += (uint64_t)found.value;
    }
    return digest;
}

/* Halves the range without branches down to 16 entries, and compares those at once. The number of
 * entries is a power of two. */
AVX2 static __attribute__((noinline)) int64_t position_by_avx2(const struct index_entry *first,
                                                               uint32_t count, int64_t wanted)
{
    __m256i limit = _mm256_set1_epi64x(wanted), above = _mm256_setzero_si256();

    for (; count > AVX2_ENTRIES; count /= 2)
        first += first[count / 2].key <= wanted ? count / 2 : 0;
    for (uint32_t i = 0; i < AVX2_ENTRIES; i += 4) {
        __m256i keys = _mm256_unpacklo_epi64(_mm256_loadu_si256((const void *)(first + i)),
                                             _mm256_loadu_si256((const void *)(first + i + 2)));

        above = _mm256_sub_epi64(above, _mm256_cmpgt_epi64(keys, limit));
    }

    __m128i sum = _mm_add_epi64(_mm256_castsi256_si128(above), _mm256_extracti128_si256(above, 1));

    return first[AVX2_ENTRIES - 1 - _mm_cvtsi128_si64(sum) - _mm_extract_epi64(sum, 1)].value;
}

static uint64_t by_avx2(void *input)
{
    struct input *in = input;
    uint64_t digest = 0;

    for (int i = 0; i < in->lookups; i++)
        digest += (uint64_t)position_by_avx2(in->entries, in->view.tail_count, in->wanted[i]);
    return digest;
}

static struct input make_input(uint32_t entries, int lookups)
{
    struct input in = {.entries = xcalloc(entries, sizeof *in.entries),
                       .wanted = xcalloc((size_t)lookups, sizeof *in.wanted),
                       .lookups = lookups};
    uint64_t random = 1;

    for (int64_t i = 0; i < entries; i++)
        in.entries[i] = (struct index_entry){i * OFFSETS_PER_ENTRY, i * BYTES_PER_ENTRY};
    for (int i = 0; i < lookups; i++)
        in.wanted[i] = next_random(&random) % (entries * OFFSETS_PER_ENTRY);
    return in;
}

static void free_input(struct input *in)
{
    index_view_drop(&in->view);
    free(in->entries);
    free(in->wanted);
}

static void compare_in_memory(void)
{
    struct input in = make_input(INDEX_TAIL_ENTRIES_STORE, 100000);
    const struct comparison c = {
        .input = &in,
        .units = in.lookups,
        .forms = {{"by entry", by_single_entries}, {"*scalar", by_product}, {"AVX2", by_avx2}},
    };
    struct index x;

    index_init(&x, INDEX_OFFSETS, 0);
    for (uint32_t i = 0; i < INDEX_TAIL_ENTRIES_STORE; i++)
        index_append(&x, in.entries[i]);
    index_view_take(&x, &in.view);
    compare(&c, "%u entries in memory, any offset", x.tail_count);
    for (int i = 0; i < in.lookups; i++)
        in.wanted[i] = x.last.key;
    compare(&c, "%u entries in memory, the last offset", x.tail_count);
    index_deinit(&x);
    free_input(&in);
}

static void compare_in_file(struct env *env, uint32_t entries)
{
    struct input in = make_input(entries, 2000);
    size_t size = index_entry_size(INDEX_OFFSETS);
    uint8_t *bytes = xcalloc(entries, size);
    struct errmsg why;

    for (size_t i = 0; i < entries; i++) {
        store_be32(bytes + i * size, (uint32_t)in.entries[i].key);
        store_be32(bytes + i * size + 4, (uint32_t)in.entries[i].value);
    }
    in.view = (struct index_view){
        .kind = INDEX_OFFSETS, .file = scratch_file(env), .stored_count = entries};
    CHECK(file_write(in.view.file, 0, bytes, entries * size, &why) == ERR_NONE);
    compare(
        &(struct comparison){.input = &in,
                             .units = in.lookups,
                             .forms = {{"by entry", by_single_entries}, {"*scalar", by_product}}},
        "%u entries in the file", entries);
    free(bytes);
    free_input(&in);
}

void bench_index(struct env *env)
{
    printf("The search in an offset index, in ns per lookup\n");
    compare_in_memory();
    compare_in_file(env, 1024);
    compare_in_file(env, 65536);
}
