package kafka

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestMayDeleteRecords(t *testing.T) {
	for _, c := range []struct {
		key, before string
		after       *string
		want        bool
	}{
		{"retention.ms", "1000", new("999"), true},
		{"retention.ms", "1000", new(" +1000"), false},
		{"retention.ms", "1000", new("1001"), false},
		{"retention.ms", "1000", new("-1"), false},
		{"retention.ms", "-1", new("9999999999"), true},
		{"retention.ms", "1000", new("7d"), true},
		{"retention.ms", "", new("1000"), true},
		{"retention.ms", "1000", nil, true},
		{"retention.bytes", "-1", new("0"), true},
		{"log.cleaner.delete.retention.ms", "5", new("4"), true},
		{"cleanup.policy", "compact", new("delete"), true},
		{"cleanup.policy", "delete", new("compact"), true},
		{"cleanup.policy", "compact,delete", new("delete, compact"), false},
		{"unclean.leader.election.enable", "false", new(" TRUE"), true},
		{"unclean.leader.election.enable", "false", nil, true},
		{"unclean.leader.election.enable", "true", nil, false},
		{"unclean.leader.election.enable", "true", new("false"), false},
		{"remote.storage.enable", "true", new("false"), true},
		{"remote.storage.enable", "true", nil, true},
		{"remote.storage.enable", "true", new("TRUE"), false},
		{"remote.storage.enable", "false", new("true"), false},
		{"remote.storage.enable", "false", nil, false},
		{"remote.log.delete.delay.ms", "1000", new("999"), true},
		{"remote.log.delete.delay.ms", "1000", new("1001"), false},
		{"segment.ms", "1000", nil, false},
	} {
		if got := MayDeleteRecords(c.key, c.before, c.after); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestDataLossKeys(t *testing.T) {
	const hours, ms = "log.retention.hours", "log.retention.ms"
	type config = map[string]string
	for name, c := range map[string]struct {
		before, after config
		allowed, want []string
	}{
		"unchanged":         {config{hours: "1"}, config{hours: "1", "num.partitions": "3"}, nil, nil},
		"below the default": {nil, config{hours: "167"}, nil, []string{hours}},
		"the default":       {nil, config{hours: "168", "log.cleanup.policy": "delete"}, nil, nil},
		"allowed":           {nil, config{hours: "1"}, []string{hours}, nil},
		"another allowed":   {nil, config{hours: "1"}, []string{ms}, []string{hours}},
		"removed":           {config{hours: "-1"}, nil, nil, []string{hours}},
		"another unit":      {config{hours: "1"}, config{ms: "3600000"}, nil, nil},
		"overridden":        {config{hours: "1"}, config{hours: "1", ms: "5"}, nil, []string{ms}},
		"without effect":    {config{ms: "-1"}, config{ms: "-1", hours: "1"}, nil, nil},
		"uncovered":         {config{ms: "-1", hours: "1"}, config{hours: "1"}, nil, []string{ms}},
	} {
		if got := DataLossKeys(c.before, c.after, c.allowed); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func source(t *testing.T, path string) string {
	text, err := os.ReadFile("../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// If the CLI guards another key, or a default changes, the operator must follow.
func TestRuleMatchesTheBroker(t *testing.T) {
	_, rule, _ := strings.Cut(source(t, "client/configs.c"), "static bool may_delete_records(")
	rule, _, _ = strings.Cut(rule, "\n}\n")
	keys := regexp.MustCompile(`\(key, "(.+?)"\)`).FindAllStringSubmatch(rule, -1)
	topicOnly := map[string]string{"remote.storage.enable": "true"} // Each has the value whose removal is guarded.
	if guarded := len(brokerDefaults) + len(topicOnly); len(keys) != guarded {
		t.Errorf("the CLI guards %d keys, and the operator %d", len(keys), guarded)
	}
	for _, key := range keys {
		if !MayDeleteRecords(key[1], cmp.Or(topicOnly[key[1]], "1"), nil) {
			t.Errorf("%s is not guarded", key[1])
		}
	}
	defaults := map[string]string{}
	row := regexp.MustCompile(`\(\s*"([a-z.]+)",\s+[A-Z]+,\s+"(.*?)"`)
	for _, match := range row.FindAllStringSubmatch(source(t, "config/config_keys.c"), -1) {
		defaults[match[1]] = match[2]
	}
	for key, want := range brokerDefaults {
		if _, got := inEffect(defaults, key); got == nil || *got != want {
			t.Errorf("the broker's default of %s is not %s", key, want)
		}
	}
}

// Of two limits that differ, at most one keeps as much as the other, unless both are unlimited.
func FuzzMayDeleteRecords(f *testing.F) {
	f.Add("1000", " +999")
	f.Add("a,b", "+")
	f.Fuzz(func(t *testing.T, a, b string) {
		if MayDeleteRecords("retention.ms", a, &a) {
			t.Errorf("%q differs from itself", a)
		}
		isSafeBothWays := !MayDeleteRecords("retention.ms", a, &b) && !MayDeleteRecords("retention.ms", b, &a)
		isEqual := strings.TrimLeft(canonical(a), "0") == strings.TrimLeft(canonical(b), "0")
		if isSafeBothWays && !isEqual && !strings.Contains(a+b, "-") {
			t.Errorf("neither %q nor %q is shorter", a, b)
		}
	})
}
