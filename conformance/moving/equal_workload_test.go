package moving

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/codec"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream/api"
)

// A party is the original or one of its copies.
type party struct {
	name string
	*nats.Conn
	announced string // the lines in which the commands on the way have named lost state
	alone     bool   // it has no mirrors and sources
}

// excuses reports whether a loss was announced for a stream, and for one of its consumers if that is not empty.
func (p *party) excuses(stream, consumer string) bool {
	if consumer != "" {
		return strings.Contains(p.announced, fmt.Sprintf("NOT COPIED: %s: consumer %q", stream, consumer))
	}
	return strings.Contains(p.announced, "NOT COPIED: "+stream+":") || strings.Contains(p.announced, "/"+stream+":")
}

// blamesFilter reports whether an announcement about a consumer begins with a text, and the scenario has really updated its filter.
func (s *scenario) blamesFilter(p *party, consumer, text string) bool {
	return s.refiltered[consumer] && strings.Contains(p.announced, fmt.Sprintf(" %s: consumer %q: %s", s.stream, consumer, text))
}

// settleTime is the wait for what a server does after its answer, such as removing or sourcing a message.
const settleTime = 20 * time.Second

// linkTime is the wait for a mirror or a source. If the origin has no leader, nats-server waits 30 s for an answer, and then backs off.
const linkTime = 2 * time.Minute

// compare runs the same workload on all parties, of which the first is the original. It returns the first unannounced difference.
func (s *scenario) compare(parties []*party) error {
	// With fewer messages, the limits of the stream have other effects.
	parties = slices.DeleteFunc(slices.Clone(parties), func(p *party) bool {
		kept := s.purged && strings.Contains(p.announced, s.stream+": nats-server may drop unacknowledged")
		unrestored := p.alone && (s.lowered || s.changedByRestore)
		return strings.Contains(p.announced, " "+s.stream+": the retention") || kept || unrestored
	})
	names := slices.Sorted(maps.Keys(s.consumers))
	// The import removes the acknowledged messages that nats-server has kept. That is common up to 2.12, and rare later.
	s.keptAcked = s.restarts && s.minor > 12 && s.mayFail() != nil && s.originalHasMore(parties)
	if s.keptAcked || (s.restarts && s.minor <= 12) {
		s.only = s.mayFail()
	}
	if err := s.sameStreams("after the move", parties); err != nil {
		return err
	}
	stored, err := messagesOf(parties[0].Conn, s.stream)
	if err != nil {
		return err
	}
	forgotten, err := s.failedAtAckFloors(parties[0].Conn)
	if err != nil {
		return err
	}
	var publishes []*nats.Msg
	for _, m := range stored {
		if id := codec.HeaderGet(m.Hdrs, "Nats-Msg-Id"); len(id) > 0 && (s.only == nil || s.only[m.Seq]) {
			publishes = append(publishes, &nats.Msg{Subject: m.Subject, Header: nats.Header{"Nats-Msg-Id": {string(id)}}})
		}
	}
	for _, token := range []string{"a", "b", "c"} {
		publishes = append(publishes, &nats.Msg{Subject: s.stream + "." + token, Data: []byte("later")})
	}
	for _, m := range publishes {
		want := outcomeOf(parties[0].Conn, m)
		if want == "error 10077" && (s.needsNoRoomInCluster(parties[0].Conn, m.Subject) || s.importMadeRoom(parties)) {
			continue
		}
		if want == "error 10054" && m.Header != nil { // Peregrine answers a retry before it checks max_msg_size
			continue
		}
		for _, p := range parties[1:] {
			if got := outcomeOf(p.Conn, m); got != want {
				return fmt.Errorf("%s: a publish to %s %v gets %s, want %s", p.name, m.Subject, m.Header, got, want)
			}
		}
		// These acknowledgements can make room for the next publish.
		if parties, err = s.ackAllRemoved(stored, parties); err != nil {
			return err
		}
	}
	if err := s.sameStreams("after the publishes", parties); err != nil {
		return err
	}
	for _, name := range names {
		if err := s.sameDeliveries(name, parties); err != nil {
			return err
		}
	}
	exact := slices.DeleteFunc(slices.Clone(parties), func(p *party) bool { return p.excuses(s.stream, "") })
	s.only = s.mayFail()
	s.except = forgotten
	return s.sameStreams("at the end", exact)
}

// originalHasMore reports whether the original has all messages of the copy, and further ones. If a consumer needs one of those,
// sameDeliveries still fails.
func (s *scenario) originalHasMore(parties []*party) bool {
	original, err := messagesOf(parties[0].Conn, s.stream)
	if err != nil {
		return false
	}
	copied, err := messagesOf(parties[len(parties)-1].Conn, s.stream)
	isNew := func(m storedMessage) bool {
		return !slices.ContainsFunc(original, func(other storedMessage) bool { return other.Seq == m.Seq })
	}
	return err == nil && len(copied) < len(original) && !slices.ContainsFunc(copied, isNew)
}

