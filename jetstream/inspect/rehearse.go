package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"peregrine/internal/vfs/overlay"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// Rehearse opens the directory with the engine and reports the changes that this
// would make. It changes nothing. The directory must have a catalog.
func (d *Directory) Rehearse(o Options) (*Report, error) {
	if !d.catalog {
		return nil, fmt.Errorf("inspect: no catalog: %w", ErrEmpty)
	}
	l := d.look(o)
	if err := l.parts(false); err != nil {
		return nil, err
	}
	if err := l.rehearse(); err != nil {
		return nil, err
	}
	return l.finish(), nil
}

// rehearse opens the directory with the engine on an overlay.
func (l *look) rehearse() error {
	o, err := l.opening()
	if err != nil {
		return err
	}
	l.report.Opened = o
	return nil
}

func (l *look) opening() (*Opening, error) {
	l.at = "opening"
	over, err := overlay.New(l.fs)
	if err != nil {
		return nil, err
	}
	defer over.Close()
	// The engine is not closed, because Close would write checkpoints, and only
	// to memory.
	e, report, err := engine.Open(over, engine.Options{
		Log:      commitlog.Options{IsolateUnreadable: true, SegmentBytesMin: 64 << 10},
		Keys:     l.Keys,
		Stream:   func(_ engine.ID, meta []byte) engine.StreamOptions { return engine.StreamOptions{Keys: l.keys(meta)} },
		Consumer: func(_, _ engine.ID, meta []byte) []store.Key { return l.keys(meta) },
	})
	if errors.Is(err, fs.ErrPermission) {
		return nil, err
	}
	o := &Opening{Changes: []Change{}}
	switch {
	case errors.Is(err, engine.ErrKey):
		o.Error = err.Error()
		l.report.add(finding(store.Note, ".", -1, "not opened for a rehearsal: "+err.Error()))
	case err != nil:
		o.Error = err.Error()
		l.report.add(finding(store.Damage, ".", -1, "the engine does not open it: "+err.Error()))
	default:
		l.opened(o, e, report)
	}
	changes, err := over.Changes()
	if err != nil {
		return nil, err
	}
	for _, c := range changes {
		o.Changes = append(o.Changes, changeOf(c))
	}
	if o.Error == "" {
		l.copies(o)
	}
	return o, nil
}

// copies adds the invalid copies of states. The engine writes them again soon after
// an opening, with the first checkpoint.
func (l *look) copies(o *Opening) {
	for _, f := range l.report.Findings {
		if end := path.Ext(f.File); f.Severity != store.Repairable.String() || end != ".a" && end != ".b" ||
			slices.ContainsFunc(o.Changes, func(c Change) bool { return c.File == f.File }) {
			continue
		}
		c := Change{Kind: overlay.Written.String(), File: f.File}
		if e, err := l.fs.Stat(f.File); err == nil {
			c.Size = e.Size
			c.Ranges = [][2]int64{{0, e.Size}}
		}
		o.Changes = append(o.Changes, c)
	}
}

// opened converts the engine's report of an opening.
func (l *look) opened(o *Opening, e *engine.Engine, report *engine.Report) {
	o.Streams, o.Consumers, o.Replayed = report.Streams, report.Consumers, report.Replayed
	for _, s := range e.Shards() {
		s.Streams(func(st *engine.StreamAsset) {
			state, _ := st.Messages.State() // unreadable messages are in the findings already
			o.Messages += state.Msgs
			if g := st.Group(); g != nil {
				l.replica(o, g)
			}
			st.Messages.CheckReferences(func(seq store.Seq, file string, off int64, err error) {
				f := finding(store.Damage, file, off, fmt.Sprintf("the log refers to it: %v", err))
				f.Lost = seqset.Range{First: uint64(seq), Last: uint64(seq)}
				l.report.add(f)
			})
		})
	}
	l.damages("log", report.Log.Damages) // with the checkpoints, more damage is visible than in the log alone
	broken := make([]engine.ID, 0, len(report.Broken))
	for id := range report.Broken {
		broken = append(broken, id)
	}
	slices.Sort(broken)
	for _, id := range broken {
		severity := store.Damage
		if errors.Is(report.Broken[id], store.ErrKey) {
			severity = store.Note
		}
		l.report.add(finding(severity, ".", -1, fmt.Sprintf("%s cannot be opened: %v", l.named(id), report.Broken[id])))
	}
	for _, id := range report.Lacking {
		l.report.add(finding(store.Damage, ".", -1, l.named(id)+" may lack messages that were in a damaged range of the log"))
	}
	if report.Unknown > 0 {
		l.report.add(finding(store.Note, ".", -1, fmt.Sprintf("%d records of the log are of owners that the catalog does not know", report.Unknown)))
	}
	for _, name := range report.Quarantined {
		l.report.add(finding(store.Repairable, name, -1, "the catalog does not know this folder: it will be moved here"))
	}
}

// replica reports the replica of a replicated stream that a server would not start.
func (l *look) replica(o *Opening, g *engine.Group) {
	o.Replicas++
	name := l.named(g.Stream().ID())
	switch err := g.Err(); {
	case err == nil:
	case g.InMemory():
		l.report.add(finding(store.Note, ".", -1, name+" was in memory: the server will copy it from another replica"))
	case errors.Is(err, store.ErrKey):
		l.report.add(finding(store.Note, ".", -1, fmt.Sprintf("%s cannot be opened: %v", name, err)))
	default:
		l.report.add(finding(store.Damage, ".", -1, fmt.Sprintf("the replica of %s cannot take part in its group: %v", name, err)))
	}
}

// named is what a text calls a stream or consumer.
func (l *look) named(id engine.ID) string {
	return l.titled(number(id))
}

func changeOf(c overlay.Change) Change {
	out := Change{Kind: c.Kind.String(), File: c.Name, Size: c.Size}
	if c.From != c.Name {
		out.From = c.From
	}
	for _, r := range c.Ranges {
		out.Ranges = append(out.Ranges, [2]int64{r.From, r.To})
	}
	return out
}
