package kafka

import (
	"context"
	_ "embed" // for the table
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// `./dev docs` writes this file from the broker's table of keys.
//
//go:embed dynamic_keys.json
var dynamicTable []byte

var dynamicSettings = sync.OnceValue(func() (settings map[string]brokerSetting) {
	if err := json.Unmarshal(dynamicTable, &settings); err != nil {
		panic(err)
	}
	// The dynamic values of these keys belong to SetClusterMinISR, to fluxmq's commands and to healing.
	for _, key := range []string{MinISRKey, cordonKey, "maintenance.nodes",
		"leader.replication.throttled.rate", "follower.replication.throttled.rate"} {
		delete(settings, key)
	}
	return settings
})

// Override is a dynamic value for the cluster that makes up for old files (O11).
type Override struct {
	Value string
	// Keys can give the setting in a file, as log.retention.hours does for log.retention.ms.
	Keys []string
	// Stated says that the wanted file has one of Keys. Otherwise Value is the default.
	Stated bool
	// Needed says that a file gives another value.
	Needed bool
	// Risky says that the value could lock the operator out of all brokers at once. It could then never be reverted.
	Risky bool
}

// Overrides returns an Override for each dynamic key.
func Overrides(wanted map[string]string, files []map[string]string) map[string]Override {
	all := map[string]Override{}
	for name, setting := range dynamicSettings() {
		stated, _ := setting.inEffect(wanted)
		o := Override{Value: setting.valueIn(wanted), Stated: stated != ""}
		for _, key := range setting.Keys {
			o.Keys = append(o.Keys, key.Name)
		}
		differs := func(file map[string]string) bool { return !SameValue(setting.valueIn(file), o.Value) }
		o.Needed = slices.ContainsFunc(files, differs)
		o.Risky = strings.HasPrefix(name, "max.connection") && slices.ContainsFunc(files, func(file map[string]string) bool {
			return differs(file) && !isLower(setting.valueIn(file), o.Value)
		})
		all[name] = o
	}
	return all
}

// HiddenKeys returns the stated keys for which a broker has another value of its own, which wins over the cluster's.
func HiddenKeys(ctx context.Context, broker kmsg.Requestor, id int32, overrides map[string]Override) (hidden []string, err error) {
	var stated []string
	for key, override := range overrides {
		if override.Stated {
			stated = append(stated, key)
		}
	}
	if len(stated) == 0 {
		return nil, nil
	}
	resource, err := describeKeys(ctx, reader{broker}, strconv.Itoa(int(id)), stated)
	for _, config := range resource.Configs {
		if config.Source == kmsg.ConfigSourceDynamicBrokerConfig && config.Value != nil &&
			!SameValue(*config.Value, overrides[config.Name].Value) {
			hidden = append(hidden, config.Name)
		}
	}
	slices.Sort(hidden)
	return hidden, err
}

func (s brokerSetting) valueIn(file map[string]string) string {
	if _, value := s.inEffect(file); value != nil {
		return *value
	}
	return s.byDefault()
}
