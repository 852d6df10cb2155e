package migrate

import (
	"context"
	"encoding/json"
	"maps"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store/seqset"
)

// ackWatch listens to the acknowledgements of the source's clients. It has its own connection, because the user may lack the
// permission, and a flood must not delay the copy. Missing or stale records make the count in derive wrong, and are never trusted alone.
type ackWatch struct {
	*side
	messages chan *nats.Msg
	barrier  chan struct{}

	mu        sync.Mutex // guards the rest
	consumers map[[2]string]*answers
}

// answers has what the clients of one consumer have sent, by stream sequence.
type answers struct {
	settled, spent seqset.Set
	open           map[uint64]answer
}

// answer is the last NAK or progress report for a message.
type answer struct {
	deliveries  uint64
	consumerSeq uint64 // of the answered delivery
	at          time.Time
	nak         bool
	delay       time.Duration
}

const (
	consumerEvents = "$JS.EVENT.ADVISORY.CONSUMER."
	// These bound the memory. Beyond them, records are dropped.
	ackBacklogMax   = 32 << 10
	ackConsumersMax = 64 << 10
	ackRecordsMax   = 64 << 10 // of each kind, for one consumer
)

// watchAcks returns nil if the source takes no further connection.
func watchAcks(ctx context.Context, from Endpoint) *ackWatch {
	s, err := connect(ctx, "source", from)
	if err != nil {
		return nil
	}
	w := &ackWatch{side: s, messages: make(chan *nats.Msg, ackBacklogMax), barrier: make(chan struct{}), consumers: map[[2]string]*answers{}}
	s.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) { w.forget() })
	s.SetReconnectHandler(func(*nats.Conn) { w.forget() })
	for _, subject := range []string{api.AckPrefix + ">", consumerEvents + "MAX_DELIVERIES.>", consumerEvents + "DELETED.>"} {
		_, _ = s.ChanSubscribe(subject, w.messages) // a failure only leaves answers unknown
	}
	go w.run()
	w.catchUp()
	return w
}

func (w *ackWatch) run() {
	for {
		select {
		case m := <-w.messages:
			w.record(m)
		case <-w.barrier:
			for range len(w.messages) {
				w.record(<-w.messages)
			}
		case <-w.alive.Done():
			return
		}
	}
}

// catchUp returns when all that the server has sent so far is recorded. w may be nil.
func (w *ackWatch) catchUp() {
	if w == nil {
		return
	}
	ctx, stop := context.WithTimeout(w.alive, requestTime)
	defer stop()
	_ = w.FlushWithContext(ctx) // a failure only leaves answers unknown
	for range 2 {               // run takes the second one after it has handled the first
		select {
		case w.barrier <- struct{}{}:
		case <-ctx.Done():
		}
	}
}

// forget follows a loss of messages, which may have included the deletion of a consumer.
func (w *ackWatch) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.consumers)
}

func (w *ackWatch) record(m *nats.Msg) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ack, ok := api.ParseAck([]byte(m.Subject)); ok && ack.StreamSeq < math.MaxInt64 {
		w.entry(string(ack.Stream), string(ack.Consumer)).add(&ack, api.ParseReply(m.Data))
		return
	}
	var event api.AckEvent // the advisories have the same names for these fields
	kind, isEvent := strings.CutPrefix(m.Subject, consumerEvents)
	if !isEvent || json.Unmarshal(m.Data, &event) != nil || event.StreamSeq >= math.MaxInt64 {
		return
	}
	if strings.HasPrefix(kind, "DELETED.") {
		delete(w.consumers, [2]string{event.Stream, event.Consumer})
		return
	}
	a := w.entry(event.Stream, event.Consumer)
	addBounded(&a.spent, event.StreamSeq)
	delete(a.open, event.StreamSeq)
}

func (w *ackWatch) entry(stream, consumer string) *answers {
	key := [2]string{stream, consumer}
	a := w.consumers[key]
	if a == nil {
		a = &answers{open: map[uint64]answer{}}
		if len(w.consumers) < ackConsumersMax {
			w.consumers[key] = a
		}
	}
	return a
}

func (a *answers) add(ack *api.Ack, reply api.Reply) {
	seq := ack.StreamSeq
	switch reply.Verb {
	case api.VerbAck, api.VerbNext, api.VerbTerm:
		addBounded(&a.settled, seq)
		delete(a.open, seq)
	case api.VerbNak, api.VerbProgress:
		if len(a.open) >= ackRecordsMax {
			clear(a.open)
		}
		deliveries := max(ack.Deliveries, a.open[seq].deliveries)
		a.open[seq] = answer{deliveries: deliveries, consumerSeq: ack.ConsumerSeq, at: time.Now(),
			nak: reply.Verb == api.VerbNak, delay: reply.Delay}
	}
}

// addBounded adds a sequence. The oldest ones give way, because the ack floor has probably passed them.
func addBounded(set *seqset.Set, seq uint64) {
	set.Add(seq, seq)
	if set.Ranges() > ackRecordsMax {
		set.DropBelow(set.NextAbsent(nextIn(set, 0)))
	}
}

// nextIn returns the first member of a set from a sequence on, or math.MaxInt64.
func nextIn(set *seqset.Set, from uint64) uint64 {
	next := uint64(math.MaxInt64)
	set.Each(from, math.MaxInt64, func(r seqset.Range) bool {
		next = max(r.First, from)
		return false
	})
	return next
}

// of returns a copy of a consumer's answers. w may be nil.
func (w *ackWatch) of(stream, consumer string) *answers {
	if w == nil {
		return new(answers)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.entry(stream, consumer)
	return &answers{settled: a.settled.Clone(), spent: a.spent.Clone(), open: maps.Clone(a.open)}
}
