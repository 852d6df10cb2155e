package backups

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"peregrine/internal/commands/storeimport"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/catalog"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A Selection says what to restore.
type Selection struct {
	Account, Stream string    // empty: any
	At              time.Time // zero: the newest points
	NoExpiry        bool
	AcceptLoss      bool // restore all that is readable, also with omissions
	NoRollback      bool // use the last points even if moving messages may be lost
	Part            Part // only for Into
	Now             time.Time
}

// Wanted reports whether a stream is selected.
func (s *Selection) Wanted(k backuprepo.Key) bool {
	return cmp.Or(s.Account, k.Account) == k.Account && cmp.Or(s.Stream, k.Name) == k.Name
}

func (s *Selection) at() int64 {
	switch {
	case s.At.IsZero() || s.At.Year() > 2200:
		return math.MaxInt64
	case s.At.Year() < 1970:
		return 0
	}
	return s.At.UnixNano()
}

// A Result describes a restore.
type Result struct {
	Time     time.Time  `json:"time"` // of the newest restored point
	Data     string     `json:"data,omitempty"`
	Streams  []Restored `json:"streams"`
	Warnings []string   `json:"warnings"`
	Losses   []string   `json:"losses"`
	Resumed  bool       `json:"resumed,omitempty"`
	// Omissions has the messages that may be missing although no object is damaged.
	Omissions []string `json:"omissions,omitempty"`
	// Recovered has the damaged objects whose copies were read instead.
	Recovered []string `json:"recovered,omitempty"`
}

// Restored describes a restored stream.
type Restored struct {
	Account   string    `json:"account"`
	Stream    string    `json:"stream"`
	Time      time.Time `json:"time"` // of its point
	Messages  uint64    `json:"messages"`
	Bytes     uint64    `json:"bytes"`
	Last      uint64    `json:"last_seq"`
	Consumers int       `json:"consumers"`
	// Lost has the first and the last sequence of each range of lost messages.
	Lost [][2]uint64 `json:"lost,omitempty"`
}

func (r *Result) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// add reports a stream whose messages have been read.
func (r *Result) add(s *source) {
	at := timeOf(s.state.Time)
	consumers := 0
	for _, c := range s.Consumers {
		if c.Source == nil {
			consumers++
		}
	}
	read := s.state.Added.Count() - s.state.Loss.Messages.Count()
	size := s.Bytes
	if s.state.Loss.History || s.state.Loss.Messages.Count() > 0 {
		size = s.readBytes
	}
	r.Streams = append(r.Streams, Restored{Account: s.state.Account, Stream: s.config.Name, Time: at, Messages: read, Bytes: size,
		Last: s.Last, Consumers: consumers, Lost: r.addLoss(s.state)})
	if at.After(r.Time) {
		r.Time = at
	}
	if s.expired > 0 {
		r.warn("%d messages of '%s' expire at once, by max_age or their TTL. --no-expiry keeps them", s.expired, s.state.Key)
	}
}

// source is a point on its way.
type source struct {
	storeimport.Restored
	state     *backuprepo.State
	config    *api.StreamConfig
	expired   uint64
	readBytes uint64   // those from before an interruption count as in a file
	fleeting  []string // consumers of an interest stream that expire without clients

	originAccount string // of a mirror; empty if it is unknown
	renaming      renaming
}

