package migrate

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"peregrine/internal/protocols/mqtt/natssessions"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// recordedCopy describes a cut in the state file. Later checks use it to tell a client's changes from those of the servers.
type recordedCopy struct {
	LastSeq uint64 `json:"last_seq"`
	// Created tells the copy from another stream of its name. It is zero if the target chooses that time.
	Created time.Time `json:"created,omitzero"`
	// ServerWrites means that the stream can grow without a client.
	ServerWrites bool `json:"server_writes,omitempty"`
	// Config is a checksum. It is empty for a stream that only the target has.
	Config string `json:"config,omitempty"`
	// Volatile means that the source can lose the stream, its messages or its consumers without a client.
	Volatile bool `json:"volatile,omitempty"`
	// The stream keeps at least MessagesMin messages without a client, until FirstExpiry if that is set.
	MessagesMin uint64    `json:"messages_min,omitempty"`
	FirstExpiry time.Time `json:"first_expiry,omitzero"`
	// Time is the source's clock at the cut. Leader has led the replicated stream from before the endpoint closed until then.
	Time   time.Time `json:"time,omitzero"`
	Leader string    `json:"leader,omitempty"`

	Consumers map[string]recordedConsumer `json:"consumers,omitempty"`
}

type recordedConsumer struct {
	// Config is a checksum. It is empty if the consumer delivers to a stream, and so works without a client.
	Config   string `json:"config,omitempty"`
	Volatile bool   `json:"volatile,omitempty"`
	// Deliveries includes those that may not have been committed yet.
	Deliveries uint64 `json:"deliveries"`
	StreamSeq  uint64 `json:"stream_seq"`
	// StaleUntil is the time until which the consumer may deliver to disconnected clients, or zero.
	StaleUntil time.Time `json:"stale_until,omitzero"`
}

// stalePullTime is well above the two seconds for which a nats-server with leaf nodes or gateways serves a pull request without a
// subscriber.
const stalePullTime = 15 * time.Second

// wasInFlight reports whether the leader had taken a message before the cut, and has committed it afterwards. The client check held between
// the cut and its confirmation, so no client has the PubAck. A new leader proves nothing, because it may apply acknowledged messages late.
func (r *recordedCopy) wasInFlight(st *stream, m *api.StoredMsg) bool {
	return r.Leader != "" && r.Leader == leaderOf(st.Cluster) && m.Time.Before(r.Time)
}

// wasPulled reports whether a client has taken messages from a consumer since the cut.
func (r *recordedCopy) wasPulled(st *stream, c *api.ConsumerInfo) bool {
	was := r.Consumers[c.Name]
	if c.Delivered.Consumer <= was.Deliveries {
		return false
	}
	if was.StaleUntil.IsZero() || (c.Delivered.Last != nil && c.Delivered.Last.After(was.StaleUntil)) {
		return true
	}
	floorNeedsAcks := c.Config.AckPolicy != api.AckNone && c.Config.MaxDeliver <= 0 && !st.expires() && !r.ServerWrites
	return floorNeedsAcks && c.AckFloor.Stream > was.StreamSeq
}

// findUse names a change other than a new message that needs a client, or returns "". st is nil if the stream is gone.
func (r *recordedCopy) findUse(st *stream) string {
	switch {
	case st == nil && r.Volatile:
		return ""
	case st == nil:
		return "the stream was deleted"
	case streamSum(&st.Config) != r.Config:
		return "its configuration has changed"
	case st.State.Msgs < r.MessagesMin && st.State.LastSeq <= r.LastSeq && !due(r.FirstExpiry) && !r.Volatile:
		return "messages were removed"
	}
	for name, was := range r.Consumers {
		if st.consumer(name) == nil && was.Config != "" && !was.Volatile && !r.Volatile {
			return fmt.Sprintf("the consumer %q was deleted", name)
		}
	}
	for _, c := range st.consumers {
		switch was, known := r.Consumers[c.Name]; {
		case !known && !servesStream(c.Config) && c.Created.After(r.Time):
			return fmt.Sprintf("the consumer %q is new", c.Name)
		case was.Config == "":
		case was.Config != consumerSum(c.Config):
			return fmt.Sprintf("the consumer %q was updated", c.Name)
		case r.wasPulled(st, c):
			return fmt.Sprintf("the consumer %q has delivered further messages", c.Name)
		}
	}
	return ""
}

func streamSum(config *api.StreamConfig) string {
	plain := *config
	plain.Metadata = userMetadata(plain.Metadata)
	return checksum(&plain)
}

func consumerSum(config *api.ConsumerConfig) string {
	plain := *config
	plain.Metadata = userMetadata(plain.Metadata)
	return checksum(&plain)
}

