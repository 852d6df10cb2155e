package jetstream

import (
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// newIntervalTest starts JetStream with a sync interval.
func newIntervalTest(t *testing.T, disk vfs.FS) *testCore {
	c := newTestOn(t, disk)
	c.stop()
	c.options.SyncInterval = time.Hour
	c.start(disk)
	return c
}

// publishOnLoop publishes a message, and reports whether the loop has stored it.
func (c *testCore) publishOnLoop(m testMessage) bool {
	stored, js := make(chan bool), c.js.Load()
	c.loops[0] <- func() {
		m.Subject = m.To
		c.deliver(0, &m)
		stored <- js.front.EndTurn(0) == 0
	}
	return <-stored
}

// untilOnLoop publishes until the loop stores a message, because the shard may not be asleep yet.
func (c *testCore) untilOnLoop(subject string) (published int) {
	c.t.Helper()
	in := c.inbox("until")
	defer in.leave()
	for end := time.Now().Add(patience); time.Now().Before(end); {
		stored := c.publishOnLoop(testMessage{To: subject, Reply: "until", Payload: "m"})
		published++
		if strings.Contains(in.next().Payload, "error") {
			c.t.Fatalf("message %d is refused", published)
		}
		if stored {
			return published
		}
	}
	c.t.Fatal("all messages are left to the shard")
	return 0
}

// TestAcknowledgedWhileDiskHangs: with a sync interval, acknowledgements wait for no call of the
// file system. Their messages are there after the end of the process.
func TestAcknowledgedWhileDiskHangs(t *testing.T) {
	var hangs sync.RWMutex
	mem := simfs.NewMem()
	c := newIntervalTest(t, simfs.NewFaulty(mem, func(call simfs.Call) simfs.Fault {
		if path.Base(call.Name) != "staging" { // its writes stand for stores to memory
			hangs.RLock()
			defer hangs.RUnlock()
		}
		return simfs.Fault{}
	}))
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, MaxMsgsPerSubject: 1})
	hangs.Lock()
	defer hangs.Unlock()
	published := 0
	for n := range 100 {
		published += c.untilOnLoop(fmt.Sprint("s.", n%10))
	}
	var info api.StreamInfoResponse
	if err := newTestOn(t, mem.Clone()).call("STREAM.INFO.S", nil, &info); err != nil || info.State.LastSeq != uint64(published) ||
		info.State.Msgs != 10 {
		t.Errorf("after %d messages: %+v, %v", published, info.State, err)
	}
}

// TestPublishOnLoops: a server on which loops store messages gives the same answers, in the same
// order, as one on which only shards do.
func TestPublishOnLoops(t *testing.T) {
	seed := seeds.Of(t, 1)
	answers := func(c *testCore) (all []string) {
		c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, MaxMsgsPerSubject: 3, MaxMsgs: 20, AllowRollup: true})
		r, in := rand.New(rand.NewPCG(seed, 0)), c.inbox("me")
		for range 300 {
			turn := make([]*testMessage, 1+r.IntN(4))
			for i := range turn {
				subject := fmt.Sprint("s.", r.IntN(9))
				turn[i] = &testMessage{To: subject, Subject: subject, Reply: "me", Payload: "m"}
				if h := r.IntN(8); h < 3 {
					turn[i].Header = "NATS/1.0\r\n" +
						[]string{"Nats-Rollup: sub", fmt.Sprint("Nats-Msg-Id: ", r.IntN(40)), "Nats-Expected-Last-Subject-Sequence: 0"}[h] + "\r\n\r\n"
				}
			}
			c.loops[0] <- func() {
				for _, m := range turn {
					c.deliver(0, m)
				}
				c.js.Load().EndTurn(0)
			}
			for range turn {
				all = append(all, in.next().Payload)
			}
		}
		return all
	}
	got, want := answers(newIntervalTest(t, simfs.NewMem())), answers(newTest(t))
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("answer %d is %s, want %s", i, got[i], want[i])
		}
	}
}

// TestLoopWakesShard: a message that a loop has stored is delivered, and expires.
func TestLoopWakesShard(t *testing.T) {
	c := newIntervalTest(t, simfs.NewMem())
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	in := c.inbox("deliveries")
	if m := c.ask(apiPrefix+"CONSUMER.CREATE.S.C",
		`{"stream_name":"S","config":{"name":"C","deliver_subject":"deliveries","ack_policy":"none"}}`); strings.Contains(m.Payload, `"error"`) {
		t.Fatal(m.Payload)
	}
	for range 50 { // without a wake-up, each takes a second or more
		for range c.untilOnLoop("s") {
			in.next()
		}
	}
	markers := c.inbox("copy.t")
	c.create(api.StreamConfig{Name: "T", Subjects: []string{"t"}, MaxAge: time.Second, AllowMsgTTL: true, SubjectDeleteMarkerTTL: time.Minute,
		Republish: &api.Republish{Source: "t", Destination: "copy.t"}})
	c.untilOnLoop("t")
	for !strings.Contains(markers.next().Header, "MaxAge") {
	}
}

// TestKeptDirectoryNeedsStaging: the saved directory has records that only its staging file holds.
func TestKeptDirectoryNeedsStaging(t *testing.T) {
	const name = formats + "/v1staged-clear.zip"
	without := unpack(t, name)
	if err := without.Remove("log/staging"); err != nil {
		t.Fatal(err)
	}
	if describe(t, without, store.NoCipher) == describe(t, unpack(t, name), store.NoCipher) {
		t.Error("the directory is the same without the file")
	}
}

// TestSyncedPublishesAreLeftToShards: without a sync interval, no loop stores a message.
func TestSyncedPublishesAreLeftToShards(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	in := c.inbox("me")
	for range 50 {
		if c.publishOnLoop(testMessage{To: "s", Reply: "me"}) {
			t.Fatal("the loop has stored a message")
		}
		in.next()
	}
}
