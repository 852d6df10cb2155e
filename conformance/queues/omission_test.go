package queues

import (
	"maps"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestStockClientsKeepTheField(t *testing.T) {
	everywhere(t, func(s *site) {
		const field = `[{"filter_subject":"s.>","max_ack_pending":1}]`
		s.stream("")
		s.consumer(`"max_ack_pending_per_subject":` + field)
		listed := <-harness.Value(s.js.Stream(s.Context(), "S")).ListConsumers(s.Context()).Info()
		s.same("metadata in a list", listed.Config.Metadata["peregrine.order_limits"], field)
		config := harness.Value(s.js.Consumer(s.Context(), "S", "C")).CachedInfo().Config
		harness.Value(s.js.CreateConsumer(s.Context(), "S", config)) // it is the same consumer
		config.Description = "edited"
		harness.Value(s.js.UpdateConsumer(s.Context(), "S", config))
		config.Name, config.Durable = "COPY", "COPY"
		harness.Value(s.js.CreateConsumer(s.Context(), "S", config))
		s.publish("a1 a2 a3")
		s.take("a1")
		s.pull("S.COPY", "", "a1")

		s.consumer(`"metadata":{"peregrine.order_limits":"[{\"max_ack_pending\":9}]"},"max_ack_pending_per_subject":[{"max_ack_pending":2}]`)
		s.take("a2")
		for _, bad := range []string{`1`, `[{\"filter\":\"s.a\",\"max_ack_pending\":1}]`, `[] []`, `[{}]`} {
			s.refused(s.tryConsumer("S.C", `"metadata":{"peregrine.order_limits":"`+bad+`"}`), 10230, "for example")
		}
		s.consumer("")
		s.take("")
		s.consumer(`"metadata":{"peregrine.order_limits":""}`)
		s.take("a3")
	})
}

func TestCommandSetsAndKeepsTheField(t *testing.T) {
	t.Parallel()
	s := alone(t)
	s.stream("")
	harness.Nats(t, s.single, "consumer", "add", "S", "C", "--pull", "--defaults", "--metadata",
		`peregrine.order_limits=[{"filter_subject":"s.*","wildcards":[1],"max_ack_pending":2}]`)
	harness.Nats(t, s.single, "consumer", "edit", "S", "C", "--max-pending", "5000", "--force")
	s.publish("a1 a2 a3")
	s.take("a1 a2")
}

// settings returns Peregrine's keys in the metadata of a stream or consumer.
func (s *site) settings(endpoint string) map[string]string {
	metadata := s.api(endpoint, "").Config.Metadata
	maps.DeleteFunc(metadata, func(key, _ string) bool { return !strings.HasPrefix(key, "peregrine.") })
	return metadata
}

func TestOmittedSettingsKeepTheirValues(t *testing.T) {
	everywhere(t, func(s *site) {
		bucket := jetstream.KeyValueConfig{Bucket: "B", Metadata: map[string]string{"peregrine.reads": "strong", "peregrine.backup": "false"}}
		harness.Value(s.js.CreateKeyValue(s.Context(), bucket))
		bucket.Metadata = nil
		harness.Value(s.js.CreateKeyValue(s.Context(), bucket))
		harness.Value(s.js.CreateOrUpdateKeyValue(s.Context(), bucket))
		s.same("settings", s.settings("STREAM.INFO.KV_B"), "map[peregrine.backup:false peregrine.reads:strong]")
		bucket.Metadata = map[string]string{"peregrine.reads": ""}
		for range 2 {
			harness.Value(s.js.CreateOrUpdateKeyValue(s.Context(), bucket))
			s.same("settings", s.settings("STREAM.INFO.KV_B"), "map[peregrine.backup:false peregrine.reads:]")
		}
		bucket.Metadata = nil
		harness.Value(s.js.CreateKeyValue(s.Context(), bucket))
		harness.Value(s.js.UpdateKeyValue(s.Context(), bucket))
		s.same("settings", s.settings("STREAM.INFO.KV_B"), "map[peregrine.backup:false]")

		s.stream("")
		s.target("")
		config := jetstream.ConsumerConfig{Durable: "C",
			Metadata: map[string]string{"peregrine.order_by": "s.*", "peregrine.dead_letters": "true", "peregrine.nak_delay": "1s"}}
		harness.Value(s.js.CreateConsumer(s.Context(), "S", config))
		config.Metadata = nil
		harness.Value(s.js.CreateConsumer(s.Context(), "S", config))
		config.Metadata = map[string]string{"team": "x", "peregrine.nak_delay": ""}
		harness.Value(s.js.UpdateConsumer(s.Context(), "S", config))
		s.same("settings", s.settings("CONSUMER.INFO.S.C"), "map[peregrine.dead_letters:true peregrine.nak_delay: peregrine.order_by:s.*]")
		config.Metadata = map[string]string{"team": "x"}
		harness.Value(s.js.CreateConsumer(s.Context(), "S", config))
		harness.Value(s.js.UpdateConsumer(s.Context(), "S", config))
		s.same("settings", s.settings("CONSUMER.INFO.S.C"), "map[peregrine.dead_letters:true peregrine.order_by:s.*]")
	})
}

func TestEmptySettingsReadBackAsWritten(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream(`"metadata":{"peregrine.reads":"","peregrine.backup":""}`)
		s.same("settings", s.settings("STREAM.INFO.S"), "map[peregrine.backup: peregrine.reads:]")
		s.target("")
		s.consumer(both)
		s.consumer(`"metadata":{"peregrine.order_by":"","peregrine.order_limits":"","peregrine.dead_letters":"","peregrine.nak_delay":""}`)
		s.same("settings", s.settings("CONSUMER.INFO.S.C"),
			"map[peregrine.dead_letters: peregrine.nak_delay: peregrine.order_by: peregrine.order_limits:]")
		s.publish("a1 a2")
		s.take("a1 a2")
	})
}

func TestCommandEndsASetting(t *testing.T) {
	t.Parallel()
	s := alone(t)
	s.stream("")
	s.target("")
	s.consumer(both)
	harness.Nats(t, s.single, "consumer", "edit", "S", "C", "--metadata", "peregrine.order_by=", "--force")
	s.same("settings", s.settings("CONSUMER.INFO.S.C"), "map[peregrine.dead_letters:true peregrine.order_by:]")
}

func TestSettingsThatCannotApplyAreLogged(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream(`"metadata":{"peregrine.reads":"strong"}`)
		s.logs(`\[WRN\].*without effect: peregrine.reads is for direct gets`)
		s.consumer(`"metadata":{"peregrine.order_by":"typo.*"}`)
		s.logs(`\[WRN\].*without effect: the filter "typo.\*" of the keys matches no subject of the stream`)
		s.consumer(byKey)
		s.api("STREAM.UPDATE.S", s.streamConfig("S", "other.>", ""))
		s.logs(`\[WRN\].*without effect: the filter "s.\*"`)

		s.api("STREAM.CREATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", `"storage":"memory"`))
		s.consumer(letters)
		s.logs(`\[WRN\].*DLQ' is in memory, so a restart can lose the dead letters of stream "S"`)
	})
}
