#include "raft-meta/image/subject_key.h"

#include "protocol/base/utf8.h"

bool schema_context_is_valid(struct str context)
{
    if (context.len < 1 || context.len > SCHEMA_CONTEXT_BYTES_MAX || context.ptr[0] != '.')
        return false;
    for (int32_t i = 0; i < context.len; i++) {
        char c = context.ptr[i];

        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
              c == '.' || c == '-' || c == '_'))
            return false;
    }
    return true;
}

static bool name_is_valid(struct str name)
{
    if (name.len > SUBJECT_NAME_BYTES_MAX)
        return false;
    for (int32_t at = 0, size = 0; at < name.len; at += size) {
        uint32_t c = 0;

        size = utf8_decode((struct str){name.ptr + at, name.len - at}, &c);
        if (size == 0 || c < 0x20 || (c >= 0x7f && c < 0xa0))
            return false;
    }
    return true;
}

static bool has_context(struct str subject)
{
    return subject.len >= 2 && subject.ptr[0] == ':' && subject.ptr[1] == '.';
}

/* Also takes ":.context" without the second colon. */
struct str subject_key_context(struct str key)
{
    const char *end = memchr(key.ptr + 1, ':', (size_t)key.len - 1);

    return (struct str){key.ptr + 1, end != NULL ? (int32_t)(end - key.ptr) - 1 : key.len - 1};
}

struct str subject_key_name(struct str key)
{
    int32_t start = MIN(subject_key_context(key).len + 2, key.len);

    return (struct str){key.ptr + start, key.len - start};
}

struct str subject_key_of_context(struct str key)
{
    return (struct str){key.ptr, subject_key_context(key).len + 2};
}

struct str subject_key_shown(struct str key)
{
    return subject_key_context(key).len == 1 ? subject_key_name(key) : key;
}

/* A name that starts with ":." would be shown as a subject of another context. */
static bool are_valid(struct str context, struct str name)
{
    return schema_context_is_valid(context) && name_is_valid(name) && !has_context(name);
}

bool subject_key_is_valid(struct str key)
{
    return has_context(key) && subject_key_of_context(key).len <= key.len &&
           are_valid(subject_key_context(key), subject_key_name(key));
}

struct str subject_key_of(struct str context, struct str subject, struct subject_key *memory)
{
    char *at = memory->text;

    if (has_context(subject)) {
        context = subject_key_context(subject);
        subject = subject_key_name(subject);
    }
    if (!are_valid(context, subject))
        return STR_NULL;
    *at++ = ':';
    (void)str_put(&at, context);
    *at++ = ':';
    (void)str_put(&at, subject);
    *at = '\0';
    return (struct str){memory->text, (int32_t)(at - memory->text)};
}
