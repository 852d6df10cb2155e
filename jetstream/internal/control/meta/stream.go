package meta

import (
	"slices"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/transfer"
)

// stream is the controller's state of one stream.
type stream struct {
	account       *Account
	name          string
	host          *host.Stream
	created       time.Time
	receiver      port.Receiver
	subscriptions map[string]func() // end the subscription to each subject

	restore  *transfer.Restore // fills the stream; may be nil
	deferred []*Request        // wait for the end of a change
}

func (a *Account) newStream(shard *host.Shard, cfg *api.StreamConfig) *stream {
	h := shard.NewStream(a.shared, cfg)
	return &stream{account: a, name: cfg.Name, host: h, receiver: a.m.receivers.Stream(h)}
}

func (s *stream) config() *api.StreamConfig { return s.host.Handle().Config() }

// reserve takes the name, the subjects and the maximum size of a stream. offline is the reason why the
// stream is not served, or empty.
func (a *Account) reserve(cfg *api.StreamConfig, created time.Time, offline string) {
	a.reserveSize(cfg, 1)
	a.configs.Put(cfg, created, offline)
}

// release undoes reserve.
func (a *Account) release(cfg *api.StreamConfig) {
	a.reserveSize(cfg, -1)
	a.configs.Remove(cfg.Name)
}

func (a *Account) reserveSize(cfg *api.StreamConfig, sign int64) {
	a.m.reserved.add(cfg, sign)
	a.m.config.Memory.Pool(memory.Streams).Add(sign * configBytes(cfg))
}

// replaceConfig moves the reservation from old to cfg. The stream keeps its consumers.
func (s *stream) replaceConfig(old, cfg *api.StreamConfig) {
	s.account.reserveSize(old, -1)
	s.account.reserve(cfg, s.created, "")
}

// list makes the stream one of the served streams.
func (s *stream) list() {
	s.account.streams[s.name] = s
	s.account.shared.AddStream(s.host.Handle())
}

// unlist ends the stream's subscriptions, and frees its name and its reservation.
func (s *stream) unlist() {
	s.unsubscribe()
	delete(s.account.streams, s.name)
	s.account.shared.RemoveStream(s.name)
	s.account.release(s.config())
}

// admit starts serving a new stream. If refusal is set, or the stream cannot be served, admit releases
// its reservation and returns the error.
func (s *stream) admit(refusal *api.Error) *api.Error {
	a := s.account
	cfg := s.config()
	if refusal == nil {
		refusal = s.resubscribe(nil, cfg.Subjects)
	}
	if refusal != nil {
		a.release(cfg)
		return refusal
	}
	a.configs.Put(cfg, s.created, "")
	s.list()
	for _, f := range a.shared.Followers(s.name) {
		f.OriginCreated()
	}
	return nil
}

// resubscribe replaces the subscriptions to old by those to subjects. A subject in both lists keeps
// its subscription.
func (s *stream) resubscribe(old, subjects []string) *api.Error {
	if s.subscriptions == nil {
		s.subscriptions = map[string]func(){}
	}
	for _, subject := range subjects {
		if s.subscriptions[subject] != nil {
			continue
		}
		unsubscribe, err := s.account.shared.Namespace.Join(subject, s.receiver)
		if err != nil {
			return api.ErrStreamInvalidConfig.WithError(err)
		}
		s.subscriptions[subject] = unsubscribe
	}
	for _, subject := range old {
		if unsubscribe := s.subscriptions[subject]; unsubscribe != nil && !slices.Contains(subjects, subject) {
			unsubscribe()
			delete(s.subscriptions, subject)
		}
	}
	return nil
}

func (s *stream) unsubscribe() {
	for _, unsubscribe := range byName(s.subscriptions) {
		unsubscribe()
	}
	s.subscriptions = nil
}

// deferIfChanging defers a request while the stream with that name is changing. The request is served
// again afterwards. The result is true if the caller must leave the request alone.
func (a *Account) deferIfChanging(r *Request, name string) bool {
	switch s := a.changing[name]; {
	case s == nil:
		return false
	case s.restore != nil: // a restore may take hours
		r.Fail(api.ErrStreamNameExistRestoreFailed.Err())
	default:
		s.deferRequest(r)
	}
	return true
}

func (s *stream) deferRequest(r *Request) {
	s.deferred = append(s.deferred, r)
	r.deferredAt = s.account.m.env.Now()
	s.account.m.countDeferred(r, 1)
}

// beginChange marks the stream as changing.
func (s *stream) beginChange() { s.account.changing[s.name] = s }

// endChange undoes beginChange, and serves the deferred requests.
func (s *stream) endChange() {
	a := s.account
	delete(a.changing, s.name)
	if !a.shared.Enabled() && a.streams[s.name] == s { // the limits were taken away meanwhile
		s.suspend()
	}
	requests := s.deferred
	s.deferred = nil
	for i, r := range requests {
		if next := a.changing[s.name]; next != nil && next.restore == nil {
			next.deferred = append(requests[i:], next.deferred...) // each of them would be parsed only to wait again
			return
		}
		requests[i] = nil
		a.m.countDeferred(r, -1)
		a.m.serve(r)
	}
}

var streamEvents = map[string]string{
	api.ActionCreated: api.EventStreamCreated, api.ActionModified: api.EventStreamUpdated, api.ActionDeleted: api.EventStreamDeleted,
}

// advise publishes an advisory about a change of the stream that is safe.
func (s *stream) advise(action string) { s.account.advise(s.name, action) }

func (a *Account) advise(stream, action string) {
	env := a.m.env
	env.Advise(a.shared.Namespace, streamEvents[action]+stream, func() any {
		return &api.AssetEvent{Event: env.Event(api.TypeStreamAction), Stream: stream, Action: action, Domain: env.Domain}
	})
}
