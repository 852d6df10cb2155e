package storeimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"peregrine/codec"
	"peregrine/internal/base/machine"
	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/natsstate"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// writeBytes is the size of the messages of one write job.
const writeBytes = 4 << 20

// read calls visit for the messages of a stream that Peregrine can store, and sets their TTL.
func (c *conversion) read(ctx context.Context, p *plan, verb string, visit func(*store.Message) error) error {
	checked := func(m *store.Message) error {
		if len(m.Subject) == 0 || len(m.Header) > store.HeaderBytesMax || size(m) > store.RecordBytesMax-recordOverhead {
			c.loss(p.Dir, "message %d cannot be stored: its subject has %d bytes, its header %d and its payload %d",
				m.Seq, len(m.Subject), len(m.Header), len(m.Payload))
			return nil
		}
		if len(m.Header) > 0 && !p.noTTL {
			m.TTL = catalog.StoredTTL(m.Header)
		}
		return visit(m)
	}
	if p.produce != nil {
		return p.produce(ctx, checked)
	}
	sources := natsstate.NewSources(p.config, false)
	err := p.Read(func(m *store.Message) error {
		sources.Add(uint64(m.Seq), m.Header)
		p.recordTime(m)
		return checked(m)
	}, c.progress(ctx, verb, p))
	if err == nil {
		c.checkSources(p, sources)
		c.checkIndex(p)
	}
	return err
}

// checkIndex names a stream whose files may lack removals. Only the index records those by limits and expiry.
func (c *conversion) checkIndex(p *plan) {
	if p.Indexed < p.Last && p.Msgs > 0 {
		c.note(p.Dir, "the index lacks the changes after message %d, as after a crash. Messages that were replaced or purged since "+
			"can come back, as in a restart of nats-server", p.Indexed)
	}
}

// checkSources names the sources without a position. That is no loss by the import: the folder does not have the position.
func (c *conversion) checkSources(p *plan, found *natsstate.Sources) {
	for _, source := range p.config.Sources {
		index := origin.IndexName(source)
		stored := slices.ContainsFunc(p.Sources, func(s natsstore.Source) bool { return s.Index == index })
		if _, certain := found.Of(source, p.Last); !certain && !stored && source.Consumer == nil {
			c.note(p.Dir, "%s", natsstate.Unknown(source))
		}
	}
}

// recordOverhead is the size of a record of package store without subject, header and payload.
const recordOverhead = 40

func size(m *store.Message) int { return len(m.Subject) + len(m.Header) + len(m.Payload) }

// rehearse reads all messages and only counts them.
func (c *conversion) rehearse(ctx context.Context) error {
	c.begin(1)
	return c.each(ctx, c.plans, func(ctx context.Context, p *plan) error {
		sizes := store.NewMemory(store.Options{})
		err := c.read(ctx, p, "reading", func(m *store.Message) error {
			p.result.Msgs++
			p.result.Bytes += sizes.SizeOf(m)
			return nil
		})
		p.result.Last = store.Seq(p.Last)
		return err
	})
}

// limits returns the limits of the imported stream. Nothing may change in one that is not served.
func (p *plan) limits() store.Limits {
	if p.offline {
		return noLimits
	}
	return stream.Limits(p.config)
}

