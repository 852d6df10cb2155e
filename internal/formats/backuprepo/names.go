package backuprepo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// These are the kinds of objects, as the beginnings of their names.
const (
	kindOwner = "meta/owner"
	kindFree  = "meta/free"
	kindStart = "meta/start"
	kindBase  = "meta/base"
	kindHeads = "meta/heads"
	kindIndex = "points/index"
	kindPack  = "packs/pack"

	kindNotice   = "meta/notice"
	kindVerified = "meta/verified"
	kindHold     = "meta/hold"
)

var kinds = []string{kindOwner, kindFree, kindStart, kindBase, kindHeads, kindIndex, kindPack, kindNotice, kindVerified, kindHold}

// object is a name with its parts. The methods in numbers.go give the meaning of the numbers for each kind.
type object struct {
	name, kind string
	numbers    [4]uint64
	size       int64
	modified   int64 // Unix nanoseconds
}

func nameOf(kind string, a, b, c, d uint64) string {
	return fmt.Sprintf("%s-%016x-%016x-%016x-%016x", kind, a, b, c, d)
}

// parseName returns false for a name that this format does not have.
func parseName(name string) (o object, ok bool) {
	parts := strings.Split(name, "-")
	if len(parts) != 5 || !slices.Contains(kinds, parts[0]) {
		return o, false
	}
	o.name, o.kind = name, parts[0]
	for i := range o.numbers {
		o.numbers[i], _ = strconv.ParseUint(parts[i+1], 16, 64) // the comparison below finds an error
	}
	return o, nameOf(o.kind, o.numbers[0], o.numbers[1], o.numbers[2], o.numbers[3]) == name
}

// isMark reports whether an object records ownership by its name alone.
func (o *object) isMark() bool {
	return o.kind == kindOwner || o.kind == kindFree || o.kind == kindStart
}

// time returns the time of an index, a pack of a round or a notice by its writer's clock.
func (o *object) time() int64 { return int64(min(o.numbers[1], 1<<53)) * 1000 }

// written returns the time from which an index or a pack ages. Its round is a time in microseconds. The later of the two
// clocks counts, unless the writer's clock was ahead by more than keep.
func (o *object) written(keep time.Duration) int64 {
	stored := o.modified + int64(time.Second) // S3 tells whole seconds
	return max(stored, min(o.time(), stored+int64(keep)))
}

// list returns the known objects of a folder, ordered by name.
func (p *Repository) list(ctx context.Context, folder string) ([]object, error) {
	return p.listAs(ctx, folder, parseName)
}

func (p *Repository) listAs(ctx context.Context, folder string, parse func(string) (object, bool)) (list []object, err error) {
	infos, err := p.store.List(ctx, folder)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", folder, err)
	}
	for _, info := range infos {
		if o, ok := parse(info.Name); ok {
			o.size, o.modified = info.Size, info.Modified.UnixNano()
			list = append(list, o)
		}
	}
	slices.SortFunc(list, func(a, b object) int { return cmp.Compare(a.name, b.name) })
	return list, nil
}

// listing is one look at the indexes and the folder meta.
type listing struct {
	indexes []object
	meta    meta
}

func (l *listing) lacks(index string) bool { return !listed(l.indexes, index) }

// listed searches a list that is ordered by name.
func listed(list []object, name string) bool {
	_, found := slices.BinarySearchFunc(list, name, func(o object, name string) int { return cmp.Compare(o.name, name) })
	return found
}

// look lists the indexes first. So if pruning has removed one, the listing has the base that replaces it.
func (p *Repository) look(ctx context.Context) (l listing, err error) {
	if l.indexes, err = p.list(ctx, "points"); err == nil {
		l.meta, err = p.list(ctx, "meta")
	}
	return l, err
}

// meta is the content of the folder meta, ordered by name.
type meta []object

// newest returns the last object of a kind, or one without a name.
func (m meta) newest(kind string) object {
	for _, o := range slices.Backward(m) {
		if o.kind == kind {
			return o
		}
	}
	return object{}
}

// base returns the name of the base in force, or "" for the empty one. Only a repository that has lost its heads uses a base
// that is not committed.
func (m meta) base() string {
	switch heads := m.newest(kindHeads); {
	case heads.name == "":
		return m.newest(kindBase).name
	case heads.generation() == 0:
		return ""
	default:
		return nameOf(kindBase, heads.generation(), heads.baseID(), 0, 0)
	}
}

// generation returns the highest generation of a base, committed or not.
func (m meta) generation() uint64 {
	return max(m.newest(kindBase).generation(), m.newest(kindHeads).generation())
}
