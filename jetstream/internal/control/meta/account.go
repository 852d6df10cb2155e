package meta

import (
	"errors"
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
)

// APIPrefix begins the subjects of the API.
const APIPrefix = "$JS.API."

// Account is the controller's state of one account. An account has JetStream as long as it has limits.
//
//	stored ── recoverAll ──▶ served ── withdraw ──▶ stored
//
// Streams of an account without JetStream stay on their shards as the engine opened them.
type Account struct {
	m      *Controller
	shared *directory.Account

	streams   map[string]*stream                  // served
	changing  map[string]*stream                  // being created, changed or deleted
	offline   map[string]*replica.Stored          // cannot be served
	configs   api.StreamSet                       // of all three, for the rules
	restores  map[assignment.ID]*transfer.Restore // that this member of a cluster receives; may be nil
	consumers consumerCount                       // only in a cluster

	recovering     []func(error) // callers of Enable that wait for recoverAll; nil if it is not running
	deferred       []*Request    // wait for the end of recoverAll
	lists          []*Request    // of STREAM.LIST; the first listWindow have begun
	unsubscribeAPI func()        // nil if the API is not subscribed
	unsubscribe    []func()      // acknowledgements and flow control
}

// reservation is the size that streams may reach, in reported bytes.
type reservation struct{ memory, storage int64 }

// sharedReservation is a reservation that any goroutine may read.
type sharedReservation struct{ memory, storage atomic.Int64 }

func (r *sharedReservation) add(cfg *api.StreamConfig, sign int64) {
	n := sign * max(cfg.MaxBytes, 0)
	if cfg.Storage == api.StorageMemory {
		r.memory.Add(n)
	} else {
		r.storage.Add(n)
	}
}

func (m *Controller) newAccount(namespace port.Namespace) *Account {
	shared := m.config.Directory.NewAccount(namespace)
	if m.node == nil {
		shared.Flow = m.receivers.FlowControl(shared)
	}
	return &Account{
		m: m, shared: shared,
		streams: map[string]*stream{}, changing: map[string]*stream{}, offline: map[string]*replica.Stored{},
	}
}

// Enable gives an account JetStream, or other limits. With nil limits it takes JetStream away, and keeps
// the streams. ready is called when the streams of earlier runs are served. Any goroutine may call Enable.
func (m *Controller) Enable(namespace port.Namespace, limits *directory.Limits, ready func(error)) {
	m.Do(func() {
		a := m.accounts[namespace.Name()]
		if a == nil {
			a = m.newAccount(namespace)
			m.accounts[a.shared.Name] = a
			m.config.Directory.Add(a.shared)
			a.adoptAssignments()
		}
		if err := m.checkLimits(a, limits); err != nil { // the account keeps what it had
			ready(errors.Join(err, a.subscribeAPI()))
			return
		}
		had := a.shared.Enabled()
		a.shared.SetLimits(limits)
		if m.node != nil && had != (limits != nil) {
			m.node.AccountChanged(a.shared.Name)
		}
		switch {
		case a.recovering != nil:
			a.recovering = append(a.recovering, ready)
		case limits == nil:
			if had {
				a.withdraw()
			}
			ready(a.subscribeAPI())
		case had:
			ready(nil)
		default:
			a.recovering = []func(error){ready}
			a.recoverAll()
		}
	})
}

// Administer serves the API of the system account. Any goroutine may call it.
func (m *Controller) Administer(namespace port.Namespace, ready func(error)) {
	m.Do(func() {
		if m.system != nil && m.system.shared.Namespace == namespace {
			ready(nil)
			return
		}
		if m.system != nil {
			m.system.unsubscribeAPI()
		}
		a := m.newAccount(namespace)
		var err error
		if a.unsubscribeAPI, err = m.receivers.SubscribeSystemAPI(a.shared); err == nil {
			m.system = a
			m.config.Directory.SetSystem(namespace)
		}
		ready(err)
	})
}

// LeaveAPI leaves all requests to the other servers of the cluster, for good. Any goroutine may call it.
func (m *Controller) LeaveAPI() {
	m.Do(func() {
		m.left = true
		for _, a := range append(byName(m.accounts), m.system) {
			if a != nil && a.unsubscribeAPI != nil {
				a.unsubscribeAPI()
				a.unsubscribeAPI = func() {}
			}
		}
	})
}

// Unsubscribe ends all subscriptions. The caller must own the controller: no Step runs any more.
func (m *Controller) Unsubscribe() {
	for _, a := range byName(m.accounts) {
		a.unsubscribeData()
		if a.unsubscribeAPI != nil {
			a.unsubscribeAPI()
		}
	}
	if m.system != nil {
		m.system.unsubscribeAPI()
	}
}

