//go:build unix

package main

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/monitor"
)

// /varz shows the turns of JetStream's shards in the same classes as those of loops.
func TestShardTurnsInVarz(t *testing.T) {
	c := startChild(t, "-js", "-sd", t.TempDir(), "-m", "-1", "--shards", "3")
	web := "http://" + c.waitLog(`Starting http monitor on (127\.0\.0\.1:\d+)\n`)[1]
	c.waitLog(`Server is ready\n`)
	var varz struct {
		Peregrine struct {
			Loops   []monitor.Loop  `json:"loops"`
			Shards  []monitor.Shard `json:"shards"`
			Longest time.Duration   `json:"longest_shard_turn"`
		} `json:"peregrine"`
	}
	fetchJSON(t, web+"/varz", &varz)
	p := varz.Peregrine
	sameBound := func(a, b monitor.TurnClass) bool { return a.Below == b.Below }
	if len(p.Shards) != 3 || p.Shards[0].CPU != -1 || p.Longest <= 0 ||
		!slices.EqualFunc(p.Shards[0].TurnTimes, p.Loops[0].TurnTimes, sameBound) {
		t.Errorf("%+v", p)
	}
	c.signal(syscall.SIGINT)
	c.waitEnd()
}
