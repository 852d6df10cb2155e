package health

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/invariant"
	"peregrine/internal/base/logging"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/replica"
)

// Name is the name of a stream or consumer as its users know it.
type Name struct {
	Account, Stream string
	Consumer        string // "" for a stream
}

// Title returns the name in the form of the health checks of nats-server.
func (n Name) Title() string {
	if n.Consumer != "" {
		return fmt.Sprintf("consumer '%s > %s > %s'", n.Account, n.Stream, n.Consumer)
	}
	return fmt.Sprintf("stream '%s > %s'", n.Account, n.Stream)
}

// String returns the name in the form of log lines.
func (n Name) String() string {
	if n.Consumer != "" {
		return fmt.Sprintf("consumer %q of stream %q in account %q", n.Consumer, n.Stream, n.Account)
	}
	return fmt.Sprintf("stream %q in account %q", n.Stream, n.Account)
}

// matches reports whether n agrees with all fields of filter that are not empty.
func (n Name) matches(filter Name) bool {
	return n == Name{cmp.Or(filter.Account, n.Account), cmp.Or(filter.Stream, n.Stream), cmp.Or(filter.Consumer, n.Consumer)}
}

// Error is the health error of a stream or consumer.
type Error struct {
	Name
	Text string
	lost bool // the asset could not be opened
}

// Registry holds the health errors of one server.
type Registry struct {
	engine *engine.Engine
	log    logging.DebugLog

	mu     sync.RWMutex // guards errors
	errors map[engine.ID]Error

	failure atomic.Pointer[string]
	halted  atomic.Pointer[error] // why a part on which all streams depend has stopped

	// OnFailure is called once, by the first Fail. It must not block. It may be nil, and is set before the shards start.
	OnFailure func()
}

// New returns a registry with the problems that the engine has found while it opened the data
// directory, and logs them.
func New(e *engine.Engine, report *engine.Report, log logging.DebugLog) *Registry {
	r := &Registry{engine: e, log: log, errors: map[engine.ID]Error{}}
	for _, id := range slices.Sorted(maps.Keys(report.Broken)) {
		if _, stream := e.Meta(id); stream == 0 || report.Broken[stream] == nil { // else the stream's error is enough
			r.Lost(id, report.Broken[id])
		}
	}
	for _, id := range report.Lacking {
		log.Warnf("JetStream %s may lack its newest messages: the log is damaged (see docs/operations.md#damaged-data)", r.name(id))
	}
	for _, name := range report.Quarantined {
		log.Warnf("JetStream moved %s, which belongs to no stream, to quarantine", name)
	}
	return r
}

// name looks an asset up in the catalog.
func (r *Registry) name(id engine.ID) (n Name) {
	text, stream := r.engine.Meta(id)
	if stream != 0 {
		n.Consumer = replica.UnknownName(id)
		if entry, _, err := replica.ReadConsumer(text); err == nil {
			n.Consumer = entry.Config.Name
		}
		text, _ = r.engine.Meta(stream)
	}
	if entry, _, err := replica.ReadStream(text); err == nil {
		n.Account, n.Stream = entry.Account, entry.Config.Name
	}
	return n
}

// Stopped records that a stream or consumer accepts no more changes.
func (r *Registry) Stopped(id engine.ID, err error) {
	n := r.name(id)
	text := fmt.Sprintf("JetStream %s write error: %v", n.Title(), err)
	if concernsAll(err) {
		r.Halt(errors.New(text))
	}
	r.record(id, Error{Name: n, Text: text})
	runbookEntry := "docs/operations.md#jetstream-has-stopped"
	if errors.Is(err, invariant.ErrFailed) {
		runbookEntry = "docs/operations.md#an-assertion-has-failed"
	}
	r.log.Errorf("JetStream %s stopped: %v (files of %016x) (see %s)", n, err, uint64(id), runbookEntry)
}

// Lost records that a stream or consumer could not be opened.
func (r *Registry) Lost(id engine.ID, err error) {
	n := r.name(id)
	r.record(id, Error{Name: n, Text: fmt.Sprintf("JetStream %s could not be recovered", n.Title()), lost: true})
	r.log.Errorf("JetStream %s cannot be opened, its files stay as they are: %v (files of %016x) (see docs/operations.md#a-stream-is-offline)",
		n, err, uint64(id))
}

func (r *Registry) record(id engine.ID, e Error) {
	r.mu.Lock()
	r.errors[id] = e
	r.mu.Unlock()
}

// Clear removes the error of a deleted asset.
func (r *Registry) Clear(id engine.ID) {
	r.mu.Lock()
	delete(r.errors, id)
	r.mu.Unlock()
}

// Damaged logs damage that the engine has found on disk.
func (r *Registry) Damaged(d engine.Damage) {
	where := "the log or the catalog"
	if d.ID != 0 {
		where = r.name(d.ID).String()
	}
	if len(d.Errors) > 0 {
		r.log.Errorf("JetStream found damage on disk in %s: %v (see docs/operations.md#damaged-data)", where, errors.Join(d.Errors...))
	}
	for _, lost := range d.Lost {
		r.log.Errorf("JetStream %s: messages %d to %d are lost (see docs/operations.md#messages-are-lost)", where, lost.First, lost.Last)
	}
}

// Unavailable logs a read of a stream that has failed with an I/O error.
func (r *Registry) Unavailable(id engine.ID, err error) {
	r.log.Warnf("JetStream %s cannot read messages, and keeps trying: %v (see docs/operations.md#damaged-data)", r.name(id), err)
}

// Fail records that the server can store nothing any more.
func (r *Registry) Fail(err error) { r.fail(err, "docs/operations.md#jetstream-has-stopped") }

// Outdated is Fail for a data directory that is older than the other servers remember.
func (r *Registry) Outdated(err error) { r.fail(err, "docs/operations.md#a-directory-is-outdated") }

func (r *Registry) fail(err error, runbookEntry string) {
	text := "JetStream stores nothing any more: " + err.Error()
	r.Halt(fmt.Errorf("JetStream stores nothing any more: %w", err))
	if r.failure.Swap(&text) != nil { // each shard reports it, but one line is enough
		return
	}
	r.log.Errorf("%s (see %s)", text, runbookEntry)
	if r.OnFailure != nil {
		r.OnFailure()
	}
}

// Failure returns the reason why the server can store nothing any more, or "".
func (r *Registry) Failure() string {
	if text := r.failure.Load(); text != nil {
		return *text
	}
	return ""
}

// Errors returns the errors that match filter, ordered by text. Empty names in filter match all.
func (r *Registry) Errors(filter Name) (list []Error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, e := range r.errors {
		if e.matches(filter) {
			list = append(list, e)
		}
	}
	slices.SortFunc(list, func(a, b Error) int { return cmp.Compare(a.Text, b.Text) })
	return list
}

// LostConsumers returns the consumers of a stream that could not be opened, ordered by id.
func (r *Registry) LostConsumers(stream engine.ID) (ids []engine.ID) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for id, e := range r.errors {
		if e.lost && e.Consumer != "" {
			if _, parent := r.engine.Meta(id); parent == stream {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return ids
}
