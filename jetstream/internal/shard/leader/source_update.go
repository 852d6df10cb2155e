package leader

import (
	"cmp"
	"slices"
	"strconv"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/origin"
)

// This file makes the running sources match the configuration. A source whose selection changes gets a consumer with a new name,
// because an origin never moves a durable consumer back. The old consumer keeps the origin's messages until the new one exists.

// startingPoint is the position at which a link begins.
type startingPoint struct {
	seq      uint64
	identity string
	bookmark bookmark.Bookmark
}

// update is one change of the set of sources.
type update struct {
	*origins
	recovering bool
	ended      map[string][]*Source // by the name of the origin, like the next field
	fresh      map[string][]*Source
	uses       map[string]int     // number of configured sources for each name of an origin
	taken      map[[2]string]bool // names of origins and consumers
	stays      map[string]bool    // index names of the sources that continue as they are

	indexes map[string][]string         // of the positions that claimsAt has not read yet, by place
	claims  map[string][]progress.Claim // of the other positions, by place
}

// aliasesMax bounds the new API prefixes of one update that may lead to the origin of an ended source.
const aliasesMax = 16

func locationOf(cfg *api.StreamSource) progress.Location {
	if cfg.External == nil {
		return progress.Location{Stream: cfg.Name}
	}
	return progress.Location{Stream: cfg.Name, API: cfg.External.APIPrefix}
}

// configure starts the configured mirror and sources, and ends the others. recovering means that the stream has had this
// configuration before.
func (o *origins) configure(recovering bool) error {
	if o == nil || o.stream.gone {
		return nil
	}
	s := o.stream
	u := update{origins: o, recovering: recovering, ended: map[string][]*Source{}, fresh: map[string][]*Source{},
		uses: map[string]int{}, taken: map[[2]string]bool{}, stays: map[string]bool{}}
	fresh, ended := u.compare()
	if _, last := s.rules.Messages().Bounds(); last == 0 && s.rules.Config().Mirror == nil {
		o.summary.Complete = true
	}
	for _, src := range ended {
		if src.position != nil {
			src.save()
		}
		src.end(src.progress.Reached && !src.progress.Durable)
	}
	points := make([]startingPoint, len(fresh))
	for i, src := range fresh {
		points[i] = u.load(src)
	}
	u.name(fresh, ended)
	for i, src := range fresh {
		if err := u.start(src, points[i]); err != nil {
			return err
		}
	}
	u.retire(ended)
	for _, src := range o.inOrder() {
		src.afterChange()
	}
	o.scanned = nil
	if o.changed {
		o.save()
	}
	o.wake() // a limit may be higher
	o.retirer.soon(0)
	o.afterChange()
	return nil
}

// compare returns the sources that are new or changed, and those that they replace. The others keep running.
func (u *update) compare() (fresh, ended []*Source) {
	cfg := u.stream.rules.Config()
	wanted := cfg.Sources
	mirror := cfg.Mirror != nil
	if mirror {
		wanted = []*api.StreamSource{cfg.Mirror}
	}
	before := u.inOrder()
	kept := make(map[string]*Source, len(wanted))
	for _, w := range wanted {
		u.uses[w.Name]++
		index := origin.IndexName(w)
		u.stays[index] = u.recovering
		if src := u.running[index]; src != nil && src.mirror == mirror && sameRoute(src.config, w) &&
			progress.StartOf(src.config) == progress.StartOf(w) {
			kept[index] = src
			u.stays[index] = true
			u.taken[[2]string{w.Name, src.progress.Consumer}] = true
			continue
		}
		src := &Source{stream: u.stream, config: w, index: index, mirror: mirror}
		fresh = append(fresh, src)
		u.fresh[w.Name] = append(u.fresh[w.Name], src)
	}
	for _, src := range before {
		if kept[src.index] == nil {
			ended = append(ended, src)
			u.ended[src.config.Name] = append(u.ended[src.config.Name], src)
		}
	}
	u.running = kept
	return fresh, ended
}

// sameRoute reports whether two sources with the same index name get their messages on the same subjects.
func sameRoute(a, b *api.StreamSource) bool {
	return (a.External == nil || *a.External == *b.External) && (a.Consumer == nil || *a.Consumer == *b.Consumer)
}

