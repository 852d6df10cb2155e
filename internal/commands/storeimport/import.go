package storeimport

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"peregrine/internal/base/machine"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
	"peregrine/jetstream"
)

// Callers test for these errors with errors.Is.
var (
	// ErrInUse means that a server or another import uses the store_dir.
	ErrInUse = errors.New("in use")
	// ErrLoss means that a part of the data cannot be imported, and that Options.AcceptLoss is not set.
	ErrLoss = errors.New("a part of the data cannot be imported")
)

// Options of an import.
type Options struct {
	// Server has the store_dir, the keys and the limits of the server.
	Server *jetstream.Options
	// DryRun reads everything and writes nothing.
	DryRun bool
	// AcceptLoss imports the rest if a part of the data cannot be read. For a member, see also storedir.Member.
	AcceptLoss bool
	// Again replaces the result of an earlier import, which is kept under another name.
	Again bool
	// Without names the members of the old cluster that will never start. It also applies to a finished import.
	Without []string
	// Alone imports the replicas of a member as the streams of a single server.
	Alone bool

	// Found receives each finding, with an absolute path.
	Found func(natsstore.Finding)
	// Progress receives the bytes that are done and the bytes of the present step, and what that step does.
	Progress func(done, total int64, doing string)
}

// A Report is the result of an import.
type Report struct {
	// Data is the folder of Peregrine's data.
	Data string
	// Nothing is the reason why there was nothing to do, or empty.
	Nothing string
	// Previous is the new name of the folder of an earlier import, or empty.
	Previous string
	// Inside means that Data lies in the folder of nats-server.
	Inside bool
	// Member means that Data is for a member of a cluster. Amended means that only Options.Without and AcceptLoss were stored.
	Member, Amended bool
	// Resumed means that a restore has gone on with the work of an interrupted one.
	Resumed bool
	// Needed is an upper estimate of the disk space for the import, and Free the free space before it, in bytes.
	Needed, Free int64
	Streams      []Summary // sorted by account and name, then those that the import has made
	Losses       int       // findings of lost data
}

// A Summary describes an imported stream.
type Summary struct {
	Account, Name string
	Msgs, Bytes   uint64
	Last          uint64 // the last sequence
	Consumers     int
}

// Run imports the store_dir. After an error it has removed what it wrote. With ErrLoss, the report is
// that of a dry run. Errors: ErrInUse, ErrLoss, natsstore.ErrNoKey, that of ctx, and
// those of the disk.
func Run(ctx context.Context, o Options) (*Report, error) {
	dir, err := filepath.Abs(o.Server.Dir)
	if err != nil {
		return nil, err
	}
	contents, err := storedir.Look(dir)
	if err != nil {
		return nil, err
	}
	if contents.Imported && o.amends(contents.Data) {
		return &Report{Data: contents.Data, Amended: true}, amend(&o, contents.Data)
	}
	if report, err := refuse(&contents, dir, o.Again); report != nil || err != nil {
		return report, err
	}
	native, parent := filepath.Join(dir, storedir.Native), dir
	if contents.Imported {
		parent = filepath.Dir(contents.Data)
	} else if machine.Separate(native, dir) {
		parent = native
	}
	disk, err := vfs.OpenDisk(parent, vfs.DiskOptions{ReadOnly: o.DryRun})
	if err != nil {
		return nil, err
	}
	c := &conversion{
		Options: o, source: os.DirFS(native), sourcePath: native, disk: disk,
		unused:   func() error { return checkUnused(native) },
		handOver: func() error { return machine.GiveTo(filepath.Join(parent, storedir.Importing), native) },
	}
	c.report.Data = filepath.Join(parent, storedir.Imported)
	c.report.Inside = parent == native
	err = c.run(ctx)
	if c.report.Previous != "" {
		c.report.Previous = filepath.Join(parent, c.report.Previous)
	}
	return &c.report, err
}

// refuse returns a report if there is nothing to do, and an error if nothing can be done.
func refuse(c *storedir.Contents, dir string, again bool) (*Report, error) {
	native := filepath.Join(dir, storedir.Native)
	switch {
	case c.Own && c.Foreign && len(storedir.Survey(os.DirFS(native))) > 0:
		return nil, fmt.Errorf("%s has data of both Peregrine and nats-server, which an import does not merge: "+
			"move the folders of nats-server's accounts to the folder %q of another store_dir, and import that", native, storedir.Native)
	case c.Own:
		return &Report{Data: c.Data, Nothing: "the folder has Peregrine's own data"}, nil
	case c.Imported && !again && c.Foreign:
		if err := c.Outdated(); err != nil {
			return nil, err
		}
		fallthrough
	case c.Imported && !again:
		return &Report{Data: c.Data, Nothing: "the folder is imported already"}, nil
	case c.Foreign:
		return nil, nil
	}
	if _, err := os.Stat(native); err != nil {
		return nil, fmt.Errorf("this is not the store_dir of a nats-server: %w", err)
	}
	if c.Imported {
		return nil, fmt.Errorf("%s has no data of nats-server to import again", native)
	}
	return &Report{Data: c.Data, Nothing: "the folder has no streams"}, nil
}
