#include <re2/re2.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <string_view>

extern "C" {
#include "broker/schemas/json_schema_pattern.h"
}

struct json_pattern {
    std::unique_ptr<RE2> re2;
    int32_t size = 0;
    enum err error = ERR_UNSUPPORTED_VERSION;
    const char *reason = "is too large, alone or together with the schema's other patterns";
};

struct json_patterns {
    std::map<std::string, json_pattern> by_text;
    size_t bytes = 0; /* of the patterns that were compiled */
    size_t spent = 0; /* the same with the failed attempts, which bounds the time too */
};

namespace
{

constexpr size_t MEMORY_FIRST = 32 << 10, MEMORY_LAST = 2 << 20;
/* RE2's limit does not cover the parsed form, in which a Unicode class has hundreds of ranges, and
 * in which a{1000} is written out. */
constexpr size_t MEMORY_OF_BYTE = 64, MEMORY_OF_CLASS = 8 << 10, MEMORY_OF_REPETITION = 64;

/* Returns -1 unless `s` starts with an escape of the form \u0041. */
long unicode_escape(std::string_view s)
{
    if (s.size() < 6 || s.substr(0, 2) != "\\u" ||
        s.substr(2, 4).find_first_not_of("0123456789abcdefABCDEF") != std::string_view::npos)
        return -1;
    return std::stol(std::string(s.substr(2, 4)), nullptr, 16);
}

/* Adds the escape that starts `s` in RE2's syntax, and returns its length. */
size_t add_escape(std::string_view s, std::string &out)
{
    long code = unicode_escape(s), low = code >= 0 ? unicode_escape(s.substr(6)) : -1;
    bool is_pair = code >= 0xd800 && code < 0xdc00 && low >= 0xdc00 && low < 0xe000;
    char text[32];

    if (code < 0) {
        out += s.substr(0, 2);
        return std::min<size_t>(s.size(), 2);
    }
    if (is_pair)
        code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
    (void)std::snprintf(text, sizeof text, "\\x{%lx}", code);
    out += text;
    return is_pair ? 12 : 6;
}

/* Rewrites what ECMAScript spells in another way: \u0041, (?<name>...), [^] and []. */
std::string in_re2_syntax(std::string_view s)
{
    std::string out;
    bool is_in_class = false;

    for (size_t length = 0; !s.empty(); s.remove_prefix(length)) {
        if (s[0] == '\\') {
            length = add_escape(s, out);
        } else if (!is_in_class && s.substr(0, 3) == "(?<" && s.find_first_of("=!") != 3) {
            out += "(?P<";
            length = 3;
        } else if (!is_in_class && (s.substr(0, 3) == "[^]" || s.substr(0, 2) == "[]")) {
            out += s[1] == '^' ? "[\\s\\S]" : "[^\\s\\S]";
            length = s[1] == '^' ? 3 : 2;
        } else {
            is_in_class = is_in_class ? s[0] != ']' : s[0] == '[';
            out += s[0];
            length = 1;
        }
    }
    return out;
}

/* The number that ends `s`, up to the 1000 that RE2 allows in a repetition. */
size_t count_at_end(std::string_view s)
{
    size_t count = 0;

    if (!s.empty() && s.back() == ',')
        s.remove_suffix(1);
    for (size_t unit = 1; unit <= 1000 && !s.empty() && s.back() >= '0' && s.back() <= '9';
         unit *= 10, s.remove_suffix(1))
        count += unit * static_cast<size_t>(s.back() - '0');
    return std::min<size_t>(count, 1000);
}

size_t memory_of_parsing(std::string_view s)
{
    size_t bytes = s.size() * MEMORY_OF_BYTE;
    bool may_fold_case = false;

    for (size_t i = s.find('}'); i != std::string_view::npos; i = s.find('}', i + 1))
        bytes += MEMORY_OF_REPETITION * count_at_end(s.substr(0, i));
    for (size_t i = 0; i + 2 < s.size(); i++) {
        may_fold_case |= s[i] == '(' && s[i + 1] == '?' && s[i + 2] != ':' && s[i + 2] != 'P';
        if (s[i] == '\\' && (s[i + 1] == 'p' || s[i + 1] == 'P'))
            bytes += MEMORY_OF_CLASS * (may_fold_case ? 8 : 1);
        else if (may_fold_case && s[i] == '-') /* folding a wide range takes as long */
            bytes += MEMORY_OF_CLASS * 8;
    }
    return bytes;
}

void explain(RE2::ErrorCode code, json_pattern &p)
{
    if (code == RE2::ErrorMissingBracket || code == RE2::ErrorMissingParen ||
        code == RE2::ErrorUnexpectedParen || code == RE2::ErrorTrailingBackslash) {
        p.error = ERR_MALFORMED;
        p.reason = "has unbalanced brackets or parentheses, or ends with a backslash";
    } else if (code == RE2::ErrorRepeatSize) {
        p.reason = "repeats something more than 1000 times, which RE2 does not support";
    } else {
        p.reason = "uses lookaround, a backreference or other syntax that RE2 does not support";
    }
}

/* A Unicode class compiles to over a thousand instructions, but a byte meets only a few dozen of
 * them. So the size is also measured with a small class in its place. */
int32_t size_of(const RE2 &re2)
{
    std::string_view s = re2.pattern();
    std::string simple;

    for (size_t length = 0; !s.empty(); s.remove_prefix(std::min(length, s.size()))) {
        length = s[0] == '\\' ? 2 : 1;
        if (s.size() > 2 && s[0] == '\\' && (s[1] == 'p' || s[1] == 'P')) {
            length = s[2] == '{' ? std::min(s.find('}'), s.size()) + 1 : 3;
            simple += "\\W";
        } else {
            simple += s.substr(0, length);
        }
    }
    if (simple == re2.pattern())
        return re2.ProgramSize();

    RE2 measured(simple, re2.options());

    return measured.ok() ? std::min(re2.ProgramSize(), 8 * measured.ProgramSize())
                         : re2.ProgramSize();
}

/* Each pattern gets the smallest limit that it fits into, so that a schema can have many. */
void compile(json_patterns &set, const std::string &text, json_pattern &p)
{
    RE2::Options options;
    size_t parsing = memory_of_parsing(text);

    options.set_log_errors(false);
    options.set_never_capture(true);
    for (size_t memory = MEMORY_FIRST; memory <= MEMORY_LAST; memory *= 8) {
        if (set.spent + parsing + memory > JSON_PATTERNS_MEMORY_MAX)
            return;
        set.spent += parsing + memory;
        options.set_max_mem(static_cast<int64_t>(memory));

        auto re2 = std::make_unique<RE2>(text, options);

        if (re2->ok()) {
            set.bytes += parsing + memory;
            p.size = size_of(*re2);
            p.re2 = std::move(re2);
            p.error = ERR_NONE;
            return;
        }
        if (re2->error_code() != RE2::ErrorPatternTooLarge)
            return explain(re2->error_code(), p);
    }
}

} // namespace

json_patterns *json_patterns_new(void)
{
    return new json_patterns;
}

void json_patterns_free(json_patterns *set)
{
    delete set;
}

size_t json_patterns_bytes(const json_patterns *set)
{
    return set->bytes;
}

enum err json_patterns_add(json_patterns *set, str text, const json_pattern **out,
                           const char **reason)
{
    auto [entry, is_new] = set->by_text.try_emplace({text.ptr, static_cast<size_t>(text.len)});
    json_pattern &p = entry->second;

    if (is_new) {
        set->bytes += entry->first.size() + 2 * sizeof *entry;
        if (text.len <= JSON_PATTERN_BYTES_MAX)
            compile(*set, in_re2_syntax(entry->first), p);
    }
    *out = p.error == ERR_NONE ? &p : nullptr;
    *reason = p.reason;
    return p.error;
}

int32_t json_pattern_size(const json_pattern *p)
{
    return p->size;
}

bool json_pattern_is_found(const json_pattern *p, str text)
{
    return RE2::PartialMatch(re2::StringPiece(text.ptr, static_cast<size_t>(text.len)), *p->re2);
}
