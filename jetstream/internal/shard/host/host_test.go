package host_test

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/call"
)

func inMemory(c *api.StreamConfig) { c.Storage = api.StorageMemory }

// acks returns the effects of the publishes with the sequences from first to last.
func acks(inbox string, first, last int) (effects []string) {
	for seq := first; seq <= last; seq++ {
		effects = append(effects, fmt.Sprintf("%s: ack %d", inbox, seq))
	}
	return effects
}

func wantVerdict(t *testing.T, got, want port.Verdict) {
	t.Helper()
	if got != want {
		t.Fatalf("verdict %d, want %d", got, want)
	}
}

// pause starts a task that stays paused until the result is called.
func pause(s *shardtest.Shard, st *host.Stream) (end func()) {
	ended := false
	st.Do(func() {
		for !ended {
			st.Asset().Messages.Spend(1 << 10)
		}
		s.Record("task ended")
	})
	s.Step()
	if !st.Paused() {
		s.T.Fatal("the task has not paused")
	}
	return func() { ended = true }
}

// steps gives a server that has a paused task enough steps for all its other work.
func steps(s *shardtest.Shard) {
	for range 50 {
		s.Step()
	}
}

// I1: more items than one turn takes stay in order, also across batches.
func TestItemsKeepTheirOrder(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	var want []string
	for range 2 {
		b := s.Host.NewBatch()
		for range host.TurnItems + 10 {
			n := len(want) + 1
			b.AddPublish(st, shardtest.Incoming("k", fmt.Sprint("p", n), ""))
			want = append(want, fmt.Sprintf("p%d: ack %d", n, n))
		}
		b.Post()
	}
	s.Step()
	if n, _ := st.Asset().Messages.Held(); n != host.TurnItems {
		t.Errorf("one turn has stored %d messages", n)
	}
	s.Want(want...)
}

// I2: consumers go on while publishers wait.
func TestFullInboxStopsPublishersBeforeReaders(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	s.Config.BufferedMsgs = 2
	for _, want := range []port.Verdict{port.Taken, port.Taken, port.TakenFull} {
		wantVerdict(t, s.Publish(st, "", "v"), want)
	}
	wantVerdict(t, s.Get(st, "get"), port.Taken)
	wantVerdict(t, s.Get(st, "get"), port.TakenFull)
	s.Want("room", "get: v", "get: v")
	wantVerdict(t, s.Publish(st, "", "v"), port.Taken)
}

// I2
func TestGetsWaitForSlowLoops(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	s.Publish(st, "", strings.Repeat("v", 1<<19))
	s.HoldLoops = true
	gets, inbox := 0, strings.Repeat("g", 32<<10)
	for full := false; !full; gets++ {
		if gets > 2*host.GetsWaitingMax/len(inbox) {
			t.Fatalf("%d gets have not filled the shard", gets)
		}
		full = s.Get(st, inbox) == port.TakenFull
		s.Want()
	}
	wantVerdict(t, s.Publish(st, "", "new"), port.Taken)
	s.Want()
	s.HoldLoops = false
	if got := s.Take(); len(got) != gets+1 || !slices.Contains(got, "room") || !strings.HasSuffix(got[gets], ": new") {
		t.Errorf("%d effects for %d gets: %.20q", len(got), gets, got)
	}
}

// I3
func TestPausedStreamHoldsOnlyItsOwnWork(t *testing.T) {
	s := shardtest.New(t)
	slow, other := s.Create(s.NewStream("S", inMemory)), s.Create(s.NewStream("T", inMemory))
	end := pause(s, slow)
	s.Publish(slow, "first", "1")
	s.Step() // the next batch may use the same memory
	s.Get(slow, "get")
	s.Publish(slow, "second", "2")
	s.Publish(other, "other", "")
	steps(s)
	end()
	s.Want("other: ack 1", "task ended", "first: ack 1", "get: 1", "second: ack 2")
}

// I2
func TestFullBacklogStopsOnlyItsOwnClients(t *testing.T) {
	s := shardtest.New(t)
	s.Config.BufferedBytes = 1 << 30
	slow, other := s.Create(s.NewStream("S", inMemory)), s.Create(s.NewStream("T", inMemory))
	end := pause(s, slow)
	const n = 16
	for range n {
		wantVerdict(t, s.Publish(slow, "p", strings.Repeat("v", host.BacklogMax/n)), port.Taken)
		s.Step()
	}
	wantVerdict(t, s.Publish(slow, "p", ""), port.TakenFull)
	wantVerdict(t, s.Publish(other, "", ""), port.Taken)
	end()
	got := s.Take()
	answers := slices.DeleteFunc(slices.Clone(got), func(e string) bool { return e == "room" })
	if want := append([]string{"task ended"}, acks("p", 1, n+1)...); !slices.Equal(answers, want) || len(got) != len(want)+1 {
		t.Errorf("effects %q", got)
	}
}

