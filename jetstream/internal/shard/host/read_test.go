package host_test

import (
	"testing"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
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

// A consumer starts its next read without waiting for the backlog. If its results went first, many consumers would starve the backlog.
func TestFinishedReadOfAConsumerWaitsForEarlierRequests(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	s.HoldReads = true
	s.Do(st, func() {
		st.Read(reads.Job{Done: func([]store.Message) { s.Record("read") }})
	})
	end := pause(s, st)
	st.Do(func() { s.Record("backlog") })
	s.HoldReads = false
	steps(s)
	end()
	s.Want("task ended", "backlog", "read")
}
