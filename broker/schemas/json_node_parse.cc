/* Builds the tree of json_node.h from the events of jsoncons' streaming parser. */
#include <algorithm>
#include <jsoncons/json_parser.hpp>
#include <numeric>
#include <string>
#include <string_view>
#include <vector>

extern "C" {
#include "broker/schemas/json_node.h"
}

namespace
{

using jsoncons::semantic_tag;
using jsoncons::ser_context;

constexpr str NO_TEXT = {nullptr, -1};

bool is_in_number(char c)
{
    return (c >= '0' && c <= '9') || c == '-' || c == '+' || c == '.' || c == 'e' || c == 'E';
}

/* The length of the string literal that starts `s`. */
size_t string_length(std::string_view s)
{
    size_t at = 1;

    while (at < s.size() && s[at] != '"')
        at += s[at] == '\\' ? 2U : 1U;
    return std::min(at + 1, s.size());
}

/* Returns 0 unless a complete comment starts `s`. */
size_t comment_length(std::string_view s)
{
    if (s.substr(0, 2) == "//")
        return std::min(s.find_first_of("\r\n"), s.size());

    size_t end = s.substr(0, 2) == "/*" ? s.find("*/", 2) : std::string_view::npos;

    return end == std::string_view::npos ? 0 : end + 2;
}

/* Returns 0 unless NaN, Infinity or -Infinity stands at `at` as a whole token. */
size_t non_finite_length(std::string_view s, size_t at)
{
    for (std::string_view word : {"NaN", "Infinity", "-Infinity"}) {
        size_t end = at + word.size();

        if (s.substr(at, word.size()) == word && (at == 0 || !is_in_number(s[at - 1])) &&
            (end == s.size() || !is_in_number(s[end])))
            return word.size();
    }
    return 0;
}

/* Turns comments into spaces, and non-finite numbers into digits. Every byte keeps its position.
 * jsoncons knows no such numbers, and refuses a comment that follows the document. */
std::string as_plain_json(std::string_view text, unsigned flags)
{
    std::string plain(text);

    for (size_t at = 0, length = 0; at < text.size(); at += std::max<size_t>(length, 1)) {
        char c = text[at];

        length = 0;
        if (c == '"') {
            length = string_length(text.substr(at));
        } else if (c == '/' && (flags & JSON_NODE_COMMENTS) != 0) {
            length = comment_length(text.substr(at));
            if (length == 0)
                break;
            for (size_t i = at; i < at + length; i++)
                plain[i] = text[i] == '\n' ? '\n' : ' ';
        } else if ((c == 'N' || c == 'I' || c == '-') && (flags & JSON_NODE_NON_FINITE) != 0) {
            length = non_finite_length(plain, at);
            plain.replace(at, length, length, '1');
        }
    }
    return plain;
}

/* Returns whether `s` starts with \uD and one of `digits`. */
bool starts_with_surrogate(std::string_view s, std::string_view digits)
{
    return s.size() >= 6 && s[0] == '\\' && s[1] == 'u' && (s[2] == 'd' || s[2] == 'D') &&
           digits.find(s[3]) != std::string_view::npos;
}

/* jsoncons drops such an escape, or joins it with any next one, instead of refusing it. */
bool has_unpaired_surrogate(std::string_view s)
{
    for (size_t at = s.find('\\'); at != std::string_view::npos; at = s.find('\\', at + 2)) {
        bool is_high = starts_with_surrogate(s.substr(at), "89abAB");

        at += is_high ? 6 : 0;
        if (starts_with_surrogate(s.substr(at), "cdefCDEF") != is_high)
            return true;
    }
    return false;
}

class tree_builder final : public jsoncons::default_json_visitor
{
  public:
    /* The parser reads `plain`, and numbers are copied from the same place in `written`. */
    tree_builder(arena *a, const jsoncons::json_parser &parser, std::string_view plain,
                 std::string_view written)
        : arena_(a), parser_(parser), plain_(plain), written_(written)
    {
    }