func open(ctx context.Context, state *backuprepo.State, o *Selection) (*source, error) {
	definitions, states, err := state.Consumers(ctx)
	if err == nil && state.Loss.Definitions {
		definitions.Stream, err = plainEntry(state)
	}
	if err != nil {
		return nil, err
	}
	s := &source{state: state}
	s.States = states
	s.Last = state.Last
	s.Msgs = state.Msgs
	s.Bytes = state.Bytes
	s.LastTime = state.LastTime
	s.NoTTL = o.NoExpiry
	err = json.Unmarshal(definitions.Stream, &s.Entry)
	s.Consumers = make([]catalog.Consumer[json.RawMessage], len(states))
	for i, text := range definitions.Consumers {
		err = errors.Join(err, json.Unmarshal(text, &s.Consumers[i]))
	}
	changes := map[string]any{}
	if o.NoExpiry {
		changes["max_age"] = 0
	}
	if err == nil {
		err = s.change(changes)
	}
	if err == nil && s.config.Retention == api.RetentionInterest {
		err = s.findFleeting(o.NoExpiry)
	}
	if err != nil {
		return nil, fmt.Errorf("the configurations of '%s': %w", state.Key, err)
	}
	storage := s.config.Storage // before keepInFiles
	s.Messages = func(ctx context.Context, held storeimport.Held, visit func(*store.Message) error) error {
		s.expired = 0
		s.readBytes = held.Bytes
		return state.MessagesAfter(ctx, held.Last, held.Seqs, func(m *store.Message) error {
			if !o.NoExpiry && s.expires(m, o.Now.UnixNano()) {
				s.expired++
			}
			s.readBytes += reportedSize(m, storage)
			return visit(m)
		})
	}
	return s, nil
}

// reportedSize is store.Messages.SizeOf without a store.
func reportedSize(m *store.Message, storage api.Storage) uint64 {
	size := uint64(len(m.Subject) + len(m.Header) + len(m.Payload))
	switch {
	case storage == api.StorageMemory:
		return size + 16
	case len(m.Header) > 0:
		return size + 34
	}
	return size + 30
}

// findFleeting sets fleeting. With lift, durable consumers lose their threshold instead.
func (s *source) findFleeting(lift bool) error {
	for i := range s.Consumers {
		entry := &s.Consumers[i]
		c, _, err := api.ReadStored[api.ConsumerConfig](entry.Config)
		switch {
		case err != nil || entry.Source != nil || c.InactiveThreshold == 0 || c.Direct:
		case lift && c.Durable != "":
			entry.Config, err = changed(entry.Config, map[string]any{"inactive_threshold": nil})
		default:
			s.fleeting = append(s.fleeting, c.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// warn reports what may surprise about the point.
func (s *source) warn(c *backuprepo.Catalog, r *Result) {
	if before := c.Before(&s.state.Point); before != nil {
		r.warn("'%s' has begun again or gone back. It had %d messages before, which --at %s restores", before.Key, before.Msgs,
			timeOf(before.Time).Format(time.RFC3339Nano))
	}
	if len(s.fleeting) > 0 && s.Msgs > 0 {
		r.warn("the consumers %.200q of '%s' expire without clients, and their messages with them. --no-expiry keeps durable ones",
			s.fleeting, s.state.Key)
	}
}

func (s *source) expires(m *store.Message, now int64) bool {
	var ttl uint32
	if s.config.AllowMsgTTL && len(m.Header) > 0 {
		ttl = catalog.StoredTTL(m.Header)
	}
	age := time.Duration(now - m.Time)
	return ttl != store.TTLNever && ((ttl > 0 && age >= time.Duration(ttl)*time.Second) || (s.config.MaxAge > 0 && age >= s.config.MaxAge))
}

// change sets members of the stream's configuration. nil removes one.
func (s *source) change(members map[string]any) (err error) {
	if s.Entry.Config, err = changed(s.Entry.Config, members); err == nil {
		s.config, _, err = api.ReadStored[api.StreamConfig](s.Entry.Config)
	}
	return err
}

// changed keeps the members that this version does not know.
func changed(text json.RawMessage, changes map[string]any) (json.RawMessage, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(text, &members); err != nil || members == nil {
		return text, err
	}
	for name, value := range changes {
		delete(members, name)
		if value != nil {
			members[name], _ = json.Marshal(value) // the callers pass only plain values and valid JSON
		}
	}
	return json.Marshal(members)
}
