package storeimport

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"peregrine/internal/base/machine"
	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A Restored stream comes from a backup.
type Restored struct {
	Entry     catalog.Stream[json.RawMessage]
	Consumers []catalog.Consumer[json.RawMessage]
	States    []store.ConsumerChange // of Consumers

	Last, Msgs, Bytes uint64
	LastTime          int64
	// Messages calls visit for each message after held.Last, in order.
	Messages func(ctx context.Context, held Held, visit func(*store.Message) error) error
	// NoTTL stores the messages without the TTL in their headers.
	NoTTL bool
}

// Restore makes a store_dir for a single server, which must have no data yet. Of Options, only Server, Found and Progress
// apply. It removes what it wrote after an error other than ErrResumable. It does not read the messages back: their checksums were
// checked on the way, and the backup stays.
func Restore(ctx context.Context, o Options, target string, streams []*Restored, resume Resume) (*Report, error) {
	target, err := filepath.Abs(target)
	if err != nil {
		return nil, err
	}
	contents, err := storedir.Look(target)
	if err != nil {
		return nil, err
	}
	if _, err := os.Lstat(contents.Data); err == nil {
		return nil, fmt.Errorf("%s exists already: name a new store_dir", contents.Data)
	}
	c := &conversion{Options: o, handOver: func() error { return machine.GiveTo(filepath.Join(target, storedir.Importing), target) }}
	c.resume = resume
	c.countsOnly = true
	c.report.Data = filepath.Join(target, storedir.Native)
	for _, r := range streams {
		if err := c.planRestored(r); err != nil {
			return nil, err
		}
	}
	if c.disk, err = vfs.OpenDisk(target, vfs.DiskOptions{}); err != nil {
		return nil, err
	}
	return &c.report, c.building(func() error {
		if err := c.export(ctx); err != nil {
			return cmp.Or(ctx.Err(), err) // the cause of an interruption may be any error
		}
		return nil
	})
}

func (c *conversion) planRestored(r *Restored) error {
	config, offline, err := api.ReadStored[api.StreamConfig](r.Entry.Config)
	if err != nil {
		return err
	}
	p := &plan{Stream: new(natsstore.Stream), opened: true, config: config, offline: offline != "", noTTL: r.NoTTL}
	p.Account = r.Entry.Account
	p.Name = config.Name
	p.Last = r.Last
	p.Indexed = r.Last
	p.LastTime = r.LastTime
	p.Dir = p.title()
	p.Msgs = r.Msgs
	p.Bytes = r.Bytes
	p.DiskBytes = int64(r.Bytes)
	entry := streamEntry{Account: r.Entry.Account, Created: r.Entry.Created, Config: r.Entry.Config, InMemory: r.Entry.InMemory}
	if p.entry, err = catalog.Encode(entry); err != nil {
		return err
	}
	for i, entry := range r.Consumers {
		p.consumers = append(p.consumers, &consumerPlan{entry: entry, state: r.States[i]})
	}
	p.produce = func(ctx context.Context, visit func(*store.Message) error) error {
		progress := c.progress(ctx, "restoring", p)
		read := 0
		var writeErr error
		err := r.Messages(ctx, p.held, func(m *store.Message) error {
			writeErr = visit(m)
			read += size(m) + recordOverhead
			if read >= writeBytes && writeErr == nil {
				writeErr = progress(int64(read))
				read = 0
			}
			return writeErr
		})
		if err != nil && writeErr == nil && c.filling && c.resume.Transient(err) {
			return transientError{err}
		}
		return err
	}
	c.plans = append(c.plans, p)
	return nil
}
