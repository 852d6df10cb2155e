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

// uses describes each use. Its limit is so many 32nds of the memory that the others leave, and at least floor bytes. The owners
// of the other uses derive a limit for each shard, peer or account from Budget.Free.
var uses = [useCount]struct {
	name        string
	class       Class
	part, floor int64
}{
	Fixed:          {name: "fixed", class: Progress},
	Replication:    {name: "replication", class: Progress},
	Entries:        {"raft_entries", Progress, 6, 2 << 20},
	SmallEntries:   {"raft_small_entries", Progress, 1, 512 << 10},
	Votes:          {"raft_votes_and_acks", Progress, 1, 1 << 20},
	Lanes:          {name: "peer_connections", class: Progress},
	Connections:    {name: "connections", class: State},
	Subscriptions:  {name: "subscriptions", class: State},
	Streams:        {name: "streams", class: State},
	StreamState:    {name: "stream_state", class: State},
	MemoryStreams:  {name: "memory_streams", class: State},
	SmallInput:     {"small_input", Work, 1, 512 << 10},
	LargeInput:     {"large_input", Work, 4, 2 << 20},
	Credit:         {"publish_credit", Work, 4, 4 << 20},
	Publishes:      {name: "publishes", class: Work},
	Requests:       {"api_requests", Work, 4, 1 << 20},
	PeerMessages:   {"peer_messages", Work, 4, 512 << 10},
	DeadLetters:    {"dead_letters", Work, 4, 0},
	Batches:        {"atomic_batches", Work, 11, 2 << 20},
	MQTT:           {name: "mqtt", class: Work},
	HTTPRequests:   {"http_requests", Work, 4, 1 << 20},
	Internal:       {name: "internal_messages", class: Work},
	Transfers:      {"snapshots_and_restores", Work, 12, 4 << 20},
	Outbound:       {"outbound", Output, 16, 6 << 20},
	Deliveries:     {name: "deliveries", class: Output},
	Responses:      {"api_responses", Output, 8, 0},
	HTTPResponses:  {"http_responses", Output, 4, 512 << 10},
	HTTPEvents:     {"http_events", Output, 4, 512 << 10},
	Repairs:        {"repairs", Work, 4, 0},
	HeldCopies:     {"held_source_messages", Caches, 4, 0},
	PullCopies:     {"pull_request_copies", Caches, 4, 128 << 10},
	OpenRequests:   {"service_requests", Caches, 10, 512 << 10},
	ClosedClients:  {"closed_connections", Caches, 4, 128 << 10},
	Returned:       {name: "returned_buffers", class: Caches},
	RecentBlocks:   {name: "recent_blocks", class: Caches},
	ReadCaches:     {name: "read_caches", class: Caches},
	SendBuffers:    {name: "send_buffers", class: Kernel},
	ReceiveBuffers: {name: "receive_buffers", class: Kernel},
	SmallBuffers:   {name: "small_socket_buffers", class: Unknown},
	Unaccounted:    {name: "unaccounted", class: Unknown},
}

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
