#include "broker/os/s3_range.h"

#include <strings.h>

/* Reads a number and the character that ends it. */
static bool take_number(const char **text, char end, int64_t *out)
{
    struct str digits = {*text, (int32_t)strspn(*text, "0123456789")};

    if (digits.ptr[digits.len] != end)
        return false;
    *text += digits.len + 1;
    return parse_int64(digits, out);
}

bool s3_range_parse(const char *text, struct s3_range *out)
{
    if (text == NULL || strncasecmp(text, "bytes ", strlen("bytes ")) != 0)
        return false;
    text += strlen("bytes ");
    return take_number(&text, '-', &out->first) && take_number(&text, '/', &out->last) &&
           take_number(&text, '\0', &out->object_size) && out->first <= out->last &&
           out->last < out->object_size;
}
