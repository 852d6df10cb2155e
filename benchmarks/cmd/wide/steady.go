package main

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/base/machine/probe"
)

// The workloads of this file exist only with -latency. Each chooses its own bystander, and each phase lasts for -duration.

var floodWorkloads = []workload{
	{"flood-128", 128, flood, "a flood of n-byte messages into a file-backed stream: alone, and beside the bystander disk"},
	{"flood-16k", 16 << 10, flood, "the same with larger messages"},
}

var pacedWorkloads = []workload{
	{"paced-request", 1, idle(requestKind), "the bystander request, without other load"},
	{"paced-publish", 1, idle(diskKind), "the bystander disk, without other load"},
	{"paced-bucket", 125_000, pacedBucket, "the bystanders core, request and disk in turn, beside 600 writes a second to n keys"},
}

// hold measures a phase that lasts for -duration, after a warm-up.
func (r *run) hold(phase string, work func() int, posts ...post) {
	r.allow(min(r.duration/4, time.Second))
	work()
	r.allow(r.duration)
	r.timeBystanders(phase, posts, work)
	r.allow(setUpLimit)
}

func flood(r *run) {
	r.kinds = []*kind{diskKind}
	r.jet("")
	s := r.stream(streamConfig{Name: "F", MaxBytes: 1 << 30})
	try := func(phase string, posts ...post) {
		check(s.Purge(r.ctx))
		r.hold(phase, func() int { return r.pump(math.MaxInt, fixed("F.a", r.n)) }, posts...)
	}
	if r.variant.Name != limitName {
		try("alone")
	}
	try("beside", r.post(diskKind))
}

func idle(k *kind) func(*run) {
	return func(r *run) {
		r.kinds = []*kind{k}
		r.jet("")
		r.hold("idle", func() int {
			select {
			case <-time.After(time.Until(r.deadline)):
			case <-r.interrupt.Done():
			}
			return 0
		}, r.post(k))
	}
}

func pacedBucket(r *run) {
	const interval = time.Second / 600
	r.kinds = []*kind{coreKind, requestKind, diskKind}
	r.jet("")
	r.bucket(jetstream.KeyValueConfig{Bucket: "K"})
	r.load(r.n, spread("$KV.K.u.%d", r.n, 128))
	random := rand.New(rand.NewPCG(1, 2))
	write := func() int {
		began := time.Now()
		return r.pump(math.MaxInt, func(i int, m *nats.Msg) {
			// Without jitter, the writes could keep one distance from the bystander's operations.
			probe.SleepUntil(began.Add(time.Duration((float64(i) + random.Float64()) * float64(interval))))
			m.Subject, m.Data = nth("$KV.K.u.", random.IntN(r.n)), body(i, 128)
		})
	}
	for _, k := range r.kinds {
		r.hold("writes", write, r.post(k))
	}
}
