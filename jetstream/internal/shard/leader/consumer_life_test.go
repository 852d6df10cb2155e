package leader_test

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
)

func TestCreationOfAConsumerWithManyFiltersPauses(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", nil))
	filters := []string{`"k"`}
	for i := range 4000 {
		filters = append(filters, fmt.Sprintf(`"f.%d.*"`, i))
	}
	config := `{"durable_name":"C","ack_policy":"explicit","filter_subjects":[` + strings.Join(filters, ",") + `]}`
	s.Call(st, leader.CreateConsumer, nil, `{"stream_name":"S","config":`+config+`}`)
	s.Publish(st, "", "v")
	pauses := 0
	for s.Step() && st.Handle().Consumer([]byte("C")) == nil {
		if st.Paused() {
			pauses++
		}
	}
	if pauses == 0 {
		t.Error("the creation has not paused")
	}
	s.Want("api: ok")
	s.Pull(st, "pull", "")
	s.Want("pull: v")
}
