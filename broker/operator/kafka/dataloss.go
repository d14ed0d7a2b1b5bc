package kafka

import (
	"slices"
	"strconv"
	"strings"
)

// SameValue reports whether a broker reads two config values alike. It stores " +5" as "5" and "TRUE" as "true", so a
// comparison of the texts would write such a value again and again.
func SameValue(a, b string) bool { return canonical(a) == canonical(b) }

func canonical(value string) string {
	items := strings.Split(value, ",")
	for i, item := range items {
		item = strings.TrimFunc(item, func(r rune) bool { return r <= ' ' })
		if lower := strings.ToLower(item); lower == "true" || lower == "false" {
			item = lower
		} else if len(item) > 1 && strings.ContainsRune("0123456789.", rune(item[1])) {
			item = strings.TrimPrefix(item, "+")
		}
		items[i] = item
	}
	slices.Sort(items)
	return strings.Join(items, ",")
}

// MayDeleteRecords reports whether `fluxmq config` would ask before this change of a topic's or a broker's key (O7).
// `before` is the value in effect, and a nil `after` removes a key that is set. The rule must stay the same as
// may_delete_records() in broker/client/configs.c.
func MayDeleteRecords(key, before string, after *string) bool {
	if after != nil && SameValue(before, *after) {
		return false
	}
	switch strings.TrimPrefix(strings.TrimPrefix(key, "log.cleaner."), "log.") {
	case "cleanup.policy":
		return true
	case "unclean.leader.election.enable":
		return !SameValue(before, "true") && (after == nil || !SameValue(*after, "false"))
	case "remote.storage.enable":
		return SameValue(before, "true")
	case "retention.ms", "retention.bytes", "min.compaction.lag.ms", "delete.retention.ms", "salvage.retention.ms",
		"remote.log.delete.delay.ms":
		return after == nil || !keepsAsMuch(before, *after)
	}
	return false
}

// A negative limit is unlimited. A value that is not a number is not known to keep anything.
func keepsAsMuch(before, after string) bool {
	newLimit, err := strconv.ParseInt(canonical(after), 10, 64)
	if err != nil {
		return false
	}
	oldLimit, err := strconv.ParseInt(canonical(before), 10, 64)
	return newLimit < 0 || (err == nil && oldLimit >= 0 && newLimit >= oldLimit)
}

// The defaults of the broker keys that MayDeleteRecords guards.
var brokerDefaults = map[string]string{
	"log.cleaner.delete.retention.ms":   "86400000",
	"log.cleaner.min.compaction.lag.ms": "0",
	"log.cleanup.policy":                "delete",
	"log.retention.bytes":               "-1",
	"log.retention.ms":                  "604800000",
	"log.salvage.retention.ms":          "604800000",
	"remote.log.delete.delay.ms":        "86400000",
	"unclean.leader.election.enable":    "false",
}

// DataLossKeys compares two broker configurations. It returns the sorted keys whose change may delete records and that
// `allowed` does not name.
func DataLossKeys(before, after map[string]string, allowed []string) []string {
	var keys []string
	for setting, byDefault := range brokerDefaults {
		oldKey, oldValue := inEffect(before, setting)
		key, newValue := inEffect(after, setting)
		if oldValue == nil && newValue == nil {
			continue
		}
		if oldValue == nil {
			oldValue = &byDefault
		}
		if newValue == nil || before[key] == after[key] { // The change is the removal of oldKey.
			key = oldKey
		}
		if MayDeleteRecords(setting, *oldValue, newValue) && !slices.Contains(allowed, key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// inEffect returns the key that decides a setting, and its value in the setting's unit or nil.
func inEffect(config map[string]string, setting string) (string, *string) {
	if value, ok := config[setting]; ok {
		return setting, &value
	}
	if setting != "log.retention.ms" {
		return setting, nil
	}
	for _, unit := range []struct {
		key    string
		millis int64
	}{{"log.retention.minutes", 60_000}, {"log.retention.hours", 3_600_000}} {
		if value, ok := config[unit.key]; ok {
			if count, err := strconv.ParseInt(canonical(value), 10, 32); err == nil {
				value = strconv.FormatInt(count*unit.millis, 10)
			}
			return unit.key, &value
		}
	}
	return setting, nil
}
