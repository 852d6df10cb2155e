package points

import (
	"fmt"
	"slices"
)

// At returns the last point of a stream whose time is at or before at, or nil. The point may mark a deletion.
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
	// Behind names the target for which an earlier point was chosen, or is empty.
	Behind string
	// Since, if set, is an earlier point of a stream with letters. The letters that were removed since then are restored
	// too, because they may have returned to a consumer after that consumer's point.
	Since *Point
}

// Choose returns the points for a restore of everything. A stream that hands messages over gets an earlier point if
// its target's point lacks some of them. warnings name the streams for which no such point exists.
func (c *Catalog) Choose(at int64) (list []*Choice, warnings []string) {
	chosen := map[Key]*Choice{}
	for _, k := range c.Keys() {
		if p := c.At(k, at); p != nil && !p.Deleted {
			list = append(list, &Choice{Point: p})
			chosen[k] = list[len(list)-1]
		}
	}
	visited := map[Key]bool{}
	var settle func(*Choice)
	settle = func(ch *Choice) { // its targets first; in a circle, one of them comes too early
		if ch == nil || visited[ch.Key] {
			return
		}
		visited[ch.Key] = true
		for _, t := range ch.Targets {
			settle(chosen[Key{ch.Account, t.Name}])
		}
		ch.Behind = c.lacking(ch.Point, chosen, at)
		for p := ch.Point; p != nil && ch.Behind != ""; p = c.byID[p.Parent] {
			if c.lacking(p, chosen, at) == "" {
				ch.Point = p
				return
			}
		}
		ch.Behind = ""
	}
	for _, ch := range list {
		settle(ch)
	}
	for _, ch := range list {
		if target := c.lacking(ch.Point, chosen, at); target != "" {
			warnings = append(warnings, fmt.Sprintf("messages that were moving from '%s' to '%s' may be in neither", ch.Key, target))
		}
		for _, t := range ch.Targets {
			if target := chosen[Key{ch.Account, t.Name}]; t.Letters && ch.Behind != "" && target != nil {
				c.keepLetters(target, ch.Time)
			}
		}
	}
	return list, warnings
}

// lacking returns the name of a target whose chosen point may lack what p has handed over, or "".
func (c *Catalog) lacking(p *Point, chosen map[Key]*Choice, at int64) string {
	for _, t := range p.Targets {
		k := Key{p.Account, t.Name}
		switch target := chosen[k]; {
		case t.Last == 0, target == nil && c.At(k, at) != nil: // the target was empty, or is deleted
		case target == nil, t.Last == LastUnknown, target.Created < t.Created, target.Created == t.Created && target.Last < t.Last:
			return t.Name
		}
	}
	return ""
}

func (c *Catalog) keepLetters(target *Choice, since int64) {
	p := target.Point
	for p.Time > since && c.byID[p.Parent] != nil {
		p = c.byID[p.Parent]
	}
	if p != target.Point && (target.Since == nil || p.Number < target.Since.Number) {
		target.Since = p
	}
}

// ResolveChoice is Resolve for a choice.
func (c *Catalog) ResolveChoice(ch *Choice) (*State, error) {
	s, err := c.Resolve(ch.Point)
	if err != nil || ch.Since == nil {
		return s, err
	}
	since, err := c.Resolve(ch.Since)
	if err != nil {
		return nil, err
	}
	var later []change
	for p := ch.Point; p != ch.Since; p = c.byID[p.Parent] {
		later = append(later, change{added: p.Added})
	}
	s.extra = since.Added.after(later)
	return s, nil
}
