package migrate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"peregrine/jetstream/api"
)

// Options of a migration.
type Options struct {
	From, To Endpoint
	// Streams are the names of the streams to copy. Empty means all.
	Streams []string
	// Quiet is the time without a change that counts as the pause of the clients.
	Quiet time.Duration
	// Replicas replaces the number of replicas, unless it is 0. NoPlacement drops the tags and the cluster of each stream.
	Replicas    int
	NoPlacement bool
	// Replace allows the deletion of a different stream with the same name on the target.
	Replace bool
	// CompareAll compares every message instead of a sample.
	CompareAll bool

	// These are called one at a time. Note gets each text once.
	Note     func(text string)
	Progress func(done, total int64, stream string)
	// CaughtUp is called once, when the messages that the source had at the start are copied.
	CaughtUp func()
}

// A Result describes a stream on the target.
type Result struct {
	Name        string
	State       api.StreamState
	Consumers   int
	Copied      bool   // false: the target had an equal stream already
	Compared    uint64 // messages that were read from both sides
	Differences []string
}

// migration is one run.
type migration struct {
	Options
	from, to      *side
	stop          context.CancelCauseFunc // ends the requests to both sides
	checkDistinct func() error            // calls probe once
	copies        map[string]*streamCopy

	mu          sync.Mutex // guards the rest, and the callbacks
	noted       map[string]bool
	done, total int64 // bytes
}

// Run copies the streams, and returns when the clients have paused and both sides are compared. After an error, the
// target keeps only streams that are complete.
func Run(ctx context.Context, o Options) (results []Result, err error) {
	m := &migration{Options: o, copies: map[string]*streamCopy{}, noted: map[string]bool{}}
	m.checkDistinct = sync.OnceValue(m.probe)
	ctx, m.stop = context.WithCancelCause(ctx)
	defer m.stop(nil)
	if m.from, err = connect(ctx, "source", o.From); err != nil {
		return nil, err
	}
	defer m.from.Close()
	if m.to, err = connect(ctx, "target", o.To); err != nil {
		return nil, err
	}
	defer m.to.Close()
	if err = m.from.checkJetStream(); err == nil {
		err = m.to.checkJetStream()
	}
	if err != nil {
		return nil, err
	}
	defer m.abandonAll()
	if err := m.follow(ctx); err != nil {
		return nil, err
	}
	return m.compareAll()
}

func (m *migration) abandonAll() {
	for _, c := range m.copies {
		c.abandon()
	}
	_ = m.to.FlushTimeout(time.Second)
}

func (m *migration) wanted(name string) bool {
	return len(m.Streams) == 0 || slices.Contains(m.Streams, name)
}

// follow makes rounds until the target serves all streams.
func (m *migration) follow(ctx context.Context) error {
	var pause pause
	for round := 0; ; round++ {
		begun := time.Now()
		streams, err := m.look()
		if err == nil {
			err = pause.watch(m, streams)
		}
		if err == nil {
			err = m.each(func(c *streamCopy) error { return c.attempt(c.update) })
		}
		if err != nil {
			return err
		}
		if round == 0 {
			m.CaughtUp()
		}
		if pause.lasted(begun, m.Quiet) {
			if done, err := m.completeAll(streams); done || err != nil {
				return err
			}
		}
		if err := sleep(ctx, min(max(m.Quiet/8, 20*time.Millisecond), time.Second)); err != nil {
			return err
		}
	}
}

// look lists the streams of the source, and gives each of them a copy.
func (m *migration) look() (map[string]*stream, error) {
	streams, err := m.from.streams(m.wanted)
	if err != nil {
		return nil, err
	}
	for _, name := range m.Streams {
		if streams[name] == nil {
			return nil, fmt.Errorf("the source has no stream %q", name)
		}
	}
	for name, c := range m.copies {
		if streams[name] == nil {
			m.note("%s: the source has deleted the stream", name)
			c.abandon()
			delete(m.copies, name)
		}
	}
	var served map[string]*stream
	for name, s := range streams {
		if !api.ValidName(name) {
			return nil, fmt.Errorf("the source has a stream with the invalid name %q", name)
		}
		c := m.copies[name]
		if c == nil {
			if served == nil {
				if served, err = m.to.streams(func(name string) bool { return streams[name] != nil }); err != nil {
					return nil, err
				}
			}
			c = &streamCopy{migration: m, name: name, served: served[name] != nil}
			m.copies[name] = c
			m.total += int64(s.State.Bytes)
		}
		c.source = s
	}
	return streams, nil
}

