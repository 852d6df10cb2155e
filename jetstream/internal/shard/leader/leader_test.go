package leader_test

import (
	"errors"
	"io/fs"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// withConsumer returns a server with the stream S and its consumer C.
func withConsumer(t *testing.T, change func(*api.StreamConfig), settings string) (*shardtest.Shard, *host.Stream) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", change))
	s.AddConsumer(st, settings)
	return s, st
}

func wantMessages(t *testing.T, st *host.Stream, want uint64) {
	t.Helper()
	if got, _ := st.Asset().Messages.Held(); got != want {
		t.Fatalf("the stream has %d messages, want %d", got, want)
	}
}

// I1: a duplicate, a refusal and an info all reveal the message.
func TestNothingRevealsAMessageBeforeItsSync(t *testing.T) {
	s, st := withConsumer(t, func(c *api.StreamConfig) { c.Republish = &api.Republish{Source: ">", Destination: "copy.>"} }, "")
	s.HoldSyncs = true
	s.Publish(st, "p", "v", "Nats-Msg-Id: x")
	s.Publish(st, "p", "v", "Nats-Msg-Id: x")
	s.Publish(st, "p", "v", "Nats-Expected-Last-Sequence: 0")
	s.Call(st, leader.StreamInfo, call.Optional[api.StreamInfoRequest], "")
	s.Pull(st, "pull", "")
	s.Want()
	s.HoldSyncs = false
	s.Want("copy.k: v", "p: ack 1", "p: duplicate 1", "p: error 10071", "api: ok", "pull: v")
}

// I1
func TestDeliveryWaitsForItsMessageButNotForItsOwnRecord(t *testing.T) {
	s, st := withConsumer(t, nil, "")
	s.Pull(st, "pull", "")
	s.Want()
	s.HoldSyncs = true
	s.Publish(st, "", "1")
	s.Publish(st, "", "2")
	s.Want()
	s.HoldSyncs = false
	s.Want("pull: 1")

	s.HoldSyncs = true
	s.Pull(st, "pull", "")
	s.Want("pull: 2")
	s.Ack(st, "pull", "confirmation")
	s.Want()
	s.HoldSyncs = false
	s.Want("confirmation: empty")
}

func TestAcknowledgementRemovesTheMessageOfAWorkQueue(t *testing.T) {
	s, st := withConsumer(t, func(c *api.StreamConfig) { c.Retention = api.RetentionWorkQueue }, "")
	s.Publish(st, "", "job")
	s.Pull(st, "pull", "")
	s.Want("pull: job")
	if _, used := s.Account.Usage(); used == 0 {
		t.Error("the message does not count for its account")
	}
	s.Ack(st, "pull", "")
	s.Want()
	wantMessages(t, st, 0)
	if _, used := s.Account.Usage(); used != 0 {
		t.Errorf("the account still uses %d bytes", used)
	}
}

func TestTimersOfAConsumer(t *testing.T) {
	s, st := withConsumer(t, nil, `,"ack_wait":2000000000`)
	s.Publish(st, "", "v")
	s.Pull(st, "first", "")
	s.Pull(st, "short", `{"batch":1,"expires":1000000000}`)
	s.Pull(st, "long", "")
	s.Pass(990 * time.Millisecond)
	s.Want("first: v")
	s.Pass(time.Second)
	s.Want("short: 408 Request Timeout")
	s.Pass(100 * time.Millisecond)
	s.Want("long: v")
}

// reports records what the controller hears.
type reports struct{ *shardtest.Shard }

func (r reports) ConsumerChanged(_ *directory.Stream, name string, cfg *api.ConsumerConfig) {
	r.Record("%s changed: paused %v", name, cfg.PauseUntil != nil)
}

func (r reports) ConsumerDeleted(_ *directory.Stream, cfg *api.ConsumerConfig) {
	r.Record("%s deleted", cfg.Name)
}

func TestInactiveConsumerIsDeletedWithItsInterest(t *testing.T) {
	s, st := withConsumer(t, func(c *api.StreamConfig) { c.Retention = api.RetentionInterest }, `,"inactive_threshold":5000000000`)
	s.Meta = reports{s}
	s.Publish(st, "", "v")
	s.Pass(4 * time.Second)
	s.Want()
	wantMessages(t, st, 1)
	s.Pass(4 * time.Second)
	s.Want("C deleted")
	wantMessages(t, st, 0)
	if st.Handle().Consumer([]byte("C")) != nil || s.Host.Resources().Timers > 1 {
		t.Errorf("the consumer has left its handle or a timer: %+v", s.Host.Resources())
	}
}

func TestPauseIsReportedAndStored(t *testing.T) {
	s, st := withConsumer(t, nil, "")
	s.Meta = reports{s}
	until := s.Env.Time().Add(time.Minute).Format(time.RFC3339)
	s.Call(st, leader.PauseConsumer, call.Optional[api.ConsumerPauseRequest], `{"pause_until":"`+until+`"}`)
	s.Publish(st, "", "v")
	s.Want("C changed: paused true", "api: ok")
	st = s.Recover(s.Restart()[0])
	s.Pull(st, "pull", "")
	s.Pass(50 * time.Second)
	s.Want()
	s.Pass(11 * time.Second)
	s.Want("pull: v")
}

