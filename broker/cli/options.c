#include "broker/cli/options.h"

#include <strings.h>

#include "broker/text/words.h"
#include "broker/text/pasted.h"

const struct cli_flag cli_common_flags[] = {
    {"--bootstrap", "HOST:PORT",
     "client listeners of any nodes, separated by commas (default: localhost:9092)",
     .aliases = "-b --bootstrap-server --bootstrap-controller --brokers", .repeats = true},
    {"--command-config", "FILE", .help = "a Kafka client's properties, for a secured listener",
     .aliases = "--producer.config --consumer.config"},
    {"-X", "KEY=VALUE", "one such property, as Java or librdkafka names it", .repeats = true},
    {"--profile", "NAME", .help = "connect as this profile says (see `fluxmq profile`)"},
    {"--timeout", "DURATION",
     .help = "how long to retry a request, such as 5s or 2m (default: 30s)"},
    {"--json", NULL, .help = "print the result as JSON"},
    {0},
};

const struct cli_flag cli_confirm_flags[] = {
    {"--yes", NULL, "carry out the plan without asking", .aliases = "-y --execute"},
    {"--dry-run", NULL, .help = "print the plan and change nothing"},
    {0},
};

struct parser {
    const struct cli_command *command;
    struct cli_options *out;
    struct arena *arena;
    struct errmsg *why;
    const struct cli_flag *tables[3];
};

static const struct cli_flag *find_flag(const struct parser *p, struct str name)
{
    for (size_t t = 0; t < ARRAY_COUNT(p->tables); t++)
        for (const struct cli_flag *f = p->tables[t]; f != NULL && f->name != NULL; f++)
            if (str_eq_lit(name, f->name) || words_have(f->aliases, name))
                return f;
    return NULL;
}

static void choose_action(struct parser *p, const struct cli_action *action)
{
    p->out->action = action;
    p->tables[0] = action->flags;
    p->tables[1] = action->confirms ? cli_confirm_flags : NULL;
}

/* `word` is NULL if the command line names no action. */
static bool refuse_action(const struct parser *p, const char *word)
{
    struct nearest nearest = {0};
    char all[256] = "";
    size_t used = 0;

    nearest.typed = word == NULL ? STR_EMPTY : str_from(word + strspn(word, "-"));
    for (const struct cli_action *x = p->command->actions; x->run != NULL; x++) {
        const char *separator = used == 0 ? "" : x[1].run != NULL ? ", " : " or ";

        nearest_offer(&nearest, str_from(x->name));
        used += (size_t)snprintf(all + used, sizeof all - used, "%s%s", separator, x->name);
        CHECK(used < sizeof all);
    }
    if (word == NULL)
        errmsg_set(p->why, "the subcommand is missing; expected %s", all);
    else if (nearest.found)
        errmsg_set(p->why, "there is no subcommand %.100s%s", word, nearest_hint(&nearest));
    else
        errmsg_set(p->why, "there is no subcommand %.100s; expected %s", word, all);
    return false;
}

static bool take_action(struct parser *p, const char *word)
{
    for (const struct cli_action *x = p->command->actions; x->run != NULL; x++) {
        if (strcmp(x->name, word) == 0 || words_have(x->aliases, str_from(word))) {
            choose_action(p, x);
            return true;
        }
    }
    return refuse_action(p, word);
}

/* If the action has --source and --source-config, a typed --source-file means the longer one. */
static void prefer_longer_flag(const struct cli_flag *flags, struct nearest *n)
{
    const int32_t stem = n->best.len + 1;

    if (!n->found || n->typed.len <= stem || n->typed.ptr[stem - 1] != '-')
        return;
    for (const struct cli_flag *f = flags; f != NULL && f->name != NULL; f++) {
        if (strncmp(f->name, n->typed.ptr, (size_t)stem) == 0 &&
            strncmp(f->name, n->best.ptr, (size_t)n->best.len) == 0) {
            n->best = str_from(f->name);
            return;
        }
    }
}