// completeAll ends the feeds, and reports whether the target serves all streams. Origins come before their mirrors and
// sources, which then find them at once.
func (m *migration) completeAll(streams map[string]*stream) (done bool, err error) {
	for _, follower := range []bool{false, true} {
		err = m.each(func(c *streamCopy) error {
			if config := &c.source.Config; c.upload == nil || follower != (config.Mirror != nil || len(config.Sources) > 0) {
				return nil
			}
			return c.attempt(func() error { return c.complete(streams) })
		})
		if err != nil {
			return false, err
		}
	}
	return !slices.ContainsFunc(slices.Collect(maps.Values(m.copies)), func(c *streamCopy) bool { return !c.served }), nil
}

func (m *migration) compareAll() (results []Result, err error) {
	err = m.each(func(c *streamCopy) error {
		r, err := c.compare()
		if err != nil {
			return fmt.Errorf("stream %q: %w", c.name, err)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		results = append(results, r)
		return nil
	})
	if err != nil {
		return nil, err
	}
	streams, err := m.from.streams(m.wanted)
	for name := range streams {
		if m.copies[name] == nil {
			results = append(results, Result{Name: name, Differences: []string{"only the source has the stream"}})
		}
	}
	if streams["$MQTT_sess"] != nil {
		m.note("the MQTT sessions of nats-server are not converted; only `peregrine store import` does that")
	}
	slices.SortFunc(results, func(a, b Result) int { return cmp.Compare(a.Name, b.Name) })
	return results, err
}

// workers is the number of streams that are worked on at once.
const workers = 8

// each calls do for all copies, in parallel. The first error ends the migration.
func (m *migration) each(do func(*streamCopy) error) error {
	queue := make(chan *streamCopy, len(m.copies))
	for _, name := range slices.Sorted(maps.Keys(m.copies)) {
		queue <- m.copies[name]
	}
	close(queue)
	var group sync.WaitGroup
	var once sync.Once
	var first error
	for range min(workers, len(queue)) {
		group.Go(func() {
			for c := range queue {
				if err := do(c); err != nil {
					once.Do(func() { first = err })
					m.stop(err)
					return
				}
			}
		})
	}
	group.Wait()
	return first
}

func (m *migration) note(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if text := fmt.Sprintf(format, args...); !m.noted[text] {
		m.noted[text] = true
		m.Note(text)
	}
}

func (m *migration) count(stream string, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done += bytes
	m.Progress(m.done, max(m.total, m.done), stream)
}

// pause finds out for how long the source has not changed.
type pause struct {
	streams, consumers [sha256.Size]byte // sums of what clients change
	since              time.Time         // the end of the first look with these sums; zero while the streams change
}

// watch takes the streams of a round. Consumers are listed only while the streams rest, because that is more work for the
// source.
func (p *pause) watch(m *migration, streams map[string]*stream) error {
	sum := sumOf(streams, func(s *stream) any {
		if s.expires() {
			return []any{s.Created, s.Config, s.State.LastSeq}
		}
		return []any{s.Created, s.Config, s.State.LastSeq, s.State.Msgs}
	})
	if sum != p.streams {
		p.streams, p.since = sum, time.Time{}
		return nil
	}
	err := m.each(func(c *streamCopy) error {
		if err := m.from.listConsumers(c.source); !errors.Is(err, api.ErrStreamNotFound) { // the next round misses a deleted stream
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	sum = sumOf(streams, func(s *stream) any {
		all := []any{s.listed}
		for _, c := range s.consumers {
			all = append(all, c.Created, c.Config, c.Delivered.Consumer)
			if !s.expires() {
				all = append(all, c.NumAckPending)
			}
		}
		return all
	})
	if sum != p.consumers || p.since.IsZero() {
		p.consumers, p.since = sum, time.Now()
	}
	return nil
}

// lasted reports whether the source had rested for d when a round began.
func (p *pause) lasted(round time.Time, d time.Duration) bool {
	return !p.since.IsZero() && round.Sub(p.since) >= d
}

func sumOf(streams map[string]*stream, facts func(*stream) any) [sha256.Size]byte {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		_ = json.NewEncoder(h).Encode([]any{name, facts(streams[name])}) // the facts come from JSON
	}
	return [sha256.Size]byte(h.Sum(nil))
}