// importMadeRoom reports whether the original is fuller than the copy, because it has kept acknowledged messages.
func (s *scenario) importMadeRoom(parties []*party) bool {
	return s.only != nil && s.originalHasMore(parties)
}

// needsNoRoomInCluster reports whether a publish to a replicated stream would replace the oldest message of its subject, or would not
// be stored for lack of interest. If the stream is full, only nats-server refuses that; see docs/compatibility.md#streams.
func (s *scenario) needsNoRoomInCluster(nc *nats.Conn, subject string) bool {
	var info nats.StreamInfo
	err := callAPI(nc, "STREAM.INFO."+s.stream, object{"subjects_filter": subject}, &info)
	if err != nil || info.Config.Replicas <= 1 {
		return false
	}
	limit := info.Config.MaxMsgsPerSubject
	replaces := limit > 0 && info.State.Subjects[subject] >= uint64(limit)
	unwanted := info.Config.Retention == nats.InterestPolicy && !s.hasConsumerFor(subject)
	return replaces || unwanted
}

func (s *scenario) hasConsumerFor(subject string) bool {
	for _, config := range s.consumers {
		filters, _ := config["filter_subjects"].([]string)
		if filter, _ := config["filter_subject"].(string); filter != "" {
			filters = []string{filter}
		}
		if len(filters) == 0 || slices.Contains(filters, subject) || slices.Contains(filters, s.stream+".*") {
			return true
		}
	}
	return false
}

// ackAllRemoved calls ackRemoved for each consumer with the ack policy all. It returns the parties that are still comparable.
func (s *scenario) ackAllRemoved(stored []storedMessage, parties []*party) ([]*party, error) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.consumers)), func(name string) bool {
		return s.consumers[name]["ack_policy"] != "all"
	})
	if len(names) == 0 {
		return parties, nil
	}
	// In an interest stream, the acknowledgements of nats-server may have removed further messages, so the first copy counts.
	remaining, err := messagesOf(parties[min(1, len(parties)-1)].Conn, s.stream)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		acked, err := s.ackRemoved(name, stored, remaining, parties)
		if err != nil {
			return nil, err
		}
		if acked && s.config["retention"] == "interest" { // a party that has lost the pending messages keeps them in its stream
			parties = slices.DeleteFunc(parties, func(p *party) bool { return p.excuses(s.stream, name) })
		}
	}
	return parties, nil
}

// ackRemoved acknowledges the pending messages that precede one which a limit has removed since the move. Under the ack policy all,
// only nats-server does that by itself; see docs/compatibility.md.
func (s *scenario) ackRemoved(name string, before, after []storedMessage, parties []*party) (acked bool, err error) {
	var kept, passed uint64
	for _, m := range before {
		if s.held[name][m.Seq] == "" {
			continue
		}
		if slices.ContainsFunc(after, func(other storedMessage) bool { return other.Seq == m.Seq }) {
			kept = m.Seq
		} else {
			passed = kept
		}
	}
	for _, p := range parties {
		if passed > 0 && !p.excuses(s.stream, name) {
			if _, err := p.Request(s.held[name][passed], nil, settleTime); err != nil {
				return false, fmt.Errorf("%s: consumer %s: ack of %d: %w", p.name, name, passed, err)
			}
		}
	}
	return passed > 0, nil
}

// mayFail returns nil, unless nats-server may keep acknowledged messages of this stream. Only the messages that may have reached
// max_deliver can be compared then.
func (s *scenario) mayFail() map[uint64]bool {
	leaks, failed := false, map[uint64]bool{}
	for name, config := range s.consumers {
		leaks = leaks || config["deliver_policy"] != nil || config["ack_policy"] != "explicit"
		maps.Copy(failed, s.lastAttempts(name))
	}
	if !leaks || s.config["retention"] != "interest" {
		return nil
	}
	return failed
}

// lastAttempts returns the sequences of the unacknowledged messages that a consumer with explicit acks has delivered max_deliver times.
func (s *scenario) lastAttempts(name string) map[uint64]bool {
	config := s.consumers[name]
	seqs := map[uint64]bool{}
	for seq, reply := range s.held[name] {
		ack, _ := api.ParseAck([]byte(reply))
		if config["max_deliver"] == int(ack.Deliveries) && config["ack_policy"] == "explicit" {
			seqs[seq] = true
		}
	}
	return seqs
}