/* The message never has the flag's value, which may be a password. */
static bool refuse_flag(const struct parser *p, struct str name)
{
    struct nearest nearest = {.typed = name};
    const struct cli_action *action = p->out->action;

    for (size_t t = 0; t < ARRAY_COUNT(p->tables); t++) {
        for (const struct cli_flag *f = p->tables[t]; f != NULL && f->name != NULL; f++) {
            nearest_offer(&nearest, str_from(f->name));
            nearest_offer_words(&nearest, f->aliases);
        }
    }
    if (action->operand_flag != NULL)
        nearest_offer(&nearest, str_from(action->operand_flag));
    prefer_longer_flag(action->flags, &nearest);
    name.len = MIN(MIN(name.len, 100), (int32_t)strcspn(name.ptr, ": "));
    if (nearest.found)
        errmsg_set(p->why, "there is no option %.*s%s", STR_ARG(name), nearest_hint(&nearest));
    else
        errmsg_set(p->why, "there is no option %.*s; --help lists the options", STR_ARG(name));
    return false;
}

/* Returns the value as it is to be stored, or NULL if the flag does not allow it. */
static const char *checked_value(const struct parser *p, const struct cli_flag *f,
                                 const char *value)
{
    struct nearest nearest = {.typed = str_from(value)};
    struct str rest = str_from(f->choices), word;
    int64_t number;

    if (f->max > 0 &&
        (!parse_int64(str_from(value), &number) || number < f->min || number > f->max)) {
        errmsg_set(p->why, "%s: found \"%.100s\", expected a whole number from %lld to %lld",
                   f->name, value, (long long)f->min, (long long)f->max);
        return NULL;
    }
    if (f->choices == NULL)
        return value;
    while (words_split(&rest, ' ', &word))
        if (word.len == nearest.typed.len && strncasecmp(word.ptr, value, (size_t)word.len) == 0)
            return arena_printf(p->arena, "%.*s", STR_ARG(word)).ptr;
    nearest_offer_words(&nearest, f->choices);
    errmsg_set(p->why, "%s: found \"%.100s\", expected one of: %s%s", f->name, value, f->choices,
               nearest_hint(&nearest));
    return NULL;
}

static bool store_flag(const struct parser *p, const struct cli_flag *f, const char *value)
{
    bool may_differ = f->repeats || p->command->last_value_wins;
    const char *earlier = may_differ ? NULL : cli_options_value(p->out, f->name);

    value = checked_value(p, f, value);
    if (value == NULL)
        return false;
    if (earlier != NULL && strcmp(earlier, value) != 0) {
        errmsg_set(p->why, "%s is given twice with different values", f->name);
        return false;
    }
    p->out->given[p->out->given_count++] = (struct cli_option){f, value};
    p->out->given_before_operands += p->out->operand_count == 0;
    return true;
}

/* Takes "--name", "--name=value", "--name value", "-n value" or "-nvalue" at argv[*i]. */
static bool take_flag(struct parser *p, int argc, char **argv, int *i)
{
    const struct cli_action *action = p->out->action;
    const char *word = argv[*i], *end = word[1] == '-' ? strchrnul(word, '=') : word + 2;
    struct str name = {word, (int32_t)(end - word)};
    const struct cli_flag *f = find_flag(p, name);
    const char *value = *end == '=' ? end + 1 : *end != '\0' ? end : NULL;
    bool is_operand = f == NULL && action != NULL && words_have(action->operand_flag, name);

    if (f == NULL && pasted_mistake(name) != NULL) {
        errmsg_set(p->why, "an option has %s; type it again", pasted_mistake(name));
        return false;
    }
    if (f == NULL && action == NULL)
        return refuse_action(p, arena_printf(p->arena, "%.*s", STR_ARG(name)).ptr);
    /* "-bootstrap" is a long flag with a dash missing, and not "-b ootstrap". */
    if (word[1] != '-' && *end != '\0') {
        struct str whole = {word, (int32_t)strcspn(word, "=")};

        if (find_flag(p, arena_printf(p->arena, "-%.*s", STR_ARG(whole))) != NULL)
            return refuse_flag(p, whole);
    }
    if (f == NULL && !is_operand)
        return refuse_flag(p, name);
    if (f != NULL && f->value == NULL) {
        if (value != NULL)
            errmsg_set(p->why, "%.*s takes no value", STR_ARG(name));
        return value == NULL && store_flag(p, f, "");
    }
    if (value == NULL && f != NULL && f->optional_with != NULL &&
        (*i + 1 == argc || argv[*i + 1][0] == '-' ||
         strstr(argv[*i + 1], f->optional_with) == NULL))
        value = "";
    if (value == NULL) {
        if (*i + 1 == argc || (argv[*i + 1][0] == '-' && argv[*i + 1][1] == '-' &&
                               find_flag(p, str_from(argv[*i + 1])) != NULL)) {
            errmsg_set(p->why, "%.*s needs a value", STR_ARG(name));
            return false;
        }
        value = argv[++*i];
    }
    if (f != NULL)
        return store_flag(p, f, value);
    p->out->operands[p->out->operand_count++] = value;
    return true;
}

