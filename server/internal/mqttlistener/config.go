package mqttlistener

import (
	"time"

	"peregrine/account"
	"peregrine/internal/base/logging"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/server/internal/listener"
)

// Config contains what a Listener needs of its server. Any goroutine may call the functions.
type Config struct {
	Host    listener.Host
	Hub     *delivery.Hub
	Log     logging.FatalLog
	Version string // of the compatible nats-server

	Options   func() *Options // the present ones; nil: MQTT is off
	Server    func() Server
	Accounts  func() []*delivery.Account
	Directory func() *account.Directory           // the present one
	Account   func(name string) *delivery.Account // nil: there is none
	JetStream func(*delivery.Account) bool        // reports whether the account has JetStream on this server
	Flush     func(*delivery.Account, func())     // calls back when other servers have handled all earlier output

	KeepSessions func(bytes int64) (full bool) // takes the memory of all sessions; stored ones must not grow if full
}

// Options are the fields of server.MQTTOptions that do not concern the login, with their defaults. They are immutable.
type Options struct {
	Host string
	Port int // -1 is any free one
	TLS  bool

	AckWait, InactiveThreshold, APITimeout time.Duration
	MaxAckPending, StreamReplicas          int
	MaxQueuedMessages, MaxQueuedBytes      int64
	RejectQoS2, DowngradeQoS2              bool
	WithoutJetStream, ReportRefusals       bool
	Domain                                 string
}

// Server describes the server at one moment.
type Server struct {
	ID, Name   string
	Cluster    string // the configured name; may be empty
	Domain     string // of its JetStream
	Linked     bool   // it has links to other servers
	Replicated bool   // its JetStream is part of a cluster
	MaxPayload int
	Levels     *peers.Levels // nil without a JetStream cluster
}

// storedRoom is the size of the header lines that JetStream adds when it sends a stored message, at most, in bytes.
const storedRoom = 512

// settings returns the present settings for the sessions of an account.
func (c *Config) settings(a *delivery.Account) *broker.Settings {
	o := c.Options()
	s := c.Server()
	b := &broker.Settings{
		Account: a.Name, Origin: api.Hash(s.Name), APIPrefix: api.Prefix + ".", Linked: s.Linked, Local: c.JetStream(a),
		Replicated: s.Replicated, Replicas: o.StreamReplicas,
		Timeout: o.APITimeout, AckWait: o.AckWait, MaxAckPending: o.MaxAckPending,
		Inactive: o.InactiveThreshold, ReportRefusals: o.ReportRefusals,
		QueueMessages: max(o.MaxQueuedMessages, 0), QueueBytes: max(o.MaxQueuedBytes, 0),
	}
	if s.Name != s.ID {
		b.ServerName = s.Name
	}
	if s.Cluster != "" {
		b.Alias = s.Cluster + " " + o.Domain + " " + a.Name + " "
	}
	if o.WithoutJetStream {
		b.Streamless, b.Linked = true, false
	}
	if o.Domain != "" {
		b.APIPrefix = "$JS." + o.Domain + ".API."
	}
	if c.streamsHere(a) {
		b.Members = c.members
	} else if s.MaxPayload > 0 { // a larger message would close the link
		b.StoredMax = max(s.MaxPayload-storedRoom, storedRoom)
	}
	return b
}

// members implements broker.Settings.Members.
func (c *Config) members() int { return c.Server().Levels.Members() }

// user implements mqtt.Config.User.
func (c *Config) user(a *delivery.Account, id string) *account.User {
	if u := c.Directory().User(id); u != nil && u.AccountName() == a.Name {
		return u
	}
	return nil
}

// streamsHere reports whether this server has the streams of an account's sessions.
func (c *Config) streamsHere(a *delivery.Account) bool {
	domain := c.Options().Domain
	return c.JetStream(a) && (domain == "" || domain == c.Server().Domain)
}
