package stream

import (
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/fastpath"
	"peregrine/jetstream/store"
	"peregrine/sublist/transform"
)

// Options are the arguments of New.
type Options struct {
	// Config must be valid and complete, see package api. It is immutable.
	Config *api.StreamConfig
	// Messages stores the messages. The stream sets its function for removals.
	Messages *store.Writer
	// Room returns an error if the account or the server has no room for a change that stores so many bytes, and frees
	// so many others. nil means that there is always room.
	Room func(bytes, freed uint64) *api.Error
	// Random returns random numbers for subject transforms.
	Random  transform.Random
	Batches BatchLimits
	// MaxPayload bounds the messages that the stream itself creates, in bytes; 0 is no
	// limit.
	MaxPayload int
	// Identity differs from that of all other streams. Pushes, if set, reports whether the stream has a push consumer. Both serve to detect
	// cycles of streams.
	Identity string
	Pushes   func() bool
	// Consumer, if set, returns the configuration of a consumer, or nil.
	Consumer func(name []byte) *api.ConsumerConfig
	// IDs is set for a replicated stream.
	IDs IDKeeper
	// Saver is set for an unreplicated file-backed stream.
	Saver IDSaver
	// TellsSender reports whether the server has written HeaderRequestInfo of the messages on a subject, so that it is stored.
	// nil means never.
	TellsSender func(subject []byte) bool
	// Mixed, if set, reports whether a server of the cluster may run a release before 0.5, which knows no losses and no ids of copies.
	Mixed func() bool
	// Dropped, if set, is called for each message that a limit or its age removes. It must not call the stream or its store.
	Dropped func(subject string)
	// Throttled, if set, reports whether the stream's publishers have to wait. Its schedules then wait, too.
	Throttled func() bool
}

// An IDKeeper keeps the ids of the duplicate window on all replicas, so that a new leader knows them
// without reading messages, also for messages that are gone.
type IDKeeper interface {
	// KeepID keeps the id of a message that was stored at a time, at least until another time.
	KeepID(id []byte, seq store.Seq, at, until int64)
	// KeptFrom returns the sequence from which on the ids of all messages are kept.
	KeptFrom() store.Seq
	// KeptIDs calls visit for the kept ids, oldest first. id is borrowed.
	KeptIDs(visit func(id []byte, seq store.Seq, at int64))
}

// A Stream is one stream. It belongs to one goroutine.
type Stream struct {
	environment
	republish *transform.Transform // nil: none

	decider Decider
	members members
	ids     IDs

	learning  learning
	sweep     sweep
	batches   Batches
	schedules schedules
	retries   *retries // nil: no work waits for an unavailable message

	removals removals

	applied []Op // operations for tests that repeat them; nil: not recorded
}

// environment has everything outside the stream that it works on. The stream's parts share it.
type environment struct {
	options  Options
	config   *api.StreamConfig
	messages *store.Writer
}

// New returns a stream. Errors: invalid transforms, and errors of reading the
// store.
func New(o Options, now int64) (*Stream, error) {
	o.Batches = o.Batches.withDefaults()
	s := &Stream{options: o, messages: o.Messages}
	s.decider = Decider{environment: &s.environment, ids: &s.ids, members: &s.members}
	s.ids.environment = &s.environment
	s.batches.environment = &s.environment
	if err := s.adopt(o.Config); err != nil {
		return nil, err
	}
	s.messages.OnRemoved(s.removed)
	if strings.HasPrefix(s.config.Name, "$MQTT_") { // a device must be able to replace its lost session
		s.messages.IgnoreLosses()
	}
	if s.messages.Stopped() == nil && s.messages.Limits() != Limits(s.config) { // a failed read has postponed them
		s.retries = &retries{at: now + retryPause, limits: true}
	}
	s.batches.recall(now)
	err := s.startLearning(now)
	if s.learning.postponed {
		err = nil
	}
	if !s.Learning() {
		s.ids.recall(now)
	}
	return s, err
}

// adopt sets the fields that depend only on the configuration.
func (s *Stream) adopt(c *api.StreamConfig) error {
	var input, republish *transform.Transform
	var err error
	if t := c.SubjectTransform; t != nil && t.Destination != "" {
		if input, err = transform.New(t.Source, t.Destination); err != nil {
			return err
		}
	}
	if r := c.Republish; r != nil && r.Destination != "" {
		if republish, err = transform.New(r.Source, r.Destination); err != nil {
			return err
		}
	}
	s.config = c
	s.decider.transform = input
	s.republish = republish
	s.decider.forbidden = fastpath.Forbidden(c)
	s.ids.setWindow(int64(c.Window()))
	return nil
}

// olderReplicas reports whether another replica may run a release before 0.5.
func (e *environment) olderReplicas() bool {
	return e.options.IDs != nil && e.options.Mixed != nil && e.options.Mixed()
}

// Config returns the configuration in force. It is immutable.
func (s *Stream) Config() *api.StreamConfig { return s.config }

// Messages returns the store of the stream's messages. Only the stream may
// change it.
func (s *Stream) Messages() *store.Writer { return s.messages }

// Limits returns the limits of a configuration for its store. Those of a sealed stream remove nothing.
func Limits(c *api.StreamConfig) store.Limits {
	if c.Sealed {
		return store.Limits{Discard: store.DiscardNew, IgnoreTTL: true}
	}
	l := store.Limits{
		MaxMsgs: c.MaxMsgs, MaxBytes: c.MaxBytes, MaxMsgsPerSubject: c.MaxMsgsPerSubject, MaxAge: c.MaxAge,
		DiscardNewPerSubject: c.DiscardNewPerSubject, IgnoreTTL: !c.AllowMsgTTL,
	}
	if c.Discard == api.DiscardNew {
		l.Discard = store.DiscardNew
	}
	return l
}

// IDs returns the message ids of the duplicate window.
func (s *Stream) IDs() *IDs { return &s.ids }

// Batches returns the open batches.
func (s *Stream) Batches() *Batches { return &s.batches }

// Decider returns the part that checks messages. Options.Room may ask it about the message that it checks.
func (s *Stream) Decider() *Decider { return &s.decider }
