package kafka

import (
	"context"
	_ "embed" // for the built-in table
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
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

// If a DescribeCluster request has this tag, the response has the broker's table of Risks. It is OWN_TAG_RISKY_KEYS in
// protocol/wire/own_tags.h.
const tagRiskyKeys = 28111

// `./dev docs` writes this file from the broker's table of keys.
//
//go:embed risky_keys.json
var builtInTable []byte

// Risks has the keys whose change can delete records (O7). config_risk_write_table() in broker/config/config_risk.c
// writes it.
type Risks struct {
	Topic  map[string]Risk
	Broker map[string]brokerSetting
}

// Risk says which change of a key can delete records.
type Risk string

// A setting has several keys if it can be given in several units. The first one that is set counts.
type brokerSetting struct {
	LosesIf Risk
	Keys    []struct {
		Name    string
		Unit    int64
		Default *string
	}
}

// BuiltInRisks returns the table of the broker that was released with this operator. It applies while no broker runs.
func BuiltInRisks() Risks {
	var risks Risks
	if err := json.Unmarshal(builtInTable, &risks); err != nil {
		panic(err)
	}
	return risks
}

// AskRisks returns the broker's table. The built-in one fills in the keys that it lacks, because a broker of an older
// release has no table, and the nodes may be about to restart with a newer release.
func AskRisks(ctx context.Context, broker kmsg.Requestor) (Risks, error) {
	risks := BuiltInRisks()
	request := kmsg.NewPtrDescribeClusterRequest()
	request.UnknownTags.Set(tagRiskyKeys, nil)
	response, err := request.RequestWith(ctx, reader{broker})
	if err != nil {
		return risks, err
	}
	var told Risks
	response.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == tagRiskyKeys {
			err = json.Unmarshal(value, &told)
		}
	})
	if err != nil {
		return risks, fmt.Errorf("cannot read the broker's table of keys: %w", err)
	}
	maps.Copy(risks.Topic, told.Topic)
	maps.Copy(risks.Broker, told.Broker)
	return risks, nil
}

// MayDeleteRecords reports whether a change of the key can delete records. `before` is the value in effect, and a nil
// `after` removes a key that is set. If the risk is of a kind that this operator does not know, any change can.
func (r Risk) MayDeleteRecords(before string, after *string) bool {
	if r == "" || after != nil && SameValue(before, *after) {
		return false
	}
	switch r {
	case "lower":
		return after == nil || !keepsAsMuch(before, *after)
	case "on":
		return !SameValue(before, "true") && (after == nil || !SameValue(*after, "false"))
	case "off":
		return SameValue(before, "true")
	}
	return true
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

// DataLossKeys compares two broker configurations. It returns the sorted keys whose change may delete records and that
// `allowed` does not name.
func (r Risks) DataLossKeys(before, after map[string]string, allowed []string) []string {
	var keys []string
	for _, setting := range r.Broker {
		oldKey, oldValue := setting.inEffect(before)
		key, newValue := setting.inEffect(after)
		if oldValue == nil && newValue == nil {
			continue
		}
		if oldValue == nil {
			oldValue = new(setting.byDefault())
		}
		if _, wasSet := before[key]; newValue == nil || wasSet && before[key] == after[key] { // The change is the removal of oldKey.
			key = oldKey
		}
		if setting.LosesIf.MayDeleteRecords(*oldValue, newValue) && !slices.Contains(allowed, key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// GuardedConfig returns the part of a broker configuration that DataLossKeys needs as `before`. It has no password.
// A key of the `recorded` one stays, because the broker that has named it may be down now.
func (r Risks) GuardedConfig(config, recorded map[string]string) map[string]string {
	guarded := maps.Clone(config)
	maps.DeleteFunc(guarded, func(key, value string) bool {
		_, isGuarded := recorded[key]
		for _, setting := range r.Broker {
			_, decides := setting.inEffect(map[string]string{key: value})
			isGuarded = isGuarded || decides != nil
		}
		return !isGuarded
	})
	if guarded == nil {
		return map[string]string{}
	}
	return guarded
}

// inEffect returns the key that decides the setting, and its value in the setting's unit or nil.
func (s brokerSetting) inEffect(config map[string]string) (string, *string) {
	for _, key := range s.Keys {
		if value, ok := config[key.Name]; ok {
			if count, err := strconv.ParseInt(canonical(value), 10, 32); err == nil && key.Unit > 1 {
				value = strconv.FormatInt(max(count*key.Unit, -1), 10)
			}
			return key.Name, &value
		}
	}
	return "", nil
}

func (s brokerSetting) byDefault() string {
	defaults := map[string]string{}
	for _, key := range s.Keys {
		if key.Default != nil {
			defaults[key.Name] = *key.Default
		}
	}
	if _, value := s.inEffect(defaults); value != nil {
		return *value
	}
	return ""
}
