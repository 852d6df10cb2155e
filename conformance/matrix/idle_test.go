package matrix

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// TestFloorIdleCPU compares the CPU time of an idle cluster with that of the previous release. The clusters of a pair run side by side.
func TestFloorIdleCPU(t *testing.T) {
	const pairs, ratioMax = 5, 1.2
	if !idleMachine() {
		t.Skip("needs an idle machine; make matrix runs it")
	}
	previous, ok := harness.PreviousBinary(t)
	if !ok {
		t.Fatal("this checkout has no history with the last release: name its binary in PREVIOUS_BIN")
	}
	for _, streams := range []int{0, 200} {
		t.Run(fmt.Sprint(streams, "-streams"), func(t *testing.T) {
			var ratios []float64
			for range pairs {
				ratios = append(ratios, compareIdleCPU(t, previous, streams))
			}
			slices.Sort(ratios)
			t.Logf("median %.2f of %.2f", ratios[pairs/2], ratios)
			if ratios[pairs/2] > ratioMax {
				t.Errorf("the median exceeds %v", ratioMax)
			}
		})
	}
}

func compareIdleCPU(t *testing.T, previous string, streams int) (ratio float64) {
	const warmUp, window = 15 * time.Second, 30 * time.Second
	clusters := [...]*harness.Cluster{idleCluster(t, previous, streams), idleCluster(t, harness.Binary(t, harness.Peregrine), streams)}
	var used [len(clusters)]time.Duration
	time.Sleep(warmUp)
	for i, c := range clusters {
		defer c.Kill(c.All()...)
		used[i] -= cpuTime(t, c)
	}
	time.Sleep(window)
	for i, c := range clusters {
		used[i] += cpuTime(t, c)
	}
	t.Logf("CPU time in %v: %v with the previous release, %v with this one", window, used[0], used[1])
	return used[1].Seconds() / used[0].Seconds()
}

func idleCluster(t *testing.T, binary string, streams int) *harness.Cluster {
	command := func(int) []string { return []string{binary} }
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Command: command})
	nc := harness.Connect(t, c.Servers[0])
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	for i := range streams {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: fmt.Sprint("S", i), Replicas: 3}); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// cpuTime adds up the threads, because /proc has the time of a process only in steps of 10 ms.
func cpuTime(t *testing.T, c *harness.Cluster) (sum time.Duration) {
	for _, s := range c.Servers {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", s.PID())) // the pattern is valid
		for _, path := range threads {
			var used time.Duration
			text, err := os.ReadFile(path)
			if err == nil {
				_, err = fmt.Sscan(string(text), &used)
			}
			if err != nil {
				t.Fatal(err)
			}
			sum += used
		}
	}
	if sum == 0 {
		t.Fatal("/proc has no scheduler statistics")
	}
	return sum
}
