package server

import (
	"cmp"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/cluster"
	"peregrine/codec"
	"peregrine/internal/auth/login"
	"peregrine/internal/auth/ratelimit"
	"peregrine/internal/auth/resolver"
	"peregrine/internal/base/logging"
	"peregrine/internal/base/machine"
	"peregrine/internal/base/memory"
	"peregrine/internal/base/version"
	"peregrine/internal/base/watchdog"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/delays"
	"peregrine/internal/system"
	"peregrine/jetstream/api"
	"peregrine/loop"
)

// Logger receives log lines. Its methods must not wait.
type Logger = logging.FatalLog

// Server is a NATS server.
type Server struct {
	opts atomic.Pointer[Options] // replaced as a whole by Reload
	log  Logger
	id   string

	memory        *memory.Budget
	outboundLimit atomic.Int64 // Options.OutboundLimit for the present memory; 0: none

	group     *loop.Group
	endpoints []*endpoint  // one for each row of listenerTable
	port      atomic.Int32 // for clients, known before the listener opens; 0 with DontListen
	workers   []*worker
	hub       *delivery.Hub // delivers all messages
	accounts  *liveAccounts
	global    *liveAccount
	logins    *login.Service
	tokens    *resolver.Accounts // the accounts of operator mode; nil without operators
	started   time.Time

	tls           tlsState
	rates         ratelimit.Table
	info          infoSource
	clientLimits  atomic.Pointer[loop.Limits]
	connections   atomic.Int64 // open or being opened
	totalConns    atomic.Int64
	slowConsumers atomic.Int64
	staleConns    atomic.Int64
	failedLogins  atomic.Int64
	slowedClients atomic.Int64
	drains        drains

	ready     atomic.Bool           // Start has succeeded
	safeStop  sync.Once             // the wait before lame duck mode
	leaving   atomic.Bool           // LameDuck or Shutdown has begun: no new clients
	abandoned atomic.Bool           // Shutdown has missed its deadline
	backupErr atomic.Pointer[error] // why Shutdown has not written the last restore points

	delays    *delays.Recorder
	watchdog  *watchdog.Watchdog
	loopParts []*watchdog.Part // owned by the watchdog's goroutine

	mu       sync.Mutex // guards the next three
	running  bool
	lameDuck bool
	stopped  bool
	prepared chan struct{} // closed when a starting server has created everything that Shutdown ends
	quit     chan struct{} // closed when Shutdown begins
	done     chan struct{} // closed when Shutdown has ended

	closed    closedRecords
	sys       *system.Account
	api       systemAPI
	jetStream atomic.Pointer[jetStream]
	extension extension
	linking   linking

	links     *cluster.Links
	routes    atomic.Pointer[cluster.Routes]    // nil: no cluster
	leafNodes atomic.Pointer[cluster.LeafNodes] // nil: none
	gateways  atomic.Pointer[cluster.Gateways]  // nil: none
}