// describe returns the info of a consumer for a failure message.
func (s *scenario) describe(p *party, consumer string) string {
	var info json.RawMessage
	if err := callAPI(p.Conn, "CONSUMER.INFO."+s.stream+"."+consumer, nil, &info); err != nil {
		return err.Error()
	}
	return string(info)
}

func (s *scenario) sameDeliveries(name string, parties []*party) error {
	all := make([][]string, len(parties))
	before := make([]string, len(parties))
	errs := make([]error, len(parties))
	var group sync.WaitGroup
	for i, p := range parties {
		group.Go(func() {
			before[i] = s.describe(p, name)
			if all[i], errs[i] = s.drain(p.Conn, name); errs[i] != nil {
				errs[i] = fmt.Errorf("%s: consumer %s: %w", p.name, name, errs[i])
			}
		})
	}
	group.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for i, p := range parties {
		// An announced loss may repeat messages. It skips none, except for pending ones that it names.
		losesPending := s.blamesFilter(p, name, "unacknowledged messages that its filter no longer matches") ||
			s.blamesFilter(p, name, "its unacknowledged messages are derived") ||
			strings.Contains(p.announced, fmt.Sprintf(" %s: consumer %q: the source counts more unacknowledged", s.stream, name))
		skips := slices.ContainsFunc(all[0], func(want string) bool {
			message, deliveries, _ := strings.Cut(want, "#")
			delivered := slices.ContainsFunc(all[i], func(got string) bool { return strings.HasPrefix(got, message+"#") })
			return !delivered && (deliveries == "1" || !losesPending)
		})
		rewound := s.refiltered[name] && strings.Contains(p.announced, "continue after their last delivery")
		// A purge can advance only the leader of a consumer. The import takes the replica that has skipped less.
		passedOver := s.refiltered[name] && s.purged && s.restarts && s.replicas > 1
		excused := p.excuses(s.stream, name) || losesPending || rewound || passedOver || s.blamesFilter(p, name, "the source counts fewer")
		excused = excused || s.keepsPurgeBacklog(name, all[0], all[i])
		if skips || (!slices.Equal(all[0], all[i]) && !excused) {
			return fmt.Errorf("%s: consumer %s delivers\n%q, want\n%q\nbefore: %s\nafter:  %s\nthe original before: %s\nthe original after:  %s",
				p.name, name, all[i], all[0], before[i], s.describe(p, name), before[0], s.describe(parties[0], name))
		}
	}
	return nil
}

// keepsPurgeBacklog reports whether an import differs only by earlier messages that the client has never received. A purge of one
// subject makes the leader of a nats-server consumer skip the backlog of its other filters too. The other replicas keep it.
func (s *scenario) keepsPurgeBacklog(name string, want, got []string) bool {
	possible := s.purged && s.restarts && s.replicas > 1 && s.consumers[name]["filter_subjects"] != nil
	if !possible {
		return false
	}
	rest := slices.DeleteFunc(slices.Clone(got), func(delivery string) bool {
		var seq uint64
		_, err := fmt.Sscanf(delivery, "%d", &seq)
		return err == nil && seq > s.lastReceived[name] && !slices.Contains(want, delivery)
	})
	return slices.Equal(rest, want)
}