func TestWorkOnAllStreamsEndsThePausesFirst(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	st.Do(func() {
		for range 1 << 12 {
			st.Asset().Messages.Spend(1 << 10)
		}
	})
	s.Step()
	s.Host.Post(func() { s.Record("post: paused %v", st.Paused()) })
	s.Host.Do(func() { s.Record("do: paused %v", st.Paused()) })
	s.Want("post: paused true", "do: paused false")
}

func TestOffloadedWorkPausesItsStream(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	st.Do(func() {
		st.Offload(func() { s.Record("offloaded: paused %v", st.Paused()) })
		s.Record("task ended")
	})
	s.Publish(st, "p", "")
	s.Want("offloaded: paused true", "task ended", "p: ack 1")
}

// I4
func TestBusyGroupHoldsItsTasks(t *testing.T) {
	s := shardtest.New(t)
	st := s.NewStream("S", inMemory)
	r := s.Join(st, nil)
	r.Busy = true
	s.Publish(st, "p", "")
	s.Want()
	s.Do(st, func() { s.Record("task") })
	s.Want()
	r.Busy = false
	s.Publish(st, "p", "")
	s.Want("task", "p: ack 1", "p: ack 2")
}

// I4: a refusal says that the message is not stored, so it needs the certainty that no other leader has it.
func TestRefusalOfABacklog(t *testing.T) {
	f := func(name string, change func(*shardtest.Replica), want ...string) {
		t.Run(name, func(t *testing.T) {
			s := shardtest.New(t)
			st := s.NewStream("S", inMemory)
			r := s.Join(st, nil)
			s.AddConsumer(st, "")
			r.Busy = true
			change(r)
			in := shardtest.Incoming("k", "p", "")
			s.Post(func(b *host.Batch) port.Verdict { return b.AddPublish(st, in) })
			s.Pull(st, "pull", `{"batch":7,"max_bytes":900}`)
			s.Get(st, "get")
			s.Call(st, leader.StreamInfo, call.Optional[api.StreamInfoRequest], "")
			s.Do(st, func() { s.Record("task") })
			s.Host.Post(st.RefuseBacklog)
			s.Want(append(want, "get: 429 Too Many Requests", "api: error 10008")...)
			const rest = "NATS/1.0 408 Request Timeout\r\nNats-Pending-Messages: 7\r\nNats-Pending-Bytes: 900\r\n\r\n"
			if end, ok := s.Last["pull"]; ok && end.Header != rest {
				t.Errorf("the pull ends with %q", end.Header)
			}
			r.Busy = false
			s.Host.Engine().Ring()
			s.Want("task")
			if n, _ := st.Asset().Messages.Held(); n != 0 || st.Backlog() != 0 {
				t.Errorf("%d messages, and %d bytes in the backlog", n, st.Backlog())
			}
		})
	}
	const pull, end = "pull: 429 Too Many Requests", "pull: 408 Request Timeout"
	f("only leader", func(*shardtest.Replica) {}, "p: error 10167", pull, end)
	f("contested", func(r *shardtest.Replica) { r.Contested = true }, pull, end)
}

// During a hand-over a publish can be neither refused nor dropped, because it is open which server takes it.
func TestFullLogKeepsThePublishesOfAHandOver(t *testing.T) {
	s := shardtest.New(t)
	st := s.NewStream("S", nil)
	r := s.Join(st, nil)
	s.Host.SetHasReplicas(true)
	s.HoldSyncs, s.Config.BufferedMsgs, r.Overlapping = true, 1, true
	for !s.Host.Engine().Full() {
		s.Publish(st, "", strings.Repeat("v", 20_000))
		s.Take()
	}
	s.Publish(st, "first", "")
	s.Publish(st, "second", "")
	s.Get(st, "get")
	s.Pass(host.StallTimeout)
	s.Host.Post(st.RefuseBacklog)
	if got := s.Take(); st.Backlog() == 0 || slices.ContainsFunc(got, func(e string) bool { return strings.HasPrefix(e, "first") }) {
		t.Fatalf("effects %q, and %d bytes in the backlog", got, st.Backlog())
	}
	s.HoldSyncs = false
	s.Pass(time.Second)
	got := strings.Join(s.Take(), ", ")
	first, second := strings.Index(got, "first: ack"), strings.Index(got, "second: ack")
	if first < 0 || second < first || st.Backlog() != 0 {
		t.Errorf("effects %q, and %d bytes in the backlog", got, st.Backlog())
	}
}

func TestMessagesThatFindNoLeader(t *testing.T) {
	send := func(s *shardtest.Shard, st *host.Stream) {
		s.Publish(st, "p", "")
		s.Post(func(b *host.Batch) port.Verdict {
			return b.AddAbsent(st, shardtest.Incoming(host.PullPrefix+"S.C", "pull", ""))
		})
		s.Call(st, leader.StreamInfo, call.Optional[api.StreamInfoRequest], "")
	}
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	st.Delete(func() {})
	send(s, st)
	s.Want("p: 503", "pull: 503", "api: error 10059")

	st = s.NewStream("S", inMemory)
	r := s.Join(st, nil)
	r.Follow()
	send(s, st) // the next leader may have the publish, so it gets no "no responders"
	s.Want("pull: 409 Leadership Change", "api: error 10009")
	r.Deleted = true
	send(s, st)
	s.Want("p: 503", "pull: 503", "api: error 10009")
}

