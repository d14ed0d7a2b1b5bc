package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const partitionFinding = "\x00\x02\x02t\x00\x00\x00\x07\x08damaged"

func dirWith(code int16, state string) kmsg.DescribeLogDirsResponseDir {
	dir := kmsg.DescribeLogDirsResponseDir{ErrorCode: code}
	dir.UnknownTags.Set(tagLogDirState, []byte(state))
	return dir
}

func causeIn(state string) string {
	var broker kmsg.DescribeClusterResponseBroker
	broker.UnknownTags.Set(tagNodeState, []byte(state))
	return fencingCause(broker)
}

func TestFindings(t *testing.T) {
	for want, dir := range map[Volume]kmsg.DescribeLogDirsResponseDir{
		{Full: true, Finding: "full"}:       dirWith(0, "\x05full\x01"),
		{Finding: "offline"}:                dirWith(56, "\x08offline\x01"),
		{Finding: "partition t-7: damaged"}: dirWith(0, partitionFinding),
		{}:                                  dirWith(0, "\x05fu"),
		{Bytes: 9}:                          {TotalBytes: 9},
	} {
		if got := volumeOf(dir); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if got := causeIn("\x0012345678\x07silent\x00"); got != "silent" {
		t.Errorf("got the cause %q", got)
	}
}

func FuzzFindings(f *testing.F) {
	f.Add(partitionFinding)
	f.Fuzz(func(t *testing.T, state string) {
		if volumeOf(dirWith(56, state)).Full || len(causeIn(state)) > len(state) {
			t.Error("the result is not from the tag")
		}
	})
}
