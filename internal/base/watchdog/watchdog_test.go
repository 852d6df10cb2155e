package watchdog

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type lines []string

func (l *lines) Noticef(format string, args ...any) { *l = append(*l, fmt.Sprintf(format, args...)) }
func (l *lines) Warnf(format string, args ...any)   { l.Noticef(format, args...) }
func (l *lines) Errorf(format string, args ...any)  { l.Noticef(format, args...) }

func (l lines) count(part string) (n int) {
	for _, line := range l {
		if strings.Contains(line, part) {
			n++
		}
	}
	return n
}

func TestStuckAndRecovered(t *testing.T) {
	var held []func(bool)
	silent := &Part{Name: "Silent", Patience: 3, Probe: func(answer func(bool)) { held = append(held, answer) }}
	lively := &Part{Name: "Lively", Patience: 1, Probe: func(answer func(bool)) { answer(true) }}
	idle := &Part{Name: "Idle", Patience: 5, Probe: func(answer func(bool)) { answer(false) }}
	log := new(lines)
	w := New(func() []*Part { return []*Part{silent, lively, idle} }, log)
	after := func(rounds int, want ...string) {
		t.Helper()
		for range rounds {
			w.Round()
		}
		if got := w.Stuck(); !slices.Equal(got, want) {
			t.Fatalf("stuck: %q, want %q", got, want)
		}
	}
	after(3)
	after(1, "Silent has made no progress for 6s")
	after(2, "Silent has made no progress for 10s", "Idle has made no progress for 10s")
	if len(held) != 1 { // I1
		t.Errorf("%d probes wait", len(held))
	}
	held[0](true)
	after(1, "Idle has made no progress for 12s")
	if log.count("Silent has made") != 1 || log.count("Silent makes progress again") != 1 || log.count("TestStuckAndRecovered") != 2 {
		t.Errorf("log:\n%s", strings.Join(*log, "\n"))
	}
}

func TestRunMakesRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := &Part{Name: "Silent", Patience: Patience, Probe: func(func(bool)) {}}
		w := New(func() []*Part { return []*Part{silent} }, new(lines))
		end := time.Now().Add(9 * time.Second)
		w.Run(func(d time.Duration) bool {
			time.Sleep(d)
			return time.Now().Before(end)
		})
		if len(w.Stuck()) != 1 {
			t.Errorf("stuck after 9 s: %q", w.Stuck())
		}
	})
}

func spin(begun chan<- struct{}, end *atomic.Bool) {
	close(begun)
	for !end.Load() {
	}
}

func TestStackOfSpinningGoroutine(t *testing.T) {
	var end atomic.Bool
	defer end.Store(true)
	begun := make(chan struct{})
	go spin(begun, &end)
	<-begun
	log := new(lines)
	LogStacks(log)
	if log.count("watchdog.spin (watchdog_test.go:") != 1 {
		t.Errorf("log:\n%s", strings.Join(*log, "\n"))
	}
}
