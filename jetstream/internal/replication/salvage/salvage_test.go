package salvage

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/replication/repair"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// files is a retired replica. Its text has one character for each sequence from 1 on:
//
//	a letter   a message with this payload
//	#          a message that needs three frames
//	?          a message that cannot be read
//	!          a message that is unavailable
//	x          a message that is known to be lost
//	-          a removed message
type files struct {
	text  string
	reach engine.Reach
	asset *engine.StreamAsset // has the consumers; may be nil
}

func (f *files) Reach() engine.Reach { return f.reach }

func (f *files) Run(from store.Seq) (first, last store.Seq, lost bool) {
	for seq := from; int(seq) <= len(f.text); seq++ {
		c := f.text[seq-1]
		if first == 0 && c != '-' {
			first, lost = seq, c == 'x'
		} else if first != 0 && (c == '-' || (c == 'x') != lost) {
			break
		}
		last = seq
	}
	return first, last, lost
}

func (f *files) Load(seq store.Seq, m *store.Message) error {
	if f.text[seq-1] == '!' {
		return store.ErrUnavailable
	}
	if c := f.text[seq-1 : seq]; !strings.Contains("?x-", c) {
		if c == "#" {
			c = strings.Repeat(c, 2*peers.FrameBytesMax)
		}
		*m = store.Message{Seq: seq, Time: 1, Subject: []byte("k"), Payload: []byte(c)}
		return nil
	}
	return store.ErrCorrupt
}

func (f *files) Consumers(rt port.Runtime) []replica.StoredConsumer {
	if f.asset == nil {
		return nil
	}
	return replica.ReadConsumers(f.asset, rt)
}

// server implements Replica.
type server struct {
	*world
	id    peers.ServerID
	files *files
	down  bool
}

// world is the leader on server 1, with the donors 2 and 3. Server 2 has the newer log.
type world struct {
	*shardtest.Shard
	stream  *host.Stream
	wanted  *assignment.Stream
	salvage *Salvage
	servers [4]server
	frames  int // questions so far
	chunks  int

	oldLeader bool // its questions are those of release 0.2.0
}

func newWorld(t *testing.T, own, second, third string) *world {
	w := &world{Shard: shardtest.New(t)}
	w.stream = w.Create(w.NewStream("S", nil))
	w.wanted = &assignment.Stream{Config: w.stream.Handle().Config(), Donors: []peers.ServerID{2, 3}}
	for i, text := range []string{own, second, third} {
		w.servers[i+1] = server{world: w, id: peers.ServerID(i + 1), files: &files{text: text}}
		w.wanted.SalvageTo = max(w.wanted.SalvageTo, uint64(len(text)))
	}
	return w
}

func (s *server) Assignment() *assignment.Stream    { return s.wanted }
func (s *server) Others() []peers.ServerID          { return []peers.ServerID{2, 3} }
func (s *server) Up(peers.ServerID) bool            { return true }
func (s *server) Name(id peers.ServerID) string     { return fmt.Sprint("n", uint64(id)) }
func (s *server) Encode(f repair.Frame) []byte      { return f.Encode() }
func (s *server) ForgetIDs()                        { s.Record("forget ids") }
func (s *server) BestRetired() (Retired, store.Seq) { return s.files, store.Seq(len(s.files.text)) }

func (s *server) Send(to peers.ServerID, frame []byte) {
	f, err := repair.Decode(frame)
	switch {
	case len(frame) > peers.FrameBytesMax:
		s.Record("a frame has %d bytes", len(frame))
	case err != nil:
		s.Record("invalid frame %x", frame)
	case f.Kind == repair.SalvageAnswer:
		s.stream.Do(func() { s.salvage.Take(s.id, f) })
	case f.Kind == repair.SalvageChunk:
		s.chunks++
		for range s.chunks % 3 { // chunks arrive once, twice or not at all
			s.stream.Do(func() { s.salvage.Take(s.id, f) })
		}
	default:
		if s.oldLeader {
			f.Records = f.Records[:8]
		}
		s.frames++
		if donor := &s.servers[to]; !donor.down {
			Donate(donor, s.id, f)
		}
	}
}

