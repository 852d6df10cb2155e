package metrics

import (
	"cmp"
	"math"
	"math/bits"
	"time"

	"peregrine/internal/monitor/internal/findings"
	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// scrape has the figures for one answer. Its lists have only the rows that get series.
type scrape struct {
	sampler *sample.Sampler
	server  *survey.Server
	status  *survey.Status
	open    sample.Result[[]survey.Conn]
	js      sample.Result[*survey.JetStream]

	accounts   []*survey.Account
	leafNodes  []*survey.Link
	conns      []*survey.Conn
	slowed     []*survey.Conn
	jsAccounts []*survey.JetStreamAccount
	streams    []*survey.Stream
	leaderless []*survey.LeaderlessStream
	consumers  []consumerRow
	origins    []originRow
	leftOut    []leftOut
}

// consumerRow is a consumer in a survey of the time at.
type consumerRow struct {
	*survey.Consumer
	stream *survey.Stream
	at     *time.Time
}

type originRow struct {
	*survey.Origin
	stream *survey.Stream
}

// leftOut counts the rows of one kind that have no series.
type leftOut struct {
	kind string
	rows int
}

func newScrape(sampler *sample.Sampler, r *findings.Result, o Options) *scrape {
	s := &scrape{sampler: sampler, server: r.Server, status: r.Status, open: r.Open, js: r.Streams}
	s.accounts = choose(s, "accounts", o.Limit, pointers(sampler.Accounts()),
		func(a *survey.Account) uint64 { return uint64(a.Connections + a.LeafNodes) })
	s.leafNodes = choose(s, "leaf_nodes", o.Limit, func(yield func(*survey.Link)) {
		for i := range s.server.Links {
			if l := &s.server.Links[i]; l.Kind.OfLeafNodes() {
				yield(l)
			}
		}
	}, func(l *survey.Link) uint64 { return uint64(l.InBytes + l.OutBytes) })
	if o.Connections {
		s.conns = choose(s, "connections", o.Limit, pointers(s.open.Value), func(c *survey.Conn) uint64 { return uint64(c.InBytes + c.OutBytes) })
	}
	if s.server.ClientAccess.RateLimits {
		s.slowed = choose(s, "slowed_clients", o.Limit, func(yield func(*survey.Conn)) {
			for i := range s.open.Value {
				if c := &s.open.Value[i]; c.Slowed {
					yield(c)
				}
			}
		}, func(c *survey.Conn) uint64 { return uint64(c.RatePauses) })
	}
	if js := s.js.Value; js != nil {
		s.chooseStreams(js, o.Limit)
	}
	return s
}

// urgent is the weight of a row that needs its series whatever its size.
const urgent = math.MaxUint64 >> 1

func (s *scrape) chooseStreams(js *survey.JetStream, limit int) {
	s.jsAccounts = choose(s, "jetstream_accounts", limit, pointers(js.Accounts),
		func(a *survey.JetStreamAccount) uint64 { return uint64(a.Storage + a.Memory) })
	s.streams = choose(s, "streams", limit, pointers(js.Streams), func(s *survey.Stream) uint64 {
		if s.Degraded() { // its series name the replica
			return urgent
		}
		return s.Bytes
	})
	if r := js.Replication; r != nil {
		s.leaderless = choose(s, "leaderless_streams", limit, pointers(r.Leaderless), func(*survey.LeaderlessStream) uint64 { return 0 })
	}
	s.consumers = choose(s, "consumers", limit, func(yield func(consumerRow)) {
		for i := range js.Streams {
			for k := range js.Streams[i].Consumers {
				yield(consumerRow{&js.Streams[i].Consumers[k], &js.Streams[i], &s.js.At})
			}
		}
	}, func(c consumerRow) uint64 { return c.Lag() })
	var origins []originRow
	for i := range js.Streams {
		origins = appendOrigins(origins, &js.Streams[i])
	}
	s.origins = choose(s, "origins", limit, elements(origins), func(o originRow) uint64 {
		if !o.Connected || o.ErrorCode != 0 { // its lag is unknown, and an alert needs its series
			return urgent
		}
		return o.Lag
	})
}

// appendOrigins appends the mirror or the sources of a stream. Sources that differ only in their
// filters would have the same labels, so they become one row with the sum of their lags and the worst of their states.
func appendOrigins(rows []originRow, s *survey.Stream) []originRow {
	if len(s.Origins) == 0 {
		return rows
	}
	known := make(map[[3]string]*survey.Origin)
	for _, o := range s.Origins {
		labels := [3]string{o.Name, sample.Text(o.API), sample.Text(o.Deliver)}
		if first := known[labels]; first != nil {
			first.Lag += o.Lag
			first.Missed += o.Missed
			first.Connected = first.Connected && o.Connected
			first.ErrorCode = cmp.Or(first.ErrorCode, o.ErrorCode)
			if first.Age < 0 || (o.Age >= 0 && o.Age < first.Age) {
				first.Age = o.Age
			}
			continue
		}
		known[labels] = &o
		rows = append(rows, originRow{&o, s})
	}
	return rows
}

// pointers returns a function that visits the elements of a list by their addresses.
func pointers[T any](list []T) func(func(*T)) {
	return func(yield func(*T)) {
		for i := range list {
			yield(&list[i])
		}
	}
}

// elements returns a function that visits the elements of a list.
func elements[T any](list []T) func(func(T)) {
	return func(yield func(T)) {
		for _, row := range list {
			yield(row)
		}
	}
}

// choose returns at most limit rows, in their order, and notes how many it has left out. It prefers
// rows with a large weight. Weights are compared by their number of binary digits, and among equal
// ones the first rows win. So small changes do not replace series, and the cost is linear.
func choose[T any](s *scrape, kind string, limit int, each func(func(T)), weight func(T) uint64) (chosen []T) {
	var classes [65]int
	all := 0
	each(func(row T) {
		classes[bits.Len64(weight(row))]++
		all++
	})
	least, room := len(classes)-1, limit // room is the number of rows that are taken of the class least
	for ; least > 0 && classes[least] < room; least-- {
		room -= classes[least]
	}
	chosen = make([]T, 0, min(all, limit))
	each(func(row T) {
		switch class := bits.Len64(weight(row)); {
		case class > least:
			chosen = append(chosen, row)
		case class == least && room > 0:
			chosen = append(chosen, row)
			room--
		}
	})
	s.leftOut = append(s.leftOut, leftOut{kind, all - len(chosen)})
	return chosen
}
