package host_test

import (
	"testing"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/scripted/shardtest"
	"peregrine/jetstream/internal/publish/host"
	"peregrine/jetstream/internal/publish/leader"
	"peregrine/jetstream/internal/request/call"
)

// A read holds memory that the gets of all streams share, so its result must not wait for a pipeline of requests.
func TestFinishedReadOfAGetWaitsOnlyForTheRunningRequest(t *testing.T) {
	s, st := readingGet(t)
	ended := false
	long := func(_ *leader.Stream, c *call.Call) {
		for !ended {
			st.Asset().Messages.Spend(1 << 10)
		}
		c.Succeed()
	}
	s.Post(func(b *host.Batch) port.Verdict {
		for range 3 {
			in := shardtest.Incoming("$JS.API.STREAM.INFO.S", "api", "")
			b.AddCall(st, call.New(s.Env, &call.Kind{}, s.Account, in, []string{"S"}), long)
		}
		return port.Taken
	})
	steps(s)
	s.HoldReads = false
	steps(s)
	ended = true
	s.Want("api: ok", "get: old", "api: ok", "api: ok")
}
