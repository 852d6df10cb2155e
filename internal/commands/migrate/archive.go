package migrate

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nuid"

	"peregrine/codec"
	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store/seqset"
)

// nats-server as the target reads no feed, and its archive begins with the consumers. So the command only tracks the source while
// it follows, and sends the whole stream at the pause.

// errNoFeeds means that the target has not recognized a feed.
var errNoFeeds = errors.New("the target is not a Peregrine, or an older version than this program")

// checkTarget refuses a target that cannot read today's archives.
func (s *side) checkTarget() error {
	if !s.snapshotsMessages() {
		return fmt.Errorf("the target is nats-server %s. Move to an empty nats-server 2.15 first; "+
			"see docs/migrating.md#going-back-with-the-new-data",
			s.ConnectedServerVersion())
	}
	return nil
}

// detectNATSCluster offers a feed under a name of its own, because a cluster of nats-server frees the name of a refused restore only
// later. That needs room for a stream, so it is left out if the target answers an unknown subject, as only Peregrine does.
func (m *migration) detectNATSCluster(ctx context.Context) {
	if m.to.ConnectedClusterName() == "" {
		return
	}
	s, err := connect(ctx, "target", m.To) // a refused subject must not end the run
	if err != nil {
		return
	}
	defer s.Close()
	if _, err := s.send(apiPrefix+"UNKNOWN", nil, 2*time.Second); !errors.Is(err, context.DeadlineExceeded) {
		return
	}
	name := probePrefix + nuid.Next()
	u, err := openUpload(s, name, fmt.Appendf(nil, `{"name":%q,"storage":"file","max_bytes":1024}`, name))
	if err == nil {
		u.abandon()
	}
	m.toNATS.Store(errors.Is(err, errNoFeeds))
	m.toCluster = s.hasClusteredJetStream()
	if !m.toNATS.Load() || !m.toCluster {
		return
	}
	// A cluster can keep the assignment of a refused restore, and every list of streams then waits for it.
	if err := s.ask("STREAM.DELETE."+name, nil, nil); err != nil && !errors.Is(err, api.ErrStreamNotFound) {
		m.note("delete the temporary stream %s if the target still lists it: %v", name, err)
	}
}

// hasClusteredJetStream sends a request that only a cluster supports, for a stream that does not exist. A cluster name proves nothing,
// because a standalone leaf node has one too.
func (s *side) hasClusteredJetStream() bool {
	return errors.Is(s.ask("STREAM.LEADER.STEPDOWN."+probePrefix+nuid.Next(), nil, nil), api.ErrStreamNotFound)
}

// sendChunk repeats a chunk that nobody has received. In a cluster of nats-server, the subject of a restore can reach the client before its
// subscription reaches the client's server.
func (s *side) sendChunk(subject string, chunk []byte) (answer []byte, err error) {
	for range 40 {
		answer, err = s.send(subject, chunk, chunkTime)
		if !errors.Is(err, nats.ErrNoResponders) || sleep(s.alive, 50*time.Millisecond) != nil {
			break
		}
	}
	return answer, err
}

// openFeed begins the restore. For nats-server, it returns an upload that drops its records.
func (c *streamCopy) openFeed(config json.RawMessage) (*upload, error) {
	c.detecting.Lock() // nats-server logs a warning for each feed, so the first one goes alone
	if c.takesFeeds.Load() {
		c.detecting.Unlock()
	} else {
		defer c.detecting.Unlock()
	}
	if !c.toNATS.Load() {
		u, err := openUpload(c.to, c.name, config)
		if !errors.Is(err, errNoFeeds) {
			c.takesFeeds.Store(true)
			return u, err
		}
		c.toNATS.Store(true)
	}
	return &upload{to: c.to, stop: func() {}}, nil
}

