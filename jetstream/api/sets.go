package api

import (
	"maps"
	"math/bits"
	"slices"
	"time"
)

// StreamSet contains the streams of one account. Its zero value is empty. It belongs to one
// goroutine.
type StreamSet struct {
	streams map[string]*streamEntry
	index   Subjects[string]
	used    map[streamKind]*usage
	copying map[string]map[string]bool // by the name of an origin
	names   []string                   // the keys of streams, in order; nil: they have changed since
}

type streamEntry struct {
	config    *StreamConfig
	created   time.Time
	offline   string
	consumers ConsumerSet
}

type streamKind struct {
	storage  Storage
	replicas int
}

// usage sums up the streams of a kind.
type usage struct {
	streams   int
	high, low uint64 // sum of max_bytes, in 128 bits: no sum can overflow it
}

// Put adds a stream or replaces its configuration. The caller must not change c afterwards. offline
// is the reason why the stream is offline, or empty.
func (s *StreamSet) Put(c *StreamConfig, created time.Time, offline string) {
	e := s.streams[c.Name]
	if e == nil {
		if s.streams == nil {
			s.streams = map[string]*streamEntry{}
			s.used = map[streamKind]*usage{}
			s.copying = map[string]map[string]bool{}
		}
		e = &streamEntry{}
		s.streams[c.Name] = e
		s.names = nil
	} else {
		s.forget(e.config)
	}
	e.config = c
	e.created = created
	e.offline = offline
	for _, subject := range c.Subjects {
		s.index.Insert(subject, c.Name)
	}
	for _, origin := range c.localOrigins() {
		if s.copying[origin.Name] == nil {
			s.copying[origin.Name] = map[string]bool{}
		}
		s.copying[origin.Name][c.Name] = true
	}
	kind := streamKind{c.Storage, c.Replicas}
	u := s.used[kind]
	if u == nil {
		u = &usage{}
		s.used[kind] = u
	}
	var carry uint64
	u.streams++
	u.low, carry = bits.Add64(u.low, uint64(max(c.MaxBytes, 0)), 0)
	u.high += carry
}

// forget takes out what Put added for a configuration.
func (s *StreamSet) forget(c *StreamConfig) {
	for _, subject := range c.Subjects {
		s.index.Remove(subject, c.Name)
	}
	for _, origin := range c.localOrigins() {
		delete(s.copying[origin.Name], c.Name)
		if len(s.copying[origin.Name]) == 0 {
			delete(s.copying, origin.Name)
		}
	}
	var borrow uint64
	u := s.used[streamKind{c.Storage, c.Replicas}]
	u.streams--
	u.low, borrow = bits.Sub64(u.low, uint64(max(c.MaxBytes, 0)), 0)
	u.high -= borrow
}

// Remove takes a stream out, with its consumers.
func (s *StreamSet) Remove(name string) {
	if e := s.streams[name]; e != nil {
		s.forget(e.config)
		delete(s.streams, name)
		s.names = nil
	}
}

// Names returns the names of all streams, in order.
func (s *StreamSet) Names() []string {
	if s.names == nil {
		s.names = slices.Sorted(maps.Keys(s.streams))
	}
	return slices.Clone(s.names)
}

