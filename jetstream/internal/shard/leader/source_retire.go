package leader

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
)

// retirer asks origins to delete the durable consumers that no source uses any more. Such a consumer would keep all later messages of an
// interest stream. So the retirer retries until the origin answers, however long the origin is unreachable. It waits while a source has no
// consumer at the same origin yet, because an interest stream drops the messages that no consumer needs.
//
// A deletion can overtake the last request for its consumer, which then creates it again. So a later round repeats each deletion once.
type retirer struct {
	origins *origins
	timer   timers.Timer
	backoff int64 // before the next round
	answers []subscription
	deleted map[retiredKey]bool // the consumers whose first deletion has been answered
}

// retiredKey identifies a progress.Retired.
type retiredKey struct{ index, consumer string }

func keyOf(c progress.Retired) retiredKey { return retiredKey{c.Index, c.Consumer} }

const (
	retireBackoffMin = int64(2 * time.Second)
	retireBackoffMax = int64(2 * time.Minute)
)

func (r *retirer) add(list []progress.Retired) {
	if len(list) == 0 {
		return
	}
	o := r.origins
	for _, lost := range o.summary.Retire(list...) {
		delete(r.deleted, keyOf(lost))
		o.stream.env.Log.Warnf("JetStream %s has too many origins that do not answer. Delete the consumer %q of the stream %q behind %q yourself",
			o.stream.Title(), lost.Consumer, lost.Stream, cmp.Or(lost.API, api.Prefix))
	}
	o.change()
	r.soon(0)
}

// heard handles the header of an origin's answer to src. The origin may have consumers of this stream that the stream does not know,
// because it was restored from a backup. Those that may hold the only copies of messages are left to the operator.
func (r *retirer) heard(src *Source, header []byte) {
	o := r.origins
	at := locationOf(src.config)
	unknown := func(key string) []string {
		return slices.DeleteFunc(progress.ParseUnused(codec.HeaderGet(header, key)), func(name string) bool { return r.knows(at.Stream, name) })
	}
	for _, name := range unknown(progress.ReplacedHeader) {
		r.add([]progress.Retired{{Location: at, Consumer: name, Index: src.index}})
	}
	if names := unknown(progress.UnusedHeader); len(names) > 0 && !src.logged.unused {
		src.logged.unused = true
		o.stream.env.Log.Warnf("JetStream %s does not use the consumers %q of its %s, which keep messages there. "+
			"Delete them, unless a source will need them", o.stream.Title(), names, src.describe())
	}
}

// knows reports whether a consumer is in use or retired at any origin with that name. Two API prefixes may lead to one stream.
func (r *retirer) knows(stream, consumer string) bool {
	for _, src := range r.origins.running {
		if cfg := src.config; cfg.Name == stream &&
			(src.progress.Consumer == consumer || (cfg.Consumer != nil && cfg.Consumer.Name == consumer)) {
			return true
		}
	}
	return slices.ContainsFunc(r.origins.summary.Retired, func(c progress.Retired) bool {
		return c.Stream == stream && c.Consumer == consumer
	})
}

func (r *retirer) drop(done func(progress.Retired) bool) {
	if o := r.origins; slices.ContainsFunc(o.summary.Retired, done) {
		for _, c := range o.summary.Retired {
			if done(c) {
				delete(r.deleted, keyOf(c))
			}
		}
		o.summary.Retired = slices.DeleteFunc(o.summary.Retired, done)
		o.change()
	}
}

// answered handles a report that a consumer is gone. repeated means that the request was sent after an earlier such report.
func (r *retirer) answered(key retiredKey, repeated bool) {
	same := func(c progress.Retired) bool { return keyOf(c) == key }
	switch {
	case repeated:
		r.drop(same)
	case !r.deleted[key] && slices.ContainsFunc(r.origins.summary.Retired, same):
		if r.deleted == nil {
			r.deleted = map[retiredKey]bool{}
		}
		r.deleted[key] = true
		r.soon(retireBackoffMin)
	}
}

