package stream

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// naive is a stream as a list of messages: every answer is found by looking at all of it.
type naive struct {
	c         *api.StreamConfig
	msgs      []naiveMsg
	last      uint64
	lastTime  int64
	lastID    string
	ids       []naiveMsg // with message ids, also of messages that are gone
	consumers []*naiveConsumer
}

type naiveMsg struct {
	seq     uint64
	time    int64
	ttl     int64 // seconds, -1 never
	subject string
	lines   []string // of the header
	payload string
}

// naiveConsumer wants what its filters match, from a sequence on, until it is acknowledged.
type naiveConsumer struct {
	filters []string
	from    uint64
	acked   map[uint64]bool
}

func (c *naiveConsumer) wants(m *naiveMsg) bool {
	return c.matches(m.subject) && m.seq >= c.from && !c.acked[m.seq]
}

func (c *naiveConsumer) matches(subject string) bool {
	return len(c.filters) == 0 || slices.ContainsFunc(c.filters, func(f string) bool { return sublist.SubsetMatch(subject, f) })
}

func (m *naiveMsg) get(key string) string {
	for _, line := range m.lines {
		if value, ok := strings.CutPrefix(line, key+": "); ok {
			return value
		}
	}
	return ""
}

func (m *naiveMsg) header() string {
	if len(m.lines) == 0 {
		return ""
	}
	return "NATS/1.0\r\n" + strings.Join(m.lines, "\r\n") + "\r\n\r\n"
}

func (m *naiveMsg) String() string {
	return fmt.Sprintf("%d@%d %s %q %q", m.seq, m.time, m.subject, m.lines, m.payload)
}

func (w *naive) size(m *naiveMsg) int64 {
	header := int64(len(m.header()))
	n := int64(len(m.subject)+len(m.payload)) + header
	switch {
	case w.c.Storage == api.StorageMemory:
		return n + 16
	case header > 0:
		return n + 34
	}
	return n + 30
}

func (w *naive) bytes() (n int64) {
	for i := range w.msgs {
		n += w.size(&w.msgs[i])
	}
	return n
}

func (w *naive) on(subject string) (found []naiveMsg) {
	for _, m := range w.msgs {
		if sublist.SubsetMatch(m.subject, subject) {
			found = append(found, m)
		}
	}
	return found
}

func (w *naive) lastOn(subject string) uint64 {
	if found := w.on(subject); len(found) > 0 {
		return found[len(found)-1].seq
	}
	return 0
}

// refused is an error text of the API with its code.
func refused(code api.Code, text string) string { return fmt.Sprintf("%d %s", code, text) }

// publish returns "" for a stored message, or why not; dup is the sequence of the first one.
func (w *naive) publish(m naiveMsg, now int64) (problem string, dup uint64) {
	c := w.c
	if t := c.SubjectTransform; t != nil && strings.HasPrefix(m.subject, "a.") {
		m.subject = "t." + m.subject[2:]
	}
	id := m.get("Nats-Msg-Id")
	if name := m.get("Nats-Expected-Stream"); id != "" && (name == "" || name == c.Name) {
		for _, v := range slices.Backward(w.ids) {
			if v.payload == id && now-v.time < int64(c.DuplicateWindow) {
				return "", v.seq
			}
		}
	}
	if problem = w.check(&m); problem != "" {
		return problem, 0
	}
	if want := m.get("Nats-Expected-Last-Msg-Id"); want != "" && want != w.lastID {
		return refused(10070, "wrong last msg ID: "+w.lastID), 0
	}
	rollup := m.get("Nats-Rollup")
	if rollup != "" && (!c.AllowRollup || c.DenyPurge) {
		return refused(10111, "rollup not permitted"), 0
	}
	if rollup != "" && rollup != "sub" && rollup != "all" {
		return refused(10111, fmt.Sprintf("rollup value invalid: %q", rollup)), 0
	}
	wanted := c.Retention != api.RetentionInterest ||
		slices.ContainsFunc(w.consumers, func(c *naiveConsumer) bool { return c.matches(m.subject) })
	if wanted {
		if problem = w.prepare(&m); problem != "" {
			return problem, 0
		}
	}
	w.last++
	now = max(now, w.lastTime+1)
	w.lastTime = now
	m.seq, m.time, w.lastID = w.last, now, id
	if id != "" && c.DuplicateWindow > 0 {
		w.ids = append(w.ids, naiveMsg{seq: m.seq, time: now, payload: id})
	}
	if wanted {
		w.msgs = append(w.msgs, m)
		w.limit(m.subject)
	}
	switch rollup {
	case "sub":
		w.drop(func(o *naiveMsg) bool { return o.subject == m.subject && o.seq < m.seq })
	case "all":
		w.drop(func(o *naiveMsg) bool { return o.seq < m.seq })
	}
	return "", 0
}

