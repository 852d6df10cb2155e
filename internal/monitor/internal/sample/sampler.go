package sample

import (
	"context"
	"sync"
	"time"

	"peregrine/internal/seams/survey"
)

// Source provides the figures. Any goroutine may call its methods, and owns the results.
type Source interface {
	// Server, Counters, Members, Accounts, AccountDetail and Pages wait for no loop and no shard.
	Server() *survey.Server
	Counters() Counters
	// Members returns the other servers of the cluster by name, and the number of servers in the configured routes.
	Members() (peers []survey.Peer, configured int)
	Accounts() []survey.Account // ordered by ID
	AccountDetail(id string) (survey.AccountDetail, bool)
	// Pages returns the bodies of /varz, /subsz and /routez by name, ready for JSON. The usage
	// of JetStream in /varz is that of js, which may be nil.
	Pages(js *survey.JetStream) map[string]any

	// Conns returns the open connections, or the last closed ones.
	Conns(closed bool) []survey.Conn
	// JetStream returns nil if JetStream is off.
	JetStream() *survey.JetStream
	// Unacknowledged returns the oldest pending messages of a consumer, or nil unless this server leads it.
	Unacknowledged(account, stream, consumer string, limit int) *survey.Pending
	// AskPeer waits until one of the Members has answered, or its route has ended.
	AskPeer(name string, question []byte) []byte
	// Receivers returns what a message would reach. An empty account stands for
	// all accounts. The error is a text for the user.
	Receivers(ctx context.Context, account, subject string) ([]survey.Receiver, error)
}

// Counters are the few figures of a server that are read although nobody asks. All count since the start.
type Counters struct {
	Now                   time.Time
	SlowConsumers, Stalls int64
	Loops, Shards         []time.Duration // the busy time of each
}

// A survey with up to rowsFree rows is not used again. Each further row adds to the time for
// which it is, about 300 times what the row costs, up to keepMax.
const (
	rowsFree    = 500
	keepPerConn = 500 * time.Microsecond
	keepPerItem = 200 * time.Microsecond // a stream or a consumer
	keepMax     = 30 * time.Second
)

func keepFor(rows int, each time.Duration) time.Duration {
	return min(time.Duration(max(rows-rowsFree, 0))*each, keepMax)
}

// Sampler takes the surveys of one source.
type Sampler struct {
	Source
	open, closed     cache[[]survey.Conn]
	jetStream, fresh cache[*survey.JetStream]
	answers          sync.Map      // a *cache[Answer] for each peerQuestion
	listing          chan struct{} // holds one token while Pending waits for a shard
}

// New returns a sampler. It takes no survey yet.
func New(source Source) *Sampler {
	s := &Sampler{Source: source, listing: make(chan struct{}, 1)}
	s.fresh.begin = func() surveyor[*survey.JetStream] {
		return func() (*survey.JetStream, time.Duration) { return source.JetStream(), 0 }
	}
	s.open.begin = func() surveyor[[]survey.Conn] {
		var history baselines[[]survey.Conn]
		return func() ([]survey.Conn, time.Duration) {
			conns := source.Conns(false)
			now := time.Now()
			before, at := history.next(conns, now)
			deriveConns(conns, before, at, now)
			return conns, keepFor(len(conns), keepPerConn)
		}
	}
	s.closed.begin = func() surveyor[[]survey.Conn] {
		return func() ([]survey.Conn, time.Duration) {
			conns := source.Conns(true)
			return conns, keepFor(len(conns), keepPerConn)
		}
	}
	s.jetStream.begin = func() surveyor[*survey.JetStream] {
		var history baselines[*survey.JetStream]
		return func() (*survey.JetStream, time.Duration) {
			js := source.JetStream()
			now := time.Now()
			if js == nil {
				return nil, 0
			}
			before, at := history.next(js, now)
			deriveStreams(js, before, at, now)
			return js, keepFor(len(js.Streams)+js.NumConsumers(), keepPerItem)
		}
	}
	return s
}

// Open returns a survey of the open connections. The caller accepts one of the given age.
func (s *Sampler) Open(ctx context.Context, age time.Duration) Result[[]survey.Conn] {
	return s.open.get(ctx, age)
}

// Closed is Open for the last closed connections.
func (s *Sampler) Closed(ctx context.Context, age time.Duration) Result[[]survey.Conn] {
	return s.closed.get(ctx, age)
}

// Streams is Open for streams and consumers. The value is nil if JetStream is off.
func (s *Sampler) Streams(ctx context.Context, age time.Duration) Result[*survey.JetStream] {
	return s.jetStream.get(ctx, age)
}

// FreshStreams is Streams for a decision: the survey is at most about restMax old, however large it is. It has no derived fields.
func (s *Sampler) FreshStreams(ctx context.Context) Result[*survey.JetStream] {
	return s.fresh.get(ctx, 0)
}

// Pending is Source.Unacknowledged with a bounded wait. One request at a time waits for a shard.
func (s *Sampler) Pending(ctx context.Context, account, stream, consumer string, limit int) Result[*survey.Pending] {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	done := make(chan *survey.Pending, 1)
	select {
	case s.listing <- struct{}{}:
		go func() {
			done <- s.Unacknowledged(account, stream, consumer, limit)
			<-s.listing
		}()
	case <-ctx.Done():
	}
	select {
	case list := <-done:
		return Result[*survey.Pending]{Value: list, At: time.Now()}
	case <-ctx.Done():
		return Result[*survey.Pending]{Overdue: true}
	}
}