// fill writes the messages of a stream, reads them back from the disk, and applies the limits.
func (c *conversion) fill(ctx context.Context, target vfs.FS, p *plan) error {
	var written digest
	rollups := map[string]store.Seq{}
	err := c.change(target, p, true, func(w *writer) error {
		p.held = heldBy(w.msgs)
		written.msgs, _ = w.msgs.Held()
		err := c.read(ctx, p, "writing", func(m *store.Message) error {
			if c.countsOnly {
				written.msgs++
			} else {
				written.add(m)
			}
			p.noteRollup(m, rollups)
			return w.append(m)
		})
		if err != nil {
			return err
		}
		// The last messages may be deleted, and an empty stream may begin at a later sequence.
		if _, last := w.msgs.Bounds(); uint64(last) < p.Last {
			return w.msgs.Skip(store.Seq(p.Last), p.LastTime)
		} else if first := store.Seq(p.config.FirstSeq); last == 0 && first > 1 {
			_, err = w.msgs.Compact(first)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.change(target, p, false, func(w *writer) error {
		if held, _ := w.msgs.Held(); held != written.msgs {
			return errVerify
		} else if !c.countsOnly {
			if err := verify(w.msgs, written, p.DiskBytes, c.progress(ctx, "verifying", p)); err != nil {
				return err
			}
		}
		err := applyLimits(w.msgs, p.limits(), rollups)
		if err == nil {
			p.result, err = w.msgs.State()
		}
		return err
	})
}

// noteRollup records a rollup that the index does not know, by its filter. The limit per subject may have
// removed a message without a tombstone before the rollup removed the others, and that message must not
// come back. A copy of another stream's message may have the header without its effect.
func (p *plan) noteRollup(m *store.Message, rollups map[string]store.Seq) {
	if c := p.config; uint64(m.Seq) <= p.Indexed || len(m.Header) == 0 || p.offline || c.MaxMsgsPerSubject <= 0 || c.Mirror != nil ||
		len(c.Sources) > 0 {
		return
	}
	switch string(codec.HeaderGet(m.Header, "Nats-Rollup")) {
	case "sub":
		if !bytes.ContainsAny(m.Subject, "*>") {
			rollups[string(m.Subject)] = m.Seq
		}
	case "all":
		rollups[">"] = m.Seq
	}
}

// applyLimits removes the messages that limits had removed before a crash, which the blocks still have. Old
// messages of a subject go first, so that they do not push others beyond the limits of the whole stream.
func applyLimits(msgs *store.Messages, limits store.Limits, rollups map[string]store.Seq) error {
	for filter, seq := range rollups {
		if seq > 1 {
			if _, err := msgs.Purge(store.Purge{Filter: store.NewFilter(filter), Before: seq}); err != nil {
				return err
			}
		}
	}
	return errors.Join(msgs.SetLimits(store.Limits{MaxMsgsPerSubject: limits.MaxMsgsPerSubject}), msgs.SetLimits(limits))
}

// writer changes a stream of a closed engine. One write job runs while the next messages arrive.
type writer struct {
	msgs    *store.Messages
	running chan *store.Job // receives the running job at its end; nil without one
	bytes   int             // of the messages since the last job
	// With resumable, the writer makes checkpoints. unsaved is the size of the messages since the last one.
	resumable bool
	unsaved   int
}

// stillLog is the log of a closed engine: it takes no records, and stays at the stream's checkpoint.
type stillLog struct{ position uint64 }

func (*stillLog) Append(uint8, []byte, []byte) {}
func (l *stillLog) End() uint64                { return l.position }
func (l *stillLog) Committed() uint64          { return l.position }
func (*stillLog) Need(uint64)                  {}
func (*stillLog) AssertionFailed(error)        {}

// change opens the messages of a stream, calls do, and makes the result durable. With appends, do reads no message.
func (c *conversion) change(target vfs.FS, p *plan, appends bool, do func(*writer) error) error {
	log := new(stillLog)
	msgs, report, err := store.Open(store.Options{Log: log}, store.Files{
		FS: target, Dir: fmt.Sprintf("streams/%016x/messages", uint64(p.id)), // see package engine, Layout
		Compress: p.config.Compression == api.CompressionS2, Keys: c.Server.KeysOf(p.entry), CacheBytes: 1, ReuseChunks: appends,
	})
	if err != nil {
		return err
	}
	defer msgs.Close()
	if report.Fresh || len(report.Damage)+len(report.Lost)+len(report.Quarantined) > 0 {
		return errors.Join(append(report.Damage, errVerify)...)
	}
	log.position = report.Position
	msgs.Compactor().LimitBlocks(c.blockBytes(p))
	w := &writer{msgs: msgs, resumable: c.filling}
	err = do(w)
	if failed := w.wait(); failed != nil || (err != nil && !c.resumable(err)) {
		return errors.Join(err, failed)
	}
	msgs.Checkpoints().RequestLast()
	return errors.Join(err, w.drain())
}

// drain runs jobs until none is pending.
func (w *writer) drain() error {
	for w.msgs.Checkpoints().Pending() {
		if !w.start() {
			return errors.Join(w.msgs.Stopped(), errors.New("the checkpoint does not proceed"))
		}
		if err := w.wait(); err != nil {
			return err
		}
	}
	return nil
}

// blockBytes keeps blocks small under small limits, as the server does: space returns a block at a time.
func (c *conversion) blockBytes(p *plan) int {
	size := int64(8 << 20)
	if p.config.MaxBytes > 0 {
		size = min(size, max(p.config.MaxBytes/8, 1<<20))
	}
	if c.Server.MaxStorage > 0 {
		size = min(size, max(c.Server.MaxStorage/32, 256<<10))
	}
	return int(size)
}

func (w *writer) append(m *store.Message) error {
	if err := w.msgs.AppendAt(m); err != nil {
		return err
	}
	if w.bytes += size(m) + recordOverhead; w.bytes < writeBytes {
		return nil
	}
	if w.resumable {
		w.unsaved += w.bytes
	}
	w.bytes = 0
	if err := w.wait(); err != nil {
		return err
	}
	w.msgs.ShedColumns()
	if w.unsaved >= checkpointBytes {
		w.unsaved = 0
		w.msgs.Checkpoints().Request()
		return w.drain()
	}
	w.start()
	return nil
}

// start starts the next job, if there is one.
func (w *writer) start() bool {
	job := w.msgs.Work()
	if job == nil {
		return false
	}
	w.running = make(chan *store.Job, 1)
	go func(done chan<- *store.Job) {
		job.Run()
		done <- job
	}(w.running)
	return true
}

// wait waits for the running job. It returns the reason why the stream cannot go on.
func (w *writer) wait() error {
	if w.running != nil {
		w.msgs.Finish(<-w.running)
		w.running = nil
	}
	if w.msgs.Full() {
		return machine.ErrFull
	}
	return w.msgs.Stopped()
}