// begin starts a salvage, and goes on with it as package lifecycle does.
func (w *world) begin() {
	w.Do(w.stream, func() {
		w.salvage = New(w.stream, &w.servers[1], w.proceed)
		w.proceed(nil)
	})
}

func (w *world) proceed(err error) {
	if err == nil {
		_, err = w.salvage.Step()
	}
	if err != nil {
		w.Record("failed: %v", err)
	}
}

// wantEnd checks the messages of the stream, written like those of files, and the effects up to the end of the salvage.
func (w *world) wantEnd(text string, consumers int, effects ...string) {
	w.T.Helper()
	const end = "warning: JetStream stream 'A > S' goes on with %d messages from its damaged replicas, and with %d consumers"
	w.Want(append(effects, "forget ids", fmt.Sprintf(end, len(text)-strings.Count(text, "-"), consumers))...)
	messages := w.stream.Asset().Messages
	_, last := messages.Bounds()
	got := slices.Repeat([]byte("-"), int(last))
	for i := range got {
		var m store.Message
		if messages.Load(store.Seq(i+1), &m) == nil {
			got[i] = m.Payload[0]
		}
	}
	if string(got) != text {
		w.T.Fatalf("the stream has %s, want %s", got, text)
	}
}

func lost(n, first, last int) string {
	return fmt.Sprintf("error: JetStream stream 'A > S' has lost %d messages between the sequences %d and %d: "+
		"they are damaged on all replicas (see docs/operations.md#messages-are-lost)", n, first, last)
}

func TestMessageIsLostOnlyIfNoDonorCanReadIt(t *testing.T) {
	f := func(own, second, third, want string, effects ...string) {
		t.Helper()
		w := newWorld(t, own, second, third)
		w.begin()
		w.wantEnd(want, 0, effects...)
	}
	f("a-c", "abc", "abc", "a-c") // a removed message does not return
	f("a??d", "?b??", "??c?", "abcd")
	f("axxd", "xbxx", "xxcx", "abcd")
	f("a", "ab", "abc", "abc")
	f("a?c", "a-c", "a?c", "a-c") // a donor knows that it was removed
	f("a?c", "aBc", "abc", "aBc") // the newer log counts
	f("a?c", "axc", "a", "a-c", lost(1, 2, 2))
	f("a??", "a?", "", "a--", lost(2, 2, 3)) // their sequences are not used again
	f("a--", "", "", "a--")
}

func TestMessagesAboveTheFrameLimitAreMerged(t *testing.T) {
	w := newWorld(t, "axxxxf", "xb#xex", "xx##xx")
	w.begin()
	w.Pass(gatherQuiet - time.Millisecond)
	w.wantEnd("ab##ef", 0)
}

func TestOldLeaderGetsNoChunks(t *testing.T) {
	w := newWorld(t, "axx", "a#c", "")
	w.oldLeader = true
	w.begin()
	w.wantEnd("a-c", 0, lost(1, 2, 2))
}

func TestUnavailableMessageIsNotLost(t *testing.T) {
	f := func(own, second string, server int, later, want string) {
		t.Helper()
		w := newWorld(t, own, second, "")
		w.begin()
		w.Pass(repair.Retry)
		w.Want()
		w.servers[server].files.text = later
		w.Pass(repair.Retry)
		w.wantEnd(want, 0)
	}
	f("a!c", "", 1, "abc", "abc")
	f("a?!", "ab", 1, "a?c", "abc")
	f("a?c", "a!c", 2, "abc", "abc")
}

func TestSoundRangesNeedNoDonor(t *testing.T) {
	text := strings.Repeat("a", 2*salvageMessages+1)
	w := newWorld(t, text, "", "")
	w.Do(w.stream, func() {
		w.salvage = New(w.stream, &w.servers[1], w.proceed)
		w.proceed(nil)
		if n, _ := w.stream.Asset().Messages.Held(); n != salvageMessages {
			t.Errorf("one task has copied %d messages", n)
		}
	})
	w.wantEnd(text, 0)
	if w.frames != 0 {
		t.Errorf("%d questions", w.frames)
	}
}

