package delivery

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"peregrine/account"
	"peregrine/internal/base/logging"
	"peregrine/internal/base/memory"
	"peregrine/internal/delivery/internal/tracing"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
	"peregrine/sublist"
)

// Log accepts log lines. It must not wait until they are written.
type Log = logging.TraceLog

// HubOptions are the options for deliveries that a reload may change.
type HubOptions struct {
	ServerName    string
	ClusterName   string // selects the mappings that apply
	SystemAccount string // empty for none

	Debug, Trace bool
	TraceHeaders bool // traces show only the headers of messages
	TraceVerbose bool // with Trace, the server's own publishes and subscriptions are traced too

	// SubscriptionBytes is the memory for the subscriptions of all clients; 0 is no limit. See Client.HasMemoryFor.
	SubscriptionBytes int64
}

// HubConfig contains the settings of a Hub.
type HubConfig struct {
	Options HubOptions
	Loops   int
	// Memory is the budget of the server; nil: there is none.
	Memory *memory.Budget
	// LinkLoops is how many of the loops, the last ones, serve only links.
	LinkLoops int
	Log       Log
	// Quit is closed when the server begins to shut down.
	Quit <-chan struct{}
	// ServerInfo describes the server in message traces.
	ServerInfo func() any
	// NewLedger makes the ledger of an account; nil: there are no links to other servers.
	NewLedger func(acc *Account) Ledger
	// Dormant leaves the ledgers empty until CountSubscriptions. A server without links saves their memory and time that way.
	Dormant bool
	// Find returns an account by its name, nil if there is none. It is only needed with links to other servers.
	Find func(name string) *Account
	// SendBack sends answers to other clusters; nil: there are no links to other servers.
	SendBack SendBack
}

// Hub delivers the messages of one server. It has a Dispatcher for each loop, and
// publishes the server's own messages.
type Hub struct {
	connects   atomic.Uint64 // calls of Exchange.Connect
	memory     *memory.Budget
	subscribed memory.Counter // memory of the subscriptions of all clients

	log        Log
	quit       <-chan struct{}
	serverInfo func() any
	newLedger  func(*Account) Ledger
	dormant    atomic.Bool // the ledgers stay empty until the first link
	find       func(string) *Account
	sendBack   SendBack
	returning  atomic.Int64 // requests of other clusters that accounts remember
	node       string       // hash of the server's name, for subjects that belong to this server
	opts       atomic.Pointer[HubOptions]
	senders    atomic.Pointer[senderSubjects]
	writes     atomic.Pointer[peers.Writes] // is shown acknowledgements and direct gets; may be nil

	dispatchers []*Dispatcher // by loop; complete before the first message
	counters    []account.Counters
	homes       int // number of loops for clients, see Home

	silentLinks atomic.Int32               // the number of links whose server is silent
	sequencing  atomic.Pointer[sequencing] // nil outside of a JetStream cluster

	requestWatcher atomic.Pointer[RequestWatcher] // nil: none

	running atomic.Bool  // the loops run
	msgs    atomic.Int64 // published by the server, not delivered yet
	bytes   memory.Counter

	handlers sync.WaitGroup // goroutines that end with the server
	traces   *tracing.Queue

	queuesMu sync.Mutex // guards queues
	queues   []*HandlerQueue
}

// NewHub returns a hub without loops; Config.Start of the loops gives it their
// dispatchers.
func NewHub(c HubConfig) *Hub {
	h := &Hub{
		log: c.Log, quit: c.Quit, serverInfo: c.ServerInfo, newLedger: c.NewLedger, sendBack: c.SendBack, find: c.Find,
		node: sublist.Hash(c.Options.ServerName), homes: c.Loops - c.LinkLoops,
		dispatchers: make([]*Dispatcher, c.Loops), counters: make([]account.Counters, c.Loops),
	}
	h.memory = c.Memory
	h.subscribed.Attach(c.Memory.Pool(memory.Subscriptions))
	h.bytes.Attach(c.Memory.Pool(memory.Internal))
	h.dormant.Store(c.Dormant)
	h.SetOptions(c.Options)
	h.SetSenderInfo(nil)
	return h
}

// Memory returns HubConfig.Memory.
func (h *Hub) Memory() *memory.Budget { return h.memory }

// SetOptions replaces the options. Dispatcher.Reload takes them over on each loop.
func (h *Hub) SetOptions(o HubOptions) { h.opts.Store(&o) }

func (h *Hub) options() *HubOptions { return h.opts.Load() }

// NewDispatcher makes the dispatcher of a loop, on that loop and before its first
// event.
func (h *Hub) NewDispatcher(l *loop.Loop) *Dispatcher {
	d := &Dispatcher{
		hub: h, Loop: l, Index: l.Index(), counters: &h.counters[l.Index()],
		cache: sublist.NewCache[Subscription](h.cacheOptions()),
		rng:   rand.NewPCG(rand.Uint64(), rand.Uint64()),
	}
	d.Reload()
	h.dispatchers[d.Index] = d
	return d
}

// Dispatchers returns the dispatchers, by loop. They are complete when the loops run.
func (h *Hub) Dispatchers() []*Dispatcher { return h.dispatchers }

// NewAccount creates the live account for a definition.
func (h *Hub) NewAccount(def *account.Definition) *Account {
	a := account.New[Subscription](def, len(h.dispatchers))
	a.Local = newExchange(h, a)
	return a
}

// Start is called when all loops run.
func (h *Hub) Start() {
	h.traces = tracing.NewQueue(h.log, h.memory)
	h.Go(func() { h.traces.Run(h.serverInfo, h.quit) })
	h.running.Store(true)
}

// Running reports whether the loops have started. It stays true after they have
// stopped.
func (h *Hub) Running() bool { return h.running.Load() }

// Go runs f on a goroutine. f must return when the server quits; Wait waits for
// that.
func (h *Hub) Go(f func()) { h.handlers.Go(f) }

// Wait returns when all handlers and all functions started by Go have ended.
func (h *Hub) Wait() { h.handlers.Wait() }

// Totals returns the counters of all messages of the server.
func (h *Hub) Totals() account.Totals { return account.Sum(h.counters) }

// isSystem reports whether a is the system account.
func (h *Hub) isSystem(a *Account) bool {
	name := h.options().SystemAccount
	return name != "" && a.Name == name
}
