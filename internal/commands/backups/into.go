package backups

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"peregrine/internal/commands/storeimport"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/natsstore"
	"peregrine/jetstream"
	"peregrine/jetstream/api"
)

// fileOverhead is the most by which a message counts more in a file than in memory.
const fileOverhead = 18

// Into makes a store_dir with all selected streams. server has the encryption keys of the result.
func (r *Reader) Into(ctx context.Context, o Selection, dir string, server *jetstream.Options) (*Result, error) {
	c, choices, err := r.Repository.Choose(ctx, r.options(&o), o.at())
	if err != nil {
		return nil, err
	}
	result, err := newResult(ctx, c, &o)
	if err != nil {
		return nil, err
	}
	if len(choices) == 0 {
		return nil, errors.Join(append(c.Damage, nothing(c, &o))...)
	}
	for _, k := range c.Keys() {
		switch s := c.Summary(k); {
		case len(c.Streams[k]) > 0 || s.Points == 0 || s.First.Created > o.at():
		case s.First.Pruned:
			return nil, fmt.Errorf("that time is before keep: the oldest point of '%s' is from %s. Name a later time, or other streams "+
				"with --account and --stream", k, timeOf(s.First.Time).Format(time.RFC3339Nano))
		default:
			result.warn("'%s' is left out: its first point is from %s", k, timeOf(s.First.Time).Format(time.RFC3339Nano))
		}
	}
	sources, err := openAll(ctx, c, choices, &o)
	if err != nil {
		return nil, err
	}
	if err := alignMirrors(ctx, sources, result); err != nil {
		return nil, err
	}
	for _, ch := range choices {
		if ch.Behind != "" {
			result.warn("'%s' is from %s, because %s", ch.Key, timeOf(ch.Time).Format(time.RFC3339Nano), ch.Behind)
		}
		if ch.Omitted > 0 {
			result.omit("'%s' omits up to %d newer messages; --no-rollback restores them, but may lose moving ones", ch.Key, ch.Omitted)
		}
		if risk := cmp.Or(ch.Risk, ch.Doubt); risk != "" {
			result.omit("%s", risk)
		}
	}
	if err := result.checkOmissions(&o); err != nil {
		return nil, err
	}
	sources = o.Part.streams(sources)
	warnOfLimits(sources, server, result)
	var streams []*storeimport.Restored
	for _, s := range sources {
		s.warn(c, result)
		if err := s.keepInFiles(result); err != nil {
			return nil, err
		}
		streams = append(streams, &s.Restored)
	}
	found := func(f natsstore.Finding) { result.warn("%s: %s", f.Path, f.Text) }
	report, err := storeimport.Restore(ctx, storeimport.Options{Server: server, Found: found, Progress: r.Progress}, dir, streams,
		resumeOf(sources, &o))
	if err != nil {
		return nil, err
	}
	if len(sources) == 0 {
		result.Time = o.At
	}
	result.Data = report.Data
	result.Resumed = report.Resumed
	for _, s := range sources {
		result.add(s)
	}
	return result, nil
}

// resumeOf identifies a restore by its points.
func resumeOf(sources []*source, o *Selection) storeimport.Resume {
	sum := sha256.New()
	for _, s := range sources {
		fmt.Fprintln(sum, s.state.ID, s.Last, o.NoExpiry, o.AcceptLoss, s.state.Loss)
	}
	return storeimport.Resume{ID: fmt.Sprintf("%x", sum.Sum(nil)), Transient: func(err error) bool {
		return !errors.Is(err, backuprepo.ErrDamaged) && !errors.Is(err, backuprepo.ErrChanged)
	}}
}

func openAll(ctx context.Context, c *backuprepo.Catalog, choices []*backuprepo.Choice, o *Selection) ([]*source, error) {
	chosen := make([]*backuprepo.Point, len(choices))
	for i, ch := range choices {
		chosen[i] = ch.Point
	}
	states, err := c.Resolve(ctx, chosen...)
	if err != nil {
		return nil, err
	}
	sources := make([]*source, len(states))
	errs := make([]error, len(states))
	inParallel(len(states), func(i int) { sources[i], errs[i] = open(ctx, states[i], o) })
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	return sources, nil
}

// warnOfLimits compares the size of all streams with the limits of the one server that starts with them.
func warnOfLimits(sources []*source, server *jetstream.Options, result *Result) {
	var files, memory uint64
	for _, s := range sources {
		if s.config.Storage == api.StorageMemory {
			memory += s.Bytes
		} else {
			files += s.Bytes
		}
	}
	if limit := server.MaxStorage; limit > 0 && files > uint64(limit) {
		result.warn("the file-backed streams have %d bytes, but max_file_store is %d. The server refuses publishes until you raise it, "+
			"or until its cluster has moved streams to other members. --part divides the restore", files, limit)
	}
	if limit := server.MaxMemory; limit > 0 && memory > uint64(limit) {
		result.warn("the streams in memory have %d bytes, but max_memory_store is %d. Raise it for the first start, "+
			"or some of them stay in files. --part divides the restore among the members of a cluster", memory, limit)
	}
}

// keepInFiles stores a stream in memory as one in files, from which the first start loads it.
func (s *source) keepInFiles(result *Result) error {
	s.Entry.InMemory = nil
	if s.config.Storage != api.StorageMemory {
		return nil
	}
	s.Entry.InMemory = new(s.Entry.Config)
	changes := map[string]any{"storage": "file"}
	if limit, needed := s.config.MaxBytes, int64(s.Bytes+fileOverhead*s.Msgs); limit > 0 && needed > limit {
		changes["max_bytes"] = needed
	}
	result.warn("'%s' is in memory: the first start that serves it loads it, and a later restart loses it", s.state.Key)
	return s.change(changes)
}

// nothing explains why a selection has no point.
func nothing(c *backuprepo.Catalog, o *Selection) error {
	var deleted *backuprepo.Point
	var oldest int64
	for _, k := range c.Keys() {
		if p := c.At(k, o.at()); p != nil {
			deleted = p
		} else if s := c.Summary(k); s.Points > 0 {
			oldest = min(cmp.Or(oldest, s.First.Time), s.First.Time)
		}
	}
	switch {
	case deleted != nil:
		return fmt.Errorf("'%s' was deleted or left out of the backup by %s: name an earlier time with --at", deleted.Key,
			timeOf(deleted.Time).Format(time.RFC3339Nano))
	case c.Locked > 0:
		return fmt.Errorf("the earlier points are %w", backuprepo.ErrKey)
	case oldest != 0:
		return fmt.Errorf("the backup has no point that is so old; the oldest is from %s", timeOf(oldest).Format(time.RFC3339Nano))
	}
	return errors.New("the backup has no such account or stream; `peregrine backup list` shows what it has")
}
