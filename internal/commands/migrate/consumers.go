package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/internal/formats/feed"
	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// consumerPlan is the state of one consumer, in the form of nats-server. The target converts it; see package natsstate.
type consumerPlan struct {
	*plan
	info    *api.ConsumerInfo
	answers *answers
	state   *backup.ConsumerState
	exact   bool // the state comes from a snapshot

	counted       int  // messages of info.NumRedelivered that are identified
	uncounted     bool // some pending messages may be among the others
	refused       int  // pending messages with a NAK that may have caused a redelivery
	outsideFilter bool // it has pending messages that its filter does not match
	unmatched     bool // derive has used messages that the filter does not match
	assumesFilter bool // an earlier filter may have matched its pending messages
}

func (p *consumerPlan) lose(format string, args ...any) {
	p.losses = append(p.losses, fmt.Sprintf("consumer %q: ", p.info.Name)+fmt.Sprintf(format, args...))
}

// addConsumers finds the states of all consumers.
func (p *plan) addConsumers() error {
	snapshot := sync.OnceValue(p.snapshotStates)
	var all []*consumerPlan
	p.omitted = map[string]bool{}
	p.rewound = map[string]bool{}
	for _, info := range p.source.consumers {
		c := &consumerPlan{plan: p, info: info, answers: p.acks.of(p.name, info.Name)}
		if refusal := natsstate.Rules().CheckConsumer(p.targetConfig(p.source), p.consumerConfig(info, nil), false); refusal != nil {
			c.lose("it is left out, because no server would create it on this stream today: %v", refusal)
			p.omitted[info.Name] = true
			continue
		}
		c.trackFilter()
		if err := c.findState(snapshot); err != nil {
			return err
		}
		for seq, m := range c.state.Pending {
			if seq <= c.state.AckFloor.Stream && p.held.Contains(seq) && m.Timestamp != natsstate.SpentTime && !p.busy {
				p.doubt("%s", natsstate.BelowFloor(info.Name))
				break
			}
		}
		c.doubtBelowFloor()
		if c.assumesFilter {
			p.doubt("consumer %q: its unacknowledged messages are derived from its filter, and are wrong if they were delivered under an "+
				"earlier filter", info.Name)
		}
		if err := c.doubtPosition(); err != nil {
			return err
		}
		all = append(all, c)
	}
	for _, c := range all {
		unidentified := c.info.NumRedelivered - c.counted
		if !c.exact && c.holdsSpent() {
			if err := c.deriveSpent(all); err != nil {
				return err
			}
		}
		unknown := c.info.NumRedelivered - c.counted
		if c.source.Config.Retention == api.RetentionInterest { // nats-server may keep acknowledged messages, which look like failed ones
			unknown = max(unknown, min(unidentified, c.refused))
		}
		if c.uncounted && unknown > 0 {
			c.loseCounts(min(unknown, c.info.NumAckPending))
		}
		if p.toNATS.Load() {
			if err := c.adaptToNATS(); err != nil {
				return err
			}
		}
		p.consumers = append(p.consumers,
			&feed.Consumer{Config: p.consumerConfig(c.info, p), State: c.state, Created: c.info.Created})
	}
	return nil
}

// loseCounts names unknown delivery counts. The reconnect of a cutover causes redeliveries itself, so it needs consent only for
// counts that decide something, and that stale pull requests have not raised.
func (p *consumerPlan) loseCounts(messages int) {
	decisive := p.info.Config.MaxDeliver > 0 || len(p.info.Config.Backoff) > 0
	if p.mode == awaitingPause || (decisive && !p.stalePulls[p.info.Name]) {
		p.lose("the source does not tell how often it has delivered up to %d unacknowledged messages, so they may get further attempts",
			messages)
	} else {
		p.note("the source does not tell how often it has delivered some unacknowledged messages, so their counts may start again")
	}
}