    bool is_full() const
    {
        return is_full_;
    }

    /* jsoncons skips a comma that follows a document that is only a number. */
    bool has_trailing_comma() const
    {
        return pending_[0].kind == JSON_NODE_NUMBER && plain_.find(',') != std::string_view::npos;
    }

    const json_node *root()
    {
        return copy_nodes(0);
    }

  private:
    arena *arena_;
    const jsoncons::json_parser &parser_;
    std::string_view plain_, written_;
    std::vector<json_node> pending_; /* each open array or object, followed by its children */
    std::vector<size_t> open_;       /* the indexes of the former in `pending_` */
    std::vector<size_t> order_;
    str key_ = NO_TEXT;
    bool is_full_ = false;

    str copy_text(std::string_view s)
    {
        str copy = NO_TEXT;

        is_full_ |= !arena_str(arena_, {s.data(), static_cast<int32_t>(s.size())}, &copy);
        return copy;
    }

    json_node *copy_nodes(size_t first)
    {
        auto *nodes = static_cast<json_node *>(
            arena_array(arena_, pending_.size() - first, sizeof(json_node)));

        if (nodes == nullptr)
            is_full_ = true;
        else
            std::copy(pending_.data() + first, pending_.data() + pending_.size(), nodes);
        return nodes;
    }

    bool proceed(std::error_code &ec) const
    {
        if (is_full_)
            ec = jsoncons::json_errc::source_error;
        return !is_full_;
    }

    bool add(json_node_kind kind, str text, std::error_code &ec)
    {
        pending_.push_back({kind, 0, nullptr, key_, text});
        key_ = NO_TEXT;
        /* These nodes will move to the arena, so they count against its budget already. */
        is_full_ |= arena_->bytes_used + pending_.size() * sizeof(json_node) > arena_->bytes_max;
        return proceed(ec);
    }

    bool add_number(std::error_code &ec)
    {
        auto end = static_cast<size_t>(parser_.current() - plain_.data());
        size_t begin = end;

        while (begin > 0 && is_in_number(plain_[begin - 1]))
            begin--;
        return add(JSON_NODE_NUMBER, copy_text(written_.substr(begin, end - begin)), ec);
    }

    bool begin_container(json_node_kind kind, std::error_code &ec)
    {
        open_.push_back(pending_.size());
        return add(kind, NO_TEXT, ec);
    }

    bool end_container(std::error_code &ec)
    {
        size_t first = open_.back() + 1;

        open_.pop_back();
        if (pending_.size() > first) {
            pending_[first - 1].count = static_cast<int32_t>(pending_.size() - first);
            pending_[first - 1].children = copy_nodes(first);
            pending_.resize(first);
        }
        return proceed(ec);
    }

    void merge_repeated_keys(size_t first)
    {
        order_.resize(pending_.size() - first);
        std::iota(order_.begin(), order_.end(), first);
        std::sort(order_.begin(), order_.end(), [this](size_t a, size_t b) {
            int order = str_cmp(pending_[a].key, pending_[b].key);

            return order != 0 ? order < 0 : a < b;
        });
        for (size_t i = 1, kept = 0; i < order_.size(); i++) {
            json_node &earlier = pending_[order_[kept]], &later = pending_[order_[i]];

            if (str_eq(earlier.key, later.key)) {
                earlier = later;
                later.key = NO_TEXT;
            } else {
                kept = i;
            }
        }

        const json_node *end =
            std::remove_if(pending_.data() + first, pending_.data() + pending_.size(),
                           [](const json_node &n) { return str_is_null(n.key); });

        pending_.resize(static_cast<size_t>(end - pending_.data()));
    }

    bool visit_begin_object(semantic_tag, const ser_context &, std::error_code &ec) override
    {
        return begin_container(JSON_NODE_OBJECT, ec);
    }

    bool visit_end_object(const ser_context &, std::error_code &ec) override
    {
        merge_repeated_keys(open_.back() + 1);
        return end_container(ec);
    }

