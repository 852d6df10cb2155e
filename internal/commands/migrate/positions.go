package migrate

import (
	"fmt"

	"peregrine/jetstream/api"
)

// comparePositions finds the restored consumers that have advanced past a message without delivering it. If nats-server loses the state
// of a consumer, it applies the deliver policy again. Its counts can lag or be wrong, so the stored messages decide.
func (p *plan) comparePositions(target *stream, f *findings) error {
	for _, planned := range p.consumers {
		restored := target.consumer(planned.Config.Name)
		if restored == nil || servesStream(planned.Config) || restored.Delivered.Consumer != planned.State.Delivered.Consumer {
			continue
		}
		next := max(planned.State.Delivered.Stream+1, planned.Config.OptStartSeq)
		if restored.Delivered.Stream < next {
			continue
		}
		for _, filter := range orAll(planned.Config.Filters()) {
			m, err := p.to.message(p.name, api.MsgGetRequest{Seq: next, NextFor: filter})
			if err != nil {
				return err
			}
			if m != nil && m.Sequence <= restored.Delivered.Stream {
				f.differences = append(f.differences, fmt.Sprintf("consumer %q: the target has skipped message %d", restored.Name, m.Sequence))
				break
			}
		}
	}
	return nil
}