// load finds what a new source has copied before, also under other configurations.
func (u *update) load(src *Source) (at startingPoint) {
	p := &src.progress
	if src.mirror {
		p.Consumer = u.summary.Mirror
		src.unnamed = u.summary.Mirror == ""
		return startingPoint{bookmark: src.storedBookmark(0)}
	}
	recorded := false
	if src.position = u.positions[src.index]; src.position != nil {
		if e, _, err := replica.ReadConsumer(src.position.Meta()); err == nil && e.Source != nil {
			src.identity, recorded = e.Source.Identity, progress.Read(e.Config.Metadata, &p.Record)
		}
		at.seq = uint64(src.position.State.Delivered().Stream)
		at.identity = src.identity
	}
	if found := u.scanned[src.index]; found.Seq > at.seq || (found.Identity != "" && found.Identity != at.identity) {
		at.seq = found.Seq
		at.identity = found.Identity
	}
	at.bookmark = src.storedBookmark(at.seq)
	if !recorded {
		_, last := u.stream.rules.Messages().Bounds()
		p.Record = progress.Record{Start: progress.StartOf(src.config)}
		p.Changed = true
		src.unnamed = u.recovering && (src.position != nil || last > 0)
	}
	if src.position == nil && at.seq == 0 && u.recovering {
		src.warnOfRepeats()
	}
	claims := u.inherit(src, &at)
	if !u.recovering || src.position == nil {
		p.SetClaims(append(u.claimsAt(src), claims...))
	}
	return at
}

// warnOfRepeats is for a stream that came without the position of a source, from a backup or another server. If the stream has removed
// messages, those may have been the copies.
func (src *Source) warnOfRepeats() {
	st := src.State()
	of := src.stream.handle
	if st.FirstSeq <= 1 || st.LastTime.IsZero() || src.config.OptStartSeq > 0 || src.config.Consumer != nil {
		return
	}
	src.stream.env.Log.Warnf("JetStream stream '%s > %s' has no position for its %s, and may copy messages again",
		of.Account.Name, of.Name, src.describe())
}

// inherit converts the progress of a source, or of the source that it replaces, into spans if the selection has changed. Only one position
// can be taken over like this, because the link has one bookmark. inherit returns the claims of all replaced sources.
func (u *update) inherit(src *Source, at *startingPoint) (claims []progress.Claim) {
	p := &src.progress
	filters := progress.FiltersOf(src.config)
	ran := false // the source's own position was in use until now
	for _, old := range u.ended[src.config.Name] {
		if old.index == src.index && !old.mirror {
			ran = true
		} else if locationOf(old.config) == locationOf(src.config) {
			claims = append(claims, old.claim())
			p.InheritLapse(&old.progress.Record, src.config)
		}
	}
	if p.Lapsed != src.config.OptStartSeq {
		p.Changed = p.Changed || p.Lapsed != 0
		p.Lapsed = 0
	}
	start := p.StartOf(src.config)
	switch {
	case len(claims) == 0 && p.Start == start:
		u.suspectAlias(src, at)
		return nil
	case len(claims) > 0 && !ran: // a position from an earlier time is among the claims of the place
		longest := slices.MaxFunc(claims, func(a, b progress.Claim) int { return cmp.Compare(a.Bookmark.Seq, b.Bookmark.Seq) })
		p.Spans = nil
		p.Doubt = progress.Doubt{}
		at.identity = longest.Identity
		at.bookmark = longest.Bookmark
		p.Add(longest.Spans...)
	case src.config.Consumer == nil: // the filter of a configured consumer is unknown here
		p.Add(progress.Span{Filters: filters, Start: p.Start, Last: at.seq})
	}
	p.Start = start
	p.Guess = 0
	p.Consumer = ""
	p.Changed = true
	src.unnamed = false
	at.seq = p.Resume(filters)
	if at.bookmark.Seq == 0 {
		at.bookmark.Time = 0 // an origin that has gone back to its beginning is read from the configured start now
	}
	return claims
}

// suspectAlias lets a new source take over from the source with another API prefix that it replaces. Its link finds out whether
// both prefixes lead to the same stream.
func (u *update) suspectAlias(src *Source, at *startingPoint) {
	p := &src.progress
	if at.seq > 0 || len(p.Spans) > 0 {
		return
	}
	var from *Source
	for _, old := range u.ended[src.config.Name] {
		if old.index == src.index || (from != nil && locationOf(old.config) != locationOf(from.config)) {
			return
		}
		from = old
	}
	if from == nil || from.link.Identity() == "" {
		return
	}
	seq, time := from.link.Bookmark()
	for _, old := range u.ended[src.config.Name] {
		if old.link.Identity() == from.link.Identity() {
			p.Add(old.spans()...)
		}
	}
	if len(p.Spans) > 0 {
		p.Doubt = progress.Doubt{Identity: from.link.Identity(), Message: bookmark.Bookmark{Seq: seq, Time: time}}
		p.Changed = true
		p.InheritLapse(&from.progress.Record, src.config)
		p.Start = p.StartOf(src.config)
		*at = startingPoint{}
	}
}