// The answer of one donor ends earlier than that of the other one, which knows nothing.
func TestLongGapTakesSeveralAnswers(t *testing.T) {
	text := strings.Repeat("b", 2*salvageMessages+1)
	w := newWorld(t, strings.Repeat("x", len(text)), text, "")
	w.begin()
	w.wantEnd(text, 0)
}

func TestSalvageWaitsForEachDonorUntilItIsRemoved(t *testing.T) {
	const warning = "warning: JetStream stream 'A > S' waits for the messages of server n3. " +
		"Start that server, or remove it (see docs/operations.md#a-stream-is-offline)"
	waiting := func() *world {
		w := newWorld(t, "a?c", "a?c", "abc")
		w.servers[3].down = true
		w.begin()
		w.Pass(gatherQuiet - time.Millisecond)
		w.Want()
		w.Pass(time.Minute)
		w.Want(warning)
		return w
	}
	w := waiting()
	w.servers[3].down = false
	w.Pass(repair.Retry)
	w.wantEnd("abc", 0)

	w = waiting()
	w.wanted.Donors = w.wanted.Donors[:1]
	w.Pass(repair.Retry)
	w.wantEnd("a-c", 0, lost(1, 2, 2))

	w = waiting()
	w.Do(w.stream, func() { w.stream.BeginEpoch(nil) })
	frames := w.frames
	w.Pass(time.Minute)
	w.Do(w.stream, func() { w.salvage.Take(3, &repair.Frame{Last: 2, Seqs: []store.Seq{2}}) })
	w.Want()
	if w.frames != frames {
		t.Error("the questions go on after the leadership")
	}

	w = waiting() // the next leadership goes on after the last copied message
	w.Do(w.stream, func() { w.stream.BeginEpoch(nil) })
	w.servers[3].down = false
	w.begin()
	w.wantEnd("abc", 0)
}

func TestAnswerToAnotherQuestionIsIgnored(t *testing.T) {
	w := newWorld(t, "a?c", "a?c", "abc")
	w.servers[3].down = true
	w.begin()
	others := []repair.Frame{{Last: 2, Seqs: []store.Seq{1}}, {Last: 1, Seqs: []store.Seq{2}}, {Last: 2, Seqs: []store.Seq{2, 2}}, {}}
	for _, f := range others {
		w.Do(w.stream, func() { w.salvage.Take(3, &f) })
	}
	w.Want()
}

// The leader of a later term may have given the sequence to another message.
func TestDonorOfAnOlderTermSuppliesOnlyCommittedMessages(t *testing.T) {
	f := func(own string, donor engine.Reach, want string, effects ...string) {
		t.Helper()
		w := newWorld(t, own, "abcd", "")
		w.servers[1].files.reach.Term, w.servers[2].files.reach = 5, donor
		w.begin()
		w.wantEnd(want, 0, effects...)
	}
	f("a??d", engine.Reach{Term: 4, Doubtful: 3}, "ab-d", lost(1, 3, 3))
	f("a??d", engine.Reach{Term: 5, Doubtful: 3}, "abcd")
	f("a??d", engine.Reach{Term: 4}, "abcd")
	f("a", engine.Reach{Term: 4, Doubtful: 3}, "abcd") // the leader has no later message that could contradict them
}

// A missing entry may have had a delivery that is still pending.
func TestConsumerReturnsToItsAckFloorAfterAGapInTheLog(t *testing.T) {
	for gaps, want := range map[bool]store.Seq{false: 2, true: 1} {
		w := newWorld(t, "ab", "", "")
		old := w.Create(w.NewStream("T", nil))
		w.AddConsumer(old, "")
		w.Publish(old, "", "a")
		w.Publish(old, "", "b")
		w.Pull(old, "first", "")
		w.Pull(old, "second", "")
		w.Want("first: a", "second: b")
		w.Ack(old, "first", "")
		w.Want()
		w.servers[1].files.asset, w.servers[1].files.reach.Gaps = old.Asset(), gaps
		w.begin()
		w.wantEnd("ab", 1)
		if state := replica.ReadConsumers(w.stream.Asset(), w.Env)[0].Asset.State; state.Delivered().Stream != want {
			t.Errorf("gaps %v: delivered %+v", gaps, state.Delivered())
		}
	}
}
