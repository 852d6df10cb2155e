package jetstream

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/poll"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// Stream S has the messages 1 to 40 in a sealed block on disk, and message 41 in the next block. Message n has the
// subject s.<n%2>.<n>.
const (
	damageLast   = 41
	damageVictim = 21 // the search for the time of message 18 reads it
)

// A readFault hits the first block of S.
type readFault struct {
	name          string
	record, index bool // the parts that cannot be read
	transient     bool
}

var readFaults = []readFault{
	{name: "damaged record", record: true},
	{name: "damaged index", index: true},
	{name: "damaged record and index", record: true, index: true},
	{name: "unavailable records", record: true, transient: true},
	{name: "unavailable block", record: true, index: true, transient: true},
}

// A storeReader uses S while it has a fault, and checks the result. See damage_readers_test.go.
type storeReader struct {
	name      string
	config    string   // fields of the stream's configuration
	headers   []string // of the victim
	indexOnly bool     // the reader does not need the victim's record
	before    func(d *damageTest)
	run       func(d *damageTest)
	stops     bool // run stops the stream
}

func TestEveryReaderWithEveryReadFault(t *testing.T) {
	for _, r := range storeReaders {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			var all sync.WaitGroup // the cases mostly wait for timers
			for _, f := range readFaults {
				all.Go(func() { t.Run(f.name, func(t *testing.T) { runReader(t, r, f) }) })
			}
			all.Wait()
		})
	}
}

type damageTest struct {
	*testCore
	fault  readFault
	config string
	mem    *simfs.Mem
	disk   vfs.FS
	block  string    // the file with the fault
	middle time.Time // of message 18

	armed    atomic.Bool
	opening  atomic.Bool  // an outage spares store.Open
	endless  atomic.Bool  // an outage lasts beyond outageTime
	reads    atomic.Int64 // of the block, since the fault
	failedAt atomic.Pointer[time.Time]

	mu    sync.Mutex // guards lines
	lines []string
}

const (
	outageTime     = 100 * time.Millisecond // from the first failed read
	damageReadsMax = 600                    // five polls of a batch get make 80 reads each; retries without a pause make thousands
	damagePatience = 20 * time.Second
)

func runReader(t *testing.T, r storeReader, f readFault) {
	d := &damageTest{testCore: newTestCore(t, 1), fault: f, config: r.config, mem: simfs.NewMem()}
	d.disk = simfs.NewFaulty(d.mem, d.intercept)
	d.logged = func(line string) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.lines = append(d.lines, line)
	}
	d.start(d.disk)
	defer d.stop()
	d.fill(r)
	d.restart()
	d.inject()
	r.run(d)
	if f.index || !r.indexOnly {
		d.checkReports()
	}
	if n := d.reads.Load(); n > damageReadsMax {
		t.Errorf("the block was read %d times", n)
	}
	d.armed.Store(false)
	if !r.stops {
		d.checkReplay()
	}
}

func (d *damageTest) intercept(c simfs.Call) simfs.Fault {
	if !d.armed.Load() || c.Name != d.block || (c.Op != simfs.OpRead && c.Op != simfs.OpMap) {
		return simfs.Fault{}
	}
	d.reads.Add(1)
	if !d.fault.transient || (d.opening.Load() && calledFrom("open.go")) {
		return simfs.Fault{}
	}
	d.failedAt.CompareAndSwap(nil, new(time.Now()))
	if d.endless.Load() || time.Since(*d.failedAt.Load()) < outageTime {
		return simfs.Fault{Err: syscall.EIO}
	}
	return simfs.Fault{}
}

func damageSubject(seq int) string { return fmt.Sprintf("s.%d.%d", seq%2, seq) }
func damagePayload(seq int) string { return fmt.Sprintf(`{"val":"%d"}`, seq) }

func (d *damageTest) configure(verb, more string) {
	d.accepts(apiPrefix+"STREAM."+verb+".S", `{"name":"S","subjects":["s.>"],"allow_direct":true`+d.config+more+`}`)
}

func (d *damageTest) fill(r storeReader) {
	d.configure("CREATE", "")
	if strings.Contains(r.config, "interest") {
		d.consumer("C", "")
		d.consumer("EVEN", `,"filter_subject":"s.0.>"`)
	}
	for seq := 1; seq < damageLast; seq++ {
		switch {
		case strings.Contains(r.config, "counter"):
			d.accepts(damageSubject(seq), "", fmt.Sprint("Nats-Incr: ", seq))
		case seq == damageVictim:
			d.accepts(damageSubject(seq), damagePayload(seq), r.headers...)
		default:
			d.accepts(damageSubject(seq), damagePayload(seq), fmt.Sprint("Nats-Msg-Id: ", seq))
		}
	}
	d.middle = d.message("S", 18).Time
	if r.before != nil {
		r.before(d)
	}
	d.withAsset("S", func(a *engine.StreamAsset) {
		d.block = fmt.Sprintf("streams/%016x/messages/00000000.0.blk", uint64(a.ID()))
		a.Messages.Compactor().LimitBlocks(1)
		m := store.Message{Subject: []byte(damageSubject(damageLast)), Payload: []byte(damagePayload(damageLast))}
		m.Time = time.Now().UnixNano()
		if _, err := a.Messages.Append(&m); err != nil {
			d.t.Error(err)
		}
	})
}

func (d *damageTest) restart() {
	d.stop()
	d.start(d.disk)
	d.state()
}

// afterCrash runs check on a second server, which starts with a copy of the files and has no outage.
func (d *damageTest) afterCrash(check func(next *damageTest)) {
	next := &damageTest{testCore: newTestCore(d.t, 1), fault: d.fault}
	next.start(d.mem.Clone())
	defer next.stop()
	check(next)
}

