package delays

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/survey"
)

const (
	// eventsMax bounds the events. A full list drops its mildest event, so that many small ones do not hide an incident.
	eventsMax = 100
	// gapMax is the longest time between two delays of one event.
	gapMax = 10 * time.Second
	// freezeLeast is the duration from which each pause is an event of its own, so that it shows with its true length.
	freezeLeast = time.Second
)

// events has the slow events, oldest first.
type events struct {
	list    []event
	noticed map[survey.Cause]int64
	changed bool
}

type event struct {
	survey.SlowEvent
	shard int
}

// add continues the event with the same cause, or begins one.
func (e *events) add(r report) {
	e.changed = true
	if e.noticed == nil {
		e.noticed = map[survey.Cause]int64{}
	}
	e.noticed[r.Cause]++
	i := slices.IndexFunc(e.list, r.continues)
	if i < 0 {
		if len(e.list) == eventsMax {
			mildest := slices.Index(e.list, slices.MinFunc(e.list, func(a, b event) int { return cmp.Compare(a.Longest, b.Longest) }))
			e.list = slices.Delete(e.list, mildest, mildest+1)
		}
		i = len(e.list)
		e.list = append(e.list, event{survey.SlowEvent{Start: r.from, Cause: r.Cause}, r.Shard})
	}
	current := &e.list[i]
	if r.to.After(current.End) {
		current.End = r.to
	}
	if r.from.Before(current.Start) {
		current.Start = r.from
	}
	if r.Took > current.Longest {
		current.Longest = r.Took
		current.Text = r.Text
	}
}

// continues reports whether a delay belongs to an event.
func (r report) continues(e event) bool {
	if e.Cause != r.Cause || e.shard != r.Shard {
		return false
	}
	if r.Cause == survey.CausePaused && max(r.Took, e.Longest) >= freezeLeast {
		return r.from.Before(e.End) // another timer has seen the same pause
	}
	return r.from.Sub(e.End) <= gapMax
}

// expire removes old events. It reports whether the list has changed since the last call.
func (e *events) expire(now time.Time) bool {
	before := len(e.list)
	e.list = slices.DeleteFunc(e.list, func(old event) bool { return now.Sub(old.End) > kept })
	changed := e.changed || len(e.list) < before
	e.changed = false
	return changed
}

func (e *events) copy() (list []survey.SlowEvent, noticed map[survey.Cause]int64) {
	for _, current := range e.list {
		list = append(list, current.SlowEvent)
	}
	slices.SortStableFunc(list, func(a, b survey.SlowEvent) int { return a.Start.Compare(b.Start) })
	return list, maps.Clone(e.noticed)
}
