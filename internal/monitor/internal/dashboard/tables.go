package dashboard

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// tables has the tables by name. Durations are nanoseconds, and times are Unix nanoseconds.
var tables = map[string]answerer{
	"connections": &table[survey.Conn]{openConns, connColumns},
	"closed":      &table[survey.Conn]{closedConns, connColumns},
	"accounts":    &table[accountRow]{accounts, accountColumns},
	"links":       &table[survey.Link]{links, linkColumns},
	"streams":     &table[survey.Stream]{streams, streamColumns},
	"consumers":   &table[consumerRow]{consumers, consumerColumns},
	"sources":     &table[sourceRow]{sources, sourceColumns},
	"receivers":   &table[survey.Receiver]{receivers, receiverColumns},
}

func openConns(ctx context.Context, s *sample.Sampler, _ url.Values) ([]survey.Conn, error) {
	return s.Open(ctx, surveyAge).Value, nil
}

func closedConns(ctx context.Context, s *sample.Sampler, _ url.Values) ([]survey.Conn, error) {
	return s.Closed(ctx, surveyAge).Value, nil
}

var connColumns = []column[survey.Conn]{
	number("cid", func(c *survey.Conn) uint64 { return c.ID }),
	text("id", func(c *survey.Conn) string { return "#" + strconv.FormatUint(c.ID, 10) }),
	text("name", func(c *survey.Conn) string { return c.Name }),
	text("address", addressOf),
	text("account", func(c *survey.Conn) string { return c.AccountTag }),
	text("user", func(c *survey.Conn) string { return c.User }),
	text("library", func(c *survey.Conn) string { return strings.TrimSpace(c.Lang + " " + c.Version) }),
	text("protocol", func(c *survey.Conn) string {
		protocol := c.Type
		if protocol == "" {
			protocol = strings.ToLower(c.Kind)
		}
		if c.TLS != nil {
			protocol += ", TLS " + c.TLS.Version
		}
		return protocol
	}),
	text("reason", func(c *survey.Conn) string { return c.Reason }),
	number("loop", func(c *survey.Conn) int32 { return c.Loop }),
	number("subscriptions", func(c *survey.Conn) int32 { return c.Subscriptions }),
	number("pending", func(c *survey.Conn) int64 { return c.Pending }),
	number("stalls", func(c *survey.Conn) int64 { return c.Stalls }),
	number("rate_pauses", func(c *survey.Conn) int64 { return c.RatePauses }),
	number("rtt", func(c *survey.Conn) time.Duration { return c.RTT }),
	number("opened", func(c *survey.Conn) int64 { return c.Opened }),
	number("closed", func(c *survey.Conn) int64 { return c.Closed }),
	number("in_msgs", func(c *survey.Conn) int64 { return c.InMsgs }),
	number("out_msgs", func(c *survey.Conn) int64 { return c.OutMsgs }),
	number("in_rate", func(c *survey.Conn) float32 { return c.Rates.InMsgs }),
	number("in_byte_rate", func(c *survey.Conn) float32 { return c.Rates.InBytes }),
	number("out_rate", func(c *survey.Conn) float32 { return c.Rates.OutMsgs }),
	number("out_byte_rate", func(c *survey.Conn) float32 { return c.Rates.OutBytes }),
}

func addressOf(c *survey.Conn) string {
	if !c.Peer.IsValid() {
		return "in process"
	}
	return c.Peer.String()
}

// accountRow is an account with its use of JetStream, which is zero without JetStream.
type accountRow struct {
	survey.Account
	js survey.JetStreamAccount
}

func accounts(ctx context.Context, s *sample.Sampler, _ url.Values) (rows []accountRow, _ error) {
	usage := map[string]survey.JetStreamAccount{}
	if js := s.Streams(ctx, surveyAge).Value; js != nil {
		for _, a := range js.Accounts {
			usage[a.ID] = a
		}
	}
	for _, a := range s.Accounts() {
		rows = append(rows, accountRow{a, usage[a.ID]})
	}
	return rows, nil
}