// New checks the options and returns a server that does not run yet.
func New(o Options, log Logger) (*Server, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	pair, id, err := newID()
	if err != nil {
		return nil, err
	}
	o.ServerName = cmp.Or(o.ServerName, id)
	s := &Server{
		log: log, id: id, memory: memory.New(0, false),
		prepared: make(chan struct{}), quit: make(chan struct{}), done: make(chan struct{}), started: time.Now(),
	}
	s.info.srv, s.extension.srv = s, s
	s.tls = tlsState{log: log, quit: s.quit, witness: ocspEvents{&s.api}, revoked: func() { go s.Shutdown() }}
	s.delays = delays.New(log, s.received)
	s.watchdog = watchdog.New(s.watched, log)
	s.underOperators(&o)
	book, err := plan(&o)
	if err != nil {
		return nil, err
	}
	hub := delivery.HubConfig{
		Options: hubOptions(&o), Loops: o.allLoops(), LinkLoops: o.LinkLoops, Log: log, Quit: s.quit, Memory: s.memory,
		ServerInfo: func() any { return s.sys.Info() },
	}
	s.links = cluster.New()
	hub.NewLedger, hub.SendBack = s.links.NewLedger, s.links.SendBack
	hub.Find = func(name string) *liveAccount { return s.accounts.named(name) }
	hub.Dormant = !o.linked() // a reload may add the first link
	s.hub = delivery.NewHub(hub)
	s.sys = system.New(system.Config{
		Hub: s.hub, Log: log, Quit: s.quit, Find: s.systemAccount, Describe: s.describeServer,
		Cluster:    s.clusterName,
		MaxPending: func() int64 { return s.options().MaxPending },
	})
	s.accounts = newLiveAccounts(s.hub, o.Directory)
	s.linking = linking{host: s, log: log, hub: s.hub, links: s.links, accounts: s.accounts}
	s.global = s.accounts.find(account.Global)
	s.opts.Store(&o)
	s.ResizeMemory()
	s.memory.Pool(memory.Fixed).Add(runtimeBytes)
	s.createListeners()
	if err := s.prepareLogins(pair); err != nil {
		return nil, err
	}
	s.api = systemAPI{
		host: s, id: id, log: log, quit: s.quit, hub: s.hub, sys: s.sys, memory: s.memory, accounts: s.accounts, tokens: s.tokens,
		remote: remoteServers{self: id, accounts: s.accounts},
	}
	s.links.Set(cluster.Config{
		Hub: s.hub, Log: log, Account: s.accounts.named, Accounts: s.accounts.all, CheckPassword: s.logins.CheckLinkPassword,
		WriteDeadline: o.WriteDeadline, MaxControlLine: o.linkLine(),
		System: func() string { return s.directory().System() }, AwaitRetained: s.mqtt().AwaitRetained,
		Fetch: resolverHost{s}.fetch, Rerouted: s.rerouted,
		RouteRestored: func(carries func(string) bool) { s.mqtt().RouteRestored(carries) },
	})
	s.accounts.setLearned(s.links.Learned)
	s.linking.linkAll(book)
	s.closed.max = o.MaxClosedClients
	s.closed.bytes.Attach(s.memory.Pool(memory.ClosedClients))
	s.clientLimits.Store(clientLimits(&o))
	if err := s.openResolver(); err != nil {
		return nil, err
	}
	if err := s.tls.set(&o, false); err != nil {
		return nil, err
	}
	return s, nil
}

// hubOptions returns the options for package delivery.
func hubOptions(o *Options) delivery.HubOptions {
	return delivery.HubOptions{
		ServerName: o.ServerName, ClusterName: o.ownCluster(), SystemAccount: o.Directory.System(),
		Debug: o.Debug, Trace: o.Trace, TraceHeaders: o.TraceHeaders, TraceVerbose: o.TraceVerbose,
		SubscriptionBytes: o.subscriptionBytes(machine.UsableMemory(0)),
	}
}

// newID returns a new server key. Its public part is the server's id, in the form that
// other servers accept.
func newID() (pair nkeys.KeyPair, id string, err error) {
	pair, err = nkeys.CreateServer(nkeys.AlgEd25519)
	if err == nil {
		id, err = pair.PublicKey()
	}
	if err != nil {
		return nil, "", fmt.Errorf("creating the server's id: %w", err)
	}
	return pair, id, nil
}

// stallSoft is the backlog of a receiver, in bytes, from which producers are slowed. A
// backlog of this size keeps the receiver busy meanwhile, even if it consists of a few
// large messages.
const stallSoft = 8 << 20

func clientLimits(o *Options) *loop.Limits {
	l := &loop.Limits{PendingMax: o.MaxPending, WriteDeadline: o.WriteDeadline, RetryWrites: o.WriteTimeout == "retry"}
	// The loop also checks PendingMax at these thresholds, so they are set even if
	// producers are not to be slowed.
	l.StallSoft = min(stallSoft, o.MaxPending/4)
	l.StallHard = o.MaxPending / 4 * 3
	if o.NoFastProducerStall {
		l.StallSoft, l.StallHard = o.MaxPending, o.MaxPending
	}
	return l
}

