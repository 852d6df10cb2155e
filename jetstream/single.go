package jetstream

import (
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/founding"
	"peregrine/jetstream/internal/replica"
	"peregrine/vfs"
)

// refuseSingle returns founding.ErrSingle if a directory that is in no cluster has streams. An opening writes files, so
// this one runs on an overlay. Other errors are left to the real opening.
func refuseSingle(disk vfs.FS, o *Options) error {
	if id, err := founding.Read(disk); err != nil || id.Cluster != 0 {
		return nil
	}
	if entries, err := disk.List("."); err != nil || len(entries) == 0 {
		return nil
	}
	over, err := vfs.NewOverlay(disk)
	if err != nil {
		return nil
	}
	defer over.Close()
	// The engine is not closed, because Close would only write checkpoints to memory.
	_, report, err := engine.Open(over, engine.Options{
		Log: commitlog.Options{SegmentBytesMin: 64 << 10}, Keys: o.CatalogKeys(),
		Stream: (&replica.Opening{Keys: o.derive}).Options, Consumer: o.consumerKeys,
	})
	if err == nil && !report.Clustered && report.Streams+len(report.Broken) > 0 {
		return founding.ErrSingle
	}
	return nil
}
