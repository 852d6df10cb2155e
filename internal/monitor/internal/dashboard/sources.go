package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// sourceRow is a mirror or source with its stream.
type sourceRow struct {
	*survey.Origin
	stream *survey.Stream
}

func sources(ctx context.Context, s *sample.Sampler, _ url.Values) (rows []sourceRow, _ error) {
	js := s.Streams(ctx, surveyAge).Value
	if js == nil {
		return nil, nil
	}
	for i := range js.Streams {
		for k := range js.Streams[i].Origins {
			rows = append(rows, sourceRow{&js.Streams[i].Origins[k], &js.Streams[i]})
		}
	}
	return rows, nil
}

func (r *sourceRow) state() string {
	switch {
	case !r.Connected:
		return "not connected"
	case r.Error != "":
		return "blocked"
	case r.Lag > 0:
		return "catching up"
	}
	return "up to date"
}

var sourceColumns = []column[sourceRow]{
	text("name", func(r *sourceRow) string { return r.Name }),
	text("place", (*sourceRow).Place),
	text("filter", func(r *sourceRow) string { return r.Filter }),
	text("stream", func(r *sourceRow) string { return r.stream.Name }),
	text("account", func(r *sourceRow) string { return r.stream.AccountName }),
	text("kind", func(r *sourceRow) string {
		if r.Mirror {
			return "mirror"
		}
		return "source"
	}),
	text("state", (*sourceRow).state),
	text("error", func(r *sourceRow) string { return r.Error }),
	text("gap", func(r *sourceRow) string {
		if r.Missed == 0 {
			return ""
		}
		return fmt.Sprintf("%d to %d", r.GapFirst, r.GapLast)
	}),
	number("lag", func(r *sourceRow) uint64 { return r.Lag }),
	number("age", func(r *sourceRow) time.Duration { return max(r.Age, 0) }),
	number("silent", func(r *sourceRow) time.Duration { return max(r.Silent, 0) }),
	number("missed", func(r *sourceRow) uint64 { return r.Missed }),
}
