#include "storage/tier/tier_key.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define HEADS     "heads/"
#define NAME_SIZE 33 /* two numbers of 16 digits, and a hyphen */

static const char *const SUFFIXES[] = {
    [TIER_DATA] = ".data", [TIER_MANIFEST] = ".manifest", [TIER_PAGE] = ".page", [TIER_HEAD] = ""};

static PRINTF(2, 3) void append(struct tier_key *k, const char *fmt, ...)
{
    size_t used = strlen(k->text);
    va_list args;

    va_start(args, fmt);
    int added = vsnprintf(k->text + used, sizeof k->text - used, fmt, args);

    va_end(args);
    CHECK(added >= 0 && (size_t)added < sizeof k->text - used);
}

/* Reads 16 digits in lower case. It stops at a terminator. */
static bool parse_hex(const char *text, uint64_t *out)
{
    *out = 0;
    for (int i = 0; i < 16; i++) {
        char c = text[i];

        if ((c < '0' || c > '9') && (c < 'a' || c > 'f'))
            return false;
        *out = *out << 4 | (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
    }
    return true;
}

void tier_folder_format(const struct uuid *folder, char out[TIER_FOLDER_TEXT_SIZE])
{
    (void)snprintf(out, TIER_FOLDER_TEXT_SIZE, "%016" PRIx64 "%016" PRIx64, load_be64(folder->b),
                   load_be64(folder->b + 8));
}

bool tier_folder_parse(struct str text, struct uuid *out)
{
    uint64_t high, low;

    if (text.len != TIER_FOLDER_TEXT_SIZE - 1 || !parse_hex(text.ptr, &high) ||
        !parse_hex(text.ptr + 16, &low))
        return false;
    store_be64(out->b, high);
    store_be64(out->b + 8, low);
    return true;
}

struct tier_key tier_key_of_owner(const char *prefix)
{
    struct tier_key k = {""};

    append(&k, "%s/owner", prefix);
    return k;
}

struct tier_key tier_key_of_folder(const char *prefix, const struct uuid *folder)
{
    struct tier_key k = {""};
    char text[TIER_FOLDER_TEXT_SIZE];

    tier_folder_format(folder, text);
    append(&k, "%s/%s/", prefix, text);
    return k;
}

struct tier_key tier_key_of_partition(const char *prefix, const struct tier_place *place)
{
    struct tier_key k = tier_key_of_folder(prefix, &place->folder);

    append(&k, "%d/", place->partition);
    return k;
}

struct tier_key tier_key_of_heads(const char *prefix, const struct tier_place *place)
{
    struct tier_key k = tier_key_of_partition(prefix, place);

    append(&k, HEADS);
    return k;
}

struct tier_key tier_key_of_chunk(const char *prefix, const struct tier_place *place,
                                  uint64_t chunk)
{
    struct tier_key k = tier_key_of_partition(prefix, place);

    _Static_assert(TIER_CHUNK_GENERATIONS == 16 * 16 * 16, "a chunk lacks the last three digits");
    append(&k, "%013" PRIx64, chunk);
    return k;
}

struct tier_key tier_key_of(const char *prefix, const struct tier_place *place, enum tier_kind kind,
                            struct tier_name name)
{
    bool is_head = kind == TIER_HEAD;
    struct tier_key k = tier_key_of_partition(prefix, place);

    append(&k, "%s%016" PRIx64 "-%016" PRIx64 "%s", is_head ? HEADS : "",
           is_head ? ~name.generation : name.generation, name.id, SUFFIXES[kind]);
    return k;
}

/* Returns what follows the partition's slash, or NULL. */
static const char *parse_place(const char *text, struct tier_place *place)
{
    const char *number = strchr(text, '/');
    const char *rest = number != NULL ? strchr(number + 1, '/') : NULL;

    if (rest == NULL ||
        !tier_folder_parse((struct str){text, (int32_t)(number - text)}, &place->folder) ||
        !parse_int32((struct str){number + 1, (int32_t)(rest - number - 1)}, &place->partition))
        return NULL;
    return place->partition >= 0 ? rest + 1 : NULL;
}

bool tier_key_parse(const char *prefix, const char *key, struct tier_place *place,
                    enum tier_kind *kind, struct tier_name *name)
{
    size_t prefix_size = strlen(prefix), size = strnlen(key, TIER_KEY_SIZE);
    const char *rest = size > prefix_size && size < TIER_KEY_SIZE
                           ? parse_place(key + prefix_size + 1, place)
                           : NULL;

    if (rest == NULL)
        return false;

    bool is_head = strncmp(rest, HEADS, strlen(HEADS)) == 0;

    rest += is_head ? strlen(HEADS) : 0;
    if (strlen(rest) < NAME_SIZE || !parse_hex(rest, &name->generation) ||
        !parse_hex(rest + 17, &name->id))
        return false;
    if (is_head)
        name->generation = ~name->generation;
    if (name->generation == 0 || name->generation > TIER_GENERATION_MAX)
        return false;
    /* Formatting the key again checks everything else. */
    for (size_t k = 0; k < ARRAY_COUNT(SUFFIXES); k++) {
        *kind = (enum tier_kind)k;
        if (strcmp(rest + NAME_SIZE, SUFFIXES[k]) == 0)
            return strcmp(key, tier_key_of(prefix, place, *kind, *name).text) == 0;
    }
    return false;
}