// check returns the problem of a message that is no duplicate.
func (w *naive) check(m *naiveMsg) string {
	c := w.c
	if c.Sealed {
		return refused(10109, "invalid operation on sealed stream")
	}
	if size := len(m.header()) + len(m.payload); c.MaxMsgSize >= 0 && size > int(c.MaxMsgSize) && m.get("Nats-Marker-Reason") == "" {
		return refused(10054, "message size exceeds maximum allowed")
	}
	if name := m.get("Nats-Expected-Stream"); name != "" && name != c.Name {
		return refused(10060, "expected stream does not match")
	}
	if ttl := m.get("Nats-TTL"); ttl != "" && ttl != "x" && !c.AllowMsgTTL {
		return refused(10166, "per-message TTL is disabled")
	}
	on, wantOn := m.get("Nats-Expected-Last-Subject-Sequence-Subject"), m.get("Nats-Expected-Last-Subject-Sequence")
	if wantOn != "" {
		if on == "" {
			on = m.subject
		}
		if last := w.lastOn(on); strconv.FormatUint(last, 10) != wantOn {
			return refused(10071, fmt.Sprintf("wrong last sequence: %d", last))
		}
	} else if on != "" {
		return refused(10193, "missing sequence for expected last sequence per subject")
	}
	if want := m.get("Nats-Expected-Last-Sequence"); want != "" && want != strconv.FormatUint(w.last, 10) {
		return refused(10071, fmt.Sprintf("wrong last sequence: %d", w.last))
	}
	if m.get("Nats-Stream-Source") != "" {
		return refused(10227, "message stream source header is not allowed")
	}
	return ""
}

// prepare finds a message's time to live, and whether a full stream takes it.
func (w *naive) prepare(m *naiveMsg) string {
	c := w.c
	least := int64(c.SubjectDeleteMarkerTTL / time.Second)
	for i, line := range m.lines {
		text, ok := strings.CutPrefix(line, "Nats-TTL: ")
		if !ok {
			continue
		}
		if text == "never" {
			m.ttl = -1
			break
		}
		ttl, err := strconv.ParseInt(strings.TrimSuffix(text, "s"), 10, 64)
		if err != nil {
			return refused(10165, "invalid per-message TTL")
		}
		if ttl > 0 && ttl < least && c.MaxMsgsPerSubject != 1 {
			ttl = least
			m.lines = append(slices.Delete(slices.Clone(m.lines), i, i+1), fmt.Sprintf("Nats-TTL: %d", ttl))
		}
		m.ttl = ttl
		break
	}
	if c.Discard != api.DiscardNew || m.get("Nats-Marker-Reason") != "" {
		return ""
	}
	same := w.on(m.subject)
	full := c.MaxMsgsPerSubject > 0 && len(same) >= int(c.MaxMsgsPerSubject)
	if full && c.DiscardNewPerSubject && m.get("Nats-Rollup") == "" {
		return refused(10077, "maximum messages per subject exceeded")
	}
	var replaced naive
	replaced.c = c
	switch {
	case m.get("Nats-Rollup") == "all":
		replaced.msgs = w.msgs
	case m.get("Nats-Rollup") == "sub":
		replaced.msgs = same
	case full:
		replaced.msgs = same[:1]
	}
	if c.MaxMsgs > 0 && len(w.msgs) >= int(c.MaxMsgs) && len(replaced.msgs) == 0 {
		return refused(10077, "maximum messages exceeded")
	}
	if growth := w.size(m) - replaced.bytes(); c.MaxBytes > 0 && growth > 0 && w.bytes()+growth > c.MaxBytes {
		return refused(10077, "maximum bytes exceeded")
	}
	return ""
}

func (w *naive) drop(gone func(*naiveMsg) bool) (n int) {
	before := len(w.msgs)
	w.msgs = slices.DeleteFunc(slices.Clone(w.msgs), func(m naiveMsg) bool { return gone(&m) })
	return before - len(w.msgs)
}

// limit removes what is over the limits, of one subject first or of all if it is empty.
func (w *naive) limit(subject string) {
	c := w.c
	if c.MaxMsgsPerSubject > 0 {
		count := make(map[string]int)
		for _, m := range w.msgs {
			count[m.subject]++
		}
		w.drop(func(m *naiveMsg) bool {
			if (subject != "" && m.subject != subject) || count[m.subject] <= int(c.MaxMsgsPerSubject) {
				return false
			}
			count[m.subject]--
			return true
		})
	}
	w.limitTotals()
}

func (w *naive) limitTotals() {
	c := w.c
	for c.Discard == api.DiscardOld && ((c.MaxMsgs > 0 && len(w.msgs) > int(c.MaxMsgs)) || (c.MaxBytes > 0 && w.bytes() > c.MaxBytes)) {
		w.msgs = w.msgs[1:]
	}
}

// expire removes what is too old, by time to live first; markers take the place of last
// messages.
func (w *naive) expire(now int64) {
	var gone []naiveMsg
	for _, m := range w.msgs {
		if m.ttl > 0 && m.time+m.ttl*1e9 <= now {
			gone = append(gone, m)
		}
	}
	slices.SortStableFunc(gone, func(a, b naiveMsg) int { return cmp.Compare(a.time+a.ttl*1e9, b.time+b.ttl*1e9) })
	for _, m := range w.msgs {
		if age := int64(w.c.MaxAge); age > 0 && m.ttl != -1 && m.time+age <= now &&
			!slices.ContainsFunc(gone, func(o naiveMsg) bool { return o.seq == m.seq }) {
			gone = append(gone, m)
		}
	}
	var markers []string
	for _, m := range gone {
		w.drop(func(o *naiveMsg) bool { return o.seq == m.seq })
		if len(w.on(m.subject)) == 0 && w.c.SubjectDeleteMarkerTTL > 0 && m.get("Nats-Marker-Reason") == "" {
			markers = append(markers, m.subject)
		}
	}
	for _, subject := range markers {
		own := w.c
		c := *own
		c.SubjectTransform = nil // the subject is one that messages are stored with
		w.c = &c
		w.publish(naiveMsg{subject: subject, lines: []string{
			"Nats-Marker-Reason: MaxAge", fmt.Sprintf("Nats-TTL: %v", w.c.SubjectDeleteMarkerTTL), "Nats-Rollup: sub",
		}}, now)
		w.c = own
	}
}
