package jetstream

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

func TestFullAccountAndServerAcceptRemovals(t *testing.T) {
	for _, full := range []string{"account", "server"} {
		for _, storage := range []api.Storage{api.StorageFile, api.StorageMemory} {
			t.Run(fmt.Sprint(full, storage), func(t *testing.T) {
				c := newTestCore(t, 1)
				c.options = &Options{Shards: 1, MaxPayload: 1 << 20, MaxPending: 64 << 20, MaxMemory: 1 << 20, MaxStorage: 1 << 20}
				c.limits = Unlimited()
				if full == "account" {
					c.limits.MaxMemory, c.limits.MaxStorage = 1<<19, 1<<19
				}
				c.start(simfs.NewMem())
				defer c.stop()
				c.create(api.StreamConfig{Name: "KV", Subjects: []string{"k.*"}, Storage: storage, MaxMsgsPerSubject: 1, AllowRollup: true})
				c.create(api.StreamConfig{Name: "RING", Subjects: []string{"r"}, Storage: storage, MaxMsgs: 1})
				value := strings.Repeat("x", 10<<10)
				c.accepts("r", value)
				keys := 0
				for _, payload := range []string{value, value[:100], ""} {
					for !failed(c.ask(fmt.Sprint("k.", keys), payload)) {
						keys++
					}
				}
				c.accepts("r", value)
				if !failed(c.ask("k.0", value+value)) {
					t.Error("a larger value was accepted")
				}
				c.accepts("k.0", value)
				c.accepts("k.0", "", "KV-Operation: DEL")
				c.accepts("k.1", "", "KV-Operation: PURGE", "Nats-Rollup: sub")
			})
		}
	}
}

func TestPageOfSubjectsIsWholeUnderAMemoryLimit(t *testing.T) {
	const subjects = 2600
	c := newTestCore(t, 1)
	c.options = &Options{Shards: 1, MaxPayload: 1 << 20, MaxPending: 64 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30}
	c.limits = Unlimited()
	c.start(simfs.NewMem())
	defer c.stop()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.>"}})
	for i := range subjects {
		c.publish(0, fmt.Sprintf("s.%01000d", i), "", "")
	}
	c.until("S", func(info *api.StreamInfo) bool { return info.State.Msgs == subjects })
	c.js.Load().env.Memory.Resize(48<<20, true)
	var info api.StreamInfoResponse
	c.succeeds(c.call("STREAM.INFO.S", &api.StreamInfoRequest{SubjectsFilter: ">"}, &info))
	if len(info.State.Subjects) != subjects || info.Limit != api.SubjectDetailsLimit {
		t.Errorf("the page has %d subjects, and the limit %d", len(info.State.Subjects), info.Limit)
	}
}
