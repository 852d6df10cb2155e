package jetstream

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/host"
)

// A client that sends requests of any kind faster than they are served has to wait, and goes on afterwards.
func TestRequestersWait(t *testing.T) {
	const limit = 1 << 20
	body := []byte("{" + strings.Repeat(" ", limit/4) + "}")
	for _, subject := range []string{
		"$JS.API.DIRECT.GET.S", "$JS.API.STREAM.MSG.GET.S", "$JS.API.STREAM.INFO.S", "$JS.API.STREAM.NAMES",
		"$JS.API.CONSUMER.MSG.NEXT.S.C", "$JS.ACK.S.C.1.1.1.1.0",
	} {
		t.Run(subject, func(t *testing.T) {
			c := newTestCore(t, 1)
			c.options, c.limits = &Options{Shards: 1, MaxPayload: 1 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30,
				BufferedBytes: limit}, Unlimited()
			c.start(simfs.NewMem())
			defer c.stop()
			c.create(api.StreamConfig{Name: "S", AllowDirect: true})
			c.ask("$JS.API.CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
			js, busy, free := c.js.Load(), make(chan bool), make(chan bool)
			release := sync.OnceFunc(func() { close(free) })
			defer release()
			for _, do := range []func(func()){js.shards[0].Do, js.controller.Do} {
				do(func() { busy <- true; <-free })
				<-busy
			}
			taken := make(chan Verdict)
			for sent, verdict := 0, Taken; verdict != TakenFull; sent += len(body) {
				c.loops[0] <- func() {
					v := c.namespace.matching(subject)[0].receiver.Take(&Incoming{Subject: []byte(subject), Reply: []byte("r"), Payload: body})
					js.EndTurn(0)
					taken <- v
				}
				if verdict = <-taken; verdict == Passed || sent > 3*limit {
					t.Fatalf("verdict %v after %d bytes", verdict, sent)
				}
			}
			release()
			<-c.room
		})
	}
}

// verdict passes a request to JetStream, and returns the verdict for its client.
func (c *testCore) verdict(subject, payload string) Verdict {
	taken := make(chan Verdict)
	c.loops[0] <- func() {
		v := c.namespace.matching(subject)[0].receiver.Take(&Incoming{Subject: []byte(subject), Reply: []byte("r"), Payload: []byte(payload)})
		c.js.Load().EndTurn(0)
		taken <- v
	}
	return <-taken
}

// Gets wait while the disk is busy with others. Publishers go on meanwhile, and each get has its answer in the end.
func TestGetsWait(t *testing.T) {
	const messages, size = 3 * host.DirectPage, host.GetsReadingMax / host.DirectPage // one page fills the limit
	c := newColdCore(t, api.StreamConfig{}, messages, size, ownSubject)
	reading, goOn := make(chan bool), make(chan bool)
	hook := func(call simfs.Call) {
		if calledFrom("picker.go") {
			select {
			case reading <- true:
				<-goOn
			case <-goOn:
			}
		}
	}
	c.hook.Store(&hook)
	release := sync.OnceFunc(func() { close(goOn) })
	defer release()
	all, one := c.inbox("all"), c.inbox("one")
	c.publish(0, "$JS.API.DIRECT.GET.S", "all", fmt.Sprintf(`{"seq":1,"batch":%d,"max_bytes":100000000}`, messages))
	<-reading
	c.publish(0, "$JS.API.STREAM.MSG.GET.S", "one", `{"seq":2`+strings.Repeat(" ", host.GetsWaitingMax)+"}")
	c.ask("s.0", "meanwhile")
	if get, publish := c.verdict("$JS.API.DIRECT.GET.S", `{"seq":1}`), c.verdict("s.0", ""); get != TakenFull || publish != Taken {
		t.Errorf("verdicts: %v for gets, %v for publishers", get, publish)
	}
	release()
	for seq := 1; seq <= messages; seq++ {
		if got := all.next().Payload; got != valueOf(seq, size) {
			t.Fatalf("message %d is %q", seq, strings.TrimSpace(got))
		}
	}
	if got := one.next().Payload; !strings.Contains(got, `"seq":2,`) {
		t.Errorf("answer %.200s", got)
	}
	<-c.room
}

// Requests that wait for a change of their stream count for the limit, and keep their order.
func TestDeferredRequestsWait(t *testing.T) {
	const limit = 5
	c := newTestCore(t, 1)
	c.options, c.limits = &Options{Shards: 1, MaxPayload: 1 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30, RequestsMax: limit}, Unlimited()
	c.start(simfs.NewMem())
	defer c.stop()
	c.create(api.StreamConfig{Name: "S"})
	js, busy, free := c.js.Load(), make(chan bool), make(chan bool)
	js.shards[0].Do(func() { close(busy); <-free })
	<-busy
	answers := c.inbox("answers")
	for i := range 2 * limit {
		c.publish(0, "$JS.API.STREAM.UPDATE.S", "answers", fmt.Sprintf(`{"name":"S","description":"number %d"}`, i))
		c.ask("$JS.API.STREAM.NAMES", "") // the controller has seen the update
	}
	if c.verdict("$JS.API.STREAM.NAMES", "") != TakenFull {
		t.Error("clients need not wait")
	}
	close(free)
	for i := range 2 * limit {
		if got := answers.next().Payload; !strings.Contains(got, fmt.Sprint("number ", i)) {
			t.Fatalf("answer %d: %s", i, got)
		}
	}
	<-c.room
}

// Messages that arrive while the disk syncs are stored after it, in order, whichever shard has their stream.
func TestPublishDuringSync(t *testing.T) {
	for _, subjects := range []string{"A", "AAA", "AB", "BA", "ABAB", strings.Repeat("A", 2*host.WakeItems)} {
		var slow atomic.Bool
		syncing, synced := make(chan bool), make(chan bool)
		c := newTestCore(t, 1)
		c.start(simfs.NewFaulty(simfs.NewMem(), func(call simfs.Call) simfs.Fault {
			if call.Op == simfs.OpWriteSync && strings.Contains(call.Name, "seg-") && slow.Swap(false) {
				close(syncing)
				<-synced
			}
			return simfs.Fault{}
		}))
		acks := map[rune]*testInbox{}
		for _, name := range "AB" {
			c.create(api.StreamConfig{Name: string(name)})
			acks[name] = c.inbox("acks." + string(name))
		}
		slow.Store(true)
		c.publish(0, "A", "acks.A", "first")
		<-syncing
		for _, name := range subjects {
			c.publish(0, string(name), acks[name].subject, "later")
		}
		c.loops[0] <- func() { close(synced) }
		last := map[rune]int{}
		for _, name := range "A" + subjects {
			last[name]++
			if got := acks[name].next().Payload; !strings.Contains(got, fmt.Sprintf(`"seq":%d}`, last[name])) {
				t.Errorf("%s: message %d of %c: %s", subjects, last[name], name, got)
			}
		}
		c.stop()
		close(c.loops[0])
	}
}
