package host

import (
	"peregrine/internal/formats/feed"
	"peregrine/jetstream/store/seqset"
)

// RemoveMessages implements transfer.Target.
func (r *Restore) RemoveMessages(set *seqset.Set, done func(error)) {
	r.step(done, func(done func(error)) {
		err := r.stream.asset.Messages.RemoveSet(set)
		if err == nil {
			err = r.addMessages(nil) // measures the stream
		}
		done(err)
	})
}

// EndFeed implements transfer.Target. The stream keeps the time of its creation, by which its mirrors and sources
// recognise it.
func (r *Restore) EndFeed(end *feed.End, consumers []*feed.Consumer, done func(error)) {
	r.step(done, func(done func(error)) {
		r.entry.Created = end.Created.UTC()
		done(r.stream.journal.EndFeed(&r.entry.Config, end, consumers))
	})
}
