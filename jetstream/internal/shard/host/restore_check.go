package host

import (
	"fmt"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/store"
)

// CheckMessages implements transfer.Target.
func (r *Restore) CheckMessages(check feed.Check, done func(error)) {
	r.step(done, func(done func(error)) { done(checkMessages(r.stream.asset.Messages, check)) })
}

func checkMessages(msgs *store.Messages, check feed.Check) error {
	var m store.Message
	for i := range check.Len() {
		seq, checksum := check.At(i)
		if err := msgs.Load(seq, &m); err != nil {
			return fmt.Errorf("verifying message %d: %w", seq, err)
		}
		if feed.Checksum(&m) != checksum {
			return fmt.Errorf("message %d differs from the source", seq)
		}
	}
	return nil
}