// spans returns all that a source has copied.
func (src *Source) spans() []progress.Span {
	p := &src.progress
	own := progress.Span{Filters: progress.FiltersOf(src.config), Start: p.StartOf(src.config), Last: src.link.Seq()}
	switch {
	case src.mirror:
		own.Last = src.State().LastSeq
	case src.config.Consumer != nil && !p.Reached:
		return p.Spans
	case src.config.Consumer != nil:
		own.Filters = p.Filters
	}
	return append(slices.Clip(p.Spans), own)
}

// name gives each new source the name of its consumer. A stored name stays, unless another source has taken it meanwhile.
// Any other source gets the name that nats-server would choose, if that is free.
func (u *update) name(fresh, ended []*Source) {
	for _, src := range fresh {
		if src.unnamed {
			src.progress.Consumer = src.consumerName(u.distinction(src))
		}
		u.retirer.drop(func(r progress.Retired) bool { return r.Index == src.index && r.Consumer == src.progress.Consumer })
	}
	for _, r := range u.summary.Retired {
		u.taken[[2]string{r.Stream, r.Consumer}] = true
	}
	users := map[[2]string]string{} // index names of ended sources
	for _, old := range ended {
		users[[2]string{old.config.Name, old.progress.Consumer}] = old.index
	}
	for _, src := range fresh {
		key := [2]string{src.config.Name, src.progress.Consumer}
		if user, used := users[key]; ((u.taken[key] || (used && user != src.index)) && !u.recovering) || src.config.Consumer != nil {
			src.progress.Consumer = ""
		}
		u.taken[key] = true
	}
	for key := range users {
		u.taken[key] = true
	}
	for _, src := range fresh {
		if src.progress.Consumer != "" || src.config.Consumer != nil {
			continue
		}
		name := src.consumerName(u.distinction(src))
		for n := 1; u.taken[[2]string{src.config.Name, name}]; n++ {
			name = src.consumerName(src.index + " " + strconv.Itoa(n))
		}
		u.taken[[2]string{src.config.Name, name}] = true
		src.progress.Consumer = name
		src.progress.Changed = true
		if src.mirror { // it has no position that stores the name
			u.summary.Mirror = name
			u.changed = true
		}
	}
}

func (u *update) distinction(src *Source) string {
	if u.uses[src.config.Name] > 1 {
		return src.index
	}
	return ""
}

func (src *Source) consumerName(distinction string) string {
	s := src.stream
	return progress.ConsumerName(s.handle.Name, s.handle.Account.Name, s.env.Domain, distinction, src.mirror)
}

// start stores the position of a new source, and starts its link.
func (u *update) start(src *Source, at startingPoint) (err error) {
	if src.position == nil && !src.mirror {
		if src.position, err = u.stream.journal.DefineConsumer(src.entry()); err != nil {
			return err
		}
		u.positions[src.index] = src.position
		src.progress.Changed = false
	}
	if err = src.start(at); err != nil {
		return err
	}
	u.running[src.index] = src
	src.afterChange()
	if !src.mirror && !u.recovering {
		src.save() // before the configuration
	}
	return nil
}

// retire records the consumers of ended sources in the summary, unless they end by themselves or are in use again.
func (u *update) retire(ended []*Source) {
	var list []progress.Retired
	for _, old := range ended {
		p := &old.progress
		next := u.running[old.index]
		if p.Consumer == "" || (next != nil && next.progress.Consumer == p.Consumer) {
			continue
		}
		if old.mirror && u.summary.Mirror == p.Consumer {
			u.summary.Mirror = ""
			u.changed = true
		}
		if p.Reached && !p.Durable {
			continue
		}
		r := progress.Retired{Location: locationOf(old.config), Consumer: p.Consumer, Index: old.index}
		_, r.Copied.Time = old.link.Bookmark()
		r.Copied.Seq = old.link.Seq()
		for _, src := range u.fresh[r.Stream] {
			if at := locationOf(src.config); at != r.Location && len(r.Aliases) < aliasesMax && !slices.Contains(r.Aliases, at.API) {
				r.Aliases = append(r.Aliases, at.API)
			}
		}
		list = append(list, r)
	}
	u.retirer.add(list)
}

// confirmed runs once when the origin has created the consumer of a source.
func (o *origins) confirmed(src *Source) {
	p := &src.progress
	src.confirmed = true
	if len(o.summary.Retired) > 0 {
		o.retirer.soon(0)
	}
	switch {
	case !p.Durable || !src.unnamed || p.Consumer == "":
	case src.mirror:
		o.summary.Mirror = p.Consumer
		o.change()
	default:
		// An earlier release chose between two names depending on the other sources at the time, and may have left the
		// other consumer behind.
		other := src.consumerName("")
		if other == p.Consumer {
			other = src.consumerName(src.index)
		}
		o.retirer.add([]progress.Retired{{Location: locationOf(src.config), Consumer: other, Index: src.index}})
	}
}