func checksum(config any) string {
	text, _ := json.Marshal(config) // it comes from JSON
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

func (m *migration) record() map[string]recordedCopy {
	copies := map[string]recordedCopy{}
	outputs := m.outputSubjects()
	for name, c := range m.copies {
		copies[name] = c.recordCut(outputs)
	}
	if m.convertsMQTT() {
		for _, name := range natssessions.Converted {
			copies[name] = recordedCopy{ServerWrites: true}
		}
	}
	return copies
}

func (c *streamCopy) recordCut(outputs []string) recordedCopy {
	st := c.source
	r := recordedCopy{LastSeq: st.State.LastSeq, ServerWrites: c.growsByItself(outputs), Config: streamSum(&st.Config), Time: st.Time,
		Consumers: map[string]recordedConsumer{}}
	// nats-server cleans up after an MQTT client when the connection is gone already.
	r.Volatile = st.Config.Storage == api.StorageMemory || strings.HasPrefix(c.name, "$MQTT_")
	if isReplicated(st.Cluster) && st.Cluster.Leader == c.leaderBeforeClose {
		r.Leader = c.leaderBeforeClose
	}
	if !c.toNATS.Load() {
		r.Created = st.Created
	}
	if st.Config.MaxAge > 0 {
		r.FirstExpiry = st.State.FirstTime.Add(st.Config.MaxAge)
	}
	for _, info := range st.consumers {
		r.Consumers[info.Name] = c.recordConsumer(info)
	}
	// Other retentions remove messages for acknowledgements that were in flight. Their consumers show a client.
	noAcks := st.Config.Retention == api.RetentionLimits || (st.Config.Retention == api.RetentionWorkQueue && len(st.consumers) == 0)
	if noAcks && !st.Config.AllowMsgTTL && !st.Config.AllowMsgSchedules {
		r.MessagesMin = st.State.Msgs
	}
	return r
}

func (c *streamCopy) recordConsumer(info *api.ConsumerInfo) recordedConsumer {
	config := info.Config
	if servesStream(config) || (config.IsPush() && c.isStored(config.DeliverSubject)) {
		return recordedConsumer{}
	}
	r := recordedConsumer{Config: consumerSum(config), Deliveries: info.Delivered.Consumer, StreamSeq: info.Delivered.Stream}
	r.Volatile = config.Durable == "" || config.InactiveThreshold > 0 || config.MemoryStorage
	if isReplicated(info.Cluster) {
		r.Deliveries += uint64(info.NumAckPending)
	}
	uncounted := config.AckPolicy == api.AckNone && isReplicated(info.Cluster)
	if c.stalePulls[info.Name] || info.PushBound || uncounted {
		r.StaleUntil = info.Time.Add(stalePullTime)
	}
	return r
}

func (m *migration) isStored(subject string) bool {
	for _, c := range m.copies {
		if c.source.listensTo(subject) {
			return true
		}
	}
	return false
}

// outputSubjects returns filters for the subjects on which the streams republish and the push consumers deliver.
func (m *migration) outputSubjects() (filters []string) {
	for _, c := range m.copies {
		if republish := c.source.Config.Republish; republish != nil {
			filters = append(filters, filterOf(republish.Destination))
		}
		for _, info := range c.source.consumers {
			if info.Config.IsPush() {
				filters = append(filters, info.Config.DeliverSubject)
			}
		}
	}
	return filters
}

// mappingTail matches the destination of a subject transform from its first function on.
var mappingTail = regexp.MustCompile(`(^|\.)(\{\{|\$\d).*`)

func filterOf(destination string) string { return mappingTail.ReplaceAllString(destination, "$1>") }

func (c *streamCopy) growsByItself(outputs []string) bool {
	config := &c.source.Config
	follows := config.Mirror != nil || len(config.Sources) > 0
	hasTimers := config.AllowMsgSchedules || config.SubjectDeleteMarkerTTL > 0
	return c.serverWrites() || follows || hasTimers || slices.ContainsFunc(outputs, c.source.listensTo)
}

func (st *stream) listensTo(filter string) bool {
	return slices.ContainsFunc(st.Config.Subjects, func(subject string) bool { return sublist.SubjectsCollide(subject, filter) })
}

// drainsQueue reports whether the stream may get messages that their origin has removed already, as older versions do.
// The target could not fetch those again.
func (c *streamCopy) drainsQueue() bool {
	origins := slices.Concat(c.source.Config.Sources, []*api.StreamSource{c.source.Config.Mirror})
	return !c.from.snapshotsMessages() && slices.ContainsFunc(origins, func(s *api.StreamSource) bool {
		return s != nil && (s.External != nil || c.copies[s.Name] == nil || c.copies[s.Name].source.Config.Retention != api.RetentionLimits)
	})
}
