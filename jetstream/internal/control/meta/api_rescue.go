package meta

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// This file answers the requests with which an operator gets a cluster out of a state that it cannot leave by itself.

// RescueMeta answers META.RESCUE of the system account, on each server.
func RescueMeta(m *Controller, r *Request) {
	quorum := r.Request.(*api.MetaRescueRequest).QuorumNeeded
	answer := &api.MetaRescueResponse{Response: r.Response(), Server: m.env.ServerName, ServerID: api.Hash(m.env.ServerName)}
	if quorum < 1 {
		answer.Error = api.ErrBadRequest.Err()
		r.Answer(answer)
		return
	}
	m.node.Rescue(quorum, func(before int, err error) {
		if err != nil {
			answer.Error = api.ErrClusterRescue.WithError(err)
		} else {
			answer.PrevQuorum, answer.NewQuorum = before, quorum
			m.adviseServer("META_RESCUE", "meta_rescue", serverEvent{PrevQuorum: before, NewQuorum: quorum})
		}
		r.Answer(answer)
	})
}

// RescueRequest is the body of STREAM.RESCUE. Without Force, the answer only says what the rescue would lose.
type RescueRequest struct {
	Force bool `json:"force"`
}

// RescueStream answers STREAM.RESCUE.
func RescueStream(a *Account, r *Request) {
	if s := a.m.decided(r, a.shared.Name, r.Args[0]); s != nil {
		a.m.node.Salvage(s.ID, r.Request.(*RescueRequest).Force, r.finishOne)
	}
}

// UnassignedRequest is the body of SERVER.UNASSIGNED.DELETE.
type UnassignedRequest struct {
	Server string        `json:"server"`
	ID     assignment.ID `json:"id"`
}

// Valid reports whether the request names both.
func (r *UnassignedRequest) Valid() bool { return r.Server != "" && r.ID != 0 }

type unassignedResponse struct {
	api.Response
	Server  string              `json:"server"`
	Streams []assignment.Stored `json:"streams"`
}

// ListUnassigned answers SERVER.UNASSIGNED.LIST of the system account, on each server.
func ListUnassigned(m *Controller, r *Request) {
	r.Answer(&unassignedResponse{r.Response(), m.env.ServerName, append([]assignment.Stored{}, m.node.Unassigned()...)})
}

// DeleteUnassigned answers SERVER.UNASSIGNED.DELETE of the system account. Only the named server answers.
func DeleteUnassigned(m *Controller, r *Request) {
	if request := r.Request.(*UnassignedRequest); request.Server == m.env.ServerName {
		m.node.DeleteUnassigned(request.ID, r.finish)
	}
}
