package bench

import (
	"fmt"
	"testing"
)

// A message that gets no answer or a refusal is sent again, and its wait counts from its first due time.
func TestSteadyPublisherRepeats(t *testing.T) {
	const ignored, refused = 2, 4
	o := quick()
	o.Patience = clusterPatience
	_, err := execute(startFake(t, &fakeServer{}), o, func(r *run) error {
		stream, err := r.client()
		if err != nil {
			return err
		}
		if err := stream.c.roundTrip([]byte("SUB " + changeSubject + " 3\r\n")); err != nil {
			return err
		}
		p, err := r.publishSteadily(changeSubject)
		if err != nil {
			return err
		}
		reached := make(chan struct{})
		r.write(func() error {
			for attempts := map[uint64]int{}; ; {
				m, err := stream.next()
				if err != nil {
					return err
				}
				message, answer := numberAfter(m.reply, p.client.inbox+"."), `{"stream":"S","seq":1}`
				switch attempts[message]++; {
				case attempts[message] > 1:
				case message == ignored:
					continue
				case message == refused:
					answer = `{"error":{"code":503},"stream":"S","seq":0}`
					close(reached)
				}
				if err := stream.c.write(fmt.Appendf(nil, "PUB %s %d\r\n%s\r\n", m.reply, len(answer), answer)); err != nil {
					return err
				}
			}
		})
		select {
		case <-reached:
		case <-r.ctx.Done():
			return r.ctx.Err()
		}
		messages, waits, err := p.finish(p.due(1))
		if err != nil {
			return err
		}
		if waits.TotalCount() != int64(messages-1) || min(p.waits[ignored], p.waits[refused], waits.Max()) < int64(steadyRetry) {
			t.Errorf("%d of %d waits are recorded, up to %d ns; the first ones are %v", waits.TotalCount(), messages, waits.Max(),
				p.waits[:refused+1])
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