// stopStream stops the stream as a failed write does.
func (d *damageTest) stopStream() {
	d.withAsset("S", func(a *engine.StreamAsset) { a.Messages.Stop(syscall.EIO) })
}

// inject drops the block from memory, and starts the fault.
func (d *damageTest) inject() {
	d.withAsset("S", func(a *engine.StreamAsset) {
		a.Messages.Trim(0)
		a.Messages.Trim(0) // an index goes if it was unused since the call before
		if !d.fault.index {
			_, _ = a.Messages.Subject(damageVictim) // loads the index
		}
		d.armed.Store(true)
		if d.fault.transient {
			return
		}
		err := d.mem.Corrupt(d.block, func(b []byte) []byte {
			subject := []byte(damageSubject(damageVictim))
			if d.fault.record {
				b[bytes.Index(b, subject)-1] ^= 0x10 // the highest byte of the timestamp
			}
			if d.fault.index {
				b[bytes.LastIndex(b, subject)] ^= 1
			}
			return b
		})
		if err != nil {
			d.t.Error(err)
		}
	})
}

// loses reports whether the victim is unreadable for good.
func (d *damageTest) loses() bool { return d.fault.record && !d.fault.transient }

// readable returns every step-th sequence from first on, without a lost one.
func (d *damageTest) readable(first, step int) (seqs []int) {
	for seq := first; seq <= damageLast; seq += step {
		if seq != damageVictim || !d.loses() {
			seqs = append(seqs, seq)
		}
	}
	return seqs
}

// retryRead repeats an attempt that reads the block, seldom enough to stay below damageReadsMax during an outage.
func (d *damageTest) retryRead(what string, succeeds func() bool) {
	d.t.Helper()
	if !poll.Within(damagePatience, 30*time.Millisecond, succeeds) {
		d.t.Fatalf("waited in vain for %s", what)
	}
}

// attempt runs a request that needs no damaged record. It may fail only during an outage, or while the stream is counted again.
func (d *damageTest) attempt(what string, succeeds func() bool) {
	d.t.Helper()
	if d.fault.transient || (d.fault.record && d.fault.index) {
		d.retryRead(what, succeeds)
	} else if !succeeds() {
		d.t.Fatalf("%s has failed", what)
	}
}

func failed(m *testMessage) bool {
	return strings.Contains(m.Payload, `"error"`) || strings.HasPrefix(m.Header, "NATS/1.0 500")
}

// request returns the first answer that is no error, see attempt.
func (d *damageTest) request(subject, payload string, headers ...string) (m *testMessage) {
	d.t.Helper()
	d.attempt(subject+" "+payload, func() bool {
		m = d.ask(subject, payload, headers...)
		if strings.Contains(m.Payload, `"code":404`) || strings.HasPrefix(m.Header, "NATS/1.0 404") {
			d.t.Fatalf("%s %s: %+v", subject, payload, m)
		}
		return !failed(m)
	})
	return m
}

func (d *damageTest) state() api.StreamState {
	d.t.Helper()
	var r api.StreamInfoResponse
	d.attempt("the stream's info", func() bool { return d.call("STREAM.INFO.S", nil, &r) == nil })
	return r.State
}

func (d *damageTest) count(text string) (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, line := range d.lines {
		if strings.Contains(line, text) && strings.Contains(line, `stream "S"`) {
			n++
		}
	}
	return n
}

// checkReports checks that the reader alone has caused one report, and that further readers cause none.
func (d *damageTest) checkReports() {
	text := "found damage on disk"
	other := "cannot read messages"
	if d.fault.transient {
		text, other = other, text
	}
	poll.Until(d.t, damagePatience, "a line in the log", func() bool { return d.count(text) > 0 })
	d.ask(apiPrefix+"DIRECT.GET.S", `{"seq":1,"batch":100}`)
	s := d.js.Load().Survey()
	if d.count(text) != 1 || d.count(other) != 0 || d.count("are lost") > 1 {
		d.t.Error("the log does not have exactly one report")
	}
	if int(s.DamagedFiles) != d.count("found damage") || (s.ReadErrors > 0) != d.fault.transient {
		d.t.Errorf("the metrics show %d damaged files and %d read errors", s.DamagedFiles, s.ReadErrors)
	}
	if s.LostMessages > 1 || (s.LostMessages > 0 && !d.loses()) {
		d.t.Errorf("%d messages are lost", s.LostMessages)
	}
}

// checkReplay checks that the stream has not stopped, and that its log leads to the same messages.
func (d *damageTest) checkReplay() {
	present := func(c *testCore) (seqs []store.Seq) {
		c.withAsset("S", func(a *engine.StreamAsset) {
			if err := a.Messages.Stopped(); err != nil {
				d.t.Error(err)
			}
			for seq := range store.Seq(2 * damageLast) {
				if !a.Messages.Missing(seq) && (seq != damageVictim || !d.loses()) {
					seqs = append(seqs, seq)
				}
			}
		})
		return seqs
	}
	want := present(d.testCore)
	d.afterCrash(func(next *damageTest) {
		if got := present(next.testCore); !slices.Equal(got, want) {
			d.t.Errorf("after a crash the stream has %v, want %v", got, want)
		}
	})
}

// A lowered limit that an outage has postponed must not keep the stream offline if the outage returns during the next start.
func TestPostponedLimitAtStartup(t *testing.T) {
	t.Parallel()
	runReader(t, storeReader{run: func(d *damageTest) {
		d.endless.Store(true)
		d.configure("UPDATE", `,"max_msgs":5`)
		d.stop()
		d.lines = nil
		d.opening.Store(true)
		d.failedAt.Store(nil)
		d.endless.Store(false)
		d.start(d.disk)
		d.holds(5)
	}}, readFault{record: true, index: true, transient: true})
}
