package meta

import (
	"cmp"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/control/metagroup"
	"peregrine/jetstream/internal/state/assignment"
)

// In a cluster, the controller of each server keeps the configurations of all streams for the rules. On the meta leader
// they include the changes in flight. The consumers are known only for the streams that this server leads.

// Join makes the controller a part of a cluster. It must be called after Attach, and before the first Step.
func (m *Controller) Join(node *metagroup.Node) {
	m.node = node
	m.executor = clustered{m}
	node.SetOwner(clustered{m})
	clustered{m}.watchQuorums(nil)
}

// decides reports whether this server may decide a change of the streams. If not, it refuses the request.
func (m *Controller) decides(r *Request) bool {
	if m.node != nil && !m.node.Leading() {
		r.Fail(api.ErrClusterNotLeader.Err())
		return false
	}
	return true
}

// clustered is the executor in a cluster, and the metagroup.Owner.
type clustered struct{ *Controller }

func (c clustered) create(a *Account, r *Request, cfg *api.StreamConfig) {
	s := c.begin(a, r, cfg.Name)
	a.reserve(cfg, time.Time{}, "")
	c.node.Create(a.shared.Name, cfg, r.Clusters, r.Number, func(info *api.StreamInfo, err *api.Error) {
		if !c.passOn(r, err) {
			answerCreated(r, info, err)
		}
		c.end(s, r)
	})
}

func (c clustered) confirm(a *Account, r *Request, name string) {
	switch assigned := c.node.Decided(a.shared.Name, name); {
	case assigned == nil:
		r.Fail(api.ErrStreamNotFound.Err())
	case assigned.Restoring:
		r.Fail(api.ErrStreamNameExistRestoreFailed.Err())
	case assigned.Unsupported != "":
		r.Fail(api.ErrStreamOfflineReason.With(assigned.Unsupported))
	default:
		c.countDeferred(r, 1)
		c.node.Describe(assigned, func(info *api.StreamInfo, err *api.Error) {
			c.countDeferred(r, -1)
			answerCreated(r, info, err)
		})
	}
}

func answerCreated(r *Request, info *api.StreamInfo, err *api.Error) {
	if err != nil {
		r.Fail(err)
		return
	}
	info.Domain = "" // nats-server has the domain only in other answers
	r.Answer(&api.StreamCreateResponse{Response: r.Response(), StreamInfo: info, DidCreate: true})
}

func (c clustered) update(a *Account, r *Request, cfg *api.StreamConfig) {
	assigned := c.node.Decided(a.shared.Name, cfg.Name)
	if assigned == nil {
		r.Fail(api.ErrStreamNotFound.Err())
		return
	}
	s := c.begin(a, r, cfg.Name)
	a.reserveSize(a.configs.Stream(cfg.Name), -1)
	a.consumers.change(cfg.Name) // they may count in another tier
	a.reserve(cfg, assigned.Created, "")
	c.node.Update(assigned.ID, cfg, r.Number, func(info *api.StreamInfo, err *api.Error) {
		if !c.passOn(r, err) {
			r.finishUpdate(info, err)
			c.refuseStale(s, err)
		}
		c.end(s, r)
	})
}

// clientPatience is the usual time limit of clients.
const clientPatience = 5 * time.Second

// refuseStale runs after an update. If the stream has given no answer, it refuses the deferred configurations whose
// clients have probably sent them again. Each of them would hold up the later requests for as long as that update.
func (c clustered) refuseStale(s *stream, err *api.Error) {
	if err == nil || err.Code != api.ErrClusterNotAvail {
		return
	}
	s.deferred = slices.DeleteFunc(s.deferred, func(r *Request) bool {
		if _, configures := r.Request.(*api.StreamConfigRequest); !configures || c.env.Now()-r.deferredAt < int64(clientPatience) {
			return false
		}
		c.countDeferred(r, -1)
		r.Fail(api.ErrClusterNotAvail.Err())
		return true
	})
}

func (c clustered) delete(a *Account, r *Request, name string) {
	assigned := c.node.Decided(a.shared.Name, name)
	if assigned == nil {
		r.Fail(api.ErrStreamNotFound.Err())
		return
	}
	s := c.begin(a, r, name)
	c.node.DeleteAndAdvise(assigned.ID, r.Number, func(err *api.Error) {
		if !c.passOn(r, err) {
			r.finish(err)
		}
		c.end(s, r)
	})
}

// Advise implements metagroup.Config.Advise.
func (m *Controller) Advise(account, stream, action string) {
	if a := m.accounts[account]; a != nil {
		a.advise(stream, action)
	}
}

// begin marks a stream as changing. Its request counts as waiting, which bounds the proposals in flight.
func (c clustered) begin(a *Account, r *Request, name string) *stream {
	s := &stream{account: a, name: name}
	s.beginChange()
	c.countDeferred(r, 1)
	return s
}

// end undoes begin. It also takes back the reservation of a change that has failed.
func (c clustered) end(s *stream, r *Request) {
	c.countDeferred(r, -1)
	s.account.adopt(s.name)
	s.endChange()
}

// adopt makes the reservation under a name agree with the meta group.
func (a *Account) adopt(name string) {
	old := a.configs.Stream(name)
	s := a.m.node.Decided(a.shared.Name, name)
	switch {
	case s != nil && old != nil:
		a.reserveSize(old, -1)
		if old.Replicas != s.Config.Replicas || old.Retention != s.Config.Retention {
			a.consumers.change(name) // they count in another tier
			a.shareConsumers()
		}
		fallthrough
	case s != nil:
		a.reserve(s.Config, s.Created, s.Unsupported)
	case old != nil:
		a.release(old)
		a.consumers.change(name)
	}
}

