package backuprepo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// At returns the last selected point of a stream whose time is at or before at, or nil. The point may mark a deletion.
func (c *Catalog) At(k Key, at int64) *Point {
	for _, p := range slices.Backward(c.Streams[k]) {
		if p.Time <= at {
			return p
		}
	}
	return nil
}

// A Choice is the point of one stream in a restore of everything.
type Choice struct {
	*Point
	// Behind tells why an earlier point was chosen, and Risk which messages may be missing. Either may be empty.
	Behind, Risk string
	// Doubt names a redrive that only clocks repository before the point of its destination. It may be empty.
	Doubt string
	// Omitted is the number of sequences by which Point ends before the newest selected point.
	Omitted uint64

	earlier []*Point // the candidates before Point, the oldest first
	fixed   bool     // no earlier point helps
}

// candidatesFirst is the number of points of each stream that Choose reads at first.
const candidatesFirst = 4

// Choose returns the points for a restore of everything, as of a time. They lose no message that was moving between two
// streams: a stream gets an earlier point until the points of its targets have all that it has handed over. Of o, Selected and
// Newest are not used. Errors: those of ReadCatalog.
func (p *Repository) Choose(ctx context.Context, o ReadOptions, at int64) (*Catalog, []*Choice, error) {
	more := map[Key]int{}
	o.Selected = func(p *Point) bool { return p.Time <= at }
	o.Newest = func(k Key) int { return candidatesFirst << more[k] }
	for {
		c, err := p.ReadCatalog(ctx, o)
		if err != nil {
			return nil, nil, err
		}
		list, short := c.choose(o.NoRollback)
		if len(short) == 0 {
			return c, list, nil
		}
		for _, k := range short {
			more[k] += 4
		}
	}
}

// sweepsMax bounds the steps back that cause each other. Streams that hand messages to each other without a pause would go back
// for ever.
const sweepsMax = 16

// choose chooses among the selected points. short has the streams for which those are too few.
func (c *Catalog) choose(noRollback bool) (list []*Choice, short []Key) {
	chosen := map[Key]*Choice{}
	for _, k := range c.Keys() {
		if points := c.Streams[k]; len(points) > 0 && !points[len(points)-1].Deleted {
			chosen[k] = &Choice{Point: points[len(points)-1], fixed: noRollback}
			list = append(list, chosen[k])
		}
	}
	for {
		for _, ch := range list {
			points := c.Streams[ch.Key]
			ch.Point = points[len(points)-1]
			ch.earlier = points[:len(points)-1]
			ch.Behind = ""
		}
		failed := c.stepBack(list, chosen)
		for _, ch := range failed {
			ch.fixed = true
			if len(ch.earlier) == 0 && c.cut[ch.Key] {
				short = append(short, ch.Key)
			}
		}
		if len(failed) == 0 || len(short) > 0 {
			break
		}
	}
	for _, ch := range list {
		points := c.Streams[ch.Key]
		ch.Omitted = max(points[len(points)-1].Last, ch.Last) - ch.Last
		if t := cmp.Or(c.lacking(ch.Point, chosen), c.unavailable(ch.Point)); t != nil {
			ch.Risk = describeRisk(ch.Key, t, chosen[t.Key])
		}
		for _, t := range ch.Targets {
			if target := chosen[t.Key]; t.Returned && target != nil && t.orderedByClocks(target.Point, ch.Owner) {
				ch.Doubt = fmt.Sprintf("%s was created about when '%s' redrove to it. Those messages are lost if the clocks differed",
					t.title(), ch.Key)
			}
		}
	}
	return list, short
}

// describeRisk returns the text of Choice.Risk. destination is the choice for t, or nil.
func describeRisk(origin Key, t *Target, destination *Choice) string {
	text := fmt.Sprintf("messages that were moving from '%s' to %s may be in neither", origin, t.title())
	switch {
	case destination != nil:
		return text + ". The destination is from " + time.Unix(0, destination.Time).UTC().Format(time.RFC3339Nano)
	case t.Name != "":
		return text + ". The destination has no restore point"
	}
	return text
}

// stepBack moves the choices until none lacks anything. It returns those for which it gives up.
func (c *Catalog) stepBack(list []*Choice, chosen map[Key]*Choice) (failed []*Choice) {
	for sweep := 0; ; sweep++ {
		var moved []*Choice
		for _, ch := range list {
			t := c.lacking(ch.Point, chosen)
			if t == nil || ch.fixed {
				continue
			}
			ch.Behind = fmt.Sprintf("the restore point of %s may lack messages that moved there later", t.title())
			moved = append(moved, ch)
			for c.lacking(ch.Point, chosen) != nil {
				n := len(ch.earlier) - 1
				if n < 0 || ch.earlier[n].Deleted || ch.earlier[n].Created != ch.Created || !c.Sound(ch.earlier[n]) {
					failed = append(failed, ch)
					break
				}
				ch.Point = ch.earlier[n]
				ch.earlier = ch.earlier[:n]
			}
		}
		if len(failed) > 0 {
			return failed
		} else if len(moved) == 0 || sweep == sweepsMax {
			return moved
		}
	}
}

// lacking returns a target whose chosen point may lack what p has handed over, or nil.
func (c *Catalog) lacking(p *Point, chosen map[Key]*Choice) *Target {
	for i := range p.Targets {
		t := &p.Targets[i]
		switch target := chosen[t.Key]; {
		case t.Returned && t.Last != LastUnknown:
			if target != nil && t.returnedAfter(target.Point, p.Owner) {
				return t
			}
		case t.Returned:
			return t
		case t.Last == 0, !c.wants(t.Key), c.deletedAfter(p, t): // it was empty, is not restored, or is deleted
		case target == nil, t.Last == LastUnknown, target.Created < t.Created, target.Created == t.Created && target.Last < t.Last:
			return t
		}
	}
	return nil
}

// unavailable returns a target that was unavailable when p was taken, or nil. That is only a reason for a warning, because going back
// would lose everything that the stream has received during the outage.
func (c *Catalog) unavailable(p *Point) *Target {
	for i := range p.Targets {
		if t := &p.Targets[i]; t.Unavailable && c.wants(t.Key) && !c.deletedAfter(p, t) {
			return t
		}
	}
	return nil
}

// deletedAfter reports whether a target was deleted after it had taken the messages. An earlier mark belongs to a former stream
// with the same name. Of a target that has not answered, it is only known that it existed when p was taken.
func (c *Catalog) deletedAfter(p *Point, t *Target) bool {
	list := c.Streams[t.Key]
	if len(list) == 0 {
		return false
	}
	newest := list[len(list)-1]
	return newest.Deleted && newest.Time >= max(cmp.Or(t.Created, p.Time), t.Time)
}

func (t *Target) title() string {
	if t.Name == "" {
		return "another stream"
	}
	return "'" + t.Key.String() + "'"
}
