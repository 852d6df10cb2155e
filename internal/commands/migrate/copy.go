package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"peregrine/internal/formats/feed"
	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store/seqset"
)

// streamCopy is the copy of one stream. It is absent from the target, being fed, or served by the target.
type streamCopy struct {
	*migration
	name     string
	source   *stream // as the last round has seen it
	served   bool
	copied   bool // this run has completed it
	restarts int

	// Messages that the source server itself writes to the stream.
	ownAdvisories bool       // the stream stores the advisories about this command's requests
	lastOfOthers  uint64     // the sequence of the last other message
	repeating     seqset.Set // the held messages that are repeating schedules
	verifiedTo    uint64     // a sequence
	verified      uint64     // messages

	// The confirmed end of the copy.
	cut               cut
	leaderBeforeClose string
	stalePulls        map[string]bool // the consumers that had pull requests after the client check
	advanced          bool            // the target has changed the copy by itself

	// These describe the open feed.
	upload *upload
	begun  *stream    // the source at the beginning
	next   uint64     // the first sequence that was not read
	held   seqset.Set // the messages that the target has

	alteredSubjects bool // a subject is not UTF-8, so only a snapshot has it exactly
	largest         int  // bytes of a message; see measureForNATS
	firstTTL        time.Time

	copiedAverage uint64 // the average size of the source's messages when they were last copied

	searches     map[string]*search // by filter
	replacements replacements

	firstInfos map[string]*api.ConsumerInfo // the first info of each consumer with its current filter

	sourced  *natsstate.Sources
	planned  *plan  // nil until the consumers were looked at
	lastSize uint64 // bytes of the last copied message
	unswept  uint64 // bytes that were copied since the last search for deleted messages
	tight    bool   // the target has run out of room, so each round searches
}

// restartsMax bounds the attempts at one stream.
const restartsMax = 5

// attempt calls step. If the feed breaks, the next round begins it again.
func (c *streamCopy) attempt(step func() error) error {
	err := step()
	if c.upload != nil && errors.Is(err, api.ErrStreamNotFound) {
		err = fmt.Errorf("%w: %w", errRestart, err)
	}
	if err != nil && c.upload != nil && !c.tight && c.source.State.NumDeleted > 0 && strings.Contains(err.Error(), "resources available") {
		c.tight = true
		err = fmt.Errorf("%w: %w", errRestart, err)
	}
	if errors.Is(err, errRestart) && c.restarts < restartsMax {
		c.restarts++
		c.note("%s: beginning again, because %v", c.name, err)
		c.abandon()
		return nil
	}
	if err != nil {
		return fmt.Errorf("stream %q: %w", c.name, err)
	}
	return nil
}

func (c *streamCopy) abandon() {
	if c.upload != nil {
		c.upload.abandon()
		c.planned = nil
		c.cut = cut{}
		c.upload = nil
		c.held = seqset.Set{}
		c.repeating = seqset.Set{}
		c.verifiedTo, c.verified = 0, 0
	}
}

// update brings the copy up to date with c.source.
func (c *streamCopy) update() error {
	if c.served {
		if err := c.review(); err != nil || c.served {
			return err
		}
	}
	src := c.source
	if old := c.begun; c.upload != nil && (!old.Created.Equal(src.Created) || !old.Config.Equal(&src.Config) || src.State.LastSeq+1 < c.next) {
		c.note("%s: beginning again, because the stream has changed", c.name)
		c.abandon()
	}
	if c.upload == nil {
		if err := c.begin(); err != nil {
			return err
		}
	}
	next, held := c.next, c.held.Len()
	if err := c.makeRoom(); err != nil {
		return err
	}
	if err := c.copyNew(); err != nil {
		return err
	}
	if err := c.removeOld(false); err != nil || (next == c.next && held == c.held.Len()) {
		return err
	}
	return c.upload.rest()
}

// targetConfig returns the configuration that the target gets.
func (c *streamCopy) targetConfig(src *stream) *api.StreamConfig {
	config := src.Config.Clone()
	if c.Replicas > 0 {
		config.Replicas = c.Replicas
	}
	if c.NoPlacement {
		config.Placement = nil
	}
	for _, source := range config.Sources {
		if c.planned != nil && c.planned.starts[origin.IndexName(source)] > 0 {
			source.OptStartSeq = c.planned.starts[origin.IndexName(source)]
			source.OptStartTime = nil
		}
	}
	return config
}

// configText returns targetConfig with the fields that this program does not know, and without the lifted limits.
func (c *streamCopy) configText(lifted ...string) (json.RawMessage, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(c.source.configText, &members); err != nil {
		return nil, err
	}
	config := c.targetConfig(c.source)
	members["num_replicas"] = fmt.Append(nil, config.Replicas)
	for _, limit := range lifted {
		delete(members, limit)
	}
	if config.Placement == nil {
		delete(members, "placement")
	}
	if c.planned != nil && len(c.planned.starts) > 0 {
		members["sources"], _ = json.Marshal(config.Sources) // they come from JSON
	}
	return json.Marshal(members)
}

func (c *streamCopy) begin() error {
	c.planned = nil
	c.searches = map[string]*search{}
	c.replacements = replacements{bySubject: map[uint64][]uint64{}}
	config := c.targetConfig(c.source)
	text, err := c.configText()
	if err == nil {
		c.upload, err = c.openFeed(text)
	}
	c.sourced = natsstate.NewSources(config, c.toNATS.Load())
	if err != nil && config.Replicas > 1 && c.to.ConnectedClusterName() == "" {
		return fmt.Errorf("%w; a single server needs --replicas 1", err)
	}
	c.begun = c.source
	c.next = 1
	return err
}

// recordOverhead is about what the size of a stream counts for a message beside its contents.
const recordOverhead = 30