// adoptAssignments gives a new account the streams and the usage that it has in the cluster.
func (a *Account) adoptAssignments() {
	for _, s := range a.assignments() {
		a.adopt(s.Name())
	}
	if a.m.node != nil {
		clustered{a.m}.UsageChanged(a.shared.Name)
	}
}

// assignments returns the committed streams of the account, ordered by name. A single server has none.
func (a *Account) assignments() []*assignment.Stream {
	if a.m.node == nil {
		return nil
	}
	return a.m.node.View().Streams(a.shared.Name)
}

// whenCurrent runs answer when this server knows all streams that the meta leader has created so far.
func (a *Account) whenCurrent(r *Request, answer func()) {
	if a.m.node == nil {
		answer()
		return
	}
	a.m.countDeferred(r, 1)
	a.m.node.Sync(func(ok bool) {
		switch a.m.countDeferred(r, -1); {
		case !ok:
			r.Fail(api.ErrClusterNotAvail.Err())
		case !a.shared.Enabled():
			r.Fail(api.ErrNotEnabledForAccount.Err())
		default:
			answer()
		}
	})
}

// refuseNotLed answers a request for the leader of a stream that this server does not lead.
func (a *Account) refuseNotLed(r *Request, name string) {
	switch s := a.m.node.View().Stream(a.shared.Name, []byte(name)); {
	case s == nil || s.Restoring:
		r.NotFound(api.ErrStreamNotFound)
	case s.Unsupported != "":
		r.Fail(api.ErrStreamOfflineReason.With(s.Unsupported))
	case a.answerUnsupported(r, name):
	case s.Group == 0:
		r.Fail(cmp.Or(a.m.node.Failure(s.ID), api.ErrClusterNotLeader.Err()))
	default:
		r.Fail(api.ErrClusterNotLeader.Err())
	}
}

// Enabled implements metagroup.Owner.
func (c clustered) Enabled(account string) bool {
	a := c.accounts[account]
	return a != nil && a.shared.Enabled()
}

// Capacity implements metagroup.Owner.
func (c clustered) Capacity() metagroup.Capacity {
	most := c.config.Directory.Capacity()
	memory, storage := c.config.Directory.Usage()
	used := metagroup.Capacity{MaxMemory: most.MaxMemory, MaxStorage: most.MaxStorage, Memory: int64(memory), Storage: int64(storage)}
	if c.config.DiskFull() {
		used.Storage = max(used.Storage, used.MaxStorage)
	}
	return used
}

// LocalUsage implements metagroup.Owner.
func (c clustered) LocalUsage(visit func(string, directory.Usage)) {
	for name, a := range c.accounts {
		visit(name, a.localUsage())
	}
}

// UsageChanged implements metagroup.Owner.
func (c clustered) UsageChanged(account string) {
	if a := c.accounts[account]; a != nil {
		a.shared.SetRemoteUsage(c.node.RemoteUsage(account))
	}
}

// StreamChanged implements metagroup.Owner.
func (c clustered) StreamChanged(account, name string) {
	if a := c.accounts[account]; a != nil {
		a.adopt(name)
	}
}

// Led implements metagroup.Owner. Mirrors and sources that have missed the stream try again at once.
func (c clustered) Led(s *assignment.Stream) {
	if a := c.accounts[s.Account]; a != nil {
		if c.node.Leads(s.ID) {
			a.consumers.change(s.Name()) // the count replaces that of the former leader, even if it is 0
		}
		for _, f := range a.shared.Followers(s.Name()) {
			f.OriginCreated()
		}
	}
}

// Followed implements metagroup.Owner.
func (c clustered) Followed(s *assignment.Stream) {
	a := c.accounts[s.Account]
	if restore := a.restores[s.ID]; restore != nil {
		restore.Abandon()
	}
	if a.configs.Stream(s.Name()) != nil {
		*a.changeConsumers(s.Name()) = api.ConsumerSet{}
	}
}

// electedEvent is the advisory about a new meta leader.
type electedEvent struct {
	api.Event
	Leader   string          `json:"leader"`
	Replicas []*api.PeerInfo `json:"replicas"`
	Cluster  string          `json:"cluster"`
	Domain   string          `json:"domain,omitempty"`
}

// Elected implements metagroup.Owner.
func (c clustered) Elected() {
	if c.system == nil {
		return
	}
	env := c.env
	view := c.node.View()
	env.Advise(c.system.shared.Namespace, "$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED", func() any {
		e := &electedEvent{Event: env.Event("io.nats.jetstream.advisory.v1.domain_leader_elected"),
			Leader: api.Hash(env.ServerName), Cluster: env.ClusterName, Domain: env.Domain}
		for _, s := range view.Servers() {
			up := view.Up(s.ID()) // as in nats-server, the list has the leader, too
			e.Replicas = append(e.Replicas, &api.PeerInfo{Name: s.Name, Peer: s.Peer(), Current: up, Offline: !up})
		}
		return e
	})
}

// StepDown answers META.LEADER.STEPDOWN of the system account in a cluster.
func StepDown(m *Controller, r *Request) {
	m.node.StepDown(r.Request.(*api.StepDownRequest).Placement, r.finish)
}
