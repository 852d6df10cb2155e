package sample

import (
	"context"
	"time"

	"peregrine/internal/seams/survey"
)

// Source provides the figures. Any goroutine may call its methods, and owns the results.
type Source interface {
	// Server, Accounts, AccountDetail and Pages wait for no loop and no shard.
	Server() *survey.Server
	Accounts() []survey.Account // ordered by ID
	AccountDetail(id string) (survey.AccountDetail, bool)
	// Pages returns the bodies of /varz, /subsz and /routez by name, ready for JSON. The usage
	// of JetStream in /varz is that of js, which may be nil.
	Pages(js *survey.JetStream) map[string]any

	// Conns returns the open connections, or the last closed ones.
	Conns(closed bool) []survey.Conn
	// JetStream returns nil if JetStream is off.
	JetStream() *survey.JetStream
	// Receivers returns what a message would reach, except streams. An empty account stands for
	// all accounts. The error is a text for the user.
	Receivers(ctx context.Context, account, subject string) ([]survey.Receiver, error)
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
	open, closed cache[[]survey.Conn]
	jetStream    cache[*survey.JetStream]
}

// New returns a sampler. It takes no survey yet.
func New(source Source) *Sampler {
	s := &Sampler{Source: source}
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
