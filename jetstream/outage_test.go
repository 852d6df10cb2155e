package jetstream

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/outage"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// outageTest is a server whose disk cannot read for a while.
type outageTest struct {
	*testCore
	disk *outage.Disk
}

func newOutageTest(t *testing.T) outageTest {
	c := outageTest{newTestCore(t, 1), outage.New()}
	c.start(c.disk)
	t.Cleanup(func() { c.stop() })
	return c
}

// cool restarts the server, and drops the messages of a stream from memory.
func (c outageTest) cool(name string) {
	c.stop()
	c.start(c.disk)
	c.until(name, func(*api.StreamInfo) bool { return true })
	c.withAsset(name, func(a *engine.StreamAsset) {
		a.Messages.Trim(0)
		a.Messages.Trim(0) // an index goes if it was unused since the call before
	})
}

// during runs f in an outage. The outage ends when the server has tried at least twice, because one attempt makes up to three calls.
func (c outageTest) during(f func()) {
	c.t.Helper()
	c.duringCalls(4, f)
}

// duringCalls runs f in an outage that ends after a number of refused calls.
func (c outageTest) duringCalls(calls int64, f func()) {
	c.t.Helper()
	c.disk.Refused.Store(0)
	c.disk.Down.Store(true)
	defer c.disk.Down.Store(false)
	f()
	if !poll.Within(patience, 5*time.Millisecond, func() bool { return c.disk.Refused.Load() >= calls }) {
		c.t.Fatalf("the server has given up after %d calls", c.disk.Refused.Load())
	}
}

func TestConsumerWaitsForAnOutage(t *testing.T) {
	c := newOutageTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.ask("s", "first")
	c.ask("$JS.API.CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
	c.cool("S")
	in := c.inbox("pulled")
	defer in.leave()
	c.during(func() {
		c.publish(0, "$JS.API.CONSUMER.MSG.NEXT.S.C", "pulled", "2")
		c.ask("s", "second")
	})
	if got := in.next().Payload + " " + in.next().Payload; got != "first second" {
		t.Errorf("delivered %q", got)
	}
}

func TestGetDuringAnOutage(t *testing.T) {
	c := newOutageTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowDirect: true})
	c.ask("s", "value")
	c.cool("S")
	c.during(func() {
		for range 2 {
			if m := c.ask("$JS.API.DIRECT.GET.S", `{"seq":1}`); !strings.Contains(m.Header, " 500 ") {
				t.Errorf("direct get: %+v", m)
			}
			if m := c.ask("$JS.API.STREAM.MSG.GET.S", `{"seq":1}`); !strings.Contains(m.Payload, fmt.Sprint(int(api.ErrStreamGeneral))) {
				t.Errorf("get: %+v", m)
			}
		}
	})
	if m := c.ask("$JS.API.DIRECT.GET.S", `{"seq":1}`); m.Payload != "value" {
		t.Errorf("after the outage: %+v", m)
	}
}

func TestExpiryGoesOnAfterAnOutage(t *testing.T) {
	c := newOutageTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.ask("s", "old")
	c.cool("S")
	c.during(func() {
		c.withAsset("S", func(a *engine.StreamAsset) {
			if err := a.Messages.SetLimits(store.Limits{MaxAge: time.Millisecond}); err != nil {
				t.Error(err)
			}
		})
	})
	c.until("S", func(i *api.StreamInfo) bool { return i.State.Msgs == 0 })
	if m := c.ask("s", "new"); strings.Contains(m.Payload, "error") {
		t.Error(m.Payload)
	}
}

func TestMirrorWaitsForAnOutageOfItsOrigin(t *testing.T) {
	c := newOutageTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.ask("s", "first")
	c.cool("S")
	c.during(func() {
		c.create(api.StreamConfig{Name: "M", Mirror: &api.StreamSource{Name: "S"}})
		c.ask("s", "second")
	})
	c.until("M", func(i *api.StreamInfo) bool { return i.State.Msgs == 2 })
}

// A source that is added again meets an origin that cannot read its messages. It tries again, and copies nothing twice.
func TestSourceGoesOnAfterAnOutage(t *testing.T) {
	c := newOutageTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.ask("s", "first")
	sum := api.StreamConfig{Name: "SUM", Subjects: []string{"sum"}, Sources: []*api.StreamSource{{Name: "S"}}}
	c.create(sum)
	c.until("SUM", func(i *api.StreamInfo) bool { return i.State.Msgs == 1 })
	c.ask("$JS.API.STREAM.UPDATE.SUM", `{"name":"SUM","subjects":["sum"]}`)
	c.withAsset("SUM", func(a *engine.StreamAsset) {
		if _, err := a.Messages.Append(&store.Message{Subject: []byte("sum"), Time: time.Now().UnixNano()}); err != nil {
			t.Error(err)
		}
	})
	c.cool("SUM")
	in := c.inbox("updated")
	defer in.leave()
	c.duringCalls(1, func() { // a source pauses for seconds between its attempts
		c.publish(0, "$JS.API.STREAM.UPDATE.SUM", "updated", `{"name":"SUM","subjects":["sum"],"sources":[{"name":"S"}]}`)
	})
	if m := in.next(); strings.Contains(m.Payload, `"error"`) {
		t.Fatal(m.Payload)
	}
	c.ask("s", "second")
	c.until("SUM", func(i *api.StreamInfo) bool { return i.State.Msgs >= 3 })
	if m := c.ask("$JS.API.STREAM.MSG.GET.SUM", `{"seq":3}`); !strings.Contains(m.Payload, "c2Vjb25k") { // "second"
		t.Errorf("the second copy is %s", m.Payload)
	}
}
