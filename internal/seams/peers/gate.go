package peers

import (
	"sync/atomic"

	"peregrine/internal/base/backpressure"
)

// A Gate sees the publishes of a server's own clients on their way to a replicated stream. It keeps them while the stream has
// no leader. JetStream implements it, and the messaging core calls it.
type Gate interface {
	// Admit decides about a publish before any receiver has it. It runs on the loop with that index, which core stands for. p is
	// borrowed, and Admit may set its idempotency key and leader. The core may leave out publishes while Alert is 0.
	Admit(loop int, core Loop, p *Publish) Admission
	// Alert returns a counter that is positive while a stream may lack a leader.
	Alert() *atomic.Int32
	// Guards reports whether a subject belongs to a stream for which Admit keeps publishes. It runs on that loop.
	Guards(loop int, account string, subject []byte) bool
	// Answered reports an answer to a publish, before any receiver has it. The core drops the answer if it is outdated.
	// Any loop may call it.
	Answered(from LinkID, reply []byte) (outdated bool)
}

// A Loop is an event loop of the messaging core. Only Post may be called elsewhere than on that loop.
type Loop interface {
	// Post runs f on the loop, outside of any delivery.
	Post(f func())
	// Leaders appends the servers whose JetStream subscribes to exactly pattern, except for silent ones.
	Leaders(dst []LinkID, place any, pattern string) []LinkID
	// Replay passes a publish to the streams on the servers that Leaders returns, and to no other receiver. If no stream takes
	// it, or if pattern is empty, the publisher gets "no responders" if it has asked for that. Only a function of Post may call it.
	Replay(p *Publish, pattern string)
	// Resume reads on from the publishers that KeptFull has stopped.
	Resume()
}

// A Holder is a Loop that can stop reading single publishers.
type Holder interface {
	// HoldPublisher stops the reading of the client whose publish Gate.Admit has at present. Any goroutine may call release, once.
	HoldPublisher() (release func())
}

// A LinkID names the route to a server. No two routes of a process have the same id, and none has 0.
type LinkID uint64

const (
	// OwnServer stands for this server.
	OwnServer LinkID = 1<<64 - 1
	// FarServer stands for a server behind a gateway or a leaf link.
	FarServer LinkID = 1<<64 - 2
)

// A Publish is a message of a client, or of the server itself.
type Publish struct {
	Account                         string
	Place                           any // the account as the core knows it
	Subject, Reply, Header, Payload []byte
	NoResponders                    bool // the publisher understands that status
	IdempotencyKey                  IdempotencyKey
	Leader                          LinkID // if not 0, the streams of all other servers leave the publish alone
	// NeedsLocalReply makes Loop.Replay drop the publish, unless each answer to it passes this server.
	NeedsLocalReply bool

	Own    bool                 // the server itself has published the message, so Holder does not apply
	Sender *backpressure.Sender // of such a message; may be nil
}

// An Admission is the decision of a Gate.
type Admission uint8

const (
	// Unrelated means that the publish is for no replicated stream.
	Unrelated Admission = iota
	// Admitted lets the publish go to all receivers. It has to carry its idempotency key to its leader, if it has these.
	Admitted
	// Kept means that the gate passes the publish to its stream later. Only the other receivers get it now.
	Kept
	// KeptFull is Kept, and the publisher must not be read until Loop.Resume.
	KeptFull
	// Refused means that only the receivers that are no streams get the publish.
	Refused
)

// An IdempotencyKey lets a stream recognise a publish that the server of the client sends again. The zero value is no key.
type IdempotencyKey struct {
	Origin uint64 // the producer: a random number for one loop of one run of a server
	Number uint64 // rises with each idempotency key of the producer, from 1
	// Again is set if a former leader may have stored the publish. That leader's term was Term or a later one.
	Again bool
	Term  uint64
	// Route leads back to the producer. The receiving server sets it, and it is 0 on the producer's own server.
	Route LinkID
}

// LooksAnswered reports whether a message, including its header, begins like the answer to a publish.
func LooksAnswered(payload []byte) bool {
	const stored, refused = `{"stream"`, `{"error":`
	const absent = "NATS/1.0 503"
	return len(payload) > len(absent) &&
		(string(payload[:len(stored)]) == stored || string(payload[:len(refused)]) == refused || string(payload[:len(absent)]) == absent)
}
