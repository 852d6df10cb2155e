package leader

import (
	"maps"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
)

// origins is the mirror or the sources of a stream, with the state that they share.
//
// The summary is stored like the position of a source, under summaryIndex. Its delivered position is the mark: all stored positions account
// for the messages up to the mark. Startup therefore reads only the messages after the mark, however long a source has been idle.
type origins struct {
	stream *Stream
	timer  timers.Timer // stores the summary and the mark

	running   map[string]*Source               // by index name, like the next two
	positions map[string]*engine.ConsumerAsset // includes former sources, which resume there if they are configured again
	scanned   map[string]origin.Position       // later positions from the headers of messages

	asset   *engine.ConsumerAsset // of the summary; nil until there is something to store
	summary progress.Summary
	changed bool // the summary differs from the stored one
	mark    store.Seq
	retirer retirer

	waiting     []*Source // for room in the stream
	msgs, bytes uint64    // in the stream after its last change, while sources wait
}

const (
	// summaryIndex cannot collide with the index of a source, because stream names contain no dots.
	summaryIndex = "peregrine.origins"
	// markStep is the number of messages after which the mark moves.
	markStep = 4096
)

// useOrigins returns the origins of the stream. Unless always is set, a stream that copies nothing may have none.
func (s *Stream) useOrigins(always bool) *origins {
	if cfg := s.rules.Config(); s.origins == nil && (always || cfg.Mirror != nil || len(cfg.Sources) > 0) {
		o := &origins{stream: s, positions: map[string]*engine.ConsumerAsset{}}
		o.retirer.origins = o
		s.origins = o
		o.timer = timers.New(o)
		o.retirer.timer = timers.New(&o.retirer)
	}
	return s.origins
}

// StartSources starts the configured mirror and sources, and ends those that are no longer configured.
func (s *Stream) StartSources() error { return s.useOrigins(false).configure(false) }

// open loads a stored position, or the summary.
func (o *origins) open(e *replica.ConsumerEntry, asset *engine.ConsumerAsset) {
	if e.Source.Index != summaryIndex {
		o.positions[e.Source.Index] = asset
		return
	}
	o.asset = asset
	progress.Read(e.Config.Metadata, &o.summary)
	_, last := o.stream.rules.Messages().Bounds()
	if o.mark = store.Seq(asset.State.Delivered().Delivery); o.mark > last { // the stream has lost its end
		o.mark = 0
		o.changed = true
	}
}

// of returns the running source for a configuration, or nil.
func (o *origins) of(cfg *api.StreamSource) *Source {
	if o == nil {
		return nil
	}
	return o.running[origin.IndexName(cfg)]
}

// inOrder returns the running sources, ordered by their index names.
func (o *origins) inOrder() (list []*Source) {
	if o == nil {
		return nil
	}
	for _, index := range slices.Sorted(maps.Keys(o.running)) {
		list = append(list, o.running[index])
	}
	return list
}

// afterChange is called after each change of the stream.
func (o *origins) afterChange() {
	set := o.stream.set
	messages := o.stream.rules.Messages()
	if _, last := messages.Bounds(); last >= o.mark+markStep && len(o.running) > 0 && o.stream.rules.Config().Mirror == nil {
		set.timers.Arm(&o.timer, set.now, set.now)
	}
	if len(o.waiting) == 0 {
		return
	}
	msgs, bytes := messages.Held()
	if msgs < o.msgs || bytes < o.bytes {
		o.wake()
	}
	o.msgs, o.bytes = msgs, bytes
}

// wake retries the sources that are waiting for room. It rotates which source goes first.
func (o *origins) wake() {
	if len(o.waiting) == 0 {
		return
	}
	set := o.stream.set
	for i := range o.waiting {
		src := o.waiting[(i+1)%len(o.waiting)]
		src.waits = false
		if !src.gone {
			src.link.Retry(set.now)
			set.timers.Arm(&src.timer, set.now+int64(i), set.now)
		}
	}
	clear(o.waiting)
	o.waiting = o.waiting[:0]
}

// refuse records why the stream has refused a copy.
func (src *Source) refuse(c *origin.Copy, reason *api.Error) origin.Result {
	o := src.stream.origins
	src.refusal = reason
	src.logged.refused = c.Seq
	if !src.waits {
		src.waits, o.waiting = true, append(o.waiting, src)
	}
	o.msgs, o.bytes = src.stream.rules.Messages().Held()
	return origin.Refused
}

// Refusal is called by the link.
func (src *Source) Refusal() *api.Error { return src.refusal }

// Hold is called by the link.
func (src *Source) Hold(bytes int) bool {
	all := &src.stream.set.heldCopies
	all.Add(int64(bytes))
	return !all.Full()
}

// Fire implements timers.Owner.
func (o *origins) Fire() (more bool) { return o.stream.fireLast(o) }

// Title implements timers.Owner.
func (o *origins) Title() string { return "origins of " + o.stream.Title() }

func (o *origins) ended() bool { return o.stream.gone }

func (o *origins) tick() (more bool) {
	if !o.stream.gone {
		o.save()
	}
	return false
}

// save stores the positions, and then the summary and the mark. No copy may be in progress.
func (o *origins) save() {
	s := o.stream
	_, last := s.rules.Messages().Bounds()
	marks := len(o.running) > 0 && s.rules.Config().Mirror == nil
	if o.asset == nil && (last < markStep || !marks) && o.summary.Mirror == "" && len(o.summary.Retired) == 0 {
		return
	}
	for _, src := range s.set.moved {
		if src.stream == s && !src.gone {
			src.save()
		}
	}
	if o.asset == nil || o.changed {
		entry := &replica.ConsumerEntry{Source: &replica.SourceEntry{Index: summaryIndex},
			Config: api.ConsumerConfig{Metadata: progress.Metadata(&o.summary)}}
		o.changed = false
		if o.asset != nil {
			s.journal.RedefineConsumer(o.asset, entry)
		} else if asset, err := s.journal.DefineConsumer(entry); err == nil {
			o.asset = asset
		}
	}
	if marks {
		o.mark = last
	}
	if o.asset != nil { // else the engine reports a shard that has failed
		o.asset.State.Stand(store.Position{Delivery: store.DeliverySeq(o.mark)}, store.Position{})
		_ = o.asset.State.Commit() // the engine reports a consumer that has stopped
	}
}

// change schedules the summary to be stored soon.
func (o *origins) change() {
	set := o.stream.set
	o.changed = true
	set.timers.Arm(&o.timer, set.now, set.now)
}

// end stops all copying. The consumers at the origins stay for the next leader, unless the stream is deleted.
func (o *origins) end(deleted bool) {
	if o == nil {
		return
	}
	for _, src := range o.inOrder() {
		src.end(deleted)
	}
	o.retirer.end()
	if deleted {
		for _, r := range o.summary.Retired {
			o.retirer.request(r, "")
		}
	}
	o.stream.set.timers.Disarm(&o.timer)
}
