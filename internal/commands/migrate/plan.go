package migrate

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// ErrLoss means that some state cannot be copied or verified, and that Options.AcceptLoss is not set.
var ErrLoss = errors.New("some state cannot be copied or verified")

// A plan has all that the target gets of a stream beside its messages, and names what it does not get. The warning before
// the move and the move itself use the same plan.
type plan struct {
	*streamCopy
	busy bool // the clients still work

	consumers []*feed.Consumer
	end       feed.End
	losses    []string
	doubts    []string
	rewound   map[string]bool // the consumers that continue at their ack floors
	omitted   map[string]bool // the consumers that the target would refuse

	// These change what nats-server gets.
	starts         map[string]uint64 // the opt_start_seq of sources, by index name
	consumerStarts map[string]uint64 // the opt_start_seq of consumers
	positions      map[uint64]uint64 // the sequence of the origin in the header of a message
}

// newPlan needs the consumers of c.source. all has the streams of the source.
func (c *streamCopy) newPlan(all map[string]*stream, busy bool) (*plan, error) {
	p := &plan{streamCopy: c, busy: busy, end: feed.End{Created: c.source.Created, State: c.source.State}}
	p.end.IDs = c.publishes.idsOf(c.source)
	p.consumerStarts = map[string]uint64{}
	if err := c.removeOld(true); err != nil {
		return nil, err
	}
	if err := p.addConsumers(); err != nil {
		return nil, err
	}
	if c.alteredSubjects {
		p.losses = append(p.losses, "some subjects are not UTF-8, and the source reports their invalid bytes only as U+FFFD")
	}
	if c.dropsElapsed() {
		p.losses = append(p.losses, "nats-server does not restore messages whose Nats-TTL has elapsed, although this stream keeps them")
	}
	if c.toNATS.Load() {
		p.checkSettings("", c.source.Config.Metadata)
		p.checkRestore()
	}
	p.doubtRetries()
	return p, p.addSources(all)
}

// checkSettings names the settings of Peregrine, which nats-server keeps as mere metadata.
func (p *plan) checkSettings(title string, metadata map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		if strings.HasPrefix(key, "peregrine.") && metadata[key] != "" {
			p.losses = append(p.losses, fmt.Sprintf("%snats-server ignores the setting %q", title, key))
		}
	}
}

// planAll gives each open copy a plan, and returns the losses.
func (m *migration) planAll(busy bool) (losses []string, err error) {
	m.acks.catchUp()
	all := m.sources()
	err = m.eachOf(lightWorkers, func(c *streamCopy) error {
		if c.upload == nil {
			return nil
		}
		return c.attempt(func() (err error) {
			c.planned, err = c.newPlan(all, busy)
			return err
		})
	})
	return m.plannedLosses(), err
}

// plannedLosses names all that needs AcceptLoss, including the doubts.
func (m *migration) plannedLosses() (losses []string) {
	for _, name := range slices.Sorted(maps.Keys(m.copies)) {
		c := m.copies[name]
		found := c.lost()
		if c.planned != nil {
			found = slices.Concat(found, c.planned.doubts)
		}
		losses = append(losses, ofStream(name, found)...)
	}
	if len(m.otherNames) > 0 {
		losses = append(losses, "only the target has "+some(m.otherNames)+". Delete earlier copies, and name other streams with --exclude")
	}
	return append(losses, m.mqttLosses()...)
}

// consumerStates returns the consumers of a stream that the target serves.
func (c *streamCopy) consumerStates() ([]*feed.Consumer, error) {
	if c.planned != nil {
		return c.planned.consumers, nil
	}
	// An earlier run has copied the stream, so any sequence may have a message.
	p := &plan{streamCopy: &streamCopy{migration: c.migration, name: c.name, source: c.source, searches: map[string]*search{}}}
	p.held.Add(0, min(c.source.State.LastSeq, math.MaxInt64))
	err := p.addConsumers()
	return p.consumers, err
}

// lost names the state that the copy lacks.
func (c *streamCopy) lost() []string {
	if c.planned == nil {
		return c.lostEarlier()
	}
	return c.planned.losses
}

// losses names the state that could not be copied now. The clients may still work.
func (m *migration) losses() ([]string, error) {
	if err := m.findOtherStreams(); err != nil {
		return nil, err
	}
	if m.toNATS.Load() {
		m.hasLeafNodes() // while they are still connected
		m.note("nats-server gives each stream a new identity. Streams that source them and do not move will copy their messages again. " +
			"Its warning about a failed restore of 17 B is harmless")
	}
	if err := m.listAllConsumers(); err != nil {
		return nil, err
	}
	return m.planAll(true)
}

// warnOfLosses tells the operator about the losses before the clients stop.
func (m *migration) warnOfLosses() error {
	losses, err := m.losses()
	for _, loss := range losses {
		m.note("%s (as things stand now)", loss)
	}
	return err
}

// refuse returns ErrLoss if the final plans have losses that the operator has not accepted.
func (m *migration) refuse(losses []string) error {
	if losses = m.unaccepted(losses); len(losses) == 0 {
		return nil
	}
	m.noteAll(losses)
	return fmt.Errorf("%w, see the notes. %s", ErrLoss, m.lossAdvice())
}

func (m *migration) noteAll(losses []string) {
	for _, loss := range Condense(losses) {
		m.note("%s", loss)
	}
}

// mayDrop reports whether the target may remove messages at its start. nats-server sometimes keeps a message that its retention
// should have removed. p may be nil.
func (p *plan) mayDrop() bool {
	return p != nil && (p.source.Config.Retention == api.RetentionInterest ||
		(p.source.Config.Retention == api.RetentionWorkQueue && p.toNATS.Load()))
}

// unneeded reports whether the retention of the stream allows the target to remove a message. p may be nil.
func (p *plan) unneeded(m *api.StoredMsg) bool {
	if !p.mayDrop() {
		return false
	}
	matched := false
	for _, c := range p.consumers {
		if !slices.ContainsFunc(orAll(c.Config.Filters()), func(filter string) bool { return sublist.SubsetMatch(m.Subject, filter) }) {
			continue
		}
		matched = true
		_, pending := c.State.Pending[m.Sequence]
		spent := c.Config.MaxDeliver > 0 && c.State.Redelivered[m.Sequence] > 0
		if pending || spent || (m.Sequence > c.State.Delivered.Stream && !p.superseded(c, m)) {
			return false
		}
	}
	return matched || p.source.Config.Retention == api.RetentionInterest
}

// superseded reports whether a consumer skips a message, because it begins with a later one of the same subject.
func (p *plan) superseded(c *feed.Consumer, m *api.StoredMsg) bool {
	if c.Config.DeliverPolicy != api.DeliverLastPerSubject || !m.Time.Before(c.Created) {
		return false
	}
	next, _ := p.from.message(p.name, api.MsgGetRequest{Seq: m.Sequence + 1, NextFor: m.Subject}) // after an error, m counts as needed
	return next != nil && next.Time.Before(c.Created)
}
