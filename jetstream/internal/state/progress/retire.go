package progress

import (
	"slices"
	"strings"

	"peregrine/jetstream/api"
)

const (
	// CopiedHeader is part of the request that deletes a retired consumer. It has Retired.Copied.
	CopiedHeader = "Peregrine-Copied"
	// ReplacedHeader and UnusedHeader are part of the answer to a source that asks for a durable consumer. They name other consumers
	// of the same owner to which nobody listens. The first has those that the requested consumer Replaces, the second the rest.
	ReplacedHeader = "Peregrine-Replaced"
	UnusedHeader   = "Peregrine-Unused"
	// UnusedMax bounds the names in each of the two.
	UnusedMax = 16
)

// SameOwner reports whether sources of streams with the same name, account and domain have asked for both consumers.
func SameOwner(a, b *api.ConsumerConfig) bool {
	same := func(key string) bool { return a.Metadata[key] == b.Metadata[key] }
	return a.Sourcing && b.Sourcing && a.Metadata["_nats.src.stream"] != "" &&
		same("_nats.src.stream") && same("_nats.src.acc") && same("_nats.src.domain")
}

// Replaces reports whether the owner of both consumers can do without other, because c selects all its subjects. Without a domain,
// the two may belong to different servers.
func Replaces(c, other *api.ConsumerConfig) bool {
	return c.Metadata["_nats.src.domain"] != "" && Span{Filters: Narrow(c.Filters())}.matchesAll(Narrow(other.Filters()))
}

// ParseUnused returns the names in the value of ReplacedHeader or UnusedHeader that a source can have chosen.
func ParseUnused(value []byte) []string {
	names := slices.DeleteFunc(strings.Fields(string(value)), func(name string) bool {
		return !strings.HasPrefix(name, "JS_SRC_") || len(name) > api.MaxNameLen || !api.ValidName(name)
	})
	return names[:min(len(names), UnusedMax)]
}
