package stream

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/sublist"
)

// countingConsumer counts what its filters match from a sequence on, by what the stream
// tells it.
type countingConsumer struct {
	messages *store.Writer
	filter   store.Filter
	from     store.Seq
	acked    map[store.Seq]bool
	count    int
	told     int
}

func (c *countingConsumer) Stored(seq store.Seq, _ int64) {
	c.told++
	if seq >= c.from {
		c.count++
	}
}

func (c *countingConsumer) Oldest() store.Seq {
	for c.acked[c.from] {
		delete(c.acked, c.from)
		c.from++
	}
	return c.from
}

func (c *countingConsumer) Removed(seq store.Seq, _ int64) {
	if !c.acked[seq] {
		c.count--
	}
}

func (c *countingConsumer) Passed(store.Seq, int64) {}
func (c *countingConsumer) Purged(int64) {
	c.count = 0
	for seq := c.from; ; seq++ {
		var err error
		if seq, err = c.messages.Next(c.filter, seq); err != nil {
			return
		}
		if !c.acked[seq] {
			c.count++
		}
	}
}

func (c *countingConsumer) Needs(seq store.Seq) bool { return seq >= c.from && !c.acked[seq] }

// rig is a stream beside the naive one, and a copy that applies the same operations.
type rig struct {
	t       *testing.T
	random  *rand.Rand
	s       *Stream
	w       *naive
	copy    *Stream
	out     Effects
	now     int64
	members []*Member
	naives  []*naiveConsumer
	log     []string
}

var modelSubjects = []string{"a.x", "a.y", "b.x", "b.y", "c"}

func randomConfig(r *rand.Rand) *api.StreamConfig {
	one := func(n int) bool { return r.IntN(n) == 0 }
	c := &api.StreamConfig{
		Name: "S", Subjects: []string{">"}, MaxMsgs: -1, MaxBytes: -1, MaxMsgsPerSubject: -1, MaxMsgSize: -1,
		Retention: api.Retention(r.IntN(3)), Storage: api.Storage(r.IntN(2)),
		AllowRollup: !one(3), AllowMsgTTL: !one(3), DenyPurge: one(6), DenyDelete: one(6), Sealed: one(60),
	}
	if one(2) {
		c.Discard = api.DiscardNew
	}
	if one(2) {
		c.MaxMsgs = int64(5 + r.IntN(20))
	}
	if one(3) {
		c.MaxBytes = int64(300 + r.IntN(1000))
	}
	if one(2) {
		c.MaxMsgsPerSubject = int64(1 + r.IntN(4))
		c.DiscardNewPerSubject = c.Discard == api.DiscardNew && one(2)
	}
	if one(4) {
		c.MaxMsgSize = int32(80 + r.IntN(100))
	}
	if one(2) {
		c.MaxAge = time.Duration(2+r.IntN(20)) * time.Second
	}
	if !one(3) {
		c.DuplicateWindow = time.Duration(1+r.IntN(10)) * time.Second
	}
	if c.AllowMsgTTL && c.AllowRollup && !c.DenyPurge && one(2) {
		c.SubjectDeleteMarkerTTL = time.Duration(1+r.IntN(5)) * time.Second
	}
	if one(4) {
		c.SubjectTransform = &api.SubjectTransform{Source: "a.*", Destination: "t.$1"}
	}
	return c
}

func newRig(t *testing.T, seed uint64) *rig {
	r := &rig{t: t, random: rand.New(rand.NewPCG(seed, 15)), now: 1e18}
	c := randomConfig(r.random)
	r.s, r.copy = newStream(t, c, r.now), newStream(t, c, r.now)
	r.s.applied = []Op{}
	r.w = &naive{c: c}
	return r
}

