package host_test

import (
	"testing"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
)

type manyLoops struct{ port.Core }

func (manyLoops) Loops() int { return 20 }

func TestStatusOfARoutedPullTakesTheLoopOfItsDeliveries(t *testing.T) {
	s := shardtest.New(t)
	env := s.Config.Env
	env.Core = manyLoops{env.Core}
	env.LinkLoops = 4
	st := s.Create(s.NewStream("S", nil))
	s.AddConsumer(st, "")
	s.Publish(st, "", "value")
	pull := port.Incoming{Loop: 19, Subject: []byte(host.PullPrefix + "S.C"), Reply: []byte("pull")}
	s.Post(func(b *host.Batch) port.Verdict { return b.AddPull(st, st.Handle().Consumer([]byte("C")), &pull) })
	s.Want("pull: value")
	delivery := s.Last["pull"]
	s.Post(func(b *host.Batch) port.Verdict { return b.AddAbsent(st, &pull) })
	s.Want("pull: 503")
	if status := s.Last["pull"]; status.Loop != delivery.Loop {
		t.Errorf("the delivery takes loop %d, and the status loop %d", delivery.Loop, status.Loop)
	}
}
