package meta

import (
	"cmp"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// This file answers the requests that take replicas to other servers. They exist only in a cluster.

// warnedResponse reports success, together with what the request may lose.
type warnedResponse struct {
	api.SuccessResponse
	Warnings []string `json:"warnings,omitempty"`
}

// warningsMax bounds the warnings in an answer. The log of the meta leader has all of them.
const warningsMax = 256

func (r *Request) finishWarned(warnings []string, err *api.Error) {
	if err != nil {
		r.Fail(err)
		return
	}
	r.Answer(&warnedResponse{api.SuccessResponse{Response: r.Response(), Success: true}, warnings[:min(len(warnings), warningsMax)]})
}

// finishOne is finishWarned for one warning, which may be empty.
func (r *Request) finishOne(warning string, err *api.Error) {
	if warning == "" {
		r.finish(err)
	} else {
		r.finishWarned([]string{warning}, err)
	}
}

func (r *Request) finishUpdate(info *api.StreamInfo, err *api.Error) {
	if err != nil {
		r.Fail(err)
	} else {
		r.Answer(&api.StreamUpdateResponse{Response: r.Response(), StreamInfo: info})
	}
}

// decided returns the assignment of a stream on the meta leader. Otherwise it answers the request, and returns nil.
// These requests do not wait for an update of their stream, because that update may wait for them.
func (m *Controller) decided(r *Request, account, name string) *assignment.Stream {
	if !m.decides(r) {
		return nil
	}
	s := m.node.Decided(account, name)
	if s == nil {
		r.Fail(api.ErrStreamNotFound.Err())
	}
	return s
}

// RemovePeer answers STREAM.PEER.REMOVE.
func RemovePeer(a *Account, r *Request) { a.removePeer(r, false) }

// EvacuatePeer answers STREAM.PEER.EVACUATE. It also answers both such requests about a consumer, because a consumer has
// the servers of its stream, and its request must not lose messages.
func EvacuatePeer(a *Account, r *Request) { a.removePeer(r, true) }

func (a *Account) removePeer(r *Request, evacuate bool) {
	if peer := r.Request.(*api.PeerRequest).Peer; peer == "" {
		r.Fail(api.ErrBadRequest.Err())
	} else if s := a.m.decided(r, a.shared.Name, r.Args[0]); s != nil {
		a.m.node.RemovePeer(s.ID, peer, evacuate, r.finishOne)
	}
}

// CancelMove answers STREAM.CANCEL_MOVE.
func CancelMove(a *Account, r *Request) {
	if s := a.m.decided(r, a.shared.Name, r.Args[0]); s != nil {
		a.m.node.CancelMove(s.ID, r.finishUpdate)
	}
}

// operated is decided for a request of the system account that names an account and a stream.
func (m *Controller) operated(r *Request) *assignment.Stream {
	if m.node.Leading() && m.accounts[r.Args[0]] == nil && len(m.node.View().Streams(r.Args[0])) == 0 {
		r.Fail(api.ErrNoAccount.Err())
		return nil
	}
	return m.decided(r, r.Args[0], r.Args[1])
}

// MoveStream answers ACCOUNT.STREAM.MOVE of the system account.
func MoveStream(m *Controller, r *Request) {
	s := m.operated(r)
	if s == nil {
		return
	}
	if err := m.exceededLimit(s); err != nil {
		r.Fail(err)
		return
	}
	m.node.Move(s.ID, r.Request.(*api.StreamMoveRequest), r.finishUpdate)
}

// exceededLimit returns the error that an update of a stream would get for a limit of its account, or nil. The stream of an
// account without JetStream exceeds none.
func (m *Controller) exceededLimit(s *assignment.Stream) *api.Error {
	a := m.accounts[s.Account]
	if a == nil || !a.shared.Enabled() {
		return nil
	}
	err := a.rules().RecheckStream(s.Config)
	if err == nil {
		return nil
	}
	switch err.Code {
	case api.ErrNoLimits, api.ErrMemoryResourcesExceeded, api.ErrStorageResourcesExceeded, api.ErrMaximumConsumersLimit,
		api.ErrStreamMaxBytesRequired, api.ErrStreamMaxStreamBytesExceeded:
		return err
	}
	return nil
}

// CancelStreamMove answers ACCOUNT.STREAM.CANCEL_MOVE of the system account.
func CancelStreamMove(m *Controller, r *Request) {
	if s := m.operated(r); s != nil {
		m.node.CancelMove(s.ID, r.finishUpdate)
	}
}

// RemoveServer answers SERVER.REMOVE of the system account.
func RemoveServer(m *Controller, r *Request) { m.removeServer(r, false) }

// EvacuateServer answers SERVER.EVACUATE of the system account.
func EvacuateServer(m *Controller, r *Request) { m.removeServer(r, true) }

// CordonServer answers SERVER.CORDON of the system account.
func CordonServer(m *Controller, r *Request) {
	request := r.Request.(*api.CordonRequest)
	m.node.Cordon(cmp.Or(request.Peer, request.Server), request.Cordon, request.ServerID, r.finish)
}

func (m *Controller) removeServer(r *Request, evacuate bool) {
	request := r.Request.(*api.ServerRequest)
	m.node.RemoveServer(cmp.Or(request.Peer, request.Server), evacuate, r.finishWarned)
}

// serverEvent is an advisory about this server's part in the meta group.
type serverEvent struct {
	api.Event
	Server     string `json:"server"`
	ServerID   string `json:"server_id"`
	PrevQuorum int    `json:"prev_quorum,omitempty"`
	NewQuorum  int    `json:"new_quorum,omitempty"`
	Cluster    string `json:"cluster"`
	Domain     string `json:"domain,omitempty"`
}

func (m *Controller) adviseServer(subject, kind string, e serverEvent) {
	env := m.env
	if m.system != nil {
		env.Advise(m.system.shared.Namespace, "$JS.EVENT.ADVISORY.SERVER."+subject, func() any {
			e.Event = env.Event("io.nats.jetstream.advisory.v1." + kind)
			e.Server = env.ServerName
			e.ServerID = api.Hash(env.ServerName)
			e.Cluster, e.Domain = env.ClusterName, env.Domain
			return &e
		})
	}
}

// Removed implements metagroup.Owner.
func (c clustered) Removed() { c.adviseServer("REMOVED", "server_removed", serverEvent{}) }