/* Word processors turn "--yes" into a dash and "yes", which would become an operand. */
static bool check_dashes(const struct parser *p, const char *word)
{
    struct str rest = {word, (int32_t)strcspn(word, "=")};
    int32_t size;

    if (pasted_dash_at(rest) + pasted_invisible_at(rest) == 0)
        return true;
    while ((size = pasted_dash_at(rest) + pasted_invisible_at(rest)) > 0 ||
           (size = rest.len > 0 && rest.ptr[0] == '-') > 0)
        rest = (struct str){rest.ptr + size, rest.len - size};

    struct str name = arena_printf(p->arena, "%s%.*s", rest.len == 1 ? "-" : "--", STR_ARG(rest));

    if (find_flag(p, name) == NULL &&
        (p->out->action == NULL || !words_have(p->out->action->operand_flag, name)))
        return true;
    errmsg_set(p->why, "%s starts with a typographic dash or an invisible character; type it again",
               name.ptr);
    return false;
}

/* Then a stray argument may be a password, or the second half of one. */
static bool may_have_secret(const struct parser *p)
{
    return cli_options_value(p->out, "-X") != NULL || find_flag(p, STR_LIT("--password")) != NULL;
}

static bool check_whole(const struct parser *p)
{
    const struct cli_options *o = p->out;

    if (o->action == NULL)
        return refuse_action(p, NULL);

    bool has_too_many = o->action->operands_max >= 0 && o->operand_count > o->action->operands_max;

    if (o->operand_count < o->action->operands_min)
        errmsg_set(p->why, "an argument is missing; expected %s", o->action->operands);
    else if (has_too_many && may_have_secret(p))
        errmsg_set(p->why, "there is one argument too many; quote values with spaces");
    else if (has_too_many)
        errmsg_set(p->why, "\"%.100s\" is one argument too many; expected %s",
                   o->operands[o->action->operands_max],
                   o->action->operands != NULL ? o->action->operands : "only options");
    else if (cli_options_value(o, "--yes") != NULL && cli_options_value(o, "--dry-run") != NULL)
        errmsg_set(p->why, "--yes and --dry-run exclude each other");
    else
        return true;
    return false;
}

static bool is_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0;
}

bool cli_options_parse(const struct cli_command *command, int argc, char **argv,
                       struct arena *arena, struct cli_options *out, struct errmsg *why)
{
    struct parser p = {
        command, out, arena, why, {NULL, NULL, command->is_local ? NULL : cli_common_flags}};
    bool flags_ended = false;

    *out = (struct cli_options){.operands =
                                    arena_array(arena, (size_t)argc + 1, sizeof *out->operands),
                                .given = arena_array(arena, (size_t)argc + 1, sizeof *out->given)};
    CHECK(out->operands != NULL && out->given != NULL);
    if (command->actions[0].name == NULL)
        choose_action(&p, &command->actions[0]);
    for (int i = 0; i < argc; i++) {
        const char *word = argv[i];

        if (!flags_ended && !check_dashes(&p, word))
            return false;
        if (flags_ended || word[0] != '-' || word[1] == '\0') {
            if (out->action != NULL)
                out->operands[out->operand_count++] = word;
            else if (strcmp(word, "help") == 0)
                out->wants_help = true;
            else if (!take_action(&p, word))
                return false;
        } else if (strcmp(word, "--") == 0) {
            flags_ended = true;
        } else if (is_help(word)) {
            out->wants_help = true;
        } else if (!take_flag(&p, argc, argv, &i)) {
            for (; i < argc && strcmp(argv[i], "--") != 0; i++)
                out->wants_help |= is_help(argv[i]);
            return out->wants_help;
        }
    }
    return out->wants_help || check_whole(&p);
}

const char *cli_options_next(const struct cli_options *o, const char *name, int *at)
{
    while (*at < o->given_count) {
        const struct cli_option *option = &o->given[(*at)++];

        if (strcmp(option->flag->name, name) == 0)
            return option->value;
    }
    return NULL;
}

const char *cli_options_value(const struct cli_options *o, const char *name)
{
    const char *value = NULL;

    for (int i = 0; i < o->given_count; i++)
        if (strcmp(o->given[i].flag->name, name) == 0 &&
            (value == NULL || !o->given[i].flag->repeats))
            value = o->given[i].value;
    return value;
}
