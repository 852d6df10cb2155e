package migrate

import (
	"fmt"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store/seqset"
)

// checkPositions fails if a restored consumer has advanced past a message without delivering it. If nats-server loses the state of a
// consumer, it applies the deliver policy again. The check must precede the update of the retention, which removes skipped messages.
func (p *plan) checkPositions(target *stream) error {
	for _, planned := range p.consumers {
		restored := target.consumer(planned.Config.Name)
		if restored == nil || servesStream(planned.Config) {
			continue
		}
		skipped, err := p.hasSkipped(planned, restored.Delivered)
		if err != nil {
			return err
		}
		if skipped {
			return fmt.Errorf("the target: the consumer %q has skipped messages after %d. --replace copies the stream again",
				restored.Name, planned.State.Delivered.Stream)
		}
	}
	return nil
}

// hasSkipped reports whether a consumer has passed more stored messages than it has delivered since the restore. It reads the messages,
// because nats-server's count of waiting messages can lag or be wrong. That takes about one request for each delivery and filter.
func (p *plan) hasSkipped(planned *feed.Consumer, now api.SequenceInfo) (bool, error) {
	before := planned.State.Delivered
	deliveries := now.Consumer - min(now.Consumer, before.Consumer) // a push consumer may continue at once
	first := max(before.Stream+1, planned.Config.OptStartSeq)
	last := min(now.Stream, p.end.State.LastSeq)
	if last < first+deliveries {
		return false, nil
	}
	var passed seqset.Set // filters may overlap
	for _, filter := range orAll(planned.Config.Filters()) {
		for next := first; next <= last && passed.Len() <= deliveries; {
			m, err := p.to.message(p.name, api.MsgGetRequest{Seq: next, NextFor: filter})
			if err != nil {
				return false, err
			}
			if m == nil || m.Sequence > last {
				break
			}
			passed.Add(m.Sequence, m.Sequence)
			next = m.Sequence + 1
		}
	}
	return passed.Len() > deliveries, nil
}
