package system

import (
	"encoding/json"
	"time"

	"peregrine/internal/delivery"
)

// ServerInfo describes a server in its events and answers. The order of the fields is
// part of the JSON that users see.
type ServerInfo struct {
	Name         string            `json:"name"`
	Host         string            `json:"host"`
	ID           string            `json:"id"`
	Cluster      string            `json:"cluster,omitempty"`
	Domain       string            `json:"domain,omitempty"`
	Version      string            `json:"ver"`
	Tags         []string          `json:"tags,omitempty"`
	Metadata     map[string]string `json:"metadata,omitempty"`
	FeatureFlags map[string]bool   `json:"feature_flags,omitempty"`
	JetStream    bool              `json:"jetstream"`
	Flags        uint64            `json:"flags"` // about JetStream
	Seq          uint64            `json:"seq"`
	Time         time.Time         `json:"time"`
}

// Info describes this server. Each call takes the next sequence number of its messages.
func (a *Account) Info() *ServerInfo {
	i := a.c.Describe()
	i.Seq = a.seq.Add(1)
	i.Time = time.Now().UTC()
	return &i
}

// Event begins every event. The order of the fields is part of the JSON that users see.
type Event struct {
	Type string    `json:"type"`
	ID   string    `json:"id"`
	Time time.Time `json:"timestamp"`
}

// NewEvent returns the first fields of an event. kind is the last part of its
// type.
func NewEvent(kind string, now time.Time) Event {
	return Event{"io.nats.server.advisory.v1." + kind, delivery.NewEventID(), now.UTC()}
}

// filter is the part of a request's options that selects servers.
type filter struct {
	Name    string   `json:"server_name"`
	Cluster string   `json:"cluster"`
	Host    string   `json:"host"`
	Exact   bool     `json:"exact_match"` // otherwise the fields above may be parts of the names
	Tags    []string `json:"tags"`        // the server must have all of them
	Domain  string   `json:"domain"`
}

// Concerns reports whether a request with these options is for this server.
//
// Errors: options are not valid JSON, or have the wrong types.
func (a *Account) Concerns(options []byte) (bool, error) {
	if len(options) == 0 {
		return true, nil
	}
	var f filter
	if err := json.Unmarshal(options, &f); err != nil {
		return false, err
	}
	i := a.c.Describe()
	return f.selects(&i, a.c.Cluster()), nil
}
