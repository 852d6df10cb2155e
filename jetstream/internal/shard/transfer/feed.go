package transfer

import (
	"fmt"
	"io"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
)

// feeding is a restore that reads a feed instead of an archive.
type feeding struct {
	*Restore
	batch     []store.Message
	bytes     []byte // of batch
	consumers []*feed.Consumer
	ids       recentIDs
}

// headerRoom is the size by which a message may exceed max_payload, because servers add headers to copies.
const headerRoom = 64 << 10

func (r *Restore) runFeed() error {
	in, err := feed.NewReader(r.upload)
	if err != nil {
		return err
	}
	f := &feeding{Restore: r}
	for {
		kind, err := in.Next()
		if err == nil && kind != feed.KindMessage {
			err = f.store()
			f.batch = nil
		}
		if err != nil {
			return err
		}
		switch kind {
		case feed.KindMessage:
			err = f.add(in.Message)
		case feed.KindCheck:
			err = r.await(func(done func(error)) { r.target.CheckMessages(in.Check, done) })
		case feed.KindRemoval:
			err = r.await(func(done func(error)) { r.target.RemoveMessages(&in.Removal, done) })
		case feed.KindConsumer:
			err = f.addConsumer(in.Consumer)
		case feed.KindEnd:
			return f.complete(&in.End)
		}
		if err != nil {
			return err
		}
	}
}

func (f *feeding) add(m store.Message) error {
	size := len(m.Header) + len(m.Payload)
	if most := f.all.env.MaxPayload; most > 0 && size > most+headerRoom && size-serverheaders.Bytes(m.Header) > most+headerRoom {
		return fmt.Errorf("message sequence %d exceeds maximum payload size", m.Seq)
	}
	f.ids.add(&m, int64(f.config.Window()))
	f.bytes = m.CopyTo(f.bytes)
	if f.batch = append(f.batch, m); len(f.batch) < batchMessages && len(f.bytes) < batchBytes {
		return nil
	}
	return f.store()
}

func (f *feeding) store() error {
	if len(f.batch) == 0 {
		return nil
	}
	err := f.await(func(done func(error)) { f.target.AddMessages(f.batch, done) })
	f.batch = f.batch[:0]
	f.bytes = nil
	return err
}

// consumersMax bounds the consumers of a feed, which wait in memory for its end.
const consumersMax = 1 << 20

func (f *feeding) addConsumer(c *feed.Consumer) error {
	if len(f.consumers) == consumersMax {
		return fmt.Errorf("the stream has more than %d consumers", consumersMax)
	}
	f.consumers = append(f.consumers, c)
	return nil
}

func (f *feeding) complete(end *feed.End) error {
	if _, err := io.Copy(io.Discard, f.upload); err != nil { // reads up to the client's last chunk
		return err
	}
	list := make([]*backup.Consumer, len(f.consumers))
	for i, c := range f.consumers {
		list[i] = &c.Consumer
	}
	if err := f.await(func(done func(error)) { f.admission.CheckConsumers(list, false, done) }); err != nil {
		return err
	}
	f.ids.merge(end, int64(f.config.Window()))
	if err := f.await(func(done func(error)) { f.target.EndFeed(end, f.consumers, done) }); err != nil {
		return err
	}
	archive := &backup.Reader{State: end.State}
	archive.IDs = append(end.RemovedIDs, f.ids.lists...)
	return f.await(func(done func(error)) { f.target.Complete(archive, done) })
}
