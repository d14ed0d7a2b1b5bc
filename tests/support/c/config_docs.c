#include "tests/support/c/config_docs.h"

#include <string.h>

#include "broker/config/config_dynamic.h"
#include "broker/config/config_keys.h"

static const char intro[] =
    "# Configuration\n"
    "\n"
    "This page lists every configuration key. The keys, types and valid values are those of "
    "Apache\n"
    "Kafka 4.4. [Configuration sources](configuration-sources.md) says where to set them.\n"
    "\n"
    "- An invalid value stops the start with exit code 2. The message names the file, the line,\n"
    "  the key and the expected value.\n"
    "- An unknown key, or a key without effect, is logged once and ignored. A\n"
    "  [misspelt security key](configuration-sources.md#misspelt-security-keys) stops the start.\n"
    "- A *dynamic* key can be changed with `fluxmq config set` while the node runs. Some keys are\n"
    "  [*stored only*](configuration-sources.md#dynamic-values-without-effect): a dynamic value "
    "is\n"
    "  accepted as in Kafka, but has no effect. A dynamic value for an unknown key is refused.\n"
    "- `min.insync.replicas` can be changed for the cluster or a topic, but not for one broker.\n"
    "\n"
    "`./dev docs` generates this page from `broker/config/config_keys.c` and\n"
    "`broker/config/config_keys_topic.c`.\n";

static const char *type_name(enum config_type type)
{
    static const char *const names[] = {"",     "boolean", "string", "int",   "short",
                                        "long", "double",  "list",   "class", "password"};

    return names[type];
}

/* '|' would end the cell. */
static void write_cell(FILE *out, const char *text)
{
    for (; *text != '\0'; text++) {
        if (*text == '|')
            fputc('\\', out);
        fputc(*text, out);
    }
}

static void write_row(FILE *out, const struct config_key *k)
{
    const char *note = strstr(k->doc, " (Accepted; no effect here.)");
    const struct config_key *row = NULL;

    fprintf(out, "| `%s` | %s | ", k->name, type_name(k->type));
    if (k->default_value == NULL)
        fputs("not set", out);
    else if (k->default_value[0] == '\0')
        fputs("empty", out);
    else
        fprintf(out, "`%s`", k->default_value);
    if (config_key_find(str_from(k->name)) == k && k->effect != CONFIG_REFUSED &&
        config_stored_only(str_from(k->name), &row) != STORED_ONLY_NO)
        fputs(" | stored only | ", out);
    else
        fputs(k->dynamic ? " | yes | " : " | | ", out);
    if (note == NULL) {
        write_cell(out, k->doc);
    } else {
        for (const char *c = k->doc; c < note; c++)
            fputc(*c, out);
    }
    fputs(" |\n", out);
}

enum choice { OUR_KEYS, DEVIATIONS, WORKING, WITHOUT_EFFECT, NOT_BUILT };

static bool is_chosen(const struct config_key *k, enum choice choice)
{
    switch (choice) {
    case OUR_KEYS:
        return k->ours;
    case DEVIATIONS:
        return k->deviates;
    case WORKING:
        return !k->ours && k->effect == CONFIG_WORKS;
    case WITHOUT_EFFECT:
        return !k->ours && k->effect == CONFIG_ACCEPTED;
    default:
        return !k->ours && k->effect == CONFIG_REFUSED;
    }
}

static void write_table(FILE *out, const char *title, const struct config_key *keys, int count,
                        enum choice choice)
{
    fprintf(out,
            "\n%s\n\n| Key | Type | Default | Dynamic | Description |\n| --- | --- | --- | --- | "
            "--- |\n",
            title);
    for (int i = 0; i < count; i++)
        if (is_chosen(&keys[i], choice))
            write_row(out, &keys[i]);
}

static void write_scope(FILE *out, const char *title, const struct config_key *keys, int count)
{
    fprintf(out, "\n## %s\n", title);
    write_table(out, "These keys are supported.", keys, count, WORKING);
    write_table(
        out,
        "These keys are accepted but have no effect. The descriptions say what they do in Kafka.",
        keys, count, WITHOUT_EFFECT);
}

void config_docs_write(FILE *out)
{
    fputs(intro, out);
    write_table(out, "## Defaults that differ from Kafka's", config_broker_keys,
                config_broker_key_count, DEVIATIONS);
    write_table(out, "## Keys that Kafka does not have", config_broker_keys,
                config_broker_key_count, OUR_KEYS);
    write_scope(out, "Broker keys", config_broker_keys, config_broker_key_count);
    write_table(
        out,
        "These keys stop the start if they are set to anything but the value that turns them off.",
        config_broker_keys, config_broker_key_count, NOT_BUILT);
    write_scope(out, "Topic keys", config_topic_keys, config_topic_key_count);
    write_table(out, "These keys are refused if they are turned on.", config_topic_keys,
                config_topic_key_count, NOT_BUILT);
    write_scope(out, "Group keys", config_group_keys, config_group_key_count);
    fputs("\n## Client metrics keys\n", out);
    write_table(out, "These keys are validated and stored, but clients are not asked for metrics.",
                config_metrics_keys, config_metrics_key_count, WITHOUT_EFFECT);
}
