package peers

// Writes lets the clients of a server read their own writes from any replica. JetStream implements it, and the
// messaging core calls it on any loop. The core also passes a direct get of its own client to its own member of
// GetQueue, if it has one.
type Writes interface {
	// Acknowledged gets the payload of each message from another server for which LooksAcknowledged is true, before any
	// receiver has the message. It reports whether the payload acknowledges a publish to a stream of the cluster.
	Acknowledged(account string, payload []byte) bool
	// AppendHeader appends the header block with which a direct get of an own client goes to another server. header is the
	// client's block, and may be empty. AppendHeader appends nothing if the get needs no other block.
	AppendHeader(dst []byte, account string, subject, header []byte) []byte
}

const (
	// GetQueue is the queue group of the replicas that answer direct gets, as in nats-server.
	GetQueue = "_sys_"
	// GetPrefix begins the subject of a direct get.
	GetPrefix = "$JS.API.DIRECT.GET."
	// AckStart begins the acknowledgement of a stored message.
	AckStart = `{"stream":"`
)

// LooksAcknowledged reports whether a payload begins like the acknowledgement of a stored message.
func LooksAcknowledged(payload []byte) bool {
	return len(payload) > len(AckStart) && string(payload[:len(AckStart)]) == AckStart
}

// An OwnClient is a publisher that can tell whether it is a client of this server, and no link to another one.
type OwnClient interface {
	Own() bool
}