// ID returns the server's id, a public nkey.
func (s *Server) ID() string { return s.id }

// Name returns the server's name; the default is its id.
func (s *Server) Name() string { return s.options().ServerName }

// Options returns the present options with all defaults.
func (s *Server) Options() Options { return *s.options() }

func (s *Server) options() *Options { return s.opts.Load() }

// banner logs the version and the options that matter at a start.
func (s *Server) banner() {
	s.log.Noticef("Starting nats-server")
	s.log.Noticef("  Version:  %s", Version)
	s.log.Noticef("  Release:  Peregrine %s", version.String())
	s.log.Noticef("  Git:      [%s]", gitCommit())
	s.log.Debugf("  Go build: %s", runtime.Version())
	if o := s.options(); (o.Cluster != nil || o.Gateway.used()) && o.ClusterName != "" {
		s.log.Noticef("  Cluster:  %s", s.options().ClusterName)
	}
	s.log.Noticef("  Name:     %s", s.options().ServerName)
	if s.options().JetStream != nil {
		s.log.Noticef("  Node:     %s", api.Hash(s.options().ServerName))
	}
	s.log.Noticef("  ID:       %s", s.id)
	for _, line := range s.options().FeatureLog {
		s.log.Noticef("%s", line)
	}
	s.options().logLayout(s.log)
	s.logPolling()
	if s.directory().PlainPasswords() {
		s.log.Warnf("Plaintext passwords detected, use nkeys or bcrypt")
	}
}

// gitCommit returns the revision this binary was built from, or "not set".
func gitCommit() string {
	revision, _ := version.Revision()
	return cmp.Or(revision, "not set")
}

// linkLine returns the limit for the lines of other servers. The CONNECT of a leaf node may be as long as that of a client.
func (o *Options) linkLine() int32 {
	return max(codec.LinkControlLineFor(o.MaxControlLine), o.MaxConnectLine)
}

func (s *Server) startLoops() (*loop.Group, error) {
	s.workers = make([]*worker, s.options().allLoops())
	partial := int(s.options().linkLine()) // a reload may add the first link
	return loop.NewGroup(loop.Config{
		Loops: s.options().allLoops(), LinkLoops: s.options().LinkLoops, PinCPUs: s.options().PinCPUs, NewEngine: s.options().NewEngine,
		PinLinks: s.options().pinned().Links, PartialMax: partial + 1<<10,
		Start: func(l *loop.Loop) {
			w := newWorker(s, l)
			s.workers[l.Index()] = w
			l.Local = w
		},
		Fail: func(l *loop.Loop, err error) {
			s.log.Fatalf("Event loop %d failed: %v", l.Index(), err)
		},
		OutboundMax: s.options().outboundMax(), OutboundRoom: s.outboundRoom,
		Memory: s.memory, InboundFull: func() { warnOfInbound(s.log) },
		NoPolling: !s.options().pollsBriefly(),
		BusyPoll:  s.options().BusyPoll,
		LongTurn: func(l *loop.Loop, took time.Duration) {
			s.log.Warnf("Event loop %d was busy for %v with one event, all of its clients waited", l.Index(), took.Round(time.Millisecond))
		},
	})
}

// countConnection counts a new client, and reports whether the server has too many connections with that client.
func (s *Server) countConnection() (full bool) {
	n := s.connections.Add(1)
	s.totalConns.Add(1)
	return s.options().MaxConn < 0 || n > int64(s.options().MaxConn)
}

// adopt gives a socket to a loop, where open starts its session; full is the result of countConnection. adopt returns
// false, with the socket closed, if the server has stopped. Any goroutine may call it.
func (s *Server) adopt(fd int, open func(w *worker, c *loop.Conn, full bool) loop.Handler) bool {
	full := s.countConnection()
	id := s.group.NextID()
	ok := s.group.Adopt(fd, id, func(c *loop.Conn) loop.Handler {
		return open(c.Loop().Local.(*worker), c, full)
	})
	if !ok {
		s.connections.Add(-1)
		loop.CloseFD(fd)
	}
	return ok
}
