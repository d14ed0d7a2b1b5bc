package kafka

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// `fluxmq status` takes its causes from these tags of protocol/wire/own_tags.h.
const (
	tagNodeState   = 28010
	tagLogDirState = 28011
)

// volumesDeadline leaves time for the rest of the observation if a disk hangs.
const volumesDeadline = 3 * time.Second

// Volume is what a broker says about its only log directory.
type Volume struct {
	Full    bool
	Bytes   int64 // of the file system, or not positive if that is unknown
	Finding string
}

// DescribeVolumes leaves out the brokers that do not respond.
func DescribeVolumes(ctx context.Context, brokers Brokers, ids []int32) map[int32]Volume {
	ctx, cancel := context.WithTimeout(ctx, volumesDeadline)
	defer cancel()
	var (
		requests sync.WaitGroup
		lock     sync.Mutex
		volumes  = map[int32]Volume{}
	)
	for _, id := range ids {
		requests.Go(func() {
			request := kmsg.NewPtrDescribeLogDirsRequest()
			request.Topics = []kmsg.DescribeLogDirsRequestTopic{} // nil would list every partition.
			if response, err := request.RequestWith(ctx, reader{brokers.Broker(id)}); err == nil && len(response.Dirs) > 0 {
				lock.Lock()
				defer lock.Unlock()
				volumes[id] = volumeOf(response.Dirs[0])
			}
		})
	}
	requests.Wait()
	return volumes
}

// volumeOf reads a PeerLogDirState up to its first finding.
func volumeOf(dir kmsg.DescribeLogDirsResponseDir) Volume {
	volume, state := Volume{Bytes: dir.TotalBytes}, readTag(dir.UnknownTags, tagLogDirState)
	if reason := state.CompactNullableString(); reason != nil {
		volume.Finding, volume.Full = *reason, dir.ErrorCode == 0
	} else if state.CompactArrayLen() > 0 {
		volume.Finding = fmt.Sprintf("partition %s-%d: %s", state.CompactString(), state.Int32(), state.CompactString())
	}
	if !state.Ok() {
		return Volume{Bytes: dir.TotalBytes}
	}
	return volume
}

// fencingCause reads a PeerNodeState.
func fencingCause(broker kmsg.DescribeClusterResponseBroker) string {
	state := readTag(broker.UnknownTags, tagNodeState)
	state.Bool()  // ShuttingDown
	state.Int64() // ForMs
	if cause := state.CompactNullableString(); cause != nil && state.Ok() {
		return *cause
	}
	return ""
}

func readTag(tags kmsg.Tags, wanted uint32) *kbin.Reader {
	found := &kbin.Reader{}
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			found.Src = value
		}
	})
	return found
}
