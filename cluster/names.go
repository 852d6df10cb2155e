package cluster

import (
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/gateway"
	"peregrine/cluster/internal/leaf"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/route"
	"peregrine/cluster/internal/wire"
)

// Config connects Links with a server.
type Config = link.Config

// Routes connects the servers of a cluster.
type Routes = route.Routes

// RouteOptions configure the routes of a server.
type RouteOptions = route.Options

// MeshOptions are the settings that decide which routes exist.
type MeshOptions = route.MeshOptions

// Gateways connects a server with other clusters.
type Gateways = gateway.Gateways

// GatewayOptions configure the links of a server to other clusters.
type GatewayOptions = gateway.Options

// GatewayRemote is another cluster in the configuration.
type GatewayRemote = gateway.Remote

// LeafNodes are the leaf nodes of a server, and its links to hubs.
type LeafNodes = leaf.Nodes

// LeafOptions configure the leaf nodes of a server, and its links to hubs.
type LeafOptions = leaf.Options

// LeafRemote is a hub that this server dials.
type LeafRemote = leaf.Remote

// HTTPProxy is an HTTP proxy on the way to a hub.
type HTTPProxy = dial.HTTPProxy

// ServerInfo has the fields that all INFO lines between servers begin with.
type ServerInfo = wire.ServerInfo

// SubjectRule lists allowed and denied subjects in an INFO line.
type SubjectRule = wire.SubjectRule

// RouteInfo is the JSON of an INFO line between the servers of a cluster.
type RouteInfo = wire.RouteInfo

// GatewayInfo is the JSON of an INFO line between clusters.
type GatewayInfo = gateway.Info

// LeafInfo is the JSON of an INFO line between a leaf node and its hub.
type LeafInfo = leaf.Info

// Status describes a link for monitoring.
type Status = link.Status

// LinkTLS is the result of the TLS handshake of a link.
type LinkTLS = link.TLSState

// Traffic counts the messages of links.
type Traffic = link.Traffic

// Type is a type of links.
type Type = link.Type

// All types.
const (
	TypeRoute    = link.TypeRoute
	TypeGateway  = link.TypeGateway
	TypeLeafNode = link.TypeLeafNode
)

// Reason is why a link has ended. The log shows the reason.
type Reason = link.Reason