// The controller may report the usage to other servers at any time, so it must not drop during a change of leader.
func TestDemotedStreamCountsTowardItsAccount(t *testing.T) {
	s := shardtest.New(t)
	st := s.NewStream("S", inMemory)
	r := s.Join(st, nil)
	s.Publish(st, "", "payload")
	s.Take()
	before := st.Handle().Account.LocalUsage().Tiers[0].Memory
	r.Follow()
	after := st.Handle().Account.LocalUsage().Tiers[0].Memory
	if before == 0 || after != before {
		t.Errorf("the account uses %d bytes with a leader, and %d after the demotion", before, after)
	}
}

func TestCommandsAreAnsweredAfterTheSync(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", nil))
	cfg := *st.Handle().Config()
	cfg.MaxMsgs = 1
	s.HoldSyncs = true
	st.Configure(&cfg, func(err error) { s.Record("configured: %v", err) })
	st.Delete(func() { s.Record("deleted") })
	s.Want()
	s.HoldSyncs = false
	s.Want("configured: <nil>", "deleted")
	if stored := s.Restart(); len(stored) != 0 {
		t.Errorf("%d streams are left", len(stored))
	}
}

func TestFlushEndsAfterTheItemsThatCameBefore(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	for range 2 * host.TurnItems {
		s.Publish(st, "", "")
	}
	st.AfterFlush(false, func() {
		n, _ := st.Asset().Messages.Held()
		s.Record("%d stored", n)
	})
	s.Want(fmt.Sprint(2*host.TurnItems, " stored"))
}

func TestGetWaitsForTheMessageThatItShows(t *testing.T) {
	s := shardtest.New(t)
	st, other := s.Create(s.NewStream("S", nil)), s.Create(s.NewStream("T", nil))
	s.Publish(other, "", "old")
	s.Want()
	s.HoldSyncs = true
	s.Publish(st, "", "new")
	s.Get(st, "get")
	s.Get(other, "other")
	s.Want("other: old")
	s.HoldSyncs = false
	s.Want("get: new")
}

// readingGet returns a server whose direct get of the key k reads the disk.
func readingGet(t *testing.T) (*shardtest.Shard, *host.Stream) {
	s := shardtest.New(t)
	s.Publish(s.Create(s.NewStream("S", func(c *api.StreamConfig) { c.MaxMsgsPerSubject, c.DuplicateWindow = 1, 0 })), "", "old")
	s.Want()
	st := s.Recover(s.Restart()[0])
	s.HoldReads = true
	s.Get(st, "get")
	s.Want()
	return s, st
}

func TestGetWhoseReadFails(t *testing.T) {
	s, st := readingGet(t)
	s.Publish(st, "p", "new")
	s.Want("p: ack 2")
	s.FailReads(fs.ErrNotExist)
	s.Want("get: new")

	s, st = readingGet(t)
	s.Call(st, leader.PurgeStream, call.Optional[api.StreamPurgeRequest], "")
	s.Want("api: ok")
	s.FailReads(fs.ErrNotExist)
	s.Want("get: 404 Message Not Found")

	s, _ = readingGet(t)
	s.FailReads(errors.New("the disk is busy")) // the key still has its value
	s.Want("get: 500 Message Unreadable")
}

// I5
func TestBatchOfGetsEndsWithItsEpoch(t *testing.T) {
	for _, newEpoch := range []bool{false, true} {
		s := shardtest.New(t)
		st := s.Create(s.NewStream("S", func(c *api.StreamConfig) { c.DuplicateWindow = 0 }))
		for range 2 * host.DirectPage {
			s.Publish(st, "", "v")
		}
		s.Want()
		st = s.Recover(s.Restart()[0])
		s.HoldReads = true
		s.Post(func(b *host.Batch) port.Verdict {
			return b.AddDirectGet(st, shardtest.Incoming("$JS.API.DIRECT.GET.S", "get", `{"seq":1,"batch":1000}`))
		})
		s.Want()
		want := append(slices.Repeat([]string{"get: v"}, 2*host.DirectPage), "get: 204 EOB")
		if newEpoch {
			s.Do(st, func() { st.BeginEpoch(nil) })
			want = want[:host.DirectPage]
		}
		s.HoldReads = false
		s.Want(want...)
	}
}

func TestReferenceToADeletedStreamKeepsNoMessages(t *testing.T) {
	for _, storage := range []func(*api.StreamConfig){nil, inMemory} {
		s := shardtest.New(t)
		st := s.Create(s.NewStream("S", storage))
		s.Publish(st, "", "v")
		s.Want()
		st.Delete(func() {})
		s.Pass(time.Second)
		messages := st.Asset().Messages
		held, _ := messages.Held()
		if subjects, _ := messages.Indexes(); held != 0 || subjects != 0 {
			t.Errorf("%d messages and %d bytes of subjects stay", held, subjects)
		}
	}
}
