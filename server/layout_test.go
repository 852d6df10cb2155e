package server

import (
	"slices"
	"testing"

	"peregrine/internal/base/machine/cpus"
	"peregrine/internal/config"
	"peregrine/jetstream"
)

func TestAutomaticLayout(t *testing.T) {
	var cores []cpus.Core
	for i := range 8 {
		cores = append(cores, cpus.Core{Node: i / 4, CPUs: []int{i, i + 8}})
	}
	asked := Options{PinCPUs: []int{config.AutoCPUs}, Cluster: &ClusterOptions{Port: -1}, JetStream: new(jetstream.Options)}
	check := func(o Options, lines ...string) *Options {
		t.Helper()
		if err := o.planOn(cores, 0); err != nil {
			t.Fatal(err)
		}
		shown, log := o, new(quietLog)
		shown.Loops, shown.LinkLoops = len(o.PinCPUs), len(o.PinLinks)
		shown.logLayout(log)
		for _, line := range lines {
			if !log.has(line) {
				t.Errorf("the log lacks %q: %q", line, log.lines)
			}
		}
		return &o
	}
	started := check(asked, "Loop 0:   CPU 2", "Loop 2:   CPU 5", "Loop 3:   CPU 1, for links", "Shard 0:  CPU 3", "Shard 2:  CPU 7",
		"NUMA 0:   4 physical cores, pinned CPUs: 1-3", "NUMA 1:   4 physical cores, pinned CPUs: 4-7")

	own := asked
	own.PinShards = []int{14, 15}
	check(own, "Loop 3:   CPU 5", "Loop 4:   CPU 1, for links", "Shard 1:  CPU 15", "pinned CPUs: 4-5,14-15")

	reloaded := asked
	reloaded.JetStream = nil
	reloaded.keepLayout(started)
	if !slices.Equal(reloaded.PinCPUs, started.PinCPUs) || !slices.Equal(reloaded.PinShards, started.PinShards) {
		t.Errorf("a reload moves the loops to %v and the shards to %v", reloaded.PinCPUs, reloaded.PinShards)
	}
	own.keepLayout(started)
	if own.automatic != nil {
		t.Error("a reload with other lists keeps the layout, and so is not refused")
	}
}

func TestLinkLoopsFollowTheMachine(t *testing.T) {
	for _, loops := range []int{0, 1, loopsMax} {
		o := Options{Loops: loops, Cluster: &ClusterOptions{Port: -1}}
		want := cpus.LinksFor(loopsDefault)
		if loops == 1 {
			want = 1
		}
		if err := o.completeLayout(); err != nil || o.LinkLoops != want {
			t.Errorf("%d loops: %d for links, want %d: %v", loops, o.LinkLoops, want, err)
		}
	}
}