// accountID returns the id of an account. The tables show names, which may differ from the ids.
func accountID(s *sample.Sampler, name string) (string, error) {
	all := s.Accounts()
	i := slices.IndexFunc(all, func(a survey.Account) bool { return a.ID == name || a.Name == name })
	if i < 0 {
		return "", errors.New("this server knows no account of that name")
	}
	return all[i].ID, nil
}

var accountColumns = []column[accountRow]{
	text("name", func(a *accountRow) string { return a.Name }),
	text("id", func(a *accountRow) string { return a.ID }),
	number("connections", func(a *accountRow) int64 { return a.Connections }),
	number("leaf_nodes", func(a *accountRow) int64 { return a.LeafNodes }),
	number("subscriptions", func(a *accountRow) int64 { return a.Subscriptions }),
	number("slow_consumers", func(a *accountRow) int64 { return a.SlowConsumers }),
	number("in_msgs", func(a *accountRow) int64 { return a.InMsgs }),
	number("in_bytes", func(a *accountRow) int64 { return a.InBytes }),
	number("out_msgs", func(a *accountRow) int64 { return a.OutMsgs }),
	number("out_bytes", func(a *accountRow) int64 { return a.OutBytes }),
	number("storage", func(a *accountRow) int64 { return a.js.Storage }),
	number("storage_max", func(a *accountRow) int64 { return a.js.StorageMax }),
	number("memory", func(a *accountRow) int64 { return a.js.Memory }),
	number("memory_max", func(a *accountRow) int64 { return a.js.MemoryMax }),
}

func links(_ context.Context, s *sample.Sampler, _ url.Values) ([]survey.Link, error) {
	return s.Server().Links, nil
}

var linkColumns = []column[survey.Link]{
	text("remote", func(l *survey.Link) string { return l.Remote }),
	text("kind", func(l *survey.Link) string { return string(l.Kind) }),
	text("address", func(l *survey.Link) string { return net.JoinHostPort(l.IP, strconv.Itoa(l.Port)) }),
	text("account", func(l *survey.Link) string { return l.Account }),
	number("rtt", func(l *survey.Link) time.Duration { return l.RTT }),
	number("pending", func(l *survey.Link) int64 { return l.Pending }),
	number("subscriptions", func(l *survey.Link) int64 { return l.Subscriptions }),
	number("in_msgs", func(l *survey.Link) int64 { return l.InMsgs }),
	number("in_bytes", func(l *survey.Link) int64 { return l.InBytes }),
	number("out_msgs", func(l *survey.Link) int64 { return l.OutMsgs }),
	number("out_bytes", func(l *survey.Link) int64 { return l.OutBytes }),
}

func streams(ctx context.Context, s *sample.Sampler, _ url.Values) ([]survey.Stream, error) {
	if js := s.Streams(ctx, surveyAge).Value; js != nil {
		return js.Streams, nil
	}
	return nil, nil
}

// subjectsShown is the number of a stream's subjects, or of its origins, that the table shows.
const subjectsShown = 16

// replicaState describes the replicas of a stream in one word. Only the leader knows whether they are current.
func replicaState(s *survey.Stream) string {
	switch {
	case s.Degraded():
		return "degraded"
	case s.Group == "":
		return "single"
	case s.Leader == "":
		return "leaderless"
	case s.Follows:
		return "following"
	}
	return "current"
}

var streamColumns = []column[survey.Stream]{
	text("name", func(s *survey.Stream) string { return s.Name }),
	text("account", func(s *survey.Stream) string { return s.AccountName }),
	text("subjects", func(s *survey.Stream) string {
		return strings.Join(s.Subjects[:min(len(s.Subjects), subjectsShown)], " ")
	}),
	text("origins", func(s *survey.Stream) string {
		var names []string
		for _, o := range s.Origins[:min(len(s.Origins), subjectsShown)] {
			names = append(names, o.Name)
		}
		return strings.Join(names, ", ")
	}),
	text("storage", func(s *survey.Stream) string {
		if s.InMemory {
			return "memory"
		}
		return "file"
	}),
	text("leader", func(s *survey.Stream) string { return s.Leader }),
	text("replicas", replicaState),
	text("behind", (*survey.Stream).Behind),
	number("missing", (*survey.Stream).MissingReplicas),
	number("shard", func(s *survey.Stream) int { return s.Shard }),
	number("replica_lag", func(s *survey.Stream) (lag uint64) {
		for _, r := range s.Replicas {
			lag = max(lag, r.Lag)
		}
		return lag
	}),
	number("bytes", func(s *survey.Stream) uint64 { return s.Bytes }),
	number("growth", func(s *survey.Stream) float32 { return s.Growth }),
	number("msgs", func(s *survey.Stream) uint64 { return s.Msgs }),
	number("rate", func(s *survey.Stream) float32 { return s.MsgRate }),
	number("consumers", func(s *survey.Stream) int { return len(s.Consumers) }),
	number("origin_lag", func(s *survey.Stream) (lag uint64) {
		for _, o := range s.Origins {
			lag += o.Lag
		}
		return lag
	}),
	number("used", (*survey.Stream).Used),
}

