package sample

import (
	"context"
	"time"
)

// peerPatience leaves another member the time to report that its own surveys are overdue.
const peerPatience = patience + 500*time.Millisecond

// Answer is the answer of another member.
type Answer struct {
	Body  []byte // empty: its route has ended
	Asked time.Time
}

type peerQuestion struct{ peer, question string }

// Ask returns the answer of another member. The caller accepts one of the given age. A member gets a question again only after it has
// answered, so only the first request waits for a member that hangs.
func (s *Sampler) Ask(ctx context.Context, peer, question string, age time.Duration) Result[Answer] {
	key := peerQuestion{peer, question}
	ask := func() (Answer, time.Duration) {
		asked := time.Now()
		return Answer{s.AskPeer(peer, []byte(question)), asked}, 0
	}
	c, _ := s.answers.LoadOrStore(key, &cache[Answer]{
		begin: func() surveyor[Answer] { return ask }, patience: peerPatience, forgotten: func() { s.answers.Delete(key) },
	})
	return c.(*cache[Answer]).get(ctx, age)
}
