package jetstream

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"peregrine/internal/testworld/poll"
	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
)

// coldCore is a server with one shard whose stream S was written before its start. It counts
// the reads of block files, except for those of the scrubber and of compaction, which timers start.
type coldCore struct {
	*testCore
	disk         vfs.FS
	reads, bytes atomic.Int64
	hook         atomic.Pointer[func(simfs.Call)] // sees each opening of a block file
}

// valueOf is the payload of a message. The number at its beginning is the sequence.
func valueOf(seq, size int) string { return fmt.Sprintf("%-*d", size, seq) }

// newColdCore stores n messages. subject returns the last token of each one's subject.
func newColdCore(t *testing.T, cfg api.StreamConfig, n, size int, subject func(seq int) int, changes ...func(*Options)) *coldCore {
	c := &coldCore{testCore: newTestCore(t, 1)}
	c.options = &Options{Shards: 1, MaxPayload: 1 << 20, MaxPending: 64 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30, MemoryLimit: 1 << 30}
	for _, change := range changes {
		change(c.options)
	}
	c.limits = Unlimited()
	c.disk = simfs.NewFaulty(withoutSyncs(t), func(call simfs.Call) simfs.Fault {
		if !strings.HasSuffix(call.Name, ".blk") {
			return simfs.Fault{}
		}
		if call.Op == simfs.OpRead && !calledFrom("scrub.go") && !calledFrom("compact.go") {
			c.reads.Add(1)
			c.bytes.Add(call.Len)
		}
		if hook := c.hook.Load(); hook != nil && call.Op == simfs.OpOpen {
			(*hook)(call)
		}
		return simfs.Fault{}
	})
	c.start(c.disk)
	cfg.Name, cfg.Subjects, cfg.AllowDirect = "S", []string{"s.*"}, true
	c.create(cfg)
	for seq := 1; seq < n; seq++ {
		c.publish(0, fmt.Sprint("s.", subject(seq)), "", valueOf(seq, size))
	}
	c.ask(fmt.Sprint("s.", subject(n)), valueOf(n, size))
	c.stop()
	c.start(c.disk)
	t.Cleanup(c.stop)
	return c
}

// count returns the reads of block files during f, and their bytes.
func (c *coldCore) count(f func()) (reads, bytes int) {
	r, b := c.reads.Load(), c.bytes.Load()
	f()
	return int(c.reads.Load() - r), int(c.bytes.Load() - b)
}

func (c *coldCore) get(seq, size int) {
	c.t.Helper()
	if m := c.ask("$JS.API.DIRECT.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)); m.Payload != valueOf(seq, size) {
		c.t.Fatalf("get of %d: %q %.20q", seq, m.Header, m.Payload)
	}
}

