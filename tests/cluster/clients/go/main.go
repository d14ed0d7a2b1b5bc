// The Go clients under the commands of tests/cluster/README.md: one JSON command a line on stdin,
// one JSON answer a line on stdout. They share one program so that it is linked only once.
//
//	client franz-go|kafka-go|sarama BOOTSTRAP
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
)

const timeout = 15 * time.Second
const readMax = 20 * time.Second

type command struct {
	Do          string            `json:"do"`
	Bootstrap   string            `json:"bootstrap"`
	Topic       string            `json:"topic"`
	Partitions  int32             `json:"partitions"`
	Config      map[string]string `json:"config"`
	Names       []string          `json:"names"`
	At          any               `json:"at"`
	Before      []int64           `json:"before"`
	Plan        string            `json:"plan"`
	Out         string            `json:"out"`
	Compression string            `json:"compression"`
	Idempotent  *bool             `json:"idempotent"`
	InFlight    int               `json:"in_flight"`
	BatchBytes  int32             `json:"batch_bytes"`
	Offsets     []int64           `json:"offsets"`
	Time        *int64            `json:"time"`
	Group       string            `json:"group"`
	Topics      []string          `json:"topics"`
	Protocol    string            `json:"protocol"`
	SessionMs   int               `json:"session_ms"`
	Until       string            `json:"until"`
	Instance    string            `json:"instance"`
	Ahead       int64             `json:"ahead"`
	Name        string            `json:"name"`
	ID          string            `json:"id"`
	TimeoutMs   int               `json:"timeout_ms"`
	Records     [][]any           `json:"records"`
	Commit      bool              `json:"commit"`
	Count       int               `json:"count"`
	Sink        string            `json:"sink"`
	Starts      []start           `json:"starts"`
	Committed   bool              `json:"committed"`
	FetchBytes  int32             `json:"fetch_bytes"`
	Failover    bool              `json:"failover"`
	Limit       int32             `json:"limit"`
	Types       []string          `json:"types"`
}

type answer map[string]any

// A line of a plan, a note or a read. Bytes are hexadecimal; a pointer, since null is not empty.
type line struct {
	Topic             string      `json:"topic,omitempty"`
	Partition         int32       `json:"partition"`
	Offset            int64       `json:"offset"`
	Timestamp         int64       `json:"timestamp"`
	AnsweredTimestamp int64       `json:"answered_timestamp,omitempty"`
	TimestampType     string      `json:"timestamp_type,omitempty"`
	Key               *string     `json:"key"`
	Value             *string     `json:"value"`
	Headers           [][]*string `json:"headers"`
}

// Carries out one command with one library.
type library func(context.Context, *command) (answer, error)

var libraries = map[string]func(bootstrap string) (library, error){
	"franz-go": newFranz, "kafka-go": newKafkaGo, "sarama": newSarama,
}

func main() {
	run, err := libraries[os.Args[1]](os.Args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	in := bufio.NewScanner(os.Stdin)
	in.Buffer(nil, 1<<20)
	for in.Scan() {
		var c command
		err := json.Unmarshal(in.Bytes(), &c)
		var a answer
		if err == nil {
			ctx, cancel := context.WithTimeout(context.Background(), readMax+timeout)
			a, err = run(ctx, &c)
			cancel()
		}
		if a == nil {
			a = answer{} // what has nothing to tell answers an empty object
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, c.Do, err)
			a = answer{"error": nameOf(err)}
		}
		json.NewEncoder(os.Stdout).Encode(a)
	}
}

// Kafka's name of an error that the broker sent, else the text. Only franz-go knows the names.
func nameOf(err error) string {
	var franzError *kerr.Error
	var kafkaGoError kafka.Error
	var saramaError sarama.KError
	if errors.As(err, &kafkaGoError) {
		err = kerr.ErrorForCode(int16(kafkaGoError))
	} else if errors.As(err, &saramaError) {
		err = kerr.ErrorForCode(int16(saramaError))
	}
	if errors.As(err, &franzError) {
		return franzError.Message
	}
	return err.Error()
}

func version(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == path {
				return module.Version
			}
		}
	}
	return "unknown"
}

// Calls add with each header of a planned record, and returns its key and value.
func (l *line) decode(add func(name string, value []byte)) (key, value []byte, err error) {
	for _, header := range l.Headers {
		value, err := unhex(header[1])
		if err != nil {
			return nil, nil, err
		}
		add(*header[0], value)
	}
	key, keyErr := unhex(l.Key)
	value, valueErr := unhex(l.Value)
	return key, value, errors.Join(keyErr, valueErr)
}

func tohex(b []byte) *string {
	if b == nil {
		return nil
	}
	text := hex.EncodeToString(b)
	return &text
}

func unhex(text *string) ([]byte, error) {
	if text == nil {
		return nil, nil
	}
	return hex.DecodeString(*text)
}

func load(path string) ([]line, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var lines []line
	for in := json.NewDecoder(f); in.More(); {
		var l line
		if err := in.Decode(&l); err != nil {
			return nil, err
		}
		lines = append(lines, l)
	}
	return lines, nil
}

func save(path string, lines []line) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	out := bufio.NewWriter(f)
	encoder := json.NewEncoder(out)
	for i := range lines {
		if err := encoder.Encode(&lines[i]); err != nil {
			return err
		}
	}
	return out.Flush()
}
