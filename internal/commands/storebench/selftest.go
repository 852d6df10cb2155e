package storebench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine"
	"peregrine/internal/base/machine/probe"
	"peregrine/internal/vfs"
)

// A Verdict says what publishers can expect of a disk.
type Verdict struct {
	location   string
	fsync      *sample
	publishers []*sample // one for each of publisherCounts
	bulk       *sample
}

// publisherCounts are the numbers of synchronous publishers that Selftest tries.
var publisherCounts = []int{1, 10, 100}

const (
	bulkPublishers, bulkBytes = 64, 64 << 10
	// streamBytes bounds the space that Selftest needs, besides the commit log.
	streamBytes = 256 << 20
	// ackPatience is the time after which a publish has failed.
	ackPatience = time.Minute
)

// sample has the durations of operations that ran for some time.
type sample struct {
	times   *hdrhistogram.Histogram
	elapsed time.Duration
}

func (s *sample) percentile(p float64) time.Duration {
	return time.Duration(s.times.ValueAtPercentile(p))
}
func (s *sample) rate() float64 { return float64(s.times.TotalCount()) / s.elapsed.Seconds() }

// repeat runs each operation on a goroutine of its own, at least once, until d has passed.
func repeat(ctx context.Context, d time.Duration, operations ...func() error) (*sample, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &sample{times: hdrhistogram.New(1, int64(time.Hour), 2)}
	var mu sync.Mutex // guards s.times
	var running sync.WaitGroup
	begun := time.Now()
	for _, operation := range operations {
		running.Go(func() {
			for first := true; ctx.Err() == nil && (first || time.Since(begun) < d); first = false {
				start := time.Now()
				if err := operation(); err != nil {
					fail(err)
				}
				took := time.Since(start)
				mu.Lock()
				_ = s.times.RecordValue(int64(min(took, time.Hour))) // fails only above the limit
				mu.Unlock()
			}
		})
	}
	running.Wait()
	s.elapsed = time.Since(begun)
	return s, context.Cause(ctx)
}

// Selftest measures the disk of dir for about d: first alone, and then below a server with default options. It works in a new folder,
// which it removes, also if ctx ends.
func Selftest(ctx context.Context, dir string, d time.Duration) (_ *Verdict, err error) {
	work, err := os.MkdirTemp(dir, "peregrine-selftest-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	v := &Verdict{location: fmt.Sprintf("%s (%s)", dir, probe.FileSystem(work))}
	disk, err := vfs.OpenDisk(filepath.Join(work, "bare"), vfs.DiskOptions{})
	if err != nil {
		return nil, err
	}
	if v.fsync, err = measureFsync(ctx, disk, d/6); err != nil {
		return nil, err
	}
	token := rand.Text() // other users of the machine can reach the port
	server, err := peregrine.Start(peregrine.Options{StoreDir: filepath.Join(work, "server"), Token: token})
	if err != nil {
		return nil, err
	}
	defer server.Shutdown()
	return v, v.measureServer(ctx, server.ClientURL(), token, d-d/6)
}

// measureFsync makes the writes that the commit log makes for a single publisher.
func measureFsync(ctx context.Context, disk vfs.FS, d time.Duration) (*sample, error) {
	file, err := newBare(disk, "log", 16<<20)
	if err != nil {
		return nil, err
	}
	defer file.close()
	var at int64
	return repeat(ctx, d, func() error {
		at = (at + vfs.BlockSize) % file.size
		return file.f.WriteSync(file.buf[:vfs.BlockSize], at)
	})
}

func (v *Verdict) measureServer(ctx context.Context, url, token string, d time.Duration) error {
	var clients []jetstream.JetStream
	for range max(slices.Max(publisherCounts), bulkPublishers) {
		conn, err := nats.Connect(url, nats.Token(token), nats.Timeout(ackPatience))
		if err != nil {
			return err
		}
		defer conn.Close()
		js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(ackPatience))
		if err != nil {
			return err
		}
		clients = append(clients, js)
	}
	if _, err := clients[0].CreateStream(ctx, jetstream.StreamConfig{Name: "SELFTEST", MaxBytes: streamBytes}); err != nil {
		return err
	}
	publish := func(publishers, bytes int, d time.Duration) (*sample, error) {
		payload := noise(bytes)
		var operations []func() error
		for _, js := range clients[:publishers] {
			operations = append(operations, func() error {
				_, err := js.Publish(ctx, "SELFTEST", payload)
				return err
			})
		}
		return repeat(ctx, d, operations...)
	}
	for _, n := range publisherCounts {
		s, err := publish(n, smallBytes, d/6)
		if err != nil {
			return err
		}
		v.publishers = append(v.publishers, s)
	}
	_, err := publish(bulkPublishers, bulkBytes, d/4) // fills the caches
	if err == nil {
		v.bulk, err = publish(bulkPublishers, bulkBytes, d/4)
	}
	return err
}

