package uploader

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
)

// A server that stops requests rounds until the repository has all its changes. A restore point of a replicated stream needs a
// quorum, which may end with this server. So a member of a cluster also requests rounds from the other members, before it closes
// its routes. A member without a backup does not subscribe to such requests.

// Publishes still arrive from other servers meanwhile. So after the first pass, which uploads the bulk, the member marks itself as
// stopping in the view of each member. The streams that end with it then refuse messages, see leader.Cluster.Ending.

// roundRequest is the payload of a request for a round.
type roundRequest struct {
	Stopping peers.ServerID `json:"stopping,omitempty"`
}

// outcome answers the request for a round. Without a flag or an error, the repository has all changes from before the request.
type outcome struct {
	Server peers.ServerID `json:"server"`
	Error  string         `json:"error,omitempty"`
	// Pending means that an upload or the recovery of a stream is still running.
	Pending bool `json:"pending,omitempty"`
	// Unsettled means that another round may find more, for example because a leadership is moving.
	Unsettled bool `json:"unsettled,omitempty"`

	unconfirmed bool // Error is about a stream that has not confirmed its state
	alone       bool // no other member was asked
}

// roundRequests has the callbacks that wait for the next round. Any goroutine may use it.
type roundRequests struct {
	mu      sync.Mutex // guards waiting
	waiting []func(outcome)
}

// roundRequestsMax bounds the requests of other members. Each has one at a time.
const roundRequestsMax = 1024

func (r *roundRequests) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waiting)
}

func (r *roundRequests) take() []func(outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	waiting := r.waiting
	r.waiting = nil
	return waiting
}

// requestRound makes the job begin a round, and call done after it. Any goroutine may call it.
func (s *session) requestRound(done func(outcome)) {
	s.requests.mu.Lock()
	s.requests.waiting = append(s.requests.waiting, done)
	s.requests.mu.Unlock()
	s.task.Wake()
}

// outcomeOf judges a round that has begun at a steady time.
func (s *session) outcomeOf(begun int64, err error) (o outcome) {
	if err != nil {
		return outcome{Error: err.Error()}
	}
	for key, t := range s.streams {
		leads := t.probe.busy.Load() || t.probe.leader != nil
		switch head := s.table.Head(key); {
		case t.excluded() || !leads:
		case t.covered >= begun:
			o.Unsettled = o.Unsettled || (head != nil && slices.ContainsFunc(head.Targets, isUnknown))
		case t.uploading || t.deferred:
			o.Pending = true
		default:
			return outcome{Error: fmt.Sprintf("stream '%s' has not confirmed its state", key), unconfirmed: true}
		}
	}
	if s.View == nil {
		existing, err := s.readInventory()
		o.Pending = o.Pending || err != nil || len(existing.recovering) > 0
		return o
	}
	for _, a := range s.View.All() {
		_, moving := s.View.AwaitsSuccessor(a)
		starting := s.View.Leader(a.ID) == s.View.Self() && s.streams[backuprepo.Key{Account: a.Account, Name: a.Config.Name}] == nil
		o.Unsettled = o.Unsettled || moving || starting
	}
	return o
}

// isUnknown reports whether a restore skips the point that has this target.
func isUnknown(t backuprepo.Target) bool { return t.Last == backuprepo.LastUnknown }

func roundSubject(server peers.ServerID) string {
	return fmt.Sprintf("$JSC.BACKUP.ROUND.%016x", uint64(server))
}

// subscribeToRequests does nothing if it has succeeded before.
func (s *session) subscribeToRequests() {
	if s.members == nil || s.members.leaveRequests != nil {
		return
	}
	if system := s.Directory.System(); system != nil {
		s.members.leaveRequests, _ = system.Join(roundSubject(s.View.Self()), roundServer{s, system}) // the job tries again
	}
}

// roundServer takes the requests of other members.
type roundServer struct {
	session *session
	system  port.Namespace
}

// Take implements port.Receiver.
func (r roundServer) Take(in *port.Incoming) port.Verdict {
	s := r.session
	if in.Trial || len(in.Reply) == 0 || s.requests.count() >= roundRequestsMax {
		return port.Taken
	}
	var request roundRequest
	if json.Unmarshal(in.Payload, &request) == nil && request.Stopping != s.View.Self() {
		s.View.SetStopping(request.Stopping)
	}
	reply := slices.Clone(in.Reply)
	closingClients := s.totals.closingClients.Load()
	s.requestRound(func(o outcome) {
		o.Server = s.View.Self()
		o.Unsettled = o.Unsettled || closingClients
		text, _ := json.Marshal(o) // it has only numbers and texts
		s.Env.Send(0, &port.Outgoing{Namespace: r.system, To: reply, Payload: text})
	})
	return port.Taken
}

// outcomes receives the answers to one request for rounds.
type outcomes chan outcome