// consumerRow is a consumer with its stream, in a survey of the time at.
type consumerRow struct {
	*survey.Consumer
	stream *survey.Stream
	at     *time.Time
}

func consumers(ctx context.Context, s *sample.Sampler, _ url.Values) ([]consumerRow, error) {
	js := s.Streams(ctx, surveyAge)
	if js.Value == nil {
		return nil, nil
	}
	rows := make([]consumerRow, 0, js.Value.NumConsumers())
	for i := range js.Value.Streams {
		stream := &js.Value.Streams[i]
		for k := range stream.Consumers {
			rows = append(rows, consumerRow{&stream.Consumers[k], stream, &js.At})
		}
	}
	return rows, nil
}

// lagNoticed is the lag from which a consumer with a growing lag counts as falling behind.
const lagNoticed = 100

func (c *consumerRow) state() string {
	switch {
	case c.Paused:
		return "paused"
	case c.Stalled():
		return "stalled"
	case c.GaveUpLately(*c.at) || (c.GivenUp > 0 && c.GaveUpAt >= c.LastAck):
		return "gave up"
	case c.LagGrowth > 0 && c.Lag() >= lagNoticed:
		return "falling behind"
	case c.Lag() > 0:
		return "has work"
	}
	return "up to date"
}

var consumerColumns = []column[consumerRow]{
	text("name", func(c *consumerRow) string { return c.Name }),
	text("stream", func(c *consumerRow) string { return c.stream.Name }),
	text("account", func(c *consumerRow) string { return c.stream.AccountName }),
	text("state", (*consumerRow).state),
	text("mode", func(c *consumerRow) string {
		if c.Push {
			return "push"
		}
		return "pull"
	}),
	number("lag", func(c *consumerRow) uint64 { return c.Lag() }),
	number("growth", func(c *consumerRow) float32 { return c.LagGrowth }),
	number("ack_pending", func(c *consumerRow) int32 { return c.AckPending }),
	number("oldest", func(c *consumerRow) time.Duration { return c.OldestUnacked }),
	number("redelivered", func(c *consumerRow) int32 { return c.Redelivered }),
	number("given_up", func(c *consumerRow) uint64 { return c.GivenUp }),
	number("waiting", func(c *consumerRow) int32 { return c.Waiting }),
	number("rate", func(c *consumerRow) float32 { return c.DeliveryRate }),
	number("last_ack", func(c *consumerRow) int64 { return c.LastAck }),
}

// receivers answers the parameters subject and account.
func receivers(ctx context.Context, s *sample.Sampler, parameters url.Values) ([]survey.Receiver, error) {
	subject := parameters.Get("subject")
	account := parameters.Get("account")
	if subject == "" {
		return nil, errors.New("the parameter subject is missing")
	}
	if account != "" {
		var err error
		if account, err = accountID(s, account); err != nil {
			return nil, err
		}
	}
	return s.Receivers(ctx, account, subject)
}

var receiverColumns = []column[survey.Receiver]{
	text("kind", func(r *survey.Receiver) string { return r.Kind }),
	text("name", func(r *survey.Receiver) string { return r.Name }),
	text("account", func(r *survey.Receiver) string { return r.Account }),
	text("subject", func(r *survey.Receiver) string { return r.Subject }),
	text("queue", func(r *survey.Receiver) string { return r.Queue }),
	number("cid", func(r *survey.Receiver) uint64 { return r.Conn }),
}
