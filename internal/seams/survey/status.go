package survey

import "time"

// Status describes a whole cluster, or a server without one. It is the body of /statusz.
type Status struct {
	Server   string         `json:"server"` // the name of the server that was asked
	Cluster  string         `json:"cluster,omitempty"`
	Members  []MemberStatus `json:"members"`  // ordered by name
	Findings []Finding      `json:"findings"` // the critical ones first
}

// MemberStatus describes one server. Only a member with the state Answering has a version and the fields after it.
type MemberStatus struct {
	Name       string      `json:"name"`
	State      MemberState `json:"state"`
	LastSeen   time.Time   `json:"last_seen,omitzero"` // of a lost member; zero: not since the start of the asked server
	Version    string      `json:"version,omitempty"`
	Start      time.Time   `json:"start,omitzero"`
	Reload     Reload      `json:"reload,omitzero"`
	Address    string      `json:"address,omitempty"`     // the IP address of its route; empty for the asked server
	Dashboard  string      `json:"dashboard,omitempty"`   // a URL; empty if only the member's own machine could open it
	SlowEvents []SlowEvent `json:"slow_events,omitempty"` // the newest ones, oldest first
}

// MemberState says whether a member has reported its status.
type MemberState string

// These are the states.
const (
	Answering MemberState = "answering"
	Connected MemberState = "connected" // it cannot report: it runs nats-server, or Peregrine before 0.4
	Silent    MemberState = "silent"    // it has a route, and has not answered in time
	Lost      MemberState = "lost"
)

// Reload is the last attempt to reload the configuration. The zero value is none. The reason of a failure is only in the log, because
// it may quote the file.
type Reload struct {
	Time   time.Time `json:"time"`
	Failed bool      `json:"failed"`
}

// Finding is something that an operator should look at.
type Finding struct {
	Kind     string `json:"kind"`             // one word of a fixed set, for scripts and alerts
	Server   string `json:"server,omitempty"` // the member that reports it; "": the whole cluster
	Critical bool   `json:"critical"`         // clients are refused or lose service now
	Title    string `json:"title"`
	Advice   string `json:"advice"`
	Link     string `json:"link"` // the page of that server's dashboard with the details, as the fragment of a URL; may be empty
	// Affected has all streams or consumers of which the title names only one.
	Affected []Affected `json:"affected,omitempty"`
}

// Affected is a stream or a consumer with a problem.
type Affected struct {
	Account  string `json:"account"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer,omitempty"`
	Problem  string `json:"problem"`
}

// StopCheck says whether servers can stop together without an outage of JetStream. It is the body of /statusz?can-stop=NAME,NAME.
type StopCheck struct {
	Server    string     `json:"server"` // commas separate several names
	CanStop   bool       `json:"can_stop"`
	Obstacles []Obstacle `json:"obstacles"`
}

// Obstacle is a reason not to stop a server.
type Obstacle struct {
	Account string `json:"account,omitempty"`
	Stream  string `json:"stream,omitempty"` // "": the obstacle is no single stream
	Reason  string `json:"reason"`
	Unknown bool   `json:"unknown,omitempty"` // the server that could tell has not answered
	Lasting bool   `json:"lasting,omitempty"` // the group has at most two members, so waiting does not help
}

// Peer is another server of the cluster.
type Peer struct {
	Name       string
	Answers    bool      // it takes questions about its status
	Replicates bool      // it runs JetStream, so the meta group knows it
	Lost       time.Time // the end of its last route; zero while it has one
}
