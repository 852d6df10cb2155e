package migrate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store/seqset"
)

// A doubt is a possible difference that the source gives no means to confirm or to rule out. Like a loss, it needs
// Options.AcceptLoss.

func (p *plan) doubt(format string, args ...any) {
	p.doubts = append(p.doubts, fmt.Sprintf(format, args...))
}

func isMQTT(stream string) bool { return strings.HasPrefix(stream, "$MQTT_") }

// isWorking reports whether the counts of the consumer are in motion, so that only the plan at the pause can judge them.
func (p *consumerPlan) isWorking() bool {
	last := p.info.Delivered.Last
	return p.busy && last != nil && time.Since(*last) < heartbeatWait
}

// trackFilter remembers the first info with the consumer's current filter.
func (p *consumerPlan) trackFilter() {
	if p.firstInfos == nil {
		p.firstInfos = map[string]*api.ConsumerInfo{}
	}
	first := p.firstInfos[p.info.Name]
	if first == nil || !first.Created.Equal(p.info.Created) || !slices.Equal(first.Config.Filters(), p.info.Config.Filters()) {
		p.firstInfos[p.info.Name] = p.info
	}
}

// doubtPending follows derive. An earlier filter may have matched as many other messages, and an update leaves no trace.
func (p *consumerPlan) doubtPending(first uint64, done *seqset.Set, open []uint64) error {
	unanswered := slices.ContainsFunc(open, func(seq uint64) bool { return p.answers.open[seq].at.IsZero() })
	if !unanswered || p.isWorking() || isMQTT(p.name) {
		return nil
	}
	last := min(p.firstInfos[p.info.Name].Delivered.Stream, p.info.Delivered.Stream)
	earlier, err := history{p.streamCopy}.matching(nil, first, last, done, len(open))
	p.assumesFilter = slices.ContainsFunc(earlier, func(seq uint64) bool {
		_, found := slices.BinarySearch(open, seq)
		return !found
	})
	return err
}

// doubtBelowFloor names counted messages that derive has not found. A purge or a rollup can move the ack floor of nats-server past
// pending messages, and derive searches only above it.
func (p *consumerPlan) doubtBelowFloor() {
	if p.exact || p.busy || (p.rewound[p.info.Name] && !p.unmatched) || isMQTT(p.name) {
		return
	}
	stream := &p.source.State
	tooFew := p.unmatched || len(p.state.Pending) < p.info.NumAckPending
	if tooFew && stream.Msgs > 0 && stream.FirstSeq <= p.info.AckFloor.Stream {
		p.doubt("consumer %q: the source counts more unacknowledged messages than its filter matches above its ack floor. "+
			"If a purge or a rollup has moved the floor past them, the copy does not deliver them again, and may deliver others",
			p.info.Name)
	}
}

// A consumer passes over messages that its filter does not match, and does not return to them after an update of the filter. Only its
// count of waiting messages shows that. Such counts can be wrong, so the copy does not skip a message because of them.

func passedOver(consumer string) string {
	return fmt.Sprintf("consumer %q: the source counts fewer waiting messages than its filter matches. "+
		"The copy also delivers those that the source has passed over under an earlier filter", consumer)
}

// countsMatches reports whether the waiting messages of a consumer are all the matches after its position.
func countsMatches(c *api.ConsumerConfig) bool {
	return c.DeliverPolicy != api.DeliverLastPerSubject && !hasOwnState(c) && !servesStream(c)
}

// doubtPosition counts a small backlog. compareConsumer gets the count of any backlog from the target.
func (p *consumerPlan) doubtPosition() error {
	info := p.info
	hurried := p.mode == rehearsing || (p.mode == cuttingOver && !p.busy)
	if hurried || p.isWorking() || !countsMatches(info.Config) || info.NumPending > placeCountMax || isMQTT(p.name) {
		return nil
	}
	first := max(p.state.Delivered.Stream+1, info.Delivered.Stream+1, info.Config.OptStartSeq)
	h := history{p.streamCopy}
	waiting, err := h.matching(info.Config.Filters(), first, p.source.State.LastSeq, new(seqset.Set), int(info.NumPending))
	if err != nil || uint64(len(waiting)) <= info.NumPending {
		return err
	}
	var now api.StreamInfo
	if err := p.from.ask("STREAM.INFO."+p.name, nil, &now); err != nil {
		return err
	}
	if was := &p.source.State; now.State.LastSeq-now.State.Msgs == was.LastSeq-was.Msgs { // no removal explains it
		p.doubt("%s", passedOver(info.Name))
	}
	return nil
}

// doubtRetries names the ids that lookUpIDs has to leave out.
func (p *plan) doubtRetries() {
	config := &p.source.Config
	if p.mode == awaitingPause || config.Retention == api.RetentionLimits || config.NoAck || len(config.Subjects) == 0 || isMQTT(p.name) {
		return
	}
	switch {
	case p.toNATS.Load():
		p.doubt("nats-server cannot restore the ids of finished jobs, so the retry of one that is finished at the cut may be stored again")
	case p.canLookUp(p.source):
	case p.busy || p.publishes == nil:
		p.doubt("before nats-server 2.12, the retry of a job that is finished at the cut may be stored again in a replicated stream, " +
			"if its publisher was idle or uses a new inbox for each request")
	case len(p.publishes.unknown[p.name]) > 0:
		p.doubt("the source does not tell whether it has stored these ids, so their retries may be stored again: %s",
			some(p.publishes.unknown[p.name]))
	}
}

// checkRestore names the effects of a restore on nats-server.
func (p *plan) checkRestore() {
	config := &p.source.Config
	if config.SubjectDeleteMarkerTTL > 0 && p.source.State.Msgs > 0 && (due(p.firstTTL) || p.source.isExpiring()) {
		p.doubt("nats-server may write no delete marker for a message that expires during the restore")
	}
	// With other retentions, a consumer of the origin keeps the position.
	if config.Retention != api.RetentionLimits || p.source.State.Msgs == 0 || isMQTT(p.name) {
		return
	}
	const again = "nats-server gives the stream a new identity, so a stream on a leaf node that sources it copies its messages again"
	if p.hasLeafNodes() {
		p.losses = append(p.losses, again)
	} else if p.from.domain != "" { // they may be away
		p.doubt(again)
	}
}