// drain refuses the deliveries that the client holds from before the move, and then acknowledges all that the consumer delivers.
func (s *scenario) drain(nc *nats.Conn, name string) (got []string, err error) {
	path := s.stream + "." + name
	var info consumerInfo
	look := func() bool {
		info = consumerInfo{}
		err = callAPI(nc, "CONSUMER.INFO."+path, nil, &info)
		return err == nil && (info.Cluster == nil || info.Cluster.Leader != "")
	}
	if !poll.WithBackoff(settleTime, pauseMax, look) {
		return nil, errors.Join(errors.New("it has no leader"), err)
	}
	if info.Paused {
		got = append(got, "paused#")
		if err := callAPIWithin(settleTime, nc, "CONSUMER.PAUSE."+path, nil, nil); err != nil {
			return nil, err
		}
		// A cluster of nats-server answers before it resumes the consumer. 2.12 then pushes nothing to an earlier subscription.
		if !poll.WithBackoff(settleTime, pauseMax, func() bool { return look() && !info.Paused }) {
			return nil, errors.Join(errors.New("it stays paused"), err)
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(s.held[name])) {
		if seq > info.Delivered.Stream { // the consumer was set back, and nats-server would not answer
			continue
		}
		reply := s.held[name][seq]
		if s.purged {
			reply = aboveAckFloor(reply, &info)
		}
		if _, err := nc.Request(reply, []byte("-NAK"), settleTime); err != nil {
			return nil, fmt.Errorf("NAK of %d: %w", seq, err)
		}
	}
	expiry := pullExpiry
	if info.Config.DeliverPolicy == nats.DeliverLastPerSubjectPolicy {
		expiry = initialExpiry
	}
	next := func() []*nats.Msg {
		msgs := s.pull(nc, name, 1000, expiry)
		expiry = pullExpiry
		return msgs
	}
	if subject := info.Config.DeliverSubject; subject != "" {
		sub, err := nc.SubscribeSync(subject)
		if err != nil {
			return nil, err
		}
		defer sub.Unsubscribe()
		received := info.Delivered.Consumer
		next = func() (msgs []*nats.Msg) {
			for ; ; received++ {
				wait := 30 * time.Millisecond
				if received < info.Delivered.Consumer { // the info can overtake the messages that it counts
					wait = settleTime
				}
				m, err := sub.NextMsg(wait)
				if err != nil {
					return msgs
				}
				msgs = append(msgs, m)
			}
		}
	}
	// The counts of nats-server can stay above 0 without a message, so the deliveries decide and the counts only end the wait.
	// Counting rounds instead of time makes that wait longer on a busy machine.
	const roundsMax = 15
	rounds := 0
	poll.WithBackoff(linkTime, pauseMax, func() bool {
		rounds++
		idle := look() && info.NumPending == 0 && info.NumAckPending == 0
		if info.Cluster != nil && len(info.Cluster.Replicas) > 0 && len(got) == 0 && rounds <= roundsMax/2 {
			idle = false // nats-server may lead the consumer on a follower of the stream, which applies the last publishes later
		}
		for msgs := next(); len(msgs) > 0; msgs = next() {
			for _, m := range msgs {
				meta, _ := m.Metadata()
				got = append(got, fmt.Sprintf("%03d %s#%d", meta.Sequence.Stream, m.Data, meta.NumDelivered))
				if info.Config.AckPolicy != nats.AckNonePolicy {
					_, _ = nc.Request(m.Reply, nil, answerTime) // the final state of the stream shows a failure
				}
			}
		}
		return idle || (rounds >= roundsMax && err == nil)
	})
	slices.Sort(got)
	return got, err
}

// aboveAckFloor gives a reply subject the next delivery number. A purge of a pending message can raise the ack floor of nats-server
// above earlier deliveries. Their NAKs are then ignored, and these messages come again only after ack_wait.
func aboveAckFloor(reply string, info *consumerInfo) string {
	tokens := strings.Split(reply, ".")
	tokens[len(tokens)-3] = fmt.Sprint(info.Delivered.Consumer + 1)
	return strings.Join(tokens, ".")
}

type storedMessage struct {
	Seq        uint64
	Subject    string
	Hdrs, Data []byte
}

func messagesOf(nc *nats.Conn, stream string) (all []storedMessage, err error) {
	for next := uint64(1); ; {
		var r struct{ Message storedMessage }
		err := callAPIWithin(settleTime, nc, "STREAM.MSG.GET."+stream, object{"seq": next, "next_by_subj": ">"}, &r)
		if errors.Is(err, nats.ErrMsgNotFound) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		all = append(all, r.Message)
		next = r.Message.Seq + 1
	}
}

func (s *scenario) contentOf(nc *nats.Conn, stream string) (text string, err error) {
	all, err := messagesOf(nc, stream)
	for _, m := range all {
		if (s.only != nil && !s.only[m.Seq]) || slices.Contains(s.except, m.Seq) {
			continue
		}
		text += fmt.Sprintf("%d:%s:%s ", m.Seq, m.Subject[len(m.Subject)-1:], m.Data)
	}
	return text, err
}

// sameStreams waits until all parties have the same messages.
func (s *scenario) sameStreams(when string, parties []*party) (err error) {
	check := func(stream string) error {
		want, err := s.contentOf(parties[0].Conn, stream)
		if err != nil {
			return fmt.Errorf("the original: %s %s: %w", stream, when, err)
		}
		for _, p := range parties[1:] {
			doubted := s.duplicated && strings.Contains(p.announced, "UNVERIFIED: "+stream+": the source")
			if stream == s.follower && (p.alone || doubted || p.excuses(stream, "")) {
				continue
			}
			if got, err := s.contentOf(p.Conn, stream); err != nil || got != want {
				return errors.Join(fmt.Errorf("%s: %s %s has\n%s, want\n%s", p.name, stream, when, got, want), err)
			}
		}
		return nil
	}
	poll.WithBackoff(linkTime, pauseMax, func() bool {
		if err = check(s.stream); err == nil && s.follower != "" {
			err = check(s.follower)
		}
		return err == nil
	})
	return err
}
