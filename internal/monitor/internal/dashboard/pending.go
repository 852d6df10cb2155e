package dashboard

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// pendingMax is the number of a consumer's oldest pending messages that the table has.
const pendingMax = 50_000

// pendingRow is a pending message with its worker.
type pendingRow struct {
	survey.PendingMessage
	worker
}

// worker is a connection that has taken messages.
type worker struct {
	kind          string // "client", "closed client" or a survey.LinkKind; empty: unknown
	name, address string // of a link: the name of the other server or cluster
}

// pending answers the parameters account, stream and consumer.
func (h *handler) pending(ctx context.Context, parameters url.Values) (*page, error) {
	s := h.sampler
	account, err := accountID(s, parameters.Get("account"))
	if err != nil {
		return nil, err
	}
	list := s.Pending(ctx, account, parameters.Get("stream"), parameters.Get("consumer"), pendingMax)
	if list.Overdue {
		return nil, errors.New("JetStream does not answer")
	}
	if list.Value == nil {
		return &page{Rows: []map[string]any{}, Missing: true}, nil
	}
	p, err := pageOf(ctx, withWorkers(ctx, s, list.Value.Messages), pendingColumns, parameters)
	if err == nil {
		p.LeftOut = list.Value.Total - p.Total
	}
	return p, err
}

func withWorkers(ctx context.Context, s *sample.Sampler, messages []survey.PendingMessage) []pendingRow {
	if len(messages) == 0 {
		return nil
	}
	workers := map[uint64]worker{}
	for _, m := range messages {
		workers[m.Conn] = worker{}
	}
	note := func(kind string, conns []survey.Conn) {
		for i := range conns {
			if _, wanted := workers[conns[i].ID]; wanted {
				workers[conns[i].ID] = worker{kind, conns[i].Name, addressOf(&conns[i])}
			}
		}
	}
	note("client", s.Open(ctx, surveyAge).Value)
	note("closed client", s.Closed(ctx, surveyAge).Value)
	for _, l := range s.Server().Links {
		workers[l.ID] = worker{kind: string(l.Kind), name: l.Remote}
	}
	rows := make([]pendingRow, len(messages))
	for i, m := range messages {
		rows[i] = pendingRow{m, workers[m.Conn]}
	}
	return rows
}

var pendingColumns = []column[pendingRow]{
	number("seq", func(r *pendingRow) uint64 { return r.Seq }),
	text("digits", func(r *pendingRow) string { return strconv.FormatUint(r.Seq, 10) }), // the filter searches only texts
	number("age", func(r *pendingRow) time.Duration { return r.Age }),
	number("attempts", func(r *pendingRow) int { return r.Attempts }),
	text("state", func(r *pendingRow) string {
		if r.Due {
			return "to redeliver"
		}
		return "delivered"
	}),
	text("worker", func(r *pendingRow) string { return r.name }),
	text("kind", func(r *pendingRow) string { return r.kind }),
	text("address", func(r *pendingRow) string { return r.address }),
	text("id", func(r *pendingRow) string {
		if r.Conn == 0 {
			return ""
		}
		return "#" + strconv.FormatUint(r.Conn, 10)
	}),
}