func TestEachEndOfALeadershipAnswersTheWaitingPulls(t *testing.T) {
	f := func(end func(*shardtest.Shard, *host.Stream), want ...string) {
		t.Helper()
		s, st := withConsumer(t, nil, "")
		s.Pull(st, "pull", `{"batch":1,"expires":5000000000}`)
		s.Want()
		end(s, st)
		s.Pass(10 * time.Second)
		s.Want(want...)
	}
	f(func(s *shardtest.Shard, st *host.Stream) { s.Host.Do(st.Demote) }, "pull: 409 Leadership Change")
	f(func(s *shardtest.Shard, st *host.Stream) { s.Host.Do(st.Resign) }, "pull: 409 Server Shutdown")
	f(func(s *shardtest.Shard, _ *host.Stream) { s.Host.EndPulls(func() {}) }, "pull: 409 Server Shutdown")
	f(func(_ *shardtest.Shard, st *host.Stream) { st.Delete(func() {}) }, "pull: 409 Consumer Deleted")
	f(func(s *shardtest.Shard, st *host.Stream) { s.Call(st, leader.DeleteConsumer, nil, "") }, "pull: 409 Consumer Deleted", "api: ok")
}

func TestRestartKeepsIDsAndPendingMessages(t *testing.T) {
	s, st := withConsumer(t, nil, `,"ack_wait":2000000000`)
	s.Publish(st, "", "1", "Nats-Msg-Id: x")
	s.Publish(st, "", "2")
	s.Publish(st, "", "3")
	s.Pull(st, "a", "")
	s.Pull(st, "b", "")
	s.Want("a: 1", "b: 2")
	s.Ack(st, "b", "confirmation")
	s.Want("confirmation: empty")

	st = s.Recover(s.Restart()[0])
	s.Publish(st, "p", "1", "Nats-Msg-Id: x")
	s.Want("p: duplicate 1")
	s.Pull(st, "c", `{"batch":2}`)
	s.Pass(time.Second)
	s.Want("c: 3")
	s.Ack(st, "c", "")
	s.Pass(2 * time.Second)
	s.Want("c: 1")
}

func TestRestartWaitsForUnavailableIDs(t *testing.T) {
	s := shardtest.New(t)
	s.Publish(s.Create(s.NewStream("S", nil)), "p", "1", "Nats-Msg-Id: x")
	s.Want("p: ack 1")
	stored := s.Restart()[0]
	s.HoldReads = true
	st := s.Host.NewStream(s.Account, &stored.Entry.Config)
	st.Recover(stored, func(_ host.Recovered, err error) { s.Record("recovered: %v", err) })
	s.Want()
	s.FailReads(store.ErrUnavailable)
	s.Want()
	s.Pass(time.Second)
	s.Want("recovered: <nil>")
	s.Publish(st, "p", "1", "Nats-Msg-Id: x")
	s.Want("p: duplicate 1")
}

func TestRefusalsForALimitAreLoggedOnceASecond(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", nil))
	limits := shardtest.Unlimited()
	limits.MaxStorage = 1
	s.Account.SetLimits(limits)
	const warning, refusal = `warning: JetStream file resource limits exceeded for account: "A"`, "p: error 10002"
	s.Publish(st, "p", "v")
	s.Publish(st, "p", "v")
	s.Want(warning, refusal, refusal)
	s.Pass(time.Second)
	s.Publish(st, "p", "v")
	s.Want(warning, refusal)
	wantMessages(t, st, 0)
}

// readingGet returns a server whose STREAM.MSG.GET reads the only message of the key k from disk.
func readingGet(t *testing.T, request string) (*shardtest.Shard, *host.Stream) {
	s := shardtest.New(t)
	s.Publish(s.Create(s.NewStream("S", func(c *api.StreamConfig) { c.MaxMsgsPerSubject, c.DuplicateWindow = 1, 0 })), "", "old")
	s.Want()
	st := s.Recover(s.Restart()[0])
	s.HoldReads = true
	s.Call(st, leader.GetMessage, call.Required[api.MsgGetRequest], request)
	s.Want()
	return s, st
}

func TestMessageIsReplacedWhileAGetReadsIt(t *testing.T) {
	for request, want := range map[string]string{`{"last_by_subj":"k"}`: "api: message 2 new", `{"seq":1}`: "api: error 10037"} {
		s, st := readingGet(t, request)
		s.Publish(st, "p", "new")
		s.Want("p: ack 2")
		s.FailReads(fs.ErrNotExist)
		s.Want(want)
	}
}

func TestGetReportsNoUnreadableMessageAsMissing(t *testing.T) {
	s, _ := readingGet(t, `{"last_by_subj":"k"}`)
	s.FailReads(errors.New("the disk is busy"))
	s.Want("api: error 10051")

	s, _ = readingGet(t, `{"last_by_subj":"k"}`)
	s.HoldReads = false
	s.Want("api: message 1 old")
}

func TestOnlyLightPublishesMayRunOnALoop(t *testing.T) {
	f := func(name string, change func(*api.StreamConfig), header string, want bool) {
		t.Helper()
		s := shardtest.New(t)
		st := s.Create(s.NewStream("S", nil))
		cfg := *st.Handle().Config()
		change(&cfg)
		st.Configure(&cfg, func(error) {})
		s.Do(st, func() {
			if got := st.Leader().Light(&stream.Message{Subject: []byte("k"), Header: []byte(header)}); got != want {
				t.Errorf("%s: light is %v", name, got)
			}
		})
	}
	same := func(*api.StreamConfig) {}
	f("plain", same, "", true)
	f("id", same, "NATS/1.0\r\nNats-Msg-Id: x\r\n\r\n", true)
	f("rollup", same, "NATS/1.0\r\nNats-Rollup: all\r\n\r\n", false)
	f("no acks", func(c *api.StreamConfig) { c.NoAck = true }, "", true)
	f("transform", func(c *api.StreamConfig) { c.SubjectTransform = &api.SubjectTransform{Source: "k", Destination: "l"} }, "", false)
	f("counter", func(c *api.StreamConfig) { c.AllowMsgCounter = true }, "", false)
}
