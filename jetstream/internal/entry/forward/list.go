package forward

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
	"peregrine/sublist"
)

// list is one page of STREAM.LIST. The requester takes the page from its view, and asks each leader for its streams.
type list struct {
	paged    api.Paged
	streams  []*assignment.Stream
	infos    map[string]json.RawMessage // by name
	asked    map[peers.ServerID]*attempt
	deadline time.Duration
}

// listResponse is api.StreamListResponse with infos that are encoded already.
type listResponse struct {
	api.StreamListResponse
	Streams []json.RawMessage `json:"streams"`
}

// startList returns false if the list has to wait for memory.
func (q *request) startList() bool {
	if !q.ReserveResponse(q.pageSize) { // measuring a large page again for each arriving request would block the controller
		return false
	}
	r := q.queue.router
	request := q.Request.(*api.StreamListRequest)
	streams := slices.DeleteFunc(r.view.Streams(q.Account.Name), func(s *assignment.Stream) bool {
		collides := func(subject string) bool { return sublist.SubjectsCollide(subject, request.Subject) }
		return s.Restoring || (request.Subject != "" && !slices.ContainsFunc(s.Config.Subjects, collides))
	})
	from, to, paged, size := q.Page(request.Offset, len(streams), func(i int) any { return streams[i].Config })
	if !q.ReserveResponse(size) {
		q.pageSize = size
		return false
	}
	q.list = &list{paged, slices.Clone(streams[from:to]), map[string]json.RawMessage{}, map[peers.ServerID]*attempt{}, r.now + listTime}
	q.queue.sent = append(q.queue.sent, q)
	q.continueList()
	return true
}

// continueList asks for the infos that are missing. It answers when no further info can be expected.
func (q *request) continueList() {
	r := q.queue.router
	l := q.list
	expected := false
	names := map[peers.ServerID][]string{}
	for _, s := range l.streams {
		if l.infos[s.Name()] != nil || !r.mayHaveLeader(s) {
			continue
		}
		expected = true
		if server := r.view.Leader(s.ID); r.reaches(server) {
			names[server] = append(names[server], s.Name())
		}
	}
	if !expected || r.now >= l.deadline {
		q.finishList()
		return
	}
	for _, server := range slices.Sorted(maps.Keys(names)) {
		if a := l.asked[server]; (a == nil && r.now >= q.retryAt) || (a != nil && !r.open(a.channel)) {
			q.askForInfos(server, names[server])
		}
	}
}

// mayHaveLeader reports whether a stream still exists, a majority of its replicas is up, and one of them can serve it.
func (r *Router) mayHaveLeader(s *assignment.Stream) bool {
	up := 0
	for _, m := range s.Assigned {
		if r.view.Up(m.Replica.Server()) {
			up++
		}
	}
	_, _, stopped := r.view.Stopped(s)
	return up > len(s.Assigned)/2 && s.Unsupported == "" && !stopped && r.view.ByID(s.ID) != nil
}

func (q *request) askForInfos(server peers.ServerID, names []string) {
	r := q.queue.router
	l := q.list
	if old := l.asked[server]; old != nil {
		r.forget(old)
	}
	m := &message{kind: kindDescribe, account: q.Account.Name}
	m.Body, _ = json.Marshal(names)
	l.asked[server] = r.ask(server, m, func(answer *message) {
		call.ShareFor(len(names))
		var infos map[string]json.RawMessage
		if answer.outcome == call.Succeeded && json.Unmarshal(answer.Body, &infos) == nil {
			maps.Copy(l.infos, infos)
		}
		delete(l.asked, server)
		q.retryAt = r.now + pollInterval
		q.continueList()
		q.queue.advance()
	})
}

func (q *request) finishList() {
	r := q.queue.router
	l := q.list
	for _, a := range l.asked {
		r.forget(a)
	}
	call.ShareFor(len(l.streams))
	response := &listResponse{api.StreamListResponse{Response: q.Response(), Paged: l.paged}, []json.RawMessage{}}
	for _, s := range l.streams {
		_, stopped, _ := r.view.Stopped(s)
		switch info, unsupported := l.infos[s.Name()], cmp.Or(s.Unsupported, stopped); {
		case info != nil:
			response.Streams = append(response.Streams, info)
		case r.view.ByID(s.ID) == nil: // deleted meanwhile
			response.Total--
		case unsupported != "":
			if response.Offline == nil {
				response.Offline = map[string]string{}
			}
			response.Missing = append(response.Missing, s.Name())
			response.Offline[s.Name()] = unsupported
		default:
			response.Missing = append(response.Missing, s.Name())
			if info, err := json.Marshal(r.infoWithoutLeader(s)); err == nil {
				response.Streams = append(response.Streams, info)
			}
		}
	}
	q.queue.removeSent(q)
	q.queue.proceed()
	q.Answer(response)
	q.end()
}

// infoWithoutLeader returns the entry for a stream whose state is not known.
func (r *Router) infoWithoutLeader(s *assignment.Stream) *api.StreamInfo {
	env := r.config.Env
	return &api.StreamInfo{
		Config: *s.Config, Created: s.Created, Domain: env.Domain, Time: env.Time(),
		Cluster: &api.ClusterInfo{Name: cmp.Or(r.view.Home(s), env.ClusterName), Replicas: r.view.Peers(s.Servers())},
	}
}
