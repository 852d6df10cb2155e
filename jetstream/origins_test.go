package jetstream

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"peregrine/internal/testworld/poll"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
)

// until asks for a stream's state until it is as wanted.
func (c *testCore) until(name string, want func(*api.StreamInfo) bool) *api.StreamInfo {
	c.t.Helper()
	var r api.StreamInfoResponse
	reached := poll.Within(patience, 5*time.Millisecond, func() bool {
		r = api.StreamInfoResponse{}
		if err := c.call("STREAM.INFO."+name, nil, &r); err != nil {
			c.t.Fatal(err)
		}
		return want(r.StreamInfo)
	})
	if !reached {
		c.t.Fatalf("%s stayed as it is: %+v mirror %+v sources %+v", name, r.State, r.Mirror, r.Sources)
	}
	return r.StreamInfo
}

func (c *testCore) message(stream string, seq uint64) *api.StoredMsg {
	c.t.Helper()
	var r api.MsgGetResponse
	if err := c.call("STREAM.MSG.GET."+stream, &api.MsgGetRequest{Seq: seq}, &r); err != nil {
		c.t.Fatal(err)
	}
	return r.Message
}

func last(seq uint64) func(*api.StreamInfo) bool {
	return func(i *api.StreamInfo) bool { return i.State.LastSeq == seq }
}

func TestMirror(t *testing.T) {
	c := newTestCore(t, 2)
	disk := simfs.NewMem()
	c.start(disk)
	c.create(api.StreamConfig{Name: "M", Mirror: &api.StreamSource{Name: "O"}})
	c.create(api.StreamConfig{Name: "O", Subjects: []string{"o.>"}, AllowDirect: true})
	for n := range 5 {
		c.ask(fmt.Sprintf("o.%d", n), "x", "A: b")
	}
	if err := c.call("STREAM.MSG.DELETE.O", &api.MsgDeleteRequest{Seq: 5}, nil); err != nil {
		t.Fatal(err)
	}
	c.ask("o.last", "y")
	c.until("M", last(6))
	for _, seq := range []uint64{1, 6} {
		if a, b := c.message("O", seq), c.message("M", seq); a.Subject != b.Subject || !a.Time.Equal(b.Time) ||
			string(a.Header) != string(b.Header) {
			t.Errorf("message %d is %+v, mirrored %+v", seq, a, b)
		}
	}
	c.stop()
	c.start(disk)
	c.ask("o.more", "z")
	info := c.until("M", last(7))
	if info.Mirror == nil || info.Mirror.Name != "O" || info.Mirror.Error != nil {
		t.Errorf("mirror %+v", info.Mirror)
	}
	var consumers api.ConsumerNamesResponse
	if err := c.call("CONSUMER.NAMES.O", nil, &consumers); err != nil || len(consumers.Consumers) != 0 {
		t.Errorf("clients see the mirror's consumer: %v %v", consumers.Consumers, err)
	}
	c.stop()
}

func TestSources(t *testing.T) {
	c := newTestCore(t, 2)
	disk := simfs.NewMem()
	c.start(disk)
	for _, name := range []string{"A", "B"} {
		c.create(api.StreamConfig{Name: name, Subjects: []string{name + ".>"}})
		for n := range 50 {
			c.ask(fmt.Sprintf("%s.%d", name, n), "x")
		}
	}
	sources := []*api.StreamSource{
		{Name: "A", SubjectTransforms: []api.SubjectTransform{{Source: "A.>", Destination: "all.a.>"}}},
		{Name: "B", FilterSubject: "B.1"},
		{Name: "B", FilterSubject: "B.2"},
	}
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"own"}, Sources: sources})
	c.until("S", last(52))
	for run := range 3 {
		c.stop()
		c.start(disk)
		c.ask("own", "x")
		c.ask("A.more", "x")
		c.ask("B.2", "x")
		info := c.until("S", last(uint64(52+3*(run+1))))
		if len(info.Sources) != 3 {
			t.Fatalf("sources %+v", info.Sources)
		}
	}
	for _, subject := range []string{"A.end", "B.1", "B.2"} { // a second copy of a message would arrive before these
		c.ask(subject, "x")
	}
	c.until("S", last(64))
	c.stop()
}

// losePositions removes what a stream has written down of its sources. The account has no JetStream
// afterwards, so that the sources write nothing more.
func (c *testCore) losePositions(name string) {
	s, done := c.stream(name), make(chan bool)
	c.enable(nil)
	s.Do(func() {
		asset := c.asset(s)
		asset.Consumers(func(position *engine.ConsumerAsset) { asset.Shard().DeleteConsumer(position) })
		s.Shard().AfterSafe(func() { close(done) })
	})
	<-done
}

// A crash may lose where a source was, but not what it copied: every message is there once.
func TestSourcesCrash(t *testing.T) {
	for seed := range uint64(2) {
		random := rand.New(rand.NewPCG(seed, 1))
		c := newTestCore(t, 2)
		disk := simfs.NewMem()
		c.start(disk)
		c.create(api.StreamConfig{Name: "A", Subjects: []string{"a"}})
		c.create(api.StreamConfig{Name: "S", Sources: []*api.StreamSource{{Name: "A"}}})
		sent := 0
		for range 3 {
			for range 50 + random.IntN(100) {
				sent++
				c.publish(1, "a", "", strconv.Itoa(sent))
			}
			c.until("S", func(i *api.StreamInfo) bool { return i.State.LastSeq > uint64(sent)*uint64(random.IntN(100))/100 })
			if random.IntN(2) == 0 {
				c.losePositions("S")
			}
			crashed := disk.Crash(random, simfs.CrashOptions{Survive: 0.5})
			_ = c.js.Load().Close() // its disk is gone
			c.drainLoops()
			disk = crashed
			c.start(disk)
			var r api.StreamInfoResponse
			if err := c.call("STREAM.INFO.A", nil, &r); err != nil {
				t.Fatal(err)
			}
			sent = int(r.State.LastSeq)
		}
		c.until("S", func(i *api.StreamInfo) bool { return i.State.LastSeq >= uint64(sent) })
		for seq := 1; seq <= sent; seq++ {
			if m := c.message("S", uint64(seq)); string(m.Data) != strconv.Itoa(seq) {
				t.Fatalf("seed %d: message %d is %q", seed, seq, m.Data)
			}
		}
		c.stop()
	}
}