// adaptToNATS gives the consumer a state that nats-server can restore, and names what is lost by that.
func (p *consumerPlan) adaptToNATS() error {
	config := p.info.Config
	p.checkSettings(fmt.Sprintf("consumer %q: ", p.info.Name), config.Metadata)
	if len(config.MaxAckPendingPerSubject) > 0 {
		p.lose("nats-server has no limit of pending messages for each subject")
	}
	whole := natsstate.Import(p.state, natsstate.HoldsSpent(&p.source.Config, config))
	for i := range whole.Pending {
		// A delivery that has found no reader is due at once. Without a limit of deliveries, it may count as an attempt.
		if m := &whole.Pending[i]; m.Deliveries == 0 && config.MaxDeliver <= 0 && config.AckPolicy == api.AckExplicit {
			m.Deliveries = 1
			m.Time = time.Now().Add(-p.ackWait(1)).UnixNano()
		}
	}
	p.state = natsstate.Export(whole, max(p.source.State.LastSeq, p.info.Delivered.Stream))
	p.state.Whole = nil
	if !natsstate.Fits(whole) {
		p.rewound[p.info.Name] = true
		p.lose("nats-server cannot hold this state, so all messages after %d are delivered again", p.state.Delivered.Stream)
	}
	if !natsstate.RaiseFloor(p.state, config, p.source.State.FirstSeq) {
		p.consumerStarts[p.info.Name] = p.state.AckFloor.Stream + 1
		p.lose("its opt_start_seq becomes %d, because nats-server would skip the messages before %d", p.state.AckFloor.Stream+1,
			config.OptStartSeq)
	}
	if config.DeliverPolicy != api.DeliverLastPerSubject || p.source.Config.MaxMsgsPerSubject == 1 {
		return nil
	}
	h := history{p.streamCopy}
	newer, err := h.Since(p.info.Created)
	if err != nil {
		return err
	}
	older, err := h.matching(config.Filters(), p.state.Delivered.Stream+1, newer-1, new(seqset.Set), 1)
	if len(older) > 1 {
		p.lose("it has not delivered the last message of each subject yet, and nats-server also delivers the older ones")
	}
	return err
}

// sendArchive restores the stream on nats-server.
func (p *plan) sendArchive() error {
	lifted := p.exceededLimits()
	if p.delaysRetention() {
		lifted = append(lifted, "retention")
	}
	config, err := p.configText(lifted...)
	if err != nil {
		return err
	}
	if err := p.runRestore(config); err != nil {
		return err
	}
	if err := p.awaitConsumers(); err != nil || len(lifted) == 0 {
		return err
	}
	if config, err = p.configText(); err != nil {
		return err
	}
	return p.to.ask("STREAM.UPDATE."+p.name, config, nil)
}

// runRestore transfers the archive, and waits until the target confirms the restore.
func (p *plan) runRestore(config json.RawMessage) error {
	// A standalone nats-server reads the account's streams without a lock when a restore starts. It crashes if another restore
	// adds its stream at that moment.
	if !p.toCluster {
		p.restoring.Lock()
		defer p.restoring.Unlock()
	}
	restore := &restore{plan: p, config: config}
	err := p.writeArchive(restore)
	if restore.subject == "" {
		return err
	}
	answer, endErr := p.to.send(restore.subject, nil, endTime)
	if endErr == nil {
		endErr = decode(answer, nil)
	}
	if err == nil && endErr != nil {
		err = fmt.Errorf("the target: %w", endErr)
	}
	if err != nil {
		return fmt.Errorf("%v. nats-server may keep an incomplete stream, which --replace deletes", err)
	}
	return nil
}

// delaysRetention reports whether the stream keeps all messages until its consumers and replicas are complete. nats-server starts
// them one by one, and can meanwhile remove messages that one of them needs.
func (p *plan) delaysRetention() bool {
	return p.source.Config.Retention == api.RetentionInterest && !p.source.Config.Sealed && p.held.Len() > 0
}

func isCurrent(cluster *api.ClusterInfo) bool {
	if cluster == nil {
		return true
	}
	return !isLeaderless(cluster) && !slices.ContainsFunc(cluster.Replicas, func(peer *api.PeerInfo) bool { return !peer.Current })
}

// exceededLimits returns the limits that were lowered below what the stream has. nats-server accepts them only after the restore.
func (p *plan) exceededLimits() (fields []string) {
	config := &p.source.Config
	if config.MaxMsgSize > 0 && p.largest > int(config.MaxMsgSize) {
		fields = append(fields, "max_msg_size")
	}
	if config.MaxConsumers > 0 && len(p.consumers) > config.MaxConsumers {
		fields = append(fields, "max_consumers")
	}
	return fields
}