func newStream(t testing.TB, c *api.StreamConfig, now int64) *Stream {
	t.Helper()
	o := store.Options{Limits: Limits(c), ChunkBytes: 4096, BlockBytes: 16384, FirstSeq: store.Seq(c.FirstSeq)}
	if c.Storage == api.StorageMemory {
		o.Accounting = store.MemorySizes
	}
	s, err := New(Options{Config: c, Messages: &store.NewMemory(o).Writer}, now)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// note remembers what was done, for the report of a difference.
func (r *rig) note(format string, args ...any) { r.log = append(r.log, fmt.Sprintf(format, args...)) }

func (r *rig) fail(format string, args ...any) {
	r.t.Helper()
	r.t.Fatalf("%+v\n%s\n%s", *r.w.c, strings.Join(r.log[max(0, len(r.log)-12):], "\n"), fmt.Sprintf(format, args...))
}

// repeat has the copy apply what the stream has applied.
func (r *rig) repeat() {
	for _, op := range r.s.applied {
		if _, _, err := r.copy.apply(&op, &r.out); err != nil {
			r.fail("apply again: %v", err)
		}
	}
	r.s.applied, r.copy.removals = r.s.applied[:0], removals{}
}

func (r *rig) message() naiveMsg {
	m := naiveMsg{subject: modelSubjects[r.random.IntN(len(modelSubjects))], payload: strings.Repeat("p", r.random.IntN(60))}
	add := func(odds int, key string, values ...any) {
		if r.random.IntN(odds) == 0 {
			m.lines = append(m.lines, fmt.Sprintf("%s: %v", key, values[r.random.IntN(len(values))]))
		}
	}
	last := r.w.last
	add(3, "Nats-Msg-Id", "id1", "id2", "id3", "id4", "id5", "id6", "id7", "id8")
	add(12, "Nats-Expected-Stream", "S", "S", "T")
	add(12, "Nats-Expected-Last-Sequence", last, last, last+1, 0)
	on := m.subject
	if r.random.IntN(30) == 0 {
		on = []string{"a.*", ">", "c", "t.*"}[r.random.IntN(4)]
		m.lines = append(m.lines, "Nats-Expected-Last-Subject-Sequence-Subject: "+on)
	}
	add(8, "Nats-Expected-Last-Subject-Sequence", r.w.lastOn(on), r.w.lastOn(on), 0, last)
	add(20, "Nats-Expected-Last-Msg-Id", r.w.lastID+"", "id1", "id2")
	add(10, "Nats-Rollup", "sub", "sub", "sub", "all", "every")
	add(6, "Nats-TTL", 1, 2, 5, "never", "x")
	add(40, "Nats-Stream-Source", "T 5")
	add(10, "Other", "Nats-Msg-Id:1")
	return m
}

func (r *rig) publish() {
	m := r.message()
	r.note("publish %v", &m)
	problem, dup := r.w.publish(m, r.now)
	ack, form := r.s.Publish(&Message{Subject: []byte(m.subject), Header: []byte(m.header()), Payload: []byte(m.payload)}, r.now, &r.out)
	got := ""
	if ack.Error != nil {
		got = refused(ack.Error.Code, ack.Error.Description)
	}
	want := r.w.last
	if dup > 0 {
		want = dup
	}
	if got != problem || form != FullAck || ack.Duplicate != (dup > 0) || (problem == "" && ack.Seq != want) {
		r.fail("got %q seq %d duplicate %v, want %q %d %d", got, ack.Seq, ack.Duplicate, problem, want, dup)
	}
}

func (r *rig) purge() {
	c := r.w.c
	q := api.StreamPurgeRequest{}
	if r.random.IntN(2) == 0 {
		q.Subject = []string{"a.*", "b.x", "c", ">", "t.>"}[r.random.IntN(5)]
	}
	switch r.random.IntN(4) {
	case 0:
		q.Keep = uint64(r.random.IntN(5))
	case 1:
		q.Sequence = uint64(r.random.IntN(int(r.w.last%1000) + 3))
	}
	r.note("purge %+v", q)
	n, err := r.s.Purge(&q, r.now, &r.out)
	if c.Sealed || c.DenyPurge {
		if err == nil {
			r.fail("purged")
		}
		return
	}
	match := func(m *naiveMsg) bool {
		return q.Subject == "" || (len(r.w.on(q.Subject)) > 0 &&
			slices.ContainsFunc(r.w.on(q.Subject), func(o naiveMsg) bool { return o.seq == m.seq }))
	}
	var doomed []uint64
	for _, m := range r.w.msgs {
		if match(&m) {
			doomed = append(doomed, m.seq)
		}
	}
	if keep := int(q.Keep); keep > 0 {
		doomed = doomed[:max(0, len(doomed)-keep)]
	}
	want := r.w.drop(func(m *naiveMsg) bool {
		return slices.Contains(doomed, m.seq) && (q.Sequence == 0 || m.seq < q.Sequence)
	})
	if q.Subject == "" || q.Subject == ">" {
		r.w.last = max(r.w.last, max(q.Sequence, 1)-1)
	}
	if err != nil || int(n) != want {
		r.fail("purged %d, %v, want %d", n, err, want)
	}
}

func (r *rig) remove() {
	seq := uint64(1 + r.random.IntN(int(r.w.last%1000)+2))
	if len(r.w.msgs) > 0 && r.random.IntN(3) > 0 {
		seq = r.w.msgs[r.random.IntN(len(r.w.msgs))].seq
	}
	r.note("delete %d", seq)
	err := r.s.Delete(&api.MsgDeleteRequest{Seq: seq, NoErase: r.random.IntN(2) == 0}, r.now, &r.out)
	if r.w.c.Sealed || r.w.c.DenyDelete {
		if err == nil {
			r.fail("deleted")
		}
		return
	}
	if n := r.w.drop(func(m *naiveMsg) bool { return m.seq == seq }); (n == 1) != (err == nil) {
		r.fail("delete: %v", err)
	}
}

// wait lets time pass: the engine expires messages and the stream hears of it.
func (r *rig) wait() {
	r.now += r.random.Int64N(3e9)
	r.note("now %d", r.now)
	for _, s := range []*Stream{r.s, r.copy} {
		for more := true; more; {
			var err error
			if more, err = s.messages.Expire(r.now, 100); err != nil {
				r.fail("expire: %v", err)
			}
		}
	}
	r.w.expire(r.now)
	if _, err := r.s.Tick(r.now, &r.out); err != nil {
		r.fail("tick: %v", err)
	}
}

// join adds a consumer, which wants all messages, or only new ones.
func (r *rig) join() {
	filters := [][]string{nil, {"a.*"}, {"t.*", "*.x"}, {"c"}, {"b.x"}, {">"}, {"a.x", "a.y"}}[r.random.IntN(7)]
	first, last := r.s.messages.Bounds()
	from := []store.Seq{max(first, 1), last + 1}[r.random.IntN(2)]
	r.note("consumer of %q from %d", filters, from)
	c := &countingConsumer{messages: r.s.messages, filter: store.NewFilter(filters...), from: from, acked: make(map[store.Seq]bool)}
	c.Purged(r.now)
	m, err := r.s.Add(c, filters, false, r.now)
	if err != nil {
		r.fail("add: %v", err)
	}
	n := &naiveConsumer{filters: filters, from: uint64(from), acked: make(map[uint64]bool)}
	r.members, r.naives = append(r.members, m), append(r.naives, n)
	r.w.consumers = r.naives
}

// unwanted removes what no consumer of an interest stream wants, of what a filter matches.
func (r *rig) unwanted(filters []string) {
	old := naiveConsumer{filters: filters}
	if r.w.c.Retention == api.RetentionInterest {
		r.w.drop(func(m *naiveMsg) bool {
			return old.matches(m.subject) && !slices.ContainsFunc(r.naives, func(c *naiveConsumer) bool { return c.wants(m) })
		})
	}
	for more := true; more; {
		var err error
		if more, err = r.s.Sweep(r.now, 1+r.random.IntN(5), &r.out); err != nil {
			r.fail("sweep: %v", err)
		}
	}
}

func (r *rig) leave() {
	if len(r.members) == 0 {
		return
	}
	i := r.random.IntN(len(r.members))
	r.note("consumer %q leaves", r.naives[i].filters)
	filters := r.naives[i].filters
	if err := r.s.Drop(r.members[i], r.now, &r.out); err != nil {
		r.fail("drop: %v", err)
	}
	r.members, r.naives = slices.Delete(r.members, i, i+1), slices.Delete(r.naives, i, i+1)
	r.w.consumers = r.naives
	if len(r.naives) == 0 {
		filters = nil
	}
	r.unwanted(filters)
}

// refilter gives a consumer other filters. It counts anew, as a real one does.
func (r *rig) refilter() {
	if len(r.members) == 0 {
		return
	}
	i := r.random.IntN(len(r.members))
	n, c := r.naives[i], r.members[i].consumer.(*countingConsumer)
	old := n.filters
	n.filters = [][]string{nil, {"a.*"}, {"b.*", "c"}}[r.random.IntN(3)]
	r.note("consumer %q now wants %q", old, n.filters)
	if err := r.s.Refilter(r.members[i], n.filters, r.now); err != nil {
		r.fail("refilter: %v", err)
	}
	c.filter = store.NewFilter(n.filters...)
	c.Purged(r.now)
	r.unwanted(old)
}

// ack settles a message for one consumer.
func (r *rig) ack() {
	if len(r.members) == 0 || len(r.w.msgs) == 0 {
		return
	}
	i, m := r.random.IntN(len(r.members)), r.w.msgs[r.random.IntN(len(r.w.msgs))]
	n, c := r.naives[i], r.members[i].consumer.(*countingConsumer)
	if !n.wants(&m) {
		return
	}
	r.note("consumer %q is done with %d", n.filters, m.seq)
	n.acked[m.seq] = true
	c.acked[store.Seq(m.seq)] = true
	c.count--
	if err := r.s.Settled(r.members[i], store.Seq(m.seq), r.now, &r.out); err != nil {
		r.fail("settled: %v", err)
	}
	wanted := slices.ContainsFunc(r.naives, func(c *naiveConsumer) bool { return c.wants(&m) })
	if r.w.c.Retention == api.RetentionWorkQueue || (r.w.c.Retention == api.RetentionInterest && !wanted) {
		r.w.drop(func(o *naiveMsg) bool { return o.seq == m.seq })
	}
}

// configure changes limits and the duplicate window.
func (r *rig) configure() {
	c, other := *r.w.c, randomConfig(r.random)
	c.MaxMsgs, c.MaxBytes, c.MaxMsgsPerSubject = other.MaxMsgs, other.MaxBytes, other.MaxMsgsPerSubject
	c.MaxMsgSize, c.MaxAge, c.DuplicateWindow = other.MaxMsgSize, other.MaxAge, other.DuplicateWindow
	c.Discard, c.DiscardNewPerSubject = other.Discard, other.DiscardNewPerSubject
	r.note("configure %+v", c)
	r.w.ids = slices.DeleteFunc(r.w.ids, func(m naiveMsg) bool { return r.now-m.time >= int64(r.w.c.DuplicateWindow) })
	if c.DuplicateWindow == 0 {
		r.w.ids = nil
	}
	if err := r.s.Configure(&c, r.now, &r.out); err != nil {
		r.fail("configure: %v", err)
	}
	r.w.c = &c
	r.w.limitTotals()
	r.w.limit("")
}

// restart makes the stream anew from its messages, whose ids it has to learn. Those of
// messages that are gone are forgotten.
func (r *rig) restart() {
	r.repeat()
	r.note("restart")
	for _, s := range []**Stream{&r.s, &r.copy} {
		old := *s
		var err error
		if *s, err = New(Options{Config: old.config, Messages: old.messages}, r.now); err != nil {
			r.fail("new: %v", err)
		}
		learn(r.t, *s)
	}
	r.s.applied = []Op{}
	r.w.lastID = ""
	r.w.ids = nil
	for _, m := range r.w.msgs {
		if m.seq == r.w.last {
			r.w.lastID = m.get("Nats-Msg-Id")
		}
		if id := m.get("Nats-Msg-Id"); id != "" && r.w.c.DuplicateWindow > 0 {
			r.w.ids = append(r.w.ids, naiveMsg{seq: m.seq, time: m.time, payload: id})
		}
	}
	for i, m := range r.members {
		var err error
		if r.members[i], err = r.s.Add(m.consumer, r.naives[i].filters, false, r.now); err != nil {
			r.fail("add: %v", err)
		}
	}
	r.s.Recheck() // finds nothing
	r.unwanted([]string{"nothing"})
}

// learn gives a stream the messages that it wants to see after a restart.
func learn(t testing.TB, s *Stream) {
	t.Helper()
	var reader store.Reader
	for {
		views, err := s.Unlearnt(make([]store.View, 0, 3))
		if err != nil {
			t.Fatal(err)
		}
		if len(views) == 0 {
			break
		}
		for i := range views {
			var m store.Message
			if err := reader.Load(&views[i], &m); err != nil {
				t.Fatal(err)
			}
			if err := s.Learn(&m); err != nil {
				t.Fatal(err)
			}
		}
	}
	if s.Learning() {
		t.Fatal("still learning")
	}
}

// get asks for messages in one of the ways that a direct get has.
func (r *rig) get() {
	q := api.MsgGetRequest{}
	found, all := []naiveMsg(nil), r.w.msgs
	subject := []string{"a.*", "b.x", "c", ">", "t.y", "none"}[r.random.IntN(6)]
	from := uint64(r.random.Int64N(int64(r.w.last%1000) + 3))
	switch r.random.IntN(5) {
	case 0:
		q.LastFor, from = subject, 0
		if on := r.w.on(subject); len(on) > 0 {
			found = on[len(on)-1:]
		}
	case 1:
		q.NextFor, q.Seq, found = subject, from, r.w.on(subject)
	case 2:
		q.MultiLast, q.Seq, found = []string{subject, "c"}, from, r.lasts(subject)
	case 3:
		at := time.Unix(0, r.now-r.random.Int64N(5e9))
		q.StartTime, from, q.Batch = &at, 0, 1+r.random.IntN(5)
		if i := slices.IndexFunc(all, func(m naiveMsg) bool { return m.time >= at.UnixNano() }); i >= 0 {
			found = all[i:]
		}
	default:
		q.Seq, q.Batch, found = max(from, 1), 1+r.random.IntN(5), all
	}
	none := len(found) == 0
	found = slices.DeleteFunc(slices.Clone(found), func(m naiveMsg) bool { return m.seq < from })
	if len(q.MultiLast) == 0 {
		none = len(found) == 0
		found = found[:min(len(found), max(q.Batch, 1))]
	}
	r.note("get %+v", q)
	g, status := Direct(&r.s.messages.Queries, &q, 1<<20)
	if (status != "") != none {
		r.fail("status %q, want %v", status, found)
	}
	for more := g != nil; more; {
		var piece []Found
		piece, more = g.Next(&r.s.messages.Queries, make([]Found, 0, 2))
		for _, f := range piece {
			if len(found) == 0 || uint64(f.View.Seq()) != found[0].seq {
				r.fail("got %d, want %v", f.View.Seq(), found)
			}
			found = found[1:]
		}
	}
	if len(found) > 0 {
		r.fail("missing %v", found)
	}
}

// lasts are the last messages of all subjects that match, or are c.
func (r *rig) lasts(subject string) (found []naiveMsg) {
	for i, m := range r.w.msgs {
		if (m.subject == "c" || sublist.SubsetMatch(m.subject, subject)) && r.w.lastOn(m.subject) == m.seq {
			found = append(found, r.w.msgs[i])
		}
	}
	return found
}

// compare looks at all that can be seen of the stream, the copy and the consumers.
func (r *rig) compare() {
	r.repeat()
	for name, s := range map[string]*Stream{"stream": r.s, "copy": r.copy} {
		msgs, bytes := s.messages.Held()
		_, last := s.messages.Bounds()
		if int(msgs) != len(r.w.msgs) || int64(bytes) != r.w.bytes() || uint64(last) != r.w.last || string(s.ids.last) != r.w.lastID {
			r.fail("%s: %d messages, %d bytes, last %d %q; want %d, %d, %d %q", name, msgs, bytes, last, s.ids.last,
				len(r.w.msgs), r.w.bytes(), r.w.last, r.w.lastID)
		}
		next := store.Seq(0)
		for i := range r.w.msgs {
			want := &r.w.msgs[i]
			var m store.Message
			if err := s.messages.LoadNext(store.Filter{}, next, &m); err != nil {
				r.fail("%s: %v, want %v", name, err, want)
			}
			if uint64(m.Seq) != want.seq || m.Time != want.time || string(m.Subject) != want.subject ||
				string(m.Header) != want.header() || string(m.Payload) != want.payload {
				r.fail("%s: %d@%d %s %q, want %v", name, m.Seq, m.Time, m.Subject, m.Header, want)
			}
			next = m.Seq + 1
		}
	}
	for i, n := range r.naives {
		want, c := 0, r.members[i].consumer.(*countingConsumer)
		for _, m := range r.w.msgs {
			if n.wants(&m) {
				want++
			}
		}
		if c.count != want {
			r.fail("consumer %q counts %d, want %d", n.filters, c.count, want)
		}
	}
}

// A stream of any configuration does what the naive one does, and so does a copy that only
// gets its operations.
func TestModel(t *testing.T) {
	seeds.Each(t, 300, func(t *testing.T, seed uint64) {
		r := newRig(t, seed)
		for range 400 {
			switch n := r.random.IntN(100); {
			case n < 60:
				r.publish()
			case n < 64:
				r.purge()
			case n < 68:
				r.remove()
			case n < 75:
				r.wait()
			case n < 78:
				r.join()
			case n < 80:
				r.leave()
			case n < 82:
				r.refilter()
			case n < 84:
				r.configure()
			case n < 85:
				r.restart()
			case n < 90:
				r.get()
			default:
				r.ack()
			}
			r.compare()
			r.out.Reset()
		}
	})
}
