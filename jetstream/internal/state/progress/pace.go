package progress

import "peregrine/jetstream/api"

// PaceHeader is part of the answer to a mirror or source that asks for a consumer. It says that the origin keeps its deliveries
// within the speed of the line. For an origin without it, the link sets the pace. In the request that resets a configured consumer,
// the header asks for that pace.
const PaceHeader = "Peregrine-Pace"

// ForLink reports whether a mirror or source has asked for the consumer.
func ForLink(c *api.ConsumerConfig) bool {
	return c.Metadata["_nats.src.stream"] != "" || c.Metadata["_nats.mirror.stream"] != ""
}
