package leader

import (
	"errors"
	"math"

	"peregrine/internal/base/memory"
	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// Recover starts the consumers and sources of a stream that has data. fromArchive means that the data
// comes from a backup. failover may be nil. done runs on the shard when the stream can accept messages.
func (s *Stream) Recover(consumers []replica.StoredConsumer, fromArchive bool, failover *Failover, done func(error)) {
	s.recovering = true
	for i := range consumers {
		s.recoverConsumer(&consumers[i], failover)
	}
	s.savedIDs.order()
	if !fromArchive || len(s.consumers) > 0 { // a backup may leave the consumers out
		s.rules.Recheck()
	}
	s.learn(new(learnMemory), func(err error) {
		if err != nil {
			done(err)
			return
		}
		s.savedIDs.recall(math.MaxUint64)
		s.rules.IDs().SaveDue()
		if fromArchive {
			s.rules.IDs().KeepNewest()
		}
		s.memory.update(s)
		s.set.timers.Arm(&s.timer, s.rules.NextTick(), s.set.now) // for the recalled ids
		s.useOrigins(false).scan(func(err error) {
			if err != nil {
				done(err)
				return
			}
			s.finishExpiry(func() { done(s.origins.configure(true)) })
		})
	})
}

// finishExpiry removes the messages that have expired while nobody has led the stream, one batch in each task. Then it lets the
// consumers deliver, and calls done.
func (s *Stream) finishExpiry(done func()) {
	if s.gone {
		return
	}
	s.overdue = s.journal.ExpireSome(s.set.now)
	s.Expired()
	if s.overdue {
		s.host.Do(func() { s.finishExpiry(done) })
		return
	}
	s.recovering = false
	for _, c := range s.awaitingRecovery {
		c.ready = false
		c.wake()
	}
	s.awaitingRecovery = nil
	done()
}

func (s *Stream) recoverConsumer(c *replica.StoredConsumer, failover *Failover) {
	err := c.Err
	holdsIDs := c.Entry != nil && idlist.Is(c.Entry.Source)
	switch {
	case holdsIDs && c.Asset == nil:
		s.dropDamaged(c)
		return
	case c.Asset == nil: // the health registry has this error already
		s.addLost(c)
		return
	case err != nil:
	case holdsIDs:
		s.useSavedIDs().open(c.Asset)
	case c.Entry.Source != nil:
		s.useOrigins(true).open(c.Entry, c.Asset)
	default:
		var started *Consumer
		if started, err = s.startConsumer(c.Asset, c.Entry, &c.Entry.Config, false); err == nil && failover != nil {
			started.takeOver(failover)
		}
	}
	if err != nil {
		s.set.shared.Health.Lost(c.ID, err)
		s.addLost(c)
	}
}

// ConsumerConfigs returns the configurations of the stream's consumers, ordered by name.
func (s *Stream) ConsumerConfigs() (list []*api.ConsumerConfig) {
	for _, c := range s.byName() {
		list = append(list, c.config)
	}
	return list
}

// copyHeaders copies the messages that are in memory to msgs, without needless payloads, and removes their views. These would keep
// whole chunks in memory while the reads of all streams wait.
func copyHeaders(msgs []store.Message, views []store.View) (cold []store.View) {
	cold = views[:0]
	var buf []byte
	for i := range views {
		if m := &msgs[i]; views[i].Load(m) == nil {
			if !stream.LearnsPayload(m.Header) {
				m.Payload = nil
			}
			buf = m.CopyTo(buf)
		} else {
			*m = store.Message{}
			cold = append(cold, views[i])
		}
	}
	clear(views[len(cold):])
	return cold
}

// learnMemory serves all parts of learn. New memory for each part would double the heap of a recovery.
type learnMemory struct {
	msgs   []store.Message
	buffer []byte
}

// learn reads stored messages for the stream's tables of message ids and schedules, a part at a time.
// It calls done when the stream can accept messages, and then reads the rest.
func (s *Stream) learn(mem *learnMemory, done func(error)) {
	if s.gone {
		return
	}
	if s.rules.Learning() {
		s.memory.limitIDs(s)
	} else {
		s.memory.update(s)
		done(nil)
		done = func(err error) {
			if err != nil {
				s.env.Log.Errorf("JetStream stream %q has not read all of its schedules: %v", s.handle.Name, err)
			}
		}
	}
	held, _ := s.journal.Messages().Held()
	most := uint64(1024)
	if b := s.set.shared.Budget; b.Tree().Hard() { // all streams may have these lists at once
		most = uint64(min(max(16*b.Tree().Heap()/max(b.Pool(memory.Streams).Used(), 1), 16), 1024))
	}
	views, err := s.rules.Unlearnt(make([]store.View, 0, min(most, held+1)))
	if len(views) == 0 && s.retryLater(err, func() { s.learn(mem, done) }) {
		return
	}
	if (err != nil && !errors.Is(err, store.ErrUnavailable)) || len(views) == 0 {
		s.set.timers.Arm(&s.timer, s.rules.NextTick(), s.set.now) // for the schedules
		done(err)
		return
	}
	mem.msgs = append(mem.msgs[:0], make([]store.Message, len(views))...)
	msgs := mem.msgs
	if s.set.shared.Budget.Tree().Hard() {
		views = copyHeaders(msgs, views)
	}
	if size := store.Size(views); cap(mem.buffer) < size {
		mem.buffer = make([]byte, size+size/8)
	}
	s.host.Read(reads.Job{Views: views, Buffer: mem.buffer, Done: func(read []store.Message) {
		if s.gone {
			return
		}
		rest := read
		for i := range msgs {
			if msgs[i].Seq == 0 {
				msgs[i] = rest[0]
				rest = rest[1:]
			}
			if msgs[i].Seq == 0 {
				continue
			}
			s.savedIDs.recall(msgs[i].Seq + 1)
			if err := s.rules.Learn(&msgs[i]); err != nil {
				done(err)
				return
			}
		}
		reads.Recycle(read)
		s.learn(mem, done)
	}})
}
