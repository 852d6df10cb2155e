package leader_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/shardtest"
)

// requestedConsumer returns the consumer that a mirror requests next from the stream O, which does not answer.
func requestedConsumer(t *testing.T, s *shardtest.Shard) api.ConsumerConfig {
	t.Helper()
	s.Pass(3 * time.Second)
	for _, effect := range s.Take() {
		subject, _, _ := strings.Cut(effect, ": ")
		if !strings.HasPrefix(subject, api.Prefix+".CONSUMER.CREATE.O") {
			continue
		}
		var request struct{ Config api.ConsumerConfig }
		if err := json.Unmarshal([]byte(s.Last[subject].Payload), &request); err != nil {
			t.Fatal(err)
		}
		return request.Config
	}
	t.Fatal("the mirror has asked for no consumer")
	return api.ConsumerConfig{}
}

// The API refuses to change a mirror. But an imported copy can have another configuration than the cluster gives it.
func TestChangedMirrorGetsAnotherConsumerAndKeepsIt(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("M", func(c *api.StreamConfig) {
		c.Subjects = nil
		c.Mirror = &api.StreamSource{Name: "O"}
	}))
	before := requestedConsumer(t, s)

	configure := func(mirror api.StreamSource) {
		cfg := st.Handle().Config().Clone()
		cfg.Mirror = &mirror
		st.Configure(cfg, func(err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	configure(api.StreamSource{Name: "O", FilterSubject: "a"})
	after := requestedConsumer(t, s)
	if after.Name == before.Name || after.FilterSubject != "a" {
		t.Errorf("after %s, the mirror asks for %s with the filter %q", before.Name, after.Name, after.FilterSubject)
	}

	configure(api.StreamSource{Name: "O", FilterSubject: "a", OptStartSeq: 2})
	requestedConsumer(t, s)
	s.Recover(s.Restart()[0])
	if restarted := requestedConsumer(t, s); restarted.Name != after.Name {
		t.Errorf("a restart has replaced %s with %s", after.Name, restarted.Name)
	}
}
