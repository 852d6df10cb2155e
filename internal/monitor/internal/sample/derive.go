package sample

import (
	"cmp"
	"time"

	"peregrine/internal/seams/survey"
)

// rateSpan is the shortest time over which a rate is measured.
const rateSpan = time.Second

// baselines keeps two earlier surveys, so that one of them is at least rateSpan old however
// often surveys are taken.
type baselines[T any] struct {
	older, newer     T
	olderAt, newerAt time.Time
}

// next notes a new survey and returns its baseline. at is zero if there is none yet.
func (b *baselines[T]) next(value T, now time.Time) (baseline T, at time.Time) {
	if b.newerAt.IsZero() || now.Sub(b.newerAt) >= rateSpan {
		b.older = b.newer
		b.olderAt = b.newerAt
		b.newer = value
		b.newerAt = now
	}
	return b.older, b.olderAt
}

// deriveConns fills the rates of conns. A connection that the baseline lacks is measured from
// the moment at which it was opened.
func deriveConns(conns, before []survey.Conn, at, now time.Time) {
	if at.IsZero() {
		return
	}
	index := make(map[uint64]int32, len(before))
	for i := range before {
		index[before[i].ID] = int32(i)
	}
	for i := range conns {
		c := &conns[i]
		was := survey.Traffic{}
		span := max(time.Duration(now.UnixNano()-c.Opened), rateSpan)
		if k, known := index[c.ID]; known {
			was = before[k].Traffic
			span = now.Sub(at)
		}
		c.Rates = survey.Rates{
			InMsgs: rate(c.InMsgs-was.InMsgs, span), InBytes: rate(c.InBytes-was.InBytes, span),
			OutMsgs: rate(c.OutMsgs-was.OutMsgs, span), OutBytes: rate(c.OutBytes-was.OutBytes, span),
		}
	}
}

func rate(change int64, span time.Duration) float32 { return float32(float64(change) / span.Seconds()) }

// deriveStreams fills the derived fields of streams and consumers. It relies on their order.
func deriveStreams(js, before *survey.JetStream, at, now time.Time) {
	var old []survey.Stream
	if before != nil {
		old = before.Streams
	}
	span := now.Sub(at)
	for i := range js.Streams {
		s := &js.Streams[i]
		for len(old) > 0 && cmp.Or(cmp.Compare(old[0].Account, s.Account), cmp.Compare(old[0].Name, s.Name)) < 0 {
			old = old[1:]
		}
		var consumers []survey.Consumer
		// A smaller sequence shows a new stream with the same name.
		if len(old) > 0 && old[0].Account == s.Account && old[0].Name == s.Name && old[0].LastSeq <= s.LastSeq {
			s.MsgRate = rate(int64(s.LastSeq-old[0].LastSeq), span)
			s.Growth = rate(int64(s.Bytes-old[0].Bytes), span)
			consumers = old[0].Consumers
		}
		deriveConsumers(s.Consumers, consumers, span)
	}
}

func deriveConsumers(consumers, old []survey.Consumer, span time.Duration) {
	for i := range consumers {
		c := &consumers[i]
		for len(old) > 0 && old[0].Name < c.Name {
			old = old[1:]
		}
		if len(old) == 0 || old[0].Name != c.Name || old[0].Delivered.Consumer > c.Delivered.Consumer {
			continue
		}
		was := &old[0]
		c.DeliveryRate = rate(int64(c.Delivered.Consumer-was.Delivered.Consumer), span)
		c.LagGrowth = rate(int64(c.Lag()-was.Lag()), span)
	}
}
