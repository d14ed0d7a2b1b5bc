#include "broker/os/http_time.h"

#include <time.h>

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* In the pattern, 0 stands for a digit and ? for any character. */
static bool starts_like(const char *text, const char *pattern)
{
    for (; *pattern != '\0'; text++, pattern++) {
        if (*text == '\0' ||
            (*pattern == '0' ? !is_digit(*text) : *pattern != '?' && *text != *pattern))
            return false;
    }
    return true;
}

static int number(const char *digits, int count)
{
    int value = 0;

    for (int i = 0; i < count; i++)
        value = value * 10 + (digits[i] - '0');
    return value;
}

/* `clock` has the form 00:00:00. timegm() changes the fields of a time that does not exist. */
static bool to_ms(int year, int month, int day, const char *clock, int64_t *ms)
{
    const struct tm given = {.tm_year = year - 1900,
                             .tm_mon = month - 1,
                             .tm_mday = day,
                             .tm_hour = number(clock, 2),
                             .tm_min = number(clock + 3, 2),
                             .tm_sec = number(clock + 6, 2)};
    struct tm t = given;

    *ms = (int64_t)timegm(&t) * 1000;
    return year >= 1970 && t.tm_mon == given.tm_mon && t.tm_mday == given.tm_mday &&
           t.tm_hour == given.tm_hour && t.tm_min == given.tm_min;
}

bool http_time_parse_date(const char *text, int64_t *ms)
{
    static const char pattern[] = "???, 00 ??? 0000 00:00:00 GMT";
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";

    if (text == NULL || !starts_like(text, pattern) || text[strlen(pattern)] != '\0')
        return false;
    for (int month = 0; month < 12; month++) {
        if (memcmp(text + 8, months + 3 * month, 3) == 0)
            return to_ms(number(text + 12, 4), month + 1, number(text + 5, 2), text + 17, ms);
    }
    return false;
}

bool http_time_parse_iso(const char *text, int64_t *ms)
{
    static const char pattern[] = "0000-00-00T00:00:00";

    if (text == NULL || !starts_like(text, pattern) ||
        !to_ms(number(text, 4), number(text + 5, 2), number(text + 8, 2), text + 11, ms))
        return false;
    text += strlen(pattern);
    if (starts_like(text, ".0")) {
        for (int64_t unit = 100; is_digit(*++text); unit /= 10)
            *ms += unit * (*text - '0');
    }
    if ((text[0] != '+' && text[0] != '-') || !starts_like(text, "?00:00") || text[6] != '\0')
        return strcmp(text, "Z") == 0;

    int64_t zone_ms = (number(text + 1, 2) * 60 + number(text + 4, 2)) * (int64_t)60000;

    *ms += text[0] == '+' ? -zone_ms : zone_ms;
    return true;
}

void http_time_format_basic(int64_t ms, char out[HTTP_TIME_BASIC_SIZE])
{
    time_t seconds = (time_t)(ms / 1000);
    struct tm t;

    CHECK(gmtime_r(&seconds, &t) != NULL);
    CHECK(strftime(out, HTTP_TIME_BASIC_SIZE, "%Y%m%dT%H%M%SZ", &t) > 0);
}
