package jetstream

import (
	"fmt"
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// TestGetsOnLoops: a loop gives the same answers as the shard, and leaves a get to the shard
// that has to come behind a message of the same client.
func TestGetsOnLoops(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, MaxMsgsPerSubject: 1, AllowDirect: true})
	for n := range 20 {
		c.ask(fmt.Sprintf("s.%d", n), fmt.Sprint("value ", n), "Some: header")
	}
	s := c.stream("S")
	in := c.inbox("me")
	onLoop := func(subject, payload string) bool {
		taken := make(chan bool)
		c.loops[0] <- func() {
			taken <- s.GetNow(&Incoming{Subject: []byte(subject), Reply: []byte("me"), Payload: []byte(payload)})
		}
		return <-taken
	}
	for n := range 20 {
		for i, get := range [][2]string{{"$JS.API.DIRECT.GET.S", fmt.Sprintf(`{"seq":%d}`, n+1)},
			{fmt.Sprintf("$JS.API.DIRECT.GET.S.s.%d", n), ""}} {
			for end := time.Now().Add(patience); !onLoop(get[0], get[1]); { // the shard may not be asleep yet
				if time.Now().After(end) {
					t.Fatalf("%s %s is left to the shard", get[0], get[1])
				}
			}
			got := in.next()
			want := c.ask("$JS.API.DIRECT.GET.S", fmt.Sprintf(`{"seq" :%d}`, n+1)) // not in the form that loops read
			if want.Payload != fmt.Sprint("value ", n) || got.Payload != want.Payload || got.Header != want.Header {
				t.Errorf("get %d of message %d: the loop answers %+v, the shard %+v", i, n, got, want)
			}
		}
	}
	for _, get := range [][2]string{
		{"$JS.API.DIRECT.GET.S.none", ""}, {"$JS.API.DIRECT.GET.S.s.*", ""}, {"$JS.API.DIRECT.GET.S", `{"seq":0}`},
		{"$JS.API.DIRECT.GET.S", `{"seq":21}`},
		{"$JS.API.DIRECT.GET.S", `{"seq":1,"batch":2}`}, {"$JS.API.DIRECT.GET.S", `{"seq":-1}`}, {"$JS.API.DIRECT.GET.S", `{"seq":1`},
		{"$JS.API.DIRECT.GET.S.s.1", `{}`},
	} {
		if onLoop(get[0], get[1]) {
			t.Errorf("the loop answers %s %s: %+v", get[0], get[1], in.next())
		}
	}
	for n := range 300 {
		c.loops[0] <- func() {
			c.deliver(0, &testMessage{To: "s.new", Subject: "s.new", Payload: fmt.Sprint(n)})
			c.deliver(0, &testMessage{To: "$JS.API.DIRECT.GET.S.s.new", Subject: "$JS.API.DIRECT.GET.S.s.new", Reply: "me"})
			c.js.Load().EndTurn(0)
		}
		if got := in.next(); got.Payload != fmt.Sprint(n) {
			t.Fatalf("a get behind message %d answers %+v", n, got)
		}
	}
}
