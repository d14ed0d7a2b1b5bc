/* raft-meta/libraft/raft_files_member.c -- checks the file `member`. It has no checksum, so it is
 * compared with the newest configuration in the metadata log. */
#include "raft-meta/libraft/raft_files_internal.h"

#include <stdlib.h>
#include <string.h>

#define MEMBER_BYTES_MAX     256
#define CONFIGURATION_HEADER 9
#define MALFORMED            "expected a raft id and a voter, as RAFT-ID NODE@DIRECTORY"

struct server {
    uint64_t id;
    struct str address;
};

/* A server is a u64 id, an address with a zero, and a u8 role. Padding may follow the last one. */
static bool next_server(const struct checker *c, size_t *at, struct server *out)
{
    size_t address_at = *at + sizeof(uint64_t);

    if (address_at >= c->configuration_size)
        return false;

    const char *address = (const char *)c->configuration + address_at;
    size_t size =
        strnlen(address, MIN(c->configuration_size - address_at, (size_t)MEMBER_BYTES_MAX));

    *out = (struct server){load_le64(c->configuration + *at), {address, (int32_t)size}};
    *at = address_at + size + 2;
    return true;
}

/* The log of a voter that has joined again may still name it by an id up to this one. */
static uint64_t retired_id(const struct checker *c)
{
    struct errmsg ignored;
    char *text;
    enum err e = raft_note_read(c->o->env, c->o->dir, "retired", &text, &ignored);

    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? 0 : UINT64_MAX;

    uint64_t id = strtoull(text, NULL, 10);

    free(text);
    return id;
}

static bool parse_member(const char *text, size_t size, struct server *out)
{
    const char *space = memchr(text, ' ', size), *at = memchr(text, '@', size);
    int64_t id;

    if (space == NULL || at == NULL || at < space || text + size - at != UUID_TEXT_SIZE + 1 ||
        text[size - 1] != '\n' || !parse_int64((struct str){text, (int32_t)(space - text)}, &id))
        return false;
    *out = (struct server){(uint64_t)id, {space + 1, (int32_t)(text + size - space) - 2}};
    return id > 0;
}

static const char *find_problem(const struct checker *c, const char *text, size_t size)
{
    struct server member, s;

    if (!parse_member(text, size, &member))
        return MALFORMED;
    if (c->report->corrupt_count > 0) /* the newest configuration may not have been read */
        return NULL;
    for (size_t at = CONFIGURATION_HEADER; next_server(c, &at, &s);) {
        bool same_address = str_eq(s.address, member.address);

        if (s.id == member.id && !same_address)
            return "the metadata log has another voter for this raft id";
        if (s.id != member.id && same_address && s.id > retired_id(c))
            return "the metadata log has another raft id for this voter";
    }
    return NULL;
}

enum err checker_check_member(struct checker *c, struct errmsg *why)
{
    char path[PATH_BYTES_MAX];
    uint8_t *p = NULL;
    size_t size = 0;

    checker_path(c, MEMBER_FILE, path);

    enum err e = file_slurp(c->o->env, path, MEMBER_BYTES_MAX, &p, &size, why);

    if (e != ERR_NONE && e != ERR_TOO_LARGE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;
    c->report->member_problem = e == ERR_NONE ? find_problem(c, (const char *)p, size) : MALFORMED;
    free(p);
    return ERR_NONE;
}

uint64_t checker_own_raft_id(const struct checker *c)
{
    struct server s;

    for (size_t at = CONFIGURATION_HEADER; c->o->voter != NULL && next_server(c, &at, &s);) {
        if (str_eq_lit(s.address, c->o->voter) && s.id > retired_id(c))
            return s.id;
    }
    return 0;
}