// checkLimits refuses limits of a that the server could not keep together with those of all other
// accounts.
func (m *Controller) checkLimits(a *Account, limits *directory.Limits) error {
	sum := promised(limits)
	if sum == (reservation{}) || m.node != nil { // in a cluster, other servers share the load
		return nil
	}
	for _, other := range m.accounts {
		if other != a {
			p := promised(other.shared.Limits())
			sum = reservation{plus(sum.memory, p.memory), plus(sum.storage, p.storage)}
		}
	}
	switch most := m.config.Directory.Capacity(); {
	case sum.memory > most.MaxMemory:
		return api.ErrMemoryResourcesExceeded.Err()
	case sum.storage > most.MaxStorage:
		return api.ErrStorageResourcesExceeded.Err()
	}
	return nil
}

// promised returns the sizes that limits promise to their account. No limit promises nothing.
func promised(l *directory.Limits) (r reservation) {
	if l == nil {
		return r
	}
	r = reservation{max(l.MaxMemory, 0), max(l.MaxStorage, 0)}
	for _, tier := range l.Tiers {
		r = reservation{plus(r.memory, max(tier.MaxMemory, 0)), plus(r.storage, max(tier.MaxStorage, 0))}
	}
	return r
}

// plus adds sizes, which are not negative, without an overflow.
func plus(a, b int64) int64 {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// rules returns the rules for checking configurations of the account.
func (a *Account) rules() *api.Rules {
	m := a.m
	limits := a.shared.Limits()
	most := a.m.config.Directory.Capacity()
	r := &api.Rules{
		Server: most.Limits, Account: limits.Tiers, Streams: &a.configs,
		HasInterest: a.shared.Namespace.Listening,
		NewName:     func() string { return api.Hash(m.env.NewID()) },
	}
	if len(r.Account) == 0 {
		r.Account = map[string]api.AccountLimits{"": limits.AccountLimits}
	}
	r.Server.MaxMemory = most.MaxMemory
	r.Server.MaxStorage = most.MaxStorage
	r.Server.ReservedMemory = m.reserved.memory.Load()
	r.Server.ReservedStorage = m.reserved.storage.Load()
	if m.node != nil { // placement checks the servers that are to hold the stream
		r.Server.Clustered = true
		r.Server.MaxMemory = math.MaxInt64
		r.Server.MaxStorage = math.MaxInt64
		r.Server.ReservedMemory = 0
		r.Server.ReservedStorage = 0
	}
	return r
}

// subscribeAPI begins to take requests to the account's API. Without JetStream, they get an error, unless
// they are meant for the JetStream behind a leaf link.
func (a *Account) subscribeAPI() (err error) {
	if namespace, ok := a.shared.Namespace.(port.LeafNamespace); ok && namespace.UsesRemoteAPI() && !a.shared.Enabled() {
		if a.unsubscribeAPI != nil {
			a.unsubscribeAPI()
			a.unsubscribeAPI = nil
		}
		return nil
	}
	if a.unsubscribeAPI == nil && !a.m.left {
		a.unsubscribeAPI, err = a.m.receivers.SubscribeAPI(a.shared)
	}
	return err
}

// subscribeAll begins to take messages for the account's API and its streams.
func (a *Account) subscribeAll() error {
	if err := a.subscribeAPI(); err != nil || !a.shared.Enabled() || a.m.node != nil { // in a cluster, leaders subscribe
		return err
	}
	if err := a.subscribe("$JS.ACK.>", a.m.receivers.Acks(a.shared)); err != nil {
		return err
	}
	for _, s := range byName(a.streams) {
		for _, subject := range s.config().Subjects {
			if err := s.resubscribe(nil, []string{subject}); err != nil { // an older version has accepted the subject
				a.m.env.Log.Errorf("JetStream stream '%s > %s' takes nothing from subject %q: %v", a.shared.Name, s.name, subject, err)
			}
		}
	}
	return nil
}

func (a *Account) subscribe(subject string, r port.Receiver) error {
	unsubscribe, err := a.shared.Namespace.Join(subject, r)
	if err == nil {
		a.unsubscribe = append(a.unsubscribe, unsubscribe)
	}
	return err
}

// unsubscribeData undoes subscribeAll, except for the API.
func (a *Account) unsubscribeData() {
	for _, unsubscribe := range a.unsubscribe {
		unsubscribe()
	}
	a.unsubscribe = nil
	for _, s := range byName(a.streams) {
		s.unsubscribe()
	}
}

// byName returns the values of a map, ordered by their keys.
func byName[V any](m map[string]V) []V {
	list := make([]V, 0, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		list = append(list, m[name])
	}
	return list
}