// findState takes the state from the info if that suffices, or else from a snapshot, or else from the acknowledgements. If all
// of that fails, the consumer continues at its ack floor.
func (p *consumerPlan) findState(snapshot func() map[string]*backup.ConsumerState) error {
	info := p.info
	p.state = &backup.ConsumerState{Delivered: position(info.Delivered), AckFloor: position(info.AckFloor),
		Pending: map[uint64]backup.Pending{}, Redelivered: map[uint64]uint64{}}
	unplaced := p.state.Delivered == backup.Position{} && info.Config.DeliverPolicy != api.DeliverAll
	if unplaced && !hasOwnState(info.Config) {
		return p.choosePosition()
	}
	open := info.NumAckPending > 0 || info.NumDeferred > 0
	if !open && !p.holdsSpent() && !hasOwnState(info.Config) {
		return nil
	}
	if found, err := p.deriveForCutover(); found || err != nil {
		return err
	}
	if !p.inOpaqueCluster() {
		p.exact = p.adopt(snapshot()[info.Name])
	}
	if p.exact || !open {
		return nil
	}
	if info.NumDeferred == 0 {
		if found, err := p.derive(); found || err != nil {
			return err
		}
	}
	return p.rewind()
}

// choosePosition handles the position 0. An older cluster reports it until the first delivery, wherever the consumer begins. So does
// a single 2.10 for the policy last. The count of waiting messages corrects the time of creation, which a restore changes.
func (p *consumerPlan) choosePosition() error {
	info := p.info
	h := history{p.streamCopy}
	single := info.Cluster == nil || info.Cluster.Name == ""
	if p.from.snapshotsMessages() || (single && info.Config.DeliverPolicy != api.DeliverLast) || p.busy {
		return nil
	}
	first, err := natsstate.Beginning(h, info.Config, info.Created)
	if err != nil || first <= 1 {
		return err
	}
	if info.NumPending <= placeCountMax {
		want := int(info.NumPending)
		var waiting []uint64
		waiting, err = h.matching(info.Config.Filters(), first, p.source.State.LastSeq, new(seqset.Set), want+1)
		if len(waiting) == want+1 && info.Config.DeliverPolicy == api.DeliverLast { // its first message was removed
			first, err = h.Since(info.Created)
		}
		for missing := want - len(waiting); missing > 0 && first > 1 && err == nil; missing-- {
			first, err = h.LastBefore(info.Config.Filters(), first)
		}
	}
	if last := p.source.State.LastSeq; info.NumPending <= last {
		first = min(first, last-info.NumPending+1)
	}
	p.state.Delivered.Stream = max(first, 1) - 1
	p.state.AckFloor = p.state.Delivered
	return err
}

// placeCountMax is the number of waiting messages up to which place counts them.
const placeCountMax = 1024

// inOpaqueCluster reports whether the consumer is in a cluster of nats-server 2.15, whose snapshots have only what the info has.
func (p *consumerPlan) inOpaqueCluster() bool {
	own, stream := p.info.Cluster, p.source.Cluster
	// A consumer of Peregrine is in the raft group of its stream.
	return own != nil && stream != nil && own.RaftGroup != stream.RaftGroup && p.from.snapshotsMessages()
}

// adopt takes the state of a snapshot if that agrees with the info. s may be nil.
func (p *consumerPlan) adopt(s *backup.ConsumerState) bool {
	info := p.info
	switch {
	case s == nil:
		return false
	case s.Whole != nil:
		p.state = s
		return true
	case info.Cluster != nil && info.Cluster.Name != "" && info.Cluster.RaftGroup == "" && p.from.snapshotsMessages() &&
		len(s.Pending)+len(s.Redelivered) == 0:
		return false // without a raft group, the cluster may be one of nats-server, and this only the info
	case p.busy:
		p.state = s
		return true
	case info.NumDeferred > 0 || s.Delivered.Consumer < info.Delivered.Consumer:
		return false
	case s.Delivered.Consumer > info.Delivered.Consumer:
		if p.mode == awaitingPause || s.Delivered.Stream > info.Delivered.Stream { // a cut allows redeliveries
			return false
		}
	}
	pending, failed := 0, 0
	for seq, m := range s.Pending {
		deliveries := s.Redelivered[seq] + 1
		lastAttempt := info.Config.MaxDeliver > 0 && deliveries >= uint64(info.Config.MaxDeliver)
		switch {
		case m.Timestamp == natsstate.SpentTime: // from release 0.2.0
		case !p.held.Contains(seq) || (lastAttempt && time.Since(time.Unix(0, m.Timestamp)) > p.ackWait(deliveries)):
			failed++ // the store of nats-server 2.10 may keep what the info no longer counts
		default:
			pending++
		}
	}
	if info.NumAckPending < pending || info.NumAckPending > pending+failed {
		return false
	}
	maps.Copy(p.state.Pending, s.Pending)
	if info.NumAckPending < pending+failed { // the target would count the entries of removed messages
		maps.DeleteFunc(p.state.Pending, func(seq uint64, _ backup.Pending) bool { return !p.held.Contains(seq) })
	}
	maps.Copy(p.state.Redelivered, s.Redelivered)
	p.state.Delivered.Consumer = s.Delivered.Consumer
	if p.stalePulls[info.Name] || (p.mode == cuttingOver && info.NumRedelivered == 0 && info.NumAckPending == len(s.Pending)) {
		p.refundDeliveries()
	}
	return true
}

