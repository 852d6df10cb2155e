package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"peregrine/internal/formats/feed"
)

// No request reads the duplicate window of nats-server. But a stream checks the id of a message before its rollup header. So a message
// with an invalid rollup is never stored, and its answer tells whether the id is known. Only a source without clients gets these lookups,
// because subscribers would receive them.

type publishedID struct{ stream, subject, id string }

// canLookUp excludes replicated streams before 2.12, which remember the id of a refused message.
func (m *migration) canLookUp(st *stream) bool {
	old := slices.ContainsFunc(m.clientCheck.versions, func(version string) bool { return !isAtLeast(version, 12) })
	return !st.Config.NoAck && (!old || !isReplicated(st.Cluster))
}

// lookUpIDs adds the stored ids whose PubAcks the watch has not seen.
func (m *migration) lookUpIDs() error {
	w := m.publishes
	var mu sync.Mutex // guards w.ids and w.unknown
	w.unknown = map[string][]string{}
	return inParallel(w.unprovenIDs(), windowMax, func(p publishedID) error {
		c := m.copies[p.stream]
		if c == nil || !m.canLookUp(c.source) {
			mu.Lock()
			defer mu.Unlock()
			w.unknown[p.stream] = append(w.unknown[p.stream], fmt.Sprintf("%.80q", p.id))
			return nil
		}
		var seq uint64
		err := w.retry(func() (err error) {
			seq, err = w.lookUp(p, isReplicated(c.source.Cluster))
			return err
		})
		if seq > 0 {
			mu.Lock()
			defer mu.Unlock()
			w.ids[p.stream] = append(w.ids[p.stream], feed.ID{Seq: seq, ID: []byte(p.id)})
		}
		return err
	})
}

func (w *publishWatch) unprovenIDs() []publishedID {
	known := map[[2]string]bool{}
	for stream, ids := range w.ids {
		for _, id := range ids {
			known[[2]string{stream, string(id.ID)}] = true
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Concat(w.olderIDs, w.newerIDs), func(p publishedID) bool { return known[[2]string{p.stream, p.id}] })
}

// lookUp returns the sequence at which the stream has stored an id, or 0.
func (w *publishWatch) lookUp(p publishedID, replicated bool) (uint64, error) {
	lookup := &nats.Msg{Subject: p.subject, Header: nats.Header{nats.MsgIdHdr: {p.id}, nats.MsgRollup: {"lookup"}}}
	if replicated { // a second reason to refuse it before the proposal; other streams check this before the id
		lookup.Header.Set(nats.ExpectedLastSeqHdr, fmt.Sprint(int64(math.MaxInt64/10)))
	}
	ctx, stop := context.WithTimeout(w.permitted, requestTime)
	defer stop()
	answer, err := w.RequestMsgWithContext(ctx, lookup)
	if errors.Is(err, context.Canceled) { // the error handler has named the missing permission
		return 0, context.Cause(w.alive)
	}
	if err != nil {
		return 0, fmt.Errorf("the source: looking up a message id of %s: %w", p.stream, err)
	}
	var ack nats.PubAck
	if json.Unmarshal(answer.Data, &ack) != nil || !ack.Duplicate || ack.Stream != p.stream {
		return 0, nil
	}
	return ack.Sequence, nil
}
