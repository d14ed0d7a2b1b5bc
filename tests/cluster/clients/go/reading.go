// The commands that read, for any library that can deliver the records of given partitions.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"time"
)

const fetchWait = 100 * time.Millisecond

type start struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Delivers the records from c.Starts on until the context ends, perhaps from several goroutines.
type source func(ctx context.Context, c *command, deliver func(line)) error

// The context ends when the file exists.
func untilExists(path string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for ctx.Err() == nil {
			if _, err := os.Stat(path); err == nil {
				cancel()
			}
			time.Sleep(20 * time.Millisecond)
		}
	}()
	return ctx, cancel
}

// Runs read for all starts at the same time. The first to return ends the others, and gives the result.
func inParallel(ctx context.Context, starts []start, read func(context.Context, start) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var running sync.WaitGroup
	for _, s := range starts {
		running.Add(1)
		go func(s start) {
			defer running.Done()
			cancel(read(ctx, s))
		}(s)
	}
	running.Wait()
	return context.Cause(ctx)
}

func unlessCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func follow(c *command, records source) error {
	out, err := os.Create(c.Out)
	if err != nil {
		return err
	}
	defer out.Close()
	ctx, cancel := untilExists(c.Until)
	defer cancel()
	return unlessCanceled(records(ctx, c, func(l line) { json.NewEncoder(out).Encode(l) }))
}

// The command `read`. `offsets` takes "earliest", "latest" or a time, as the command of that name.
func readToEnd(ctx context.Context, c *command, offsets func(at any) ([]int64, error), records source) error {
	ends, err := offsets("latest")
	if err != nil {
		return err
	}
	starts := c.Offsets
	if c.Time != nil {
		starts, err = offsets(float64(*c.Time))
	} else if starts == nil {
		starts, err = offsets("earliest")
	}
	if err != nil {
		return err
	}
	c.FetchBytes = 1 << 20
	for p, offset := range starts {
		if offset >= 0 && offset < ends[p] {
			c.Starts = append(c.Starts, start{c.Topic, int32(p), offset})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, readMax)
	defer cancel()
	var mutex sync.Mutex
	var lines []line
	missing := len(c.Starts)
	err = records(ctx, c, func(l line) {
		mutex.Lock()
		defer mutex.Unlock()
		lines = append(lines, l)
		if l.Offset+1 == ends[l.Partition] {
			if missing--; missing == 0 {
				cancel()
			}
		}
	})
	return errors.Join(unlessCanceled(err), save(c.Out, lines))
}