func (c *coldCore) consumer(name, settings string) {
	c.t.Helper()
	body := fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,%s}}`, name, settings)
	if m := c.ask("$JS.API.CONSUMER.CREATE.S."+name, body); strings.Contains(m.Payload, `"error"`) {
		c.t.Fatal(m.Payload)
	}
}

// pull expects the messages with these sequences, and returns their reply subjects.
func (c *coldCore) pull(name string, size int, seqs []int) (replies []string) {
	c.t.Helper()
	in := c.inbox("pulled." + name)
	defer in.leave()
	c.publish(0, "$JS.API.CONSUMER.MSG.NEXT.S."+name, in.subject, fmt.Sprintf(`{"batch":%d}`, len(seqs)))
	for _, seq := range seqs {
		m := in.next()
		if m.Payload != valueOf(seq, size) {
			c.t.Fatalf("%s: %q %.20q instead of message %d", name, m.Header, m.Payload, seq)
		}
		replies = append(replies, m.Reply)
	}
	return replies
}

// await waits until done, which runs on the shard of S, returns true.
func (c *coldCore) await(what string, done func(*engine.StreamAsset) bool) {
	c.t.Helper()
	poll.Until(c.t, patience, what, func() (ok bool) {
		c.withAsset("S", func(a *engine.StreamAsset) { ok = done(a) })
		return ok
	})
}

func upTo(first, last int) (seqs []int) {
	for seq := first; seq <= last; seq++ {
		seqs = append(seqs, seq)
	}
	return seqs
}

func ownSubject(seq int) int { return seq }

// The newest messages of many subjects need few reads, and a get reads only its message.
func TestReadsOfBucket(t *testing.T) {
	seeds.Each(t, 1, func(t *testing.T, seed uint64) {
		const keys, puts, size = 10_000, 30_000, 200
		r, newest := rand.New(rand.NewPCG(seed, 0)), map[int]int{}
		var keyOf [puts + 1]int
		c := newColdCore(t, api.StreamConfig{MaxMsgsPerSubject: 1}, puts, size, func(seq int) int {
			keyOf[seq] = r.IntN(keys)
			newest[keyOf[seq]] = seq
			return keyOf[seq]
		})
		var live []int
		for seq := 1; seq <= puts; seq++ {
			if newest[keyOf[seq]] == seq {
				live = append(live, seq)
			}
		}
		c.consumer("keys", `"ack_policy":"none","deliver_policy":"last_per_subject","filter_subject":"s.*"`)
		if reads, _ := c.count(func() { c.pull("keys", size, live) }); reads > len(live)/30 {
			t.Errorf("%d reads for %d keys", reads, len(live))
		}
		const gets = 30
		_, bytes := c.count(func() {
			for i := range gets {
				c.get(live[i*len(live)/gets], size)
			}
		})
		if bytes > gets*2*size {
			t.Errorf("%d gets have read %d bytes", gets, bytes)
		}
	})
}

// A stream keeps far more than its small cache if gets ask for the same messages again and
// again, and frees that memory when the limit shrinks.
func TestCacheFollowsGets(t *testing.T) {
	const n, size = 200, 120 << 10 // one chunk each
	c := newColdCore(t, api.StreamConfig{}, n, size, ownSubject)
	round := func() (bytes int) {
		_, bytes = c.count(func() {
			for seq := 1; seq <= n; seq++ {
				c.get(seq, size)
			}
		})
		return bytes
	}
	for range 8 {
		round()
	}
	if bytes := round(); bytes > n*size/4 {
		t.Errorf("popular messages are still read: %d of %d bytes", bytes, n*size)
	}
	smaller := *c.options
	smaller.MemoryLimit = 128 << 20
	c.js.Load().Reload(&smaller)
	c.await("shrinking", func(a *engine.StreamAsset) bool { return a.Messages.Footprint().Popular < 12<<20 })
	round()
}

// Consumers that are behind share one budget, however much each of them has read. Deleted and
// idle consumers hold nothing.
func TestConsumersShareMemory(t *testing.T) {
	const n, size, consumers = 8000, 1000, 60
	c := newColdCore(t, api.StreamConfig{}, n, size, ownSubject)
	smaller := *c.options
	smaller.MemoryLimit = 256 << 20
	c.js.Load().Reload(&smaller)
	before := heapBytes()
	for i := range consumers {
		name, count := fmt.Sprint("C", i), 400
		if i%10 == 0 {
			count = 4000 // so many that its reads grow
		}
		c.consumer(name, `"ack_policy":"none"`)
		c.pull(name, size, upTo(1, count))
	}
	if grown := heapBytes() - before; grown > 24<<20 {
		t.Errorf("%d consumers hold %d MiB", consumers, grown>>20)
	}
	c.pull("C1", size, upTo(401, n)) // it has lost its memory, but not its place
	for i := 0; i < consumers; i += 2 {
		c.call(fmt.Sprint("CONSUMER.DELETE.S.C", i), nil, nil)
	}
	c.await("cooling", func(a *engine.StreamAsset) bool {
		held := c.stream("S").Shard().Resources()
		return held.Fetching == 0 && held.FetchBytes == 0
	})
}

// Large messages are read once, in large pieces.
func TestReadsOfObject(t *testing.T) {
	const n, size = 200, 128 << 10
	c := newColdCore(t, api.StreamConfig{}, n, size, func(int) int { return 0 })
	c.consumer("get", `"ack_policy":"none"`)
	if reads, bytes := c.count(func() { c.pull("get", size, upTo(1, n)) }); reads > n/3 || bytes > n*size/10*11 {
		t.Errorf("%d reads of %d bytes for %d messages of %d bytes", reads, bytes, n, n*size)
	}
}

// A message whose file a compaction removes while a reader waits is read in its new place.
func TestReadOfMovedMessage(t *testing.T) {
	const n, size = 20, 1000
	c := newColdCore(t, api.StreamConfig{}, n, size, ownSubject)
	c.consumer("C", `"ack_policy":"none"`)
	waits, goOn := make(chan string), make(chan struct{})
	hook := func(call simfs.Call) {
		if calledFrom("picker.go") {
			select {
			case waits <- call.Name:
				<-goOn
			case <-goOn:
			}
		}
	}
	c.hook.Store(&hook)
	in := c.inbox("moved")
	c.publish(0, "$JS.API.DIRECT.GET.S", in.subject, `{"seq":1}`)
	<-waits
	c.publish(0, "$JS.API.CONSUMER.MSG.NEXT.S.C", in.subject, "")
	old := <-waits
	if err := c.call("STREAM.MSG.DELETE.S", map[string]any{"seq": n / 2}, nil); err != nil { // erases, which rewrites the block
		t.Fatal(err)
	}
	c.await("the removal of the file", func(a *engine.StreamAsset) bool {
		_, err := c.disk.Stat(old)
		return err != nil
	})
	close(goOn)
	for range 2 {
		if m := in.next(); m.Payload != valueOf(1, size) {
			t.Errorf("%q %.20q instead of the first message", m.Header, m.Payload)
		}
	}
}

// Streams write early and drop their caches when together they exceed the budget.
func TestStreamsShareMemory(t *testing.T) {
	const streams, each, size = 40, 40, 16_000 // no stream has enough for a write of its own accord
	c := newColdCore(t, api.StreamConfig{}, 1, 10, ownSubject)
	smaller := *c.options
	smaller.MemoryLimit = 64 << 20
	c.js.Load().Reload(&smaller)
	for i := range streams {
		c.create(api.StreamConfig{Name: fmt.Sprint("N", i), Subjects: []string{fmt.Sprint("n.", i)}})
	}
	before, acks := heapBytes(), c.inbox("acks")
	for seq := 1; seq <= each; seq++ {
		for i := range streams {
			c.publish(0, fmt.Sprint("n.", i), acks.subject, valueOf(seq, size))
		}
		for range streams {
			if m := acks.next(); strings.Contains(m.Payload, "error") {
				t.Fatal(m.Payload)
			}
		}
	}
	if grown := heapBytes() - before; grown > streams*each*size/2 {
		t.Errorf("%d MiB are in memory, of %d MiB", grown>>20, streams*each*size>>20)
	}
	for i := range streams {
		var r api.MsgGetResponse
		seq := 1 + i%each
		if err := c.call(fmt.Sprint("STREAM.MSG.GET.N", i), map[string]any{"seq": seq}, &r); err != nil ||
			string(r.Message.Data) != valueOf(seq, size) {
			t.Fatalf("message %d of stream %d is wrong: %v", seq, i, err)
		}
	}
}

// Many consumers that ask for a large message at once do not read all of them at once.
func TestSimultaneousReadsAreBounded(t *testing.T) {
	const n, size = 80, 400_000
	c := newColdCore(t, api.StreamConfig{}, n, size, ownSubject)
	in := c.inbox("pulled")
	defer in.leave()
	for i := range n {
		c.consumer(fmt.Sprint("C", i), fmt.Sprintf(`"ack_policy":"none","deliver_policy":"by_start_sequence","opt_start_seq":%d`, i+1))
	}
	c.js.Load().budget.Resize(64 << 20)
	var stuck sync.WaitGroup
	stuck.Add(1)
	release := sync.OnceFunc(stuck.Done)
	defer release()
	c.hook.Store(new(func(simfs.Call) {
		if calledFrom("picker.go") {
			stuck.Wait()
		}
	}))
	for i := range n {
		c.publish(0, fmt.Sprint("$JS.API.CONSUMER.MSG.NEXT.S.C", i), in.subject, "1")
	}
	var held int64
	c.await("the reads", func(*engine.StreamAsset) bool {
		r := c.stream("S").Shard().Resources()
		held = max(held, r.FetchBytes)
		return r.Fetching == n
	})
	c.call("CONSUMER.DELETE.S.C20", nil, nil) // its read waits
	release()
	got := map[string]bool{}
	for len(got) < n-1 {
		if m := in.next(); len(m.Payload) == size {
			got[m.Payload] = true
		}
		c.withAsset("S", func(*engine.StreamAsset) { held = max(held, c.stream("S").Shard().Resources().FetchBytes) })
	}
	if held > n*size/3 {
		t.Errorf("the reads have had %d bytes", held)
	}
}
