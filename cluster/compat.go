package cluster

import (
	"peregrine/cluster/internal/compress"
	"peregrine/cluster/internal/leaf"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/route"
	"peregrine/codec"
	"peregrine/internal/delivery"
)

// A server does not need the names of this file. They stay because earlier releases have exported them.

// Dialect has methods in which routes, leaf nodes and gateways differ. No function takes or returns a Dialect:
// the links use the larger interface of the package internal/link.
type Dialect interface {
	Opened(l *Link)
	Line(l *Link, f *codec.LinkFrame)
	Pong(l *Link)
	Accepts(l *Link, acc *delivery.Account, f *codec.LinkFrame) bool
	Heard(l *Link, acc *delivery.Account, i Interest, cluster string, weight int32)
	Closed(l *Link, why Reason)
	Carries(l *Link, account string) bool
	Weight(l *Link, cluster string, e *Entry) int32
	Apart(l *Link, b *Behind) bool
	AppendInterest(dst []byte, l *Link, account string, i Interest, cluster string, weight int32) []byte
	Passes(l *Link, m *delivery.Message) bool
	Envelope(l *Link, account string) delivery.Envelope
}

// Link is a connection to another server.
type Link = link.Link

// LinkID identifies a connection.
type LinkID = link.ID

// Kind describes a kind of link.
type Kind = link.Kind

// Ledger counts the subscriptions of one account.
type Ledger = link.InterestTable

// Interest is a subject, perhaps with a queue group.
type Interest = link.Interest

// Entry is the number of subscribers to an Interest.
type Entry = link.Entry

// Behind is a number of subscribers behind a link.
type Behind = link.Behind

// LeafConnect is the JSON of a leaf node's CONNECT line.
type LeafConnect = leaf.Connect

// LeafLogin are the credentials in a leaf node's CONNECT line.
type LeafLogin = leaf.LeafLogin

// Mesh decides which routes a server has.
type Mesh = route.Mesh

// Dial is a route to make.
type Dial = route.Dial

// Joined describes a route that is ready.
type Joined = route.Joined

// Effect is a task for the caller of a Mesh.
type Effect = route.Effect

// Action is the type of an Effect.
type Action = route.Action

// All actions.
const (
	Send        = route.Send
	Refuse      = route.Refuse
	Join        = route.Join
	Connect     = route.Connect
	Compress    = route.Compress
	Retell      = route.ResendInterest
	Hold        = route.Hold
	Release     = route.Release
	URLs        = route.URLs
	Rename      = route.Rename
	Neighbour   = route.Neighbour
	TellCluster = route.TellCluster
	LogError    = route.LogError
	LogDebug    = route.LogDebug
)

// NewMesh returns the mesh of one server. seed makes its random choices repeatable.
//
// Deprecated: The links do this themselves.
func NewMesh(o MeshOptions, seed uint64) *Mesh { return route.NewMesh(o, seed) }

// Agree returns the compression of a link for the modes of both servers. ok is false if the other server's mode is unknown.
//
// Deprecated: The links do this themselves.
func Agree(own, other string) (mode string, ok bool) { return compress.Agree(own, other) }

// Compresses reports whether a mode changes the bytes of a link.
//
// Deprecated: The links do this themselves.
func Compresses(mode string) bool { return compress.Compresses(mode) }
