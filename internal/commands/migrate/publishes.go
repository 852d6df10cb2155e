package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// publishWatch listens to the last publishes and their PubAcks. A worker can finish a job whose PubAck the closing endpoint drops. The
// source then has no message with that id, and the target would store the retry. Only a pair counts, because the id of a refused message
// would make the target drop the retry. lookUp asks the source about the other ids. Like ackWatch, it has its own connection.
type publishWatch struct {
	*side
	created map[string]time.Time // of the watched streams
	ids     map[string][]feed.ID // the result, by stream
	unknown map[string][]string  // the quoted ids that cannot be looked up, by stream
	// permitted ends if the user may not publish, because lookUp would wait in vain.
	permitted context.Context
	deny      context.CancelFunc

	mu                 sync.Mutex           // guards the rest
	inboxes            map[string]bool      // wildcards that have a subscription, or must not get one
	newer, older       map[string]*exchange // by reply subject
	newerBytes         int
	newerIDs, olderIDs []publishedID
}

// An exchange has what was seen for one reply subject.
type exchange struct {
	publishes, answers int
	id, stream         string
	seq                uint64 // 0: not stored
}

const (
	// publishLead is the time before the pause in which the command learns the inboxes of publishers.
	publishLead = time.Second
	// These bound the memory. Further inboxes are ignored, and the oldest exchanges are dropped.
	inboxesMax       = 16 << 10
	exchangeBytesMax = 16 << 20
	exchangeBytes    = 128 // without its texts
)

// watchPublishes starts the watch if consumers can remove messages. The consumers must be listed.
func (m *migration) watchPublishes() (err error) {
	w := &publishWatch{created: map[string]time.Time{}, inboxes: map[string]bool{}, newer: map[string]*exchange{}}
	subjects := map[string]string{} // to their streams
	for name, s := range m.sources() {
		if s.Config.Retention != api.RetentionLimits {
			w.created[name] = s.Created
			for _, subject := range s.Config.Subjects {
				subjects[subject] = name
			}
		}
		for _, c := range s.consumers {
			w.inboxes[inboxOf(c.Config.DeliverSubject)] = true // a subscription could start its deliveries
		}
	}
	if len(subjects) == 0 || m.toNATS.Load() {
		return nil
	}
	failed := func(err error) {
		m.note("cannot watch all of the last publishes, so the retry of a job that is finished at the cut may be stored again: %v", err)
	}
	if w.side, err = connect(m.from.alive, "source", m.From); err != nil {
		failed(err)
		return nil
	}
	m.publishes = w
	var once sync.Once
	w.permitted, w.deny = context.WithCancel(w.alive)
	w.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		once.Do(func() { failed(err) })
		if strings.Contains(err.Error(), "for Publish") {
			w.deny()
		}
	})
	for subject, stream := range subjects {
		if _, err := w.Subscribe(subject, func(m *nats.Msg) { w.recordPublish(stream, m) }); err != nil {
			return err
		}
	}
	if err := w.FlushTimeout(requestTime); err != nil {
		return err
	}
	return sleep(w.alive, publishLead)
}

// inboxOf returns the wildcard on which a client receives the replies to all its requests, or "".
func inboxOf(reply string) string {
	if strings.Count(reply, ".") < 2 || reply[0] == '$' || !sublist.IsValidLiteral(reply) {
		return ""
	}
	return reply[:strings.LastIndexByte(reply, '.')] + ".*"
}

func (w *publishWatch) recordPublish(stream string, m *nats.Msg) {
	inbox := inboxOf(m.Reply)
	if m.Reply == "" {
		return
	}
	id := m.Header.Get(nats.MsgIdHdr)
	w.mu.Lock()
	defer w.mu.Unlock()
	if id != "" && inbox != "" && !w.inboxes[inbox] && len(w.inboxes) < inboxesMax {
		w.inboxes[inbox] = true
		_, _ = w.Subscribe(inbox, w.recordAnswer) // a failure only leaves ids unknown
	}
	e := w.entry(m.Reply, len(id)+len(m.Subject))
	e.publishes++
	e.id = strings.Clone(id)
	if id != "" {
		w.newerIDs = append(w.newerIDs, publishedID{stream: stream, subject: m.Subject, id: e.id})
	}
}

func (w *publishWatch) recordAnswer(m *nats.Msg) {
	var ack struct {
		nats.PubAck
		Error *struct{}
	}
	if json.Unmarshal(m.Data, &ack) != nil || ack.Stream == "" {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.entry(m.Subject, len(ack.Stream))
	e.answers++
	if ack.Error == nil {
		e.stream = ack.Stream
		e.seq = ack.Sequence
	}
}

// entry returns the exchange of a reply subject, to which the caller adds so many bytes.
func (w *publishWatch) entry(reply string, bytes int) *exchange {
	w.newerBytes += exchangeBytes + len(reply) + bytes
	if w.newerBytes > exchangeBytesMax {
		w.older = w.newer
		w.newer = map[string]*exchange{}
		w.olderIDs = w.newerIDs
		w.newerIDs = nil
		w.newerBytes = 0
	}
	e := cmp.Or(w.newer[reply], w.older[reply], new(exchange))
	delete(w.older, reply)
	w.newer[reply] = e
	return e
}

// endPublishWatch collects the ids. It comes soon after the client check, because the subscriptions may keep pull requests of the
// disconnected clients alive.
func (m *migration) endPublishWatch() error {
	w := m.publishes
	if w == nil || w.ids != nil {
		return nil
	}
	defer w.Close()
	ctx, stop := context.WithTimeout(w.alive, requestTime)
	defer stop()
	if err := w.FlushWithContext(ctx); err != nil {
		return err
	}
	if err := w.Barrier(stop); err != nil {
		return err
	}
	<-ctx.Done()
	w.ids = w.storedIDs()
	if m.mode == cuttingOver {
		if err := m.lookUpIDs(); err != nil {
			return err
		}
	}
	for _, list := range w.ids {
		slices.SortFunc(list, func(a, b feed.ID) int { return cmp.Compare(a.Seq, b.Seq) })
	}
	return nil
}

// idsOf returns the last ids of a stream, unless it was replaced during the watch. w may be nil.
func (w *publishWatch) idsOf(s *stream) []feed.ID {
	if w == nil || !s.Created.Equal(w.created[s.Config.Name]) {
		return nil
	}
	return w.ids[s.Config.Name]
}

// storedIDs returns the ids of each stream. A reply subject that was used twice proves nothing.
func (w *publishWatch) storedIDs() map[string][]feed.ID {
	w.mu.Lock()
	defer w.mu.Unlock()
	ids := map[string][]feed.ID{}
	for _, exchanges := range []map[string]*exchange{w.older, w.newer} {
		for _, e := range exchanges {
			if e.publishes == 1 && e.answers == 1 && e.id != "" && e.seq > 0 {
				ids[e.stream] = append(ids[e.stream], feed.ID{Seq: e.seq, ID: []byte(e.id)})
			}
		}
	}
	return ids
}