    bool visit_begin_array(semantic_tag, const ser_context &, std::error_code &ec) override
    {
        return begin_container(JSON_NODE_ARRAY, ec);
    }

    bool visit_end_array(const ser_context &, std::error_code &ec) override
    {
        return end_container(ec);
    }

    bool visit_key(const string_view_type &key, const ser_context &, std::error_code &ec) override
    {
        key_ = copy_text(key);
        return proceed(ec);
    }

    bool visit_null(semantic_tag, const ser_context &, std::error_code &ec) override
    {
        return add(JSON_NODE_NULL, NO_TEXT, ec);
    }

    bool visit_bool(bool value, semantic_tag, const ser_context &, std::error_code &ec) override
    {
        return add(value ? JSON_NODE_TRUE : JSON_NODE_FALSE, NO_TEXT, ec);
    }

    /* A number that is no 64-bit integer arrives as a string with a tag. */
    bool visit_string(const string_view_type &value, semantic_tag tag, const ser_context &,
                      std::error_code &ec) override
    {
        if (tag == semantic_tag::bigint || tag == semantic_tag::bigdec)
            return add_number(ec);
        return add(JSON_NODE_STRING, copy_text(value), ec);
    }

    bool visit_uint64(uint64_t, semantic_tag, const ser_context &, std::error_code &ec) override
    {
        return add_number(ec);
    }

    bool visit_int64(int64_t, semantic_tag, const ser_context &, std::error_code &ec) override
    {
        return add_number(ec);
    }
};

enum err parse(arena *a, std::string_view plain, std::string_view written, const json_node **out,
               errmsg *why)
{
    jsoncons::json_options options;

    options.lossless_number(true).allow_comments(false).max_nesting_depth(JSON_NODE_DEPTH_MAX);

    jsoncons::json_parser parser(options, jsoncons::strict_json_parsing());
    tree_builder builder(a, parser, plain, written);
    std::error_code ec;

    parser.update(plain.data(), plain.size());
    while (!ec && !parser.finished())
        parser.parse_some(builder, ec);
    if (!ec)
        parser.check_done(ec);
    if (!ec && builder.has_trailing_comma())
        ec = jsoncons::json_errc::extra_character;
    if (!ec && has_unpaired_surrogate(plain)) {
        errmsg_set(why, "The JSON is invalid: a string holds half of a UTF-16 surrogate pair.");
        return ERR_MALFORMED;
    }
    if (!ec && (*out = builder.root()) != nullptr)
        return ERR_NONE;
    if (builder.is_full()) {
        errmsg_set(why, "The JSON document needs more than %zu bytes of memory.", a->bytes_max);
        return ERR_TOO_LARGE;
    }
    if (ec == jsoncons::json_errc::max_nesting_depth_exceeded) {
        errmsg_set(why, "The JSON document is more than %d levels deep.", JSON_NODE_DEPTH_MAX);
        return ERR_TOO_LARGE;
    }
    errmsg_set(
        why, "The JSON is invalid at line %zu, column %zu: %s.", parser.line(), parser.column(),
        ec == jsoncons::json_errc::syntax_error ? "Unexpected character" : ec.message().c_str());
    return ERR_MALFORMED;
}

} // namespace

enum err json_node_parse(arena *a, str text, unsigned flags, const json_node **out, errmsg *why)
{
    std::string_view written(text.len > 0 ? text.ptr : "",
                             static_cast<size_t>(std::max(text.len, 0)));

    if (written.substr(0, 3) == "\xef\xbb\xbf")
        written.remove_prefix(3);
    try {
        if (flags == 0)
            return parse(a, written, written, out, why);
        return parse(a, as_plain_json(written, flags), written, out, why);
    } catch (const std::exception &e) {
        errmsg_set(why, "The JSON cannot be parsed: %s.", e.what());
        return ERR_MALFORMED;
    }
}
