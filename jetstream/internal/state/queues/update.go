package queues

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"peregrine/jetstream/api"
)

// Applications declare their streams and consumers without the settings that an operator has added. So a request that omits one of
// Peregrine's keys keeps the stored value, and an empty value ends the setting. Declarative clients compare what they have written with
// what they read, so the empty value is stored, until an update omits it.

// A Change is the kind of a request, which decides about its empty settings.
type Change struct {
	// Create means that the request succeeds only if it equals the stored configuration. Empty settings then make no difference.
	Create bool
	// DropEmpty is for a cluster with a server of release 0.4.0, which takes an empty value for an invalid one.
	DropEmpty bool
}

// emptiesOf returns the metadata whose empty settings the result has.
func (ch Change) emptiesOf(requested, stored map[string]string, exists bool) map[string]string {
	switch {
	case ch.Create && exists:
		return stored
	case ch.DropEmpty:
		return nil
	}
	return requested
}

var (
	streamKeys   = []string{Reads, Backup}
	consumerKeys = []string{OrderBy, OrderLimits, DeadLetters, NakDelay}
)

// CompleteStream adds the settings of old that a request omits, and refuses an unknown key. old is nil for a new stream.
func CompleteStream(c, old *api.StreamConfig, ch Change) *api.Error {
	var stored map[string]string
	if old != nil {
		stored = old.Metadata
	}
	known := func(key string) bool { return slices.Contains(streamKeys, key) || strings.HasPrefix(key, mqttPrefix) }
	if key := firstUnknown(c.Metadata, stored, known); key != "" {
		return api.ErrStreamInvalidConfig.With(describeUnknown(key, "stream", streamKeys))
	}
	c.Metadata = inherit(c.Metadata, stored, ch.emptiesOf(c.Metadata, stored, old != nil))
	return nil
}

// CompleteConsumer is CompleteStream for a consumer. It also moves OrderLimits into the field.
func CompleteConsumer(c, old *api.ConsumerConfig, ch Change) (err *api.Error) {
	var stored map[string]string
	if old != nil {
		stored = maps.Clone(ShowLimits(old).Metadata)
	}
	known := func(key string) bool { return slices.Contains(consumerKeys, key) }
	if key := firstUnknown(c.Metadata, stored, known); key != "" {
		return api.ErrConsumerCreate.With(describeUnknown(key, "consumer", consumerKeys))
	}
	empties := maps.Clone(ch.emptiesOf(c.Metadata, stored, old != nil))
	if namesOrder(c) { // the three forms are one setting
		delete(stored, OrderBy)
		delete(stored, OrderLimits)
	}
	c.Metadata = inherit(c.Metadata, stored, empties)
	c.MaxAckPendingPerSubject, err = limitsOf(c)
	if c.Metadata[OrderLimits] != "" || len(c.MaxAckPendingPerSubject) > 0 {
		delete(c.Metadata, OrderLimits)
	}
	return err
}

// namesOrder reports whether a request sets or ends the order by key.
func namesOrder(c *api.ConsumerConfig) bool {
	_, short := c.Metadata[OrderBy]
	_, long := c.Metadata[OrderLimits]
	return short || long || c.MaxAckPendingPerSubject != nil
}

func isOwn(key string) bool { return strings.HasPrefix(strings.ToLower(key), ownPrefix) }

// firstUnknown returns the first key with Peregrine's prefix that a request sets in vain, or "". A request may repeat a
// stored value, because another release may have accepted it, and clients write back what they have read.
func firstUnknown(requested, stored map[string]string, known func(string) bool) (first string) {
	for key, value := range requested {
		old, exists := stored[key]
		tolerated := exists && (value == old || value == "")
		if isOwn(key) && !known(key) && !tolerated && (first == "" || key < first) {
			first = key
		}
	}
	return first
}

func describeUnknown(key, kind string, known []string) string {
	return fmt.Sprintf("metadata %.80q is unknown: the settings of a %s are %s", key, kind, strings.Join(known, ", "))
}

// inherit returns the requested metadata with the stored settings that it omits. Its empty settings are those of empties.
func inherit(requested, stored, empties map[string]string) map[string]string {
	merged := map[string]string{}
	for key, value := range stored {
		if isOwn(key) {
			merged[key] = value
		}
	}
	maps.Copy(merged, requested)
	maps.DeleteFunc(merged, func(key, value string) bool {
		other, listed := empties[key]
		return value == "" && isOwn(key) && (!listed || other != "")
	})
	return merged
}
