#include "raft-meta/groups/regex.h"

#include <re2/re2.h>

#include <cstdio>
#include <string>
#include <string_view>
#include <vector>

namespace
{

constexpr int64_t REGEX_MEMORY_MAX = 1 << 20;

RE2::Options options(bool captures)
{
    RE2::Options o;

    o.set_max_mem(REGEX_MEMORY_MAX);
    o.set_log_errors(false);
    o.set_never_capture(!captures);
    return o;
}

/* The length of the escape, quotation (\Q...\E) or character that starts `s`. */
size_t token_length(std::string_view s)
{
    if (s.substr(0, 2) == "\\Q") {
        size_t end = s.find("\\E", 2);

        return end == std::string_view::npos ? s.size() : end + 2;
    }
    return s[0] == '\\' && s.size() > 1 ? 2 : 1;
}

/* The length of the character class that starts `s`. A ']' in first place is a member. */
size_t class_length(std::string_view s)
{
    size_t first = s.substr(0, 2) == "[^" ? 2 : 1, at = first;

    while (at < s.size() && (s[at] != ']' || at == first)) {
        /* A name such as [:alpha:]; the longest is [:^xdigit:]. */
        std::string_view next = s.substr(at, 11);
        size_t end = next.substr(0, 2) == "[:" ? next.find(":]", 2) : std::string_view::npos;

        at += end != std::string_view::npos ? end + 2 : token_length(s.substr(at));
    }
    return at < s.size() ? at + 1 : s.size();
}

/* Kafka's RE2/J reads (?<name>...) as a named group. RE2 before 2023 knows only (?P<name>...). */
std::string with_python_group_names(std::string_view s)
{
    std::string out;

    while (!s.empty()) {
        size_t length = s[0] == '[' ? class_length(s) : token_length(s);

        if (s.substr(0, 3) == "(?<" && s.size() > 3 && s[3] != '=' && s[3] != '!') {
            out += "(?P";
            length = 2;
        } else {
            out += s.substr(0, length);
        }
        s.remove_prefix(length);
    }
    return out;
}

} // namespace

struct regex {
    RE2 re2;
};

static struct regex *compile(std::string_view pattern, bool captures, char *why, size_t why_size)
{
    auto *r = new regex{RE2(with_python_group_names(pattern), options(captures))};

    if (r->re2.ok())
        return r;
    (void)std::snprintf(why, why_size, "%s", r->re2.error().c_str());
    delete r;
    return nullptr;
}

struct regex *regex_new(const char *pattern, size_t size, char *why, size_t why_size)
{
    return compile({pattern, size}, false, why, why_size);
}

struct regex *regex_new_with_groups(const char *pattern, size_t size, char *why, size_t why_size)
{
    return compile({pattern, size}, true, why, why_size);
}

void regex_free(struct regex *r)
{
    delete r;
}

bool regex_matches(const struct regex *r, const char *text, size_t size)
{
    return RE2::FullMatch(re2::StringPiece(text, size), r->re2);
}

int regex_group_count(const struct regex *r)
{
    return r->re2.NumberOfCapturingGroups();
}

int regex_group_named(const struct regex *r, const char *name, size_t size)
{
    const auto &groups = r->re2.NamedCapturingGroups();
    auto found = groups.find(std::string(name, size));

    return found != groups.end() ? found->second : -1;
}

bool regex_find(const struct regex *r, const char *text, size_t size, size_t from,
                struct regex_span *spans)
{
    int count = regex_group_count(r) + 1;
    std::vector<re2::StringPiece> groups(static_cast<size_t>(count));

    if (!r->re2.Match(re2::StringPiece(text, size), from, size, RE2::UNANCHORED, groups.data(),
                      count))
        return false;
    for (const auto &group : groups) {
        size_t begin = group.data() != nullptr ? static_cast<size_t>(group.data() - text) : 0;

        *spans++ = {begin, begin + group.size()};
    }
    return true;
}