// Take implements port.Receiver.
func (c outcomes) Take(in *port.Incoming) port.Verdict {
	var o outcome
	if !in.Trial && json.Unmarshal(in.Payload, &o) == nil && o.Server != 0 {
		c.add(o)
	}
	return port.Taken
}

func (c outcomes) add(o outcome) {
	select {
	case c <- o:
	default: // there is room for one answer of each server
	}
}

// AnnounceStop tells the uploader that the server is about to close its clients. Until Finish, other members that stop wait for that.
func (u *Uploader) AnnounceStop() { u.closingClients.Store(true) }

const (
	finishFailuresMax  = 3
	finishUnsettledMax = 40
	finishPause        = 50 * time.Millisecond
)

var (
	errFinishLate   = errors.New("the upload has not ended in time; raise peregrine.stop_timeout, or check the repository")
	errReconfigured = errors.New("the backup was reconfigured")
)

// Finish returns nil when the repository has all changes of the streams that this server leads. With allMembers, that also holds
// for the streams of the other members. It blocks until then, or until ctx ends.
func (u *Uploader) Finish(ctx context.Context, allMembers bool) error {
	u.closingClients.Store(false)
	u.mu.Lock()
	s := u.current
	u.mu.Unlock()
	if s == nil {
		return nil
	}
	err := s.finish(ctx, allMembers)
	if err == nil && allMembers {
		err = s.awaitLeaderless(ctx)
	}
	if err != nil {
		return fmt.Errorf("the backup in %s may lack the latest changes: %w", s.settings.Load().Repository, err)
	}
	return nil
}

func (s *session) finish(ctx context.Context, allMembers bool) error {
	needed := 1
	if allMembers {
		needed = 3 // during the first pass with the mark, a leadership may move to a member that has already answered
	}
	var request roundRequest
	for sound, failures, unsettled := 0, 0, 0; sound < needed; {
		o, err := s.pass(ctx, allMembers, request)
		if allMembers {
			request.Stopping = s.View.Self()
			s.View.SetStopping(request.Stopping)
		}
		switch {
		case err != nil:
			return err
		case o.Error != "":
			failures++
			withoutQuorum := o.unconfirmed && s.View != nil && o.alone // the next round would no longer see the stream
			if withoutQuorum || failures == finishFailuresMax {
				return errors.New(o.Error)
			}
		case o.Pending:
		case o.Unsettled && unsettled < finishUnsettledMax:
			unsettled++
		default:
			sound++
			continue
		}
		sound = 0
		select {
		case <-s.after(finishPause << failures):
		case <-ctx.Done():
			return errFinishLate
		}
	}
	return nil
}

func (s *session) after(d time.Duration) <-chan struct{} {
	passed := make(chan struct{})
	s.Env.After(d, func() { close(passed) })
	return passed
}

// pass requests one round from each server, and merges the outcomes.
func (s *session) pass(ctx context.Context, allMembers bool, request roundRequest) (all outcome, err error) {
	system := s.Directory.System()
	answers := func(server peers.ServerID) bool { return s.View.Up(server) && system.Listening(roundSubject(server)) }
	awaited := map[peers.ServerID]string{} // the names of other members
	if allMembers && system != nil {
		for _, server := range s.View.Servers() {
			if server.ID() != s.View.Self() && answers(server.ID()) {
				awaited[server.ID()] = server.Name
			}
		}
	}
	all.alone = len(awaited) == 0
	results := make(outcomes, len(awaited)+1)
	if len(awaited) > 0 {
		inbox := "$JSC.R." + s.Env.NewID()
		leave, err := system.Join(inbox, results)
		if err != nil {
			return all, err
		}
		defer leave()
		text, _ := json.Marshal(request) // it has only a number
		for server := range awaited {
			s.Env.Send(0, &port.Outgoing{Namespace: system, To: []byte(roundSubject(server)), Reply: []byte(inbox), Payload: text})
		}
	}
	s.requestRound(results.add)
	for own := true; own || len(awaited) > 0; {
		select {
		case o := <-results:
			if o.Server == 0 {
				own = false
			} else if o.Error != "" {
				o.Error = fmt.Sprintf("on the server %q: %s", awaited[o.Server], o.Error)
			}
			delete(awaited, o.Server)
			all.merge(o)
		case <-s.after(finishPause):
			maps.DeleteFunc(awaited, func(server peers.ServerID, _ string) bool { return !answers(server) })
		case <-s.ctx.Done():
			return all, errReconfigured
		case <-ctx.Done():
			return all, errFinishLate
		}
	}
	return all, nil
}

func (o *outcome) merge(other outcome) {
	o.Error = cmp.Or(o.Error, other.Error)
	o.Pending = o.Pending || other.Pending
	o.Unsettled = o.Unsettled || other.Unsettled
	o.unconfirmed = o.unconfirmed || other.unconfirmed
}
