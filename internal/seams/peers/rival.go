package peers

// A Standing says how much a server or its cluster has to lose. If two clusters meet, the one with the lower standing gives
// way, unless it has streams.
type Standing uint8

// The standings, in rising order. Their numbers are part of the protocol.
const (
	StandingUnknown  Standing = 0 // the release announces none
	StandingStarting Standing = 1 // the stored state is not read yet
	StandingBlank    Standing = 2 // neither meta state nor streams
	StandingVacant   Standing = 3 // meta state without streams, and no meta leader
	StandingLed      Standing = 4 // meta state without streams, and a meta leader
	StandingStreams  Standing = 5
)

// A Rival is a server that would be a peer, but belongs to another cluster.
type Rival struct {
	Name     string
	Cluster  ClusterID
	Standing Standing // of that cluster, as far as the rival knows
}

// Rivalry is an optional part of a Network. Any goroutine may call it, but not from within a Handler.
type Rivalry interface {
	// SetStanding sets the standing that rivals get to know. It is StandingStarting before the first call.
	SetStanding(s Standing)
	// Rivals returns the rivals that are running, in a fixed order. The caller must not change the list.
	Rivals() []Rival
}
