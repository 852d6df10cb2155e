package bench

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/protocols/objectstore"
	"peregrine/internal/seams/objects"
	jsstore "peregrine/jetstream/store"
)

func (u *backedUp) restore() {
	u.prepare(func() {
		u.fillLarge(2e9)
		u.begin(time.Hour)
		u.check(u.divide(u.path("repository"), u.path("long"), uint64(u.scaled(10_000))))
	})
	// cp would otherwise read from the disk what the restore finds in the page cache.
	for _, repositoryDir := range []string{"long", "repository"} {
		u.command(u.program, "backup", "check", u.path(repositoryDir))
	}
	timed := func(program string, args ...string) float64 {
		u.command("sync")
		took := u.command(program, append(args, u.path("result"))...) + u.command("sync")
		u.check(os.RemoveAll(u.path("result")))
		return took.Seconds()
	}
	copying := timed("cp", "-r", u.path("repository"))
	u.values["time_s"] = timed(u.program, "backup", "restore", u.path("repository"), "--into")
	u.values["restore_factor"] = u.values["time_s"] / copying
	u.values["long_restore_factor"] = timed(u.program, "backup", "restore", u.path("long"), "--into") / copying
}

// unsynced is a folder that does not wait for the disk.
type unsynced struct {
	objects.Store
	dir string
}

func (s unsynced) Put(_ context.Context, name string, data []byte) error {
	name = filepath.Join(s.dir, name)
	return errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600))
}

// divide writes the only stream of a backup to another folder, as a server does in so many intervals. A server would take hours.
func (u *backedUp) divide(from, to string, intervals uint64) error {
	c, err := readCatalog(u.ctx, from)
	u.check(err)
	list := c.Streams[c.Keys()[0]]
	states, err := c.Resolve(u.ctx, list[len(list)-1])
	u.check(err)
	whole := states[0]
	definitions, positions, err := whole.Consumers(u.ctx)
	u.check(err)
	folder, _, err := objectstore.Open(objectstore.Options{To: to})
	u.check(err)
	repository, err := backuprepo.NewRepository(unsynced{folder, to}, "", nil)
	u.check(err)
	var table backuprepo.Table
	var buffers backuprepo.Buffers
	u.check(table.Refresh(u.ctx, repository))

	var round *backuprepo.Round
	var p backuprepo.Point
	writer := backuprepo.Writer{ID: 1, Owner: 1}
	return whole.Messages(u.ctx, func(m *jsstore.Message) error {
		if round == nil {
			round = writer.Begin(repository, &table, &buffers, backuprepo.PackBytes, m.Time, 1)
			p = backuprepo.Point{Key: whole.Key, ID: p.ID + 1, Parent: p.ID, Number: p.ID + 1, Root: 1, Whole: p.ID == 0, Created: whole.Created,
				Last: p.Last}
		}
		seq := uint64(m.Seq)
		if err := round.Add(u.ctx, &p.Extents, m); err != nil || seq < p.Number*whole.Last/intervals {
			return err
		}
		err := round.End(u.ctx, &p.Extents)
		for i, part := range []any{definitions, positions} {
			if p.Whole && err == nil {
				text, _ := json.Marshal(part) // it has been JSON before
				p.Parts[i], err = round.Part(u.ctx, text)
			}
		}
		var added, present backuprepo.SeqsBuilder
		added.Add(p.Last+1, seq)
		present.Add(1, seq)
		p.Added, p.Last, p.Msgs, p.Bytes, p.Time, p.LastTime = added.Seqs(), seq, seq, whole.Bytes/whole.Msgs*seq, m.Time, m.Time
		round.Include(&p, present.Seqs(), false)
		err = errors.Join(err, round.Seal(u.ctx), writer.Finish(u.ctx, repository, &table, m.Time))
		round = nil
		return err
	})
}
