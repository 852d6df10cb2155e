package memory

// A Class groups the uses with the same policy for a shortage.
type Class string

// These are all classes.
const (
	Progress Class = "progress" // no other class can take its floor
	State    Class = "state"    // more is refused
	Work     Class = "work"     // senders wait
	Output   Class = "output"   // senders wait, and then the slowest reader is closed
	Caches   Class = "caches"   // they shrink
	Kernel   Class = "kernel"   // buffers stay small; they are not in the heap
	Unknown  Class = "unaccounted"
)

// A Use is one purpose of memory.
type Use int

// These are all uses.
const (
	Fixed Use = iota
	Replication
	Entries
	SmallEntries
	Votes
	Lanes
	Connections
	Subscriptions
	Streams
	StreamState
	MemoryStreams
	SmallInput
	LargeInput
	Credit
	Publishes
	Requests
	PeerMessages
	DeadLetters
	Batches
	MQTT
	HTTPRequests
	Internal
	Transfers
	Outbound
	Deliveries
	Responses
	HTTPResponses
	HTTPEvents
	Repairs
	HeldCopies
	PullCopies
	OpenRequests
	ClosedClients
	Returned
	RecentBlocks
	ReadCaches
	SendBuffers
	ReceiveBuffers
	SmallBuffers
	Unaccounted
	useCount
)

// uses describes each use. Its limit is so many 32nds of the memory that the others leave, from floor to ceiling bytes. A ceiling
// is set where a longer queue would only add latency. The owners of the other uses derive a limit for each shard, peer or account
// from Budget.Free, mostly with a Share.
var uses = [useCount]struct {
	name                 string
	class                Class
	part, floor, ceiling int64
}{
	Fixed:          {name: "fixed", class: Progress},
	Replication:    {name: "replication", class: Progress},
	Entries:        {"raft_entries", Progress, 6, 2 << 20, 256 << 20},
	SmallEntries:   {"raft_small_entries", Progress, 1, 512 << 10, 64 << 20},
	Votes:          {"raft_votes_and_acks", Progress, 1, 1 << 20, 64 << 20},
	Lanes:          {name: "peer_connections", class: Progress},
	Connections:    {name: "connections", class: State},
	Subscriptions:  {name: "subscriptions", class: State},
	Streams:        {name: "streams", class: State},
	StreamState:    {name: "stream_state", class: State},
	MemoryStreams:  {name: "memory_streams", class: State},
	SmallInput:     {"small_input", Work, 1, 512 << 10, 0},
	LargeInput:     {"large_input", Work, 4, 2 << 20, 0},
	Credit:         {"publish_credit", Work, 4, 4 << 20, 128 << 20},
	Publishes:      {name: "publishes", class: Work},
	Requests:       {"api_requests", Work, 4, 1 << 20, 0},
	PeerMessages:   {"peer_messages", Work, 4, 512 << 10, 128 << 20},
	DeadLetters:    {"dead_letters", Work, 4, 0, 256 << 20},
	Batches:        {"atomic_batches", Work, 11, 2 << 20, 0},
	MQTT:           {name: "mqtt", class: Work},
	HTTPRequests:   {"http_requests", Work, 4, 1 << 20, 0},
	Internal:       {name: "internal_messages", class: Work},
	Transfers:      {"snapshots_and_restores", Work, 12, 4 << 20, 0},
	Outbound:       {"outbound", Output, 16, 6 << 20, 0},
	Deliveries:     {name: "deliveries", class: Output},
	Responses:      {"api_responses", Output, 8, 0, 0},
	HTTPResponses:  {"http_responses", Output, 4, 512 << 10, 0},
	HTTPEvents:     {"http_events", Output, 4, 512 << 10, 0},
	Repairs:        {"repairs", Work, 4, 0, 0},
	HeldCopies:     {"held_source_messages", Caches, 4, 0, 0},
	PullCopies:     {"pull_request_copies", Caches, 4, 128 << 10, 0},
	OpenRequests:   {"service_requests", Caches, 10, 512 << 10, 0},
	ClosedClients:  {"closed_connections", Caches, 4, 128 << 10, 0},
	Returned:       {name: "returned_buffers", class: Caches},
	RecentBlocks:   {name: "recent_blocks", class: Caches},
	ReadCaches:     {name: "read_caches", class: Caches},
	SendBuffers:    {name: "send_buffers", class: Kernel},
	ReceiveBuffers: {name: "receive_buffers", class: Kernel},
	SmallBuffers:   {name: "small_socket_buffers", class: Unknown},
	Unaccounted:    {name: "unaccounted", class: Unknown},
}

// A Share is a fraction of some memory, from floor to ceiling bytes.
type Share struct{ Divisor, Floor, Ceiling int64 }

// Of returns the share of so many bytes.
func (s Share) Of(bytes int64) int64 { return min(max(bytes/s.Divisor, s.Floor), s.Ceiling) }

// These are JetStream's shares of the free memory.
var (
	WrittenMessages = Share{6, 2 << 20, 192 << 20}  // messages that wait to be written, and the newest written ones
	PopularChunks   = Share{8, 0, Unlimited}        // also the decoded chunks of compressed or encrypted streams
	BlockIndexes    = Share{16, 0, Unlimited}       // the columns of blocks
	ShardQueues     = Share{32, 0, Unlimited}       // each of: messages to shards, from shards, read for consumers, and being read
	FlowWindow      = Share{16, 1 << 20, Unlimited} // the largest window of a consumer's flow control
	ProducerCredit  = Share{64, 512 << 10, 4 << 20} // the credit that a leader grants to one producer
	ProducerQueues  = Share{16, 2 << 20, 128 << 20} // the unsettled messages of all producers
)

// These are JetStream's shares of the memory that streams in memory and the state leave. They do not shrink when other queues grow.
var (
	BatchCopies     = Share{12, 1 << 20, 256 << 20} // open atomic batches on an entry server
	ProducerOverrun = Share{4, 8 << 20, 256 << 20}  // twice the credit that may have been granted earlier
)

// These are the shares of the heap that streams in memory leave to the rest of the server.
var (
	ServerNeeds     = Share{8, 24 << 20, Unlimited}  // streams without max_bytes stop here
	DefaultReserve  = Share{16, 22 << 20, Unlimited} // all streams stop here, under a hard limit
	ExplicitReserve = Share{32, 8 << 20, Unlimited}  // the same if the operator has set max_memory_store
)

// Usage is the memory of one use.
type Usage struct {
	Class Class  `json:"class"`
	Use   string `json:"use"`
	Bytes int64  `json:"bytes"`
}

// Usage lists all uses.
func (b *Budget) Usage() []Usage {
	all := make([]Usage, useCount)
	for u, about := range uses {
		all[u] = Usage{about.class, about.name, b.Pool(Use(u)).Used()}
	}
	return all
}
