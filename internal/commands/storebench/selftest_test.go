package storebench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"peregrine/internal/testworld/simfs"
)

func expectEmpty(t *testing.T, dir string) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("left: %v, %v", entries, err)
	}
}

func TestSelftest(t *testing.T) {
	dir := t.TempDir()
	v, err := Selftest(t.Context(), dir, 50*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	v.Print(&out)
	for _, want := range []string{"fsync: p50 ", " MB/s", "One publisher stores ", "100 publishers store ", "This disk "} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
	expectEmpty(t, dir)
}

func TestInterruptedSelftestLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	go func() {
		for ctx.Err() == nil {
			if found, _ := filepath.Glob(filepath.Join(dir, "*", "server")); len(found) > 0 {
				interrupt()
			}
			time.Sleep(time.Millisecond)
		}
	}()
	if _, err := Selftest(ctx, dir, 6*time.Second); !errors.Is(err, context.Canceled) {
		t.Errorf("error: %v", err)
	}
	expectEmpty(t, dir)
}

func TestFsyncOfASlowDisk(t *testing.T) {
	for _, delay := range []time.Duration{time.Millisecond, 5 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			disk := simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
				if c.Op.Syncs() {
					time.Sleep(delay)
				}
				return simfs.Fault{}
			})
			s, err := measureFsync(t.Context(), disk, 100*time.Millisecond)
			if err != nil {
				t.Fatal(err)
			}
			if median := s.percentile(50); median < delay || median > delay+delay/50 || int(s.rate()+0.5) != int(time.Second/delay) {
				t.Errorf("a disk of %v: p50 %v, %v a second", delay, median, s.rate())
			}
		})
	}
}

func TestAdvice(t *testing.T) {
	sampleOf := func(median, tail time.Duration) *sample {
		times := hdrhistogram.New(1, int64(time.Hour), 2)
		if err := errors.Join(times.RecordValues(int64(median), 90), times.RecordValues(int64(tail), 10)); err != nil {
			t.Fatal(err)
		}
		return &sample{times: times}
	}
	check := func(median, tail time.Duration, want string) {
		t.Helper()
		v := Verdict{fsync: sampleOf(median, tail), publishers: []*sample{sampleOf(3*time.Millisecond, tail)}}
		if got := strings.Join(v.advice(), " "); !strings.Contains(got, want) {
			t.Errorf("p50 %v, p99 %v: %s", median, tail, got)
		}
	}
	check(time.Millisecond, time.Millisecond, "fast enough")
	check(5*time.Millisecond, 5*time.Millisecond, "suits asynchronous")
	check(30*time.Millisecond, 30*time.Millisecond, "is slow")
	check(100*time.Microsecond, time.Millisecond, "short of CPU time")
	check(time.Millisecond, time.Second, "vary widely")
}
