package config

// Part is a part of the server with options of its own.
type Part string

// These are the parts, with their names in messages.
const (
	PartCluster   Part = "clustering"
	PartGateway   Part = "gateways"
	PartJetStream Part = "JetStream"
	PartLeafNode  Part = "leaf nodes"
	PartMQTT      Part = "MQTT"
	PartTPM       Part = "keys in a trusted platform module"
	PartWebSocket Part = "WebSocket"

	PartStreamCluster Part = "clusters with JetStream"
)

// missing are the parts that this version does not have. A start with one of
// their options is refused. Without its line here, a part's options and flags are
// accepted.
var missing = map[Part]bool{
	PartTPM: true,
}

// Missing reports whether this version lacks the part.
func (p Part) Missing() bool { return missing[p] }
