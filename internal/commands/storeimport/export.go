package storeimport

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"peregrine/internal/base/machine"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
	"peregrine/internal/vfs/overlay"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// ExportOptions describe an export. Of Options, only Server, DryRun, AcceptLoss, Found and Progress apply.
type ExportOptions struct {
	Options
	// Source is the data directory of a stopped Peregrine. The caller holds its lock. SourcePath is its name.
	Source     vfs.FS
	SourcePath string
	// Target is the store_dir of the result. It must have no data.
	Target string
	// Quarantine takes the streams in quarantine instead of the others.
	Quarantine bool
}

// Export copies the streams and consumers of a member of a cluster to a data directory for a single server, which has the same
// keys. It only reads the source, and removes what it wrote after an error. Errors: ErrInUse, ErrLoss, those of engine.Open,
// that of ctx, and those of the disk.
func Export(ctx context.Context, o ExportOptions) (*Report, error) {
	target, err := checkTarget(&o)
	if err != nil {
		return nil, err
	}
	over, err := overlay.New(o.Source)
	if err != nil {
		return nil, err
	}
	defer over.Close()
	c := &conversion{Options: o.Options}
	c.report.Data = filepath.Join(target, storedir.Native)
	// The engine is not closed, because Close would write checkpoints, and only to memory.
	e, report, err := engine.Open(over, engine.Options{
		Salvage: true, Keys: o.Server.CatalogKeys(), RoomBytes: new(int64(1 << 20)),
		Stream: func(_ engine.ID, entry []byte) engine.StreamOptions {
			return engine.StreamOptions{Keys: o.Server.KeysOf(entry)}
		},
		Consumer: func(_, _ engine.ID, entry []byte) []store.Key { return o.Server.KeysOf(entry) },
	})
	if err != nil {
		return nil, err
	}
	c.planReplicas(e, report, o.Quarantine)
	if o.DryRun || c.refusesLoss() {
		return &c.report, c.endExport(c.rehearse(ctx))
	}
	if c.disk, err = vfs.OpenDisk(target, vfs.DiskOptions{}); err != nil {
		return nil, err
	}
	c.handOver = func() error { return machine.GiveTo(filepath.Join(target, storedir.Importing), o.SourcePath) }
	return &c.report, c.building(func() error { return c.export(ctx) })
}

// checkTarget returns the absolute name of the target.
func checkTarget(o *ExportOptions) (string, error) {
	target, err := filepath.Abs(o.Target)
	source, sourceErr := filepath.Abs(o.SourcePath)
	contents, lookErr := storedir.Look(target)
	if err = errors.Join(err, sourceErr, lookErr); err != nil {
		return "", err
	}
	if inner, err := filepath.Rel(source, target); err == nil && filepath.IsLocal(inner) {
		return "", fmt.Errorf("%s lies within the data that is exported", target)
	}
	if _, err := os.Lstat(contents.Data); err == nil {
		return "", fmt.Errorf("%s exists already: name another store_dir for the result", contents.Data)
	}
	return target, nil
}

func (c *conversion) export(ctx context.Context) error {
	var err error
	if !c.report.Resumed { // the earlier attempt has checked the room, and has taken a part of it
		err = c.checkRoom()
	}
	if r := &c.report; r.Needed > r.Free {
		return fmt.Errorf("the disk is too small: the export needs up to %d MiB, and %d MiB are free", r.Needed>>20+1, r.Free>>20)
	}
	if err == nil {
		err = c.endExport(c.write(ctx))
	}
	if err == nil {
		err = errors.Join(ctx.Err(), c.handOver())
	}
	if err == nil {
		err = c.rename(storedir.Importing, storedir.Native)
	}
	if err == nil {
		_ = c.disk.Remove(path.Join(storedir.Native, importLock)) // the file means nothing here
	}
	return err
}

// endExport completes the report after all messages were read with the result err.
func (c *conversion) endExport(err error) error {
	if err != nil {
		return err
	}
	for _, p := range c.plans {
		c.report.Streams = append(c.report.Streams, p.summary())
	}
	if c.refusesLoss() {
		return ErrLoss
	}
	return nil
}