func (c *streamCopy) copyNew() error {
	state := &c.source.State
	err := c.readNew(func(m *api.StoredMsg) error {
		if err := c.measureForNATS(m); err != nil {
			return err
		}
		c.held.Add(m.Sequence, m.Sequence)
		c.predictReplacement(m)
		c.sourced.Add(m.Sequence, m.Header)
		c.lastSize = uint64(len(m.Subject) + len(m.Header) + len(m.Data))
		c.unswept += c.lastSize
		c.count(c.name, int64(c.lastSize)+recordOverhead)
		return c.upload.add(func(records []byte) []byte { return feed.AppendMessage(records, m) })
	})
	c.next = state.LastSeq + 1
	c.copiedAverage = c.source.averageSize()
	if err != nil {
		return err
	}
	return c.removeReplaced()
}

// makeRoom removes deleted messages before the new ones are copied, so that the copy fits into the limits of the source.
// The search is costly, so it waits until a good part of the stream's bytes may be replaced.
func (c *streamCopy) makeRoom() error {
	state := &c.source.State
	if c.held.Len() == 0 || state.LastSeq < c.next {
		return nil
	}
	if err := c.removeOld(false); err != nil {
		return err
	}
	coming := state.LastSeq - c.next + 1
	due := c.tight || c.unswept+coming*(state.Bytes/max(state.Msgs, 1)) >= state.Bytes/8
	if !due || state.NumDeleted == 0 || c.held.Len()+coming <= state.Msgs {
		return nil
	}
	return c.sweep()
}

// removeOld removes the messages that the source no longer has. Finding those between others is costly, so unless all is
// set, they stay until they are a good part of the copy.
func (c *streamCopy) removeOld(all bool) error {
	var gone seqset.Set
	state := &c.source.State
	if state.Msgs == 0 {
		gone.Add(1, state.LastSeq)
	} else if state.FirstSeq > 1 {
		gone.Add(1, state.FirstSeq-1)
	}
	if err := c.remove(&gone); err != nil {
		return err
	}
	if held := c.held.Len(); held <= state.Msgs || (!all && held-state.Msgs < max(state.Msgs/4, 1000)) {
		return nil
	}
	return c.sweep()
}

func (c *streamCopy) sweep() error {
	c.unswept = 0
	gone, err := c.findDeleted()
	if err != nil {
		return err
	}
	return c.remove(&gone)
}

// The source is asked for the list of deleted sequences always up to listedMin of them, and never above listedMax.
const (
	listedMin = 4096
	listedMax = 1 << 20
)

func (c *streamCopy) findDeleted() (gone seqset.Set, err error) {
	state := &c.source.State
	if state.NumDeleted <= listedMax && uint64(state.NumDeleted) <= max(1024*state.Msgs, listedMin) { // else reading is cheaper
		var info api.StreamInfo
		err = c.from.ask("STREAM.INFO."+c.name, api.StreamInfoRequest{DeletedDetails: true}, &info)
		if first := info.State.FirstSeq; first > 1 { // it may have passed deleted messages since the round began
			gone.Add(1, min(first-1, math.MaxInt64))
		}
		for _, seq := range info.State.Deleted {
			gone.Add(min(seq, math.MaxInt64), min(seq, math.MaxInt64))
		}
		return gone, err
	}
	gone = c.held.Clone()
	err = c.from.read(c.name, state.FirstSeq, state.LastSeq, func(m *api.StoredMsg) error {
		gone.Remove(m.Sequence, m.Sequence)
		return nil
	})
	return gone, err
}

// remove removes those messages of a set that the target has.
func (c *streamCopy) remove(set *seqset.Set) error {
	var gone seqset.Set
	set.Each(1, math.MaxInt64, func(r seqset.Range) bool {
		if c.held.Remove(r.First, r.Last) > 0 {
			gone.Add(r.First, r.Last)
			c.repeating.Remove(r.First, r.Last)
		}
		return true
	})
	if gone.Len() == 0 {
		return nil
	}
	return c.upload.add(func(records []byte) []byte { return feed.AppendRemoval(records, &gone) })
}

// complete ends the copy at the pause, with its final plan.
func (c *streamCopy) complete() error {
	if err := c.checkCount(); err != nil {
		return err
	}
	send := c.planned.endFeed
	if c.toNATS.Load() {
		send = c.planned.sendArchive
	}
	if err := send(); err != nil {
		return err
	}
	c.upload = nil
	c.served = true
	c.copied = true
	return nil
}

func (p *plan) endFeed() (err error) {
	var records []byte
	for _, consumer := range p.consumers {
		if records, err = feed.AppendJSON(records, feed.KindConsumer, consumer); err != nil {
			return err
		}
	}
	if records, err = feed.AppendJSON(records, feed.KindEnd, &p.end); err != nil {
		return err
	}
	return p.upload.complete(records)
}

// checkCount fails if the copy lacks messages. Messages may have expired since the round began.
func (c *streamCopy) checkCount() error {
	if c.mode == rehearsing {
		return nil
	}
	held := c.held.Len()
	state := c.source.State
	if held < state.Msgs && (c.source.expires() || c.ownAdvisories) {
		var info api.StreamInfo
		if err := c.from.ask("STREAM.INFO."+c.name, nil, &info); err != nil {
			return err
		}
		state = info.State
		if c.mode == cuttingOver { // the source may have written since the cut
			state.Msgs -= min(state.Msgs, max(state.LastSeq, c.source.State.LastSeq)-c.source.State.LastSeq)
		}
	}
	if held < state.Msgs || held > c.source.State.Msgs {
		return fmt.Errorf("%w: the source counts %d messages, and has returned %d", errRestart, state.Msgs, held)
	}
	return nil
}