// Candidates returns the names of the streams that may have a subject that overlaps filter, in order. Every stream is a candidate for "".
func (s *StreamSet) Candidates(filter string) []string {
	names, ok := s.index.Owners(filter)
	if filter == "" || !ok {
		return s.Names()
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ConsumerSet returns the consumers of a stream that exists.
func (s *StreamSet) ConsumerSet(stream string) *ConsumerSet { return &s.streams[stream].consumers }

func (s *StreamSet) Stream(name string) *StreamConfig {
	if e := s.streams[name]; e != nil {
		return e.config
	}
	return nil
}

func (s *StreamSet) Consumers(stream string) Consumers { return s.ConsumerSet(stream) }

func (s *StreamSet) Identity(stream string) string { return StreamIdentity(s.streams[stream].created) }

func (s *StreamSet) Offline(stream, consumer string) string {
	e := s.streams[stream]
	if consumer == "" {
		return e.offline
	} else {
		return e.consumers.offline[consumer]
	}
}

func (s *StreamSet) Overlaps(subjects []string, except string) bool {
	return slices.ContainsFunc(subjects, func(subject string) bool { return s.index.Collides(subject, except) })
}

func (s *StreamSet) Capturing(pattern string) []string {
	names, _ := s.index.Owners(pattern)
	slices.Sort(names)
	return slices.Compact(names)
}

func (s *StreamSet) Copying(origin string) []string {
	return slices.Sorted(maps.Keys(s.copying[origin]))
}

func (s *StreamSet) Reserved(storage Storage, replicas int, except string) (streams int, bytes int64) {
	old := s.Stream(except)
	for kind, u := range s.used {
		if replicas != 0 && kind.replicas != replicas {
			continue
		}
		n := u.streams
		high := u.high
		low := u.low
		if old != nil && kind == (streamKind{old.Storage, old.Replicas}) {
			var borrow uint64
			n--
			low, borrow = bits.Sub64(low, uint64(max(old.MaxBytes, 0)), 0)
			high -= borrow
		}
		streams += n
		if kind.storage != storage {
			continue
		}
		sum := int64(low)
		if high != 0 || sum < 0 {
			sum = 1<<63 - 1
		}
		if replicas == 0 {
			sum = times(sum, max(kind.replicas, 1))
		}
		bytes = plus(bytes, sum)
	}
	return streams, bytes
}

// ConsumerSet contains the consumers of one stream. Its zero value is empty. It belongs to one
// goroutine.
type ConsumerSet struct {
	consumers map[string]*ConsumerConfig
	offline   map[string]string // reason by name
	counted   int
	// asking has the counted consumers by their num_replicas. ephemeral has those with neither num_replicas nor a durable name.
	asking    [MaxReplicas + 1]int
	ephemeral int

	// The first call of Collides builds the index.
	indexed    bool
	unfiltered int
	index      Subjects[string]
}

// Put adds a consumer or replaces its configuration. The caller must not change c afterwards.
// offline is the reason why the consumer is offline, or empty.
func (s *ConsumerSet) Put(c *ConsumerConfig, offline string) {
	s.Remove(c.Name)
	if s.consumers == nil {
		s.consumers = map[string]*ConsumerConfig{}
	}
	s.consumers[c.Name] = c
	if offline != "" {
		if s.offline == nil {
			s.offline = map[string]string{}
		}
		s.offline[c.Name] = offline
	}
	if counts(c) {
		s.count(c, 1)
		s.insert(c)
	}
}

func counts(c *ConsumerConfig) bool { return !c.Direct && !c.Sourcing }

func (s *ConsumerSet) count(c *ConsumerConfig, sign int) {
	s.counted += sign
	if c.Replicas == 0 && c.Durable == "" {
		s.ephemeral += sign
	} else {
		s.asking[min(max(c.Replicas, 0), MaxReplicas)] += sign
	}
}

func (s *ConsumerSet) insert(c *ConsumerConfig) {
	if !s.indexed {
		return
	}
	filters := c.Filters()
	if len(filters) == 0 {
		s.unfiltered++
	}
	for _, f := range filters {
		s.index.Insert(f, c.Name)
	}
}

// Remove takes a consumer out, if it is there.
func (s *ConsumerSet) Remove(name string) {
	c := s.consumers[name]
	if c == nil {
		return
	}
	delete(s.consumers, name)
	delete(s.offline, name)
	if !counts(c) {
		return
	}
	s.count(c, -1)
	if s.indexed {
		filters := c.Filters()
		if len(filters) == 0 {
			s.unfiltered--
		}
		for _, f := range filters {
			s.index.Remove(f, name)
		}
	}
}

func (s *ConsumerSet) Consumer(name string) *ConsumerConfig { return s.consumers[name] }

func (s *ConsumerSet) Count() int { return s.counted }

// CountByReplicas splits Count by the number of replicas that the consumers have on a stream, which is their tier. The
// first element counts those with one replica.
func (s *ConsumerSet) CountByReplicas(stream *StreamConfig) (counts [MaxReplicas]int) {
	add := func(c ConsumerConfig, n int) { counts[min(max(c.ReplicasOn(stream), 1), MaxReplicas)-1] += n }
	add(ConsumerConfig{}, s.ephemeral)
	for replicas, n := range s.asking {
		add(ConsumerConfig{Durable: "any", Replicas: replicas}, n)
	}
	return counts
}

func (s *ConsumerSet) Collides(filters []string, except string) bool {
	if !s.indexed {
		s.indexed = true
		for _, c := range s.consumers {
			if counts(c) {
				s.insert(c)
			}
		}
	}
	unfiltered := s.unfiltered
	if c := s.consumers[except]; c != nil && counts(c) && len(c.Filters()) == 0 {
		unfiltered--
	}
	return unfiltered > 0 || slices.ContainsFunc(filters, func(f string) bool { return s.index.Collides(f, except) })
}

func (s *ConsumerSet) Above(l ConsumerLimits) (names []string) {
	for name, c := range s.consumers {
		if counts(c) && ((l.InactiveThreshold > 0 && c.InactiveThreshold > l.InactiveThreshold) ||
			(l.MaxAckPending > 0 && c.MaxAckPending > l.MaxAckPending)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (s *ConsumerSet) DeliversTo(match func(subject string) bool) bool {
	for _, c := range s.consumers {
		if c.IsPush() && match(c.DeliverSubject) {
			return true
		}
	}
	return false
}