// soon schedules a round within the given number of nanoseconds.
func (r *retirer) soon(after int64) {
	set := r.origins.stream.set
	if len(r.origins.summary.Retired) > 0 {
		r.backoff = retireBackoffMin
		set.timers.Arm(&r.timer, set.now+after, set.now)
	}
}

// Fire implements timers.Owner.
func (r *retirer) Fire() (more bool) { return r.origins.stream.fireLast(r) }

// Title implements timers.Owner.
func (r *retirer) Title() string { return "former " + r.origins.Title() }

func (r *retirer) ended() bool { return r.origins.stream.gone }

// tick asks for each deletion that is safe.
func (r *retirer) tick() (more bool) {
	o := r.origins
	set := r.origins.stream.set
	r.end()
	if o.stream.gone {
		return false
	}
	type consumerAt struct {
		progress.Location
		name string
	}
	early := map[progress.Location]bool{}
	used := map[consumerAt]bool{}
	for _, src := range o.running {
		at := locationOf(src.config)
		early[at] = early[at] || !src.progress.Reached
		used[consumerAt{at, src.progress.Consumer}] = true
	}
	r.drop(func(c progress.Retired) bool { return used[consumerAt{c.Location, c.Consumer}] })
	for _, c := range o.summary.Retired {
		isEarly := func(api string) bool { return early[progress.Location{Stream: c.Stream, API: api}] }
		if early[c.Location] || slices.ContainsFunc(c.Aliases, isEarly) {
			continue
		}
		r.ask(c, true)
		c.Copied = bookmark.Bookmark{}   // another prefix may lead to another stream
		for _, c.API = range c.Aliases { // the old prefix may lead nowhere any more
			if !used[consumerAt{c.Location, c.Consumer}] {
				r.ask(c, false)
			}
		}
	}
	if len(o.summary.Retired) > 0 {
		set.timers.Arm(&r.timer, set.now+r.backoff, set.now)
		r.backoff = min(2*r.backoff, retireBackoffMax)
	}
	return false
}

// ask requests a deletion. If own is set, the request goes to the consumer's own place, so "not found" also counts as success.
func (r *retirer) ask(c progress.Retired, own bool) {
	inbox := r.origins.inbox(c.Location, c.Consumer)
	receiver := &deletionReceiver{r, keyOf(c), own, r.deleted[keyOf(c)]}
	if unsubscribe, err := r.origins.stream.handle.Account.Namespace.Join(inbox, receiver); err == nil {
		r.answers = append(r.answers, unsubscribe)
		r.request(c, inbox)
	}
}

func (r *retirer) request(c progress.Retired, inbox string) {
	s := r.origins.stream
	subject := strings.ReplaceAll(cmp.Or(c.API, api.Prefix)+".CONSUMER.DELETE."+c.Stream+"."+c.Consumer, "..", ".")
	var header []byte
	if c.Copied.Seq > 0 {
		header = codec.AppendHeaderAdd(nil, nil, progress.CopiedHeader, c.Copied.String())
	}
	s.out.Add(0, &port.Outgoing{Namespace: s.handle.Account.Namespace, To: []byte(subject), Reply: []byte(inbox), Header: header, Asks: true})
}

// end ends the current round.
func (r *retirer) end() {
	for i := range r.answers {
		r.answers[i].end()
	}
	r.answers = nil
	r.origins.stream.set.timers.Disarm(&r.timer)
}

// deletionReceiver receives the answer to one request of a retirer.
type deletionReceiver struct {
	retirer       *retirer
	key           retiredKey
	own, repeated bool
}

// Take implements port.Receiver. It runs on a loop.
func (d *deletionReceiver) Take(in *port.Incoming) port.Verdict {
	var answer api.Response
	if len(in.Payload) > 4<<10 || json.Unmarshal(in.Payload, &answer) != nil {
		return port.Taken
	}
	if e := answer.Error; e == nil || ((d.own || d.repeated) && (e.Code == api.ErrConsumerNotFound || e.Code == api.ErrStreamNotFound)) {
		s := d.retirer.origins.stream
		s.host.Do(func() {
			if !s.gone {
				d.retirer.answered(d.key, d.repeated)
			}
		})
	}
	return port.Taken
}
