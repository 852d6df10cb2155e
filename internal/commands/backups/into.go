package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"peregrine/internal/commands/storeimport"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/points"
	"peregrine/jetstream"
	"peregrine/jetstream/api"
)

// fileOverhead is the most by which a message counts more in a file than in memory.
const fileOverhead = 18

// Into makes a store_dir with all selected streams. server has the encryption keys of the result.
func (r *Reader) Into(ctx context.Context, o Selection, dir string, server *jetstream.Options) (*Result, error) {
	// The targets of the selected streams count too. They are in the same account.
	c, err := r.catalog(ctx, (&Selection{Account: o.Account}).wanted)
	if err != nil {
		return nil, err
	}
	result := newResult(c)
	choices, warnings := c.Choose(o.at())
	result.Warnings = append(result.Warnings, warnings...)
	var sources []*source
	var streams []*storeimport.Restored
	for _, choice := range choices {
		if !o.wanted(choice.Key) {
			continue
		}
		s, err := openChoice(ctx, c, choice, &o, result)
		if err != nil {
			return nil, err
		}
		sources, streams = append(sources, s), append(streams, &s.Restored)
	}
	if len(streams) == 0 {
		return nil, errors.Join(append(c.Damage, nothing(c, &o))...)
	}
	for _, k := range c.Keys() {
		if first := c.Streams[k][0]; o.wanted(k) && c.At(k, o.at()) == nil && !first.Deleted && first.Created <= o.at() {
			result.warn("'%s' is left out: its oldest point is from %s", k, timeOf(first.Time).Format(time.RFC3339))
		}
	}
	found := func(f natsstore.Finding) { result.warn("%s: %s", f.Path, f.Text) }
	report, err := storeimport.Restore(ctx, storeimport.Options{Server: server, Found: found, Progress: r.Progress}, dir, streams)
	if err != nil {
		return nil, err
	}
	result.Data = report.Data
	for _, s := range sources {
		result.add(s)
	}
	return result, nil
}

func openChoice(ctx context.Context, c *points.Catalog, choice *points.Choice, o *Selection, result *Result) (*source, error) {
	state, err := c.ResolveChoice(choice)
	if err != nil {
		return nil, err
	}
	s, err := open(ctx, state, o)
	if err != nil {
		return nil, err
	}
	if choice.Behind != "" {
		result.warn("'%s' is from %s, because '%s' lacks messages that it has handed over later", choice.Key,
			timeOf(choice.Time).Format(time.RFC3339), choice.Behind)
	}
	if s.config.Storage != api.StorageMemory {
		return s, nil
	}
	result.warn("'%s' was in memory, and is in files now. A restore with --to keeps it in memory", choice.Key)
	changes := map[string]any{"storage": "file"}
	if limit, needed := s.config.MaxBytes, int64(s.Bytes+fileOverhead*s.Msgs); limit > 0 && needed > limit {
		changes["max_bytes"] = needed
	}
	return s, s.change(changes)
}

// nothing explains why a selection has no point.
func nothing(c *points.Catalog, o *Selection) error {
	var oldest, deleted *points.Point
	for _, k := range c.Keys() {
		if p := c.At(k, o.at()); o.wanted(k) && p != nil {
			deleted = p
		} else if first := c.Streams[k][0]; o.wanted(k) && (oldest == nil || first.Time < oldest.Time) {
			oldest = first
		}
	}
	switch {
	case deleted != nil:
		return fmt.Errorf("'%s' was deleted before %s: name an earlier time with --at", deleted.Key,
			timeOf(deleted.Time).Format(time.RFC3339Nano))
	case oldest != nil:
		return fmt.Errorf("the backup has no point that is so old; the oldest is from %s", timeOf(oldest.Time).Format(time.RFC3339Nano))
	}
	return errors.New("the backup has no such stream; `peregrine backup list` shows what it has")
}