// refundDeliveries gives each redelivered pending message one more attempt. nats-server does not count a delivery that finds no
// subscriber, but its snapshot does, and the target would take that for the last attempt.
func (p *consumerPlan) refundDeliveries() {
	for seq := range p.state.Pending {
		if p.state.Redelivered[seq] > 1 {
			p.state.Redelivered[seq]--
		} else {
			delete(p.state.Redelivered, seq)
		}
	}
}

// holdsSpent reports whether messages may stay in the stream because they have reached the consumer's limit of deliveries.
func (p *consumerPlan) holdsSpent() bool {
	return p.held.Len() > 0 && p.info.Config.AckPolicy != api.AckNone && natsstate.HoldsSpent(&p.source.Config, p.info.Config)
}

// hasOwnState reports whether a consumer of Peregrine may have state that its info does not show.
// Any setting of Peregrine counts, also one of a later version.
func hasOwnState(c *api.ConsumerConfig) bool {
	for key, value := range c.Metadata {
		if strings.HasPrefix(key, "peregrine.") && value != "" {
			return true
		}
	}
	return len(c.MaxAckPendingPerSubject) > 0
}

func position(s api.SequenceInfo) backup.Position {
	return backup.Position{Consumer: s.Consumer, Stream: s.Stream}
}

// consumerConfig returns the configuration that the target gets. p may be nil.
func (c *streamCopy) consumerConfig(info *api.ConsumerInfo, p *plan) *api.ConsumerConfig {
	config := info.Config.Clone()
	if c.Replicas > 0 && config.Replicas > 1 {
		config.Replicas = 0 // as many as the stream
	}
	if c.toNATS.Load() {
		config.MaxAckPendingPerSubject = nil
	}
	if p != nil {
		config.OptStartSeq = cmp.Or(p.consumerStarts[info.Name], config.OptStartSeq)
	}
	return config
}

// snapshotBytesMax is the size of a stream up to which its whole snapshot is read. Before version 2.15, the consumers
// come last, and the clients would have to wait for them.
const snapshotBytesMax = 256 << 20

// snapshotStates returns the states of the consumers in a snapshot, by name. It is empty if the source makes no snapshot.
func (c *streamCopy) snapshotStates() map[string]*backup.ConsumerState {
	states := map[string]*backup.ConsumerState{}
	if !c.from.snapshotsMessages() && c.source.State.Bytes > snapshotBytesMax {
		return states
	}
	chunks, err := c.from.SubscribeSync(c.from.NewInbox())
	if err != nil {
		return states
	}
	defer chunks.Unsubscribe() // ends the snapshot
	request := api.StreamSnapshotRequest{DeliverSubject: chunks.Subject}
	if c.from.snapshotsMessages() {
		request.WindowSize = chunkBytes // the messages behind the consumers are not needed
	}
	if c.from.askOnce("STREAM.SNAPSHOT."+c.name, request, nil) != nil {
		return states
	}
	archive, err := backup.NewReader(&download{from: c.from, chunks: chunks})
	if err == nil && len(archive.Consumers) == 0 && c.source.State.Bytes <= snapshotBytesMax {
		for err == nil {
			err = archive.Next(new(store.Message))
		}
	}
	if archive != nil && (err == nil || errors.Is(err, io.EOF)) {
		for _, consumer := range archive.Consumers {
			states[consumer.Config.Name] = consumer.State
		}
	}
	return states
}

// download reads the chunks of a snapshot.
type download struct {
	from   *side
	chunks *nats.Subscription
	rest   []byte
	ended  bool
}

func (d *download) Read(p []byte) (int, error) {
	for len(d.rest) == 0 {
		if d.ended {
			return 0, io.EOF
		}
		m, err := d.from.next(d.chunks)
		if err != nil {
			return 0, err
		}
		d.rest = m.Data
		d.ended = len(m.Data) == 0
		if m.Reply != "" {
			_ = m.Respond(nil) // without it, the next chunk does not come
		}
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, nil
}
