#include "broker/config/config_share.h"

#include <ctype.h>

#include "broker/config/config_keys.h"
#include "protocol/base/mutant.h"

#define BY_DURATION     "by_duration:"
#define DURATION_MS_MAX ((int64_t)1 << 53)

static double unit_ms(char unit)
{
    switch (toupper((unsigned char)unit)) {
    case 'D':
        return 24 * 60 * 60 * 1000;
    case 'H':
        return 60 * 60 * 1000;
    case 'M':
        return 60 * 1000;
    case 'S':
        return 1000;
    default: /* P and T follow no number */
        return 0;
    }
}

/* `text` is an ISO 8601 duration that config_check_value() has accepted. */
static int64_t duration_ms(struct str text)
{
    double total = 0;
    double number = 0;
    double fraction = 0; /* the weight of the next digit behind the point; 0: before the point */

    for (int32_t k = 0; k < text.len; k++) {
        char c = text.ptr[k];

        if (c == '.') {
            fraction = 0.1;
        } else if (!isdigit((unsigned char)c)) {
            total += number * unit_ms(c);
            number = fraction = 0;
        } else if (fraction > 0) {
            number += (c - '0') * fraction;
            fraction = MAX(fraction / 10, 1e-20);
        } else {
            number = MIN(number * 10 + (c - '0'), (double)DURATION_MS_MAX);
        }
    }
    return (int64_t)MIN(total + 0.5, (double)DURATION_MS_MAX);
}

static bool has_value(const struct image *i, struct str group, const char *key, const char *value)
{
    return str_eq(config_own_value(i, CONFIG_GROUP, group, key), str_from(value));
}

static void read_offset_reset(struct str text, struct share_settings *out)
{
    int32_t skipped = (int32_t)strlen(BY_DURATION);

    if (str_eq_lit(text, "latest")) {
        out->offset_reset = SHARE_RESET_LATEST;
    } else if (str_eq_lit(text, "earliest")) {
        out->offset_reset = SHARE_RESET_EARLIEST;
    } else {
        out->offset_reset = SHARE_RESET_BY_DURATION;
        out->reset_duration_ms = duration_ms((struct str){text.ptr + skipped, text.len - skipped});
    }
}

void config_share_settings(const struct config *c, const struct image *i, struct str group,
                           struct share_settings *out)
{
    *out = (struct share_settings){
        .lock_duration_ms = config_group_number(c, i, group, "share.record.lock.duration.ms"),
        .delivery_count_limit = config_group_number(c, i, group, "share.delivery.count.limit"),
        .record_locks_max = config_group_number(c, i, group, "share.partition.max.record.locks"),
        .retry_backoff_ms = config_group_number(c, i, group, "share.retry.backoff.ms"),
        .retry_backoff_max_ms = config_group_number(c, i, group, "share.retry.backoff.max.ms"),
        .has_chosen_locks = config_group_sets(c, i, group, "share.partition.max.record.locks"),
        .read_committed = str_eq_lit(config_group_value(c, i, group, "share.isolation.level"),
                                     "read_committed") &&
                          !MUTANT(953),
        .may_renew = has_value(i, group, "share.renew.acknowledge.enable", "true"),
        .has_dead_letter_topic = config_dead_letter_topic(i, group).len > 0,
        .copies_dead_letters =
            has_value(i, group, "errors.deadletterqueue.copy.record.enable", "true"),
    };
    if (!config_group_sets(c, i, group, "share.retry.backoff.ms"))
        out->retry_backoff_ms = MIN(out->retry_backoff_ms, out->retry_backoff_max_ms);
    out->retry_backoff_max_ms = MAX(out->retry_backoff_max_ms, out->retry_backoff_ms);
    read_offset_reset(config_group_value(c, i, group, "share.auto.offset.reset"), out);
    if (MUTANT(954))
        out->offset_reset = SHARE_RESET_LATEST;
}

struct str config_dead_letter_topic(const struct image *i, struct str group)
{
    return config_own_value(i, CONFIG_GROUP, group, "errors.deadletterqueue.topic.name");
}

bool config_accepts_dead_letters(const struct image *i, struct str topic)
{
    return str_eq_lit(
        config_own_value(i, CONFIG_TOPIC, topic, "errors.deadletterqueue.group.enable"), "true");
}

static void warn_if_out_of_bounds(struct config *c, const struct config_key *k)
{
    const struct config_key *lower = config_group_bound(k, true);
    const struct config_key *upper = config_group_bound(k, false);
    char name[128];

    if (lower == NULL || upper == NULL)
        return;
    (void)snprintf(name, sizeof name, "group.%s", k->name);
    if (str_is_null(config_static_text(c, name)))
        return;

    int64_t value = config_static_number(c, name);

    if (value < config_static_number(c, lower->name) ||
        value > config_static_number(c, upper->name))
        config_warn(c->store, LOG_WARN,
                    "%s (%lld) is not between %s and %s. It is used, but no group can set this "
                    "value for itself",
                    name, (long long)value, lower->name, upper->name);
}

void config_warn_of_share_pairs(struct config *c)
{
    const char *heartbeat = "group.share.heartbeat.interval.ms";
    const char *session = "group.share.session.timeout.ms";

    for (int k = 0; k < config_group_key_count; k++) {
        if (strncmp(config_group_keys[k].name, "share.", strlen("share.")) == 0)
            warn_if_out_of_bounds(c, &config_group_keys[k]);
    }
    if (config_static_number(c, heartbeat) >= config_static_number(c, session))
        config_warn(c->store, LOG_WARN,
                    "%s is not less than %s, so a third of the session timeout is used instead",
                    heartbeat, session);
}
