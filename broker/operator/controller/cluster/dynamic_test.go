package cluster

import (
	"reflect"
	"testing"

	"fluxmq.io/operator/kafka"
)

func TestDynamicValues(t *testing.T) {
	const ms, hours, size, limit = "log.retention.ms", "log.retention.hours", "log.retention.bytes", "max.connections"
	type keys = map[string]string
	for name, c := range map[string]struct {
		spec, file, live keys
		own              ownValues
		writes           keys
		foreign          []string
	}{
		"the files are current":   {spec: keys{size: "5"}, file: keys{size: "5"}},
		"a new key":               {spec: keys{size: "5"}, writes: keys{size: "5"}},
		"it is set once":          {spec: keys{size: "5"}, live: keys{size: "5"}},
		"another unit":            {spec: keys{hours: "1"}, writes: keys{ms: "3600000"}},
		"no limit in that unit":   {spec: keys{hours: "-1"}, writes: keys{ms: "-1"}},
		"removed, but in a file":  {file: keys{ms: "5"}, writes: keys{ms: "604800000"}},
		"removed, and in no file": {live: keys{size: "5"}, own: ownValues{size: {"5"}}, writes: keys{size: "removed"}},
		"killed before a write": {spec: keys{size: "7"}, live: keys{size: "5"}, own: ownValues{size: {"6", "5"}},
			writes: keys{size: "7"}},
		"set by hand":              {live: keys{size: "9"}},
		"overwritten by hand":      {spec: keys{size: "5"}, live: keys{size: "9"}, own: ownValues{size: {"5"}}, foreign: []string{size}},
		"a lower connection limit": {spec: keys{limit: "0"}},
		"its revert":               {file: keys{limit: "0"}, writes: keys{limit: "2147483647"}},
		"a static key":             {spec: keys{"num.partitions": "6"}},
	} {
		d := dynamicConfig{overrides: kafka.Overrides(c.spec, []keys{c.spec, c.file})}
		changes := d.decide(c.live, c.own)
		var writes keys
		for key, value := range changes.writes {
			if writes = (keys{key: "removed"}); value != nil {
				writes[key] = *value
			}
			old, wasSet := c.live[key]
			if wasSet && (!changes.before.has(key, old) || changes.after().has(key, old)) ||
				value != nil && !(changes.before.has(key, *value) && changes.after().has(key, *value)) {
				t.Errorf("%s: the records are %v and %v", name, changes.before, changes.after())
			}
		}
		if len(changes.writes) > 1 || !reflect.DeepEqual(writes, c.writes) || !reflect.DeepEqual(changes.foreign, c.foreign) {
			t.Errorf("%s: got %v and %v", name, writes, changes.foreign)
		}
	}
}

func TestDynamicValueWhoseRecordWasLost(t *testing.T) {
	const key = "message.max.bytes"
	old := map[string]string{key: "5"}
	files := []map[string]string{old}
	d := dynamicConfig{overrides: kafka.Overrides(old, files)}
	own := d.decide(old, nil).after()
	if value, isWritten := d.decide(old, own).writes[key]; !isWritten || value != nil {
		t.Errorf("the value stays, although the file has it; the record is %v", own)
	}
	d.overrides = kafka.Overrides(map[string]string{key: "7"}, files)
	if changes := d.decide(old, own); changes.writes[key] == nil || *changes.writes[key] != "7" {
		t.Errorf("the next change has no effect: %+v", changes)
	}
}