// Print writes the verdict for people.
func (v *Verdict) Print(w io.Writer) {
	f := v.fsync
	fmt.Fprintf(w, "\nThe disk of %s\n", v.location)
	fmt.Fprintf(w, "  fsync: p50 %s, p90 %s, p99 %s, p99.9 %s, longest %s; %s a second\n", timeText(f.percentile(50)),
		timeText(f.percentile(90)), timeText(f.percentile(99)), timeText(f.percentile(99.9)), timeText(f.percentile(100)), rounded(f.rate()))
	fmt.Fprintf(w, "  sustained: %s MB/s of acknowledged messages of 64 KiB\n", rounded(v.bulk.rate()*bulkBytes/1e6))
	fmt.Fprintf(w, "\nExpect this of publishers that wait for each acknowledgement (%d bytes, one replica):\n", smallBytes)
	for i, s := range v.publishers {
		who := fmt.Sprintf("%d publishers store", publisherCounts[i])
		if publisherCounts[i] == 1 {
			who = "One publisher stores"
		}
		fmt.Fprintf(w, "  %s %s messages a second. A publish takes %s, and one in a hundred takes over %s.\n", who, rounded(s.rate()),
			timeText(s.percentile(50)), timeText(s.percentile(99)))
	}
	fmt.Fprintf(w, "Add the round trip of your network, and a second one for replicated streams.\n\n%s\n", strings.Join(v.advice(), "\n"))
}

// advice judges the fsync times.
func (v *Verdict) advice() (lines []string) {
	median := v.fsync.percentile(50)
	switch {
	case median <= 2*time.Millisecond:
		lines = append(lines, "This disk is fast enough for an fsync before each acknowledgement, which is the default.")
	case median <= 10*time.Millisecond:
		lines = append(lines, "This disk suits asynchronous publishers, and many synchronous ones, because they share each fsync.",
			"If a single publisher needs a higher rate, use a faster disk or a sync_interval (see docs/tuning.md#deferring-fsync).")
	default:
		lines = append(lines, "This disk is slow for an fsync before each acknowledgement.",
			"Use a faster disk, publish asynchronously, or set a sync_interval (see docs/tuning.md#deferring-fsync).")
	}
	if tail := v.fsync.percentile(99); tail > 20*median && tail > 20*time.Millisecond {
		lines = append(lines, "Its fsync times vary widely. Other programs may share the disk, or it has a limit of IOPS.")
	}
	if v.publishers[0].percentile(50) > 3*median+time.Millisecond {
		lines = append(lines, "A publish took far longer than an fsync, so this machine is short of CPU time. Repeat the test when it is idle.")
	}
	return append(lines, "A cloud volume with burst credits can become slower after minutes or hours; check its baseline IOPS.")
}

func timeText(d time.Duration) string { return rounded(d.Seconds()*1e3) + " ms" }

// rounded formats a positive value with two significant digits. A short test is no more precise.
func rounded(v float64) string {
	if v <= 0 {
		return "0"
	}
	exponent := int(math.Floor(math.Log10(v))) - 1
	if exponent < 0 {
		return strconv.FormatFloat(v, 'f', -exponent, 64)
	}
	return number(math.Round(v/math.Pow10(exponent)) * math.Pow10(exponent))
}
