package backuprepo

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Gaps describes the signs of lost objects that do not prove damage to a point. It ignores packs that are newer than at.
func (c *Catalog) Gaps(ctx context.Context, at int64) (warnings []string) {
	if len(c.meta) == 0 {
		warnings = append(warnings, "the folder meta is missing or empty, so the repository has no owner and no record of earlier damage")
	}
	if len(c.copies) == 0 && len(c.runs) > 0 {
		warnings = append(warnings, "the folder copies is missing or empty, so a lost index cannot be replaced. Release 0.2.0 writes no copies")
	}
	packs, err := c.unindexedPacks(ctx, at)
	if err != nil {
		return append(warnings, fmt.Sprintf("cannot search for packs without an index: %v", err))
	}
	for _, o := range packs {
		warnings = append(warnings, describeUnindexed(o))
	}
	return warnings
}

func describeUnindexed(o object) string {
	return fmt.Sprintf("%s from %s has no index: an upload is running or was interrupted, or the newest restore points of a server are lost",
		o.name, time.Unix(0, o.time()).UTC().Format(time.RFC3339))
}

// Unindexed describes the packs up to a time whose messages a restore may omit, because they have no index. It leaves out a pack if
// the backup has gone on for a while since, because a later round has then uploaded the same messages.
func (c *Catalog) Unindexed(ctx context.Context, at int64) (texts []string, err error) {
	packs, err := c.unindexedPacks(ctx, at)
	for _, pack := range packs {
		if !slices.ContainsFunc(c.indexes, func(o object) bool { return o.time()-pack.time() > int64(SkewMax) }) {
			texts = append(texts, describeUnindexed(pack))
		}
	}
	return texts, err
}

// unindexedPacks returns the newest pack of each writer, if it is newer than all indexes of that writer.
func (c *Catalog) unindexedPacks(ctx context.Context, at int64) ([]object, error) {
	packs, err := c.repository.list(ctx, "packs")
	if err != nil {
		return nil, err
	}
	newest := rounds{}
	for _, o := range slices.Concat(c.indexes, c.copies) {
		if o.kind == kindIndex {
			newest[o.writer()] = max(newest[o.writer()], o.round())
		}
	}
	packs = slices.DeleteFunc(packs, func(o object) bool {
		return o.writer() == pruningWriter || o.time() > at || o.round() <= max(newest[o.writer()], c.folded[o.writer()])
	})
	if len(packs) == 0 {
		return nil, nil
	}
	slices.Reverse(packs)
	packs = slices.CompactFunc(packs, func(a, b object) bool { return a.writer() == b.writer() })
	indexes, err := c.repository.list(ctx, "points") // a running server has written more since the catalog was read
	return slices.DeleteFunc(packs, func(pack object) bool {
		return slices.ContainsFunc(indexes, func(o object) bool { return o.writer() == pack.writer() && o.round() >= pack.round() })
	}), err
}