// measureForNATS finds out before the pause what the restore will do with a message.
func (c *streamCopy) measureForNATS(m *api.StoredMsg) error {
	if !c.toNATS.Load() {
		return nil
	}
	c.largest = max(c.largest, len(c.asOnTarget(m).Header)+len(m.Data))
	if int64(c.largest) > c.to.MaxPayload() {
		return fmt.Errorf("message %d has %d bytes; raise max_payload on the target", m.Sequence, c.largest)
	}
	if ttl, ok := api.ParseTTL(codec.HeaderGet(m.Header, "Nats-TTL")); ok && ttl > 0 {
		if end := m.Time.Add(ttl.Duration()); c.firstTTL.IsZero() || end.Before(c.firstTTL) {
			c.firstTTL = end
		}
	}
	return nil
}

// dropsElapsed reports whether the restore may skip messages that the source keeps. A mirror or source has the headers of its origin.
func (c *streamCopy) dropsElapsed() bool { return !c.source.Config.AllowMsgTTL && due(c.firstTTL) }

func (p *plan) writeArchive(to *restore) error {
	var consumers []*backup.Consumer
	for _, c := range p.consumers {
		consumers = append(consumers, &c.Consumer)
	}
	state := p.end.State
	out := bufio.NewWriterSize(to, chunkBytes)
	w, err := backup.NewWriter(out, state, consumers, time.Now().UnixNano())
	if err != nil {
		return err
	}
	add := func(m *api.StoredMsg) error {
		if !p.held.Contains(m.Sequence) {
			return nil
		}
		return w.Add(storeMessage(p.asOnTarget(m)))
	}
	if err := p.readExactly(max(state.FirstSeq, 1), state.LastSeq, add); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return out.Flush()
}

// restore sends the chunks of an archive. It begins with the first chunk, because nats-server waits only five seconds for each.
type restore struct {
	*plan
	config  json.RawMessage
	subject string
}

func (r *restore) Write(data []byte) (int, error) {
	if r.subject == "" {
		var answer api.StreamRestoreResponse
		err := r.to.ask("STREAM.RESTORE."+r.name, map[string]any{"config": r.config, "state": r.end.State}, &answer)
		if err != nil {
			return 0, err
		}
		r.subject = answer.DeliverSubject
	}
	for rest := data; len(rest) > 0; {
		n := min(len(rest), int(min(max(r.to.MaxPayload(), 1), chunkBytes)))
		answer, err := r.to.sendChunk(r.subject, rest[:n])
		if err == nil && len(answer) > 0 {
			err = decode(answer, nil)
		}
		if err != nil {
			return 0, fmt.Errorf("the target: %w", err)
		}
		rest = rest[n:]
	}
	return len(data), nil
}

// awaitConsumers waits for a cluster, which assigns the consumers after it has confirmed the restore. It then checks their positions.
func (p *plan) awaitConsumers() error {
	return p.to.retry(func() error {
		target, err := p.to.stream(p.name)
		if err != nil {
			return err
		}
		for _, c := range p.consumers {
			lasting := c.Config.Durable != "" || c.Config.InactiveThreshold > endTime
			if lasting && target.consumer(c.Config.Name) == nil {
				return fmt.Errorf("the target: %w: it lacks the consumer %q", errUnsteady, c.Config.Name)
			}
		}
		starting := slices.ContainsFunc(target.consumers, func(c *api.ConsumerInfo) bool { return !isCurrent(c.Cluster) })
		if p.delaysRetention() && (starting || !isCurrent(target.Cluster)) {
			return fmt.Errorf("the target: %w: not all replicas are current", errUnsteady)
		}
		return p.checkPositions(target)
	})
}

// asOnTarget returns a message as the target gets it. nats-server gives a restored origin a new identity. A source that finds the old one
// in its copies would copy everything again, so the header loses that field. See also placeOnNATS.
func (c *streamCopy) asOnTarget(m *api.StoredMsg) *api.StoredMsg {
	if !c.dropsIdentities() {
		return m
	}
	const name = "Nats-Stream-Source"
	fields := bytes.Split(codec.HeaderGet(m.Header, name), []byte(" "))
	if len(fields) < 2 {
		return m
	}
	if c.planned != nil && c.planned.positions[m.Sequence] > 0 {
		fields[1] = fmt.Append(nil, c.planned.positions[m.Sequence])
	}
	changed := *m
	changed.Header = codec.AppendHeaderSet(nil, m.Header, name, bytes.Join(fields[:min(len(fields), 5)], []byte(" ")))
	return &changed
}

func (c *streamCopy) dropsIdentities() bool {
	return c.toNATS.Load() && len(c.source.Config.Sources) > 0
}
