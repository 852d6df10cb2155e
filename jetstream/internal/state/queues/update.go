package queues

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"peregrine/jetstream/api"
)

// Applications declare their streams and consumers without the settings that an operator has added. So a request that omits one of
// Peregrine's keys keeps the stored value, and an empty value removes the key.

var (
	streamKeys   = []string{Reads, Backup}
	consumerKeys = []string{OrderBy, OrderLimits, DeadLetters, NakDelay}
)

// CompleteStream adds the settings of old that a request omits, and refuses an unknown key. old is nil for a new stream.
func CompleteStream(c, old *api.StreamConfig) *api.Error {
	var stored map[string]string
	if old != nil {
		stored = old.Metadata
	}
	known := func(key string) bool { return slices.Contains(streamKeys, key) || strings.HasPrefix(key, mqttPrefix) }
	if key := firstUnknown(c.Metadata, stored, known); key != "" {
		return api.ErrStreamInvalidConfig.With(describeUnknown(key, "stream", streamKeys))
	}
	c.Metadata = inherit(c.Metadata, stored)
	return nil
}

// CompleteConsumer is CompleteStream for a consumer. It also moves OrderLimits into the field.
func CompleteConsumer(c, old *api.ConsumerConfig) (err *api.Error) {
	var stored map[string]string
	if old != nil {
		stored = maps.Clone(ShowLimits(old).Metadata)
	}
	known := func(key string) bool { return slices.Contains(consumerKeys, key) }
	if key := firstUnknown(c.Metadata, stored, known); key != "" {
		return api.ErrConsumerCreate.With(describeUnknown(key, "consumer", consumerKeys))
	}
	if namesOrder(c) { // the three forms are one setting
		delete(stored, OrderBy)
		delete(stored, OrderLimits)
	}
	c.Metadata = inherit(c.Metadata, stored)
	c.MaxAckPendingPerSubject, err = limitsOf(c)
	delete(c.Metadata, OrderLimits)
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

// inherit returns the requested metadata with the stored settings that it omits, and without empty settings.
func inherit(requested, stored map[string]string) map[string]string {
	merged := maps.Clone(requested)
	for key, value := range stored {
		if _, named := requested[key]; named || !isOwn(key) {
			continue
		}
		if merged == nil {
			merged = map[string]string{}
		}
		merged[key] = value
	}
	maps.DeleteFunc(merged, func(key, value string) bool { return value == "" && isOwn(key) })
	return merged
}
