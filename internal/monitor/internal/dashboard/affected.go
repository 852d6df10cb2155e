package dashboard

import (
	"context"
	"net/url"

	"peregrine/internal/seams/survey"
)

// affectedRow is a stream or consumer with the finding that names it.
type affectedRow struct {
	*survey.Affected
	finding *survey.Finding
}

// affected answers with the streams and consumers of all findings in the cluster.
func (h *handler) affected(ctx context.Context, parameters url.Values) (*page, error) {
	var rows []affectedRow
	for _, f := range h.board.Check(ctx, surveyAge).Status.Findings {
		for i := range f.Affected {
			rows = append(rows, affectedRow{&f.Affected[i], &f})
		}
	}
	return pageOf(ctx, rows, affectedColumns, parameters)
}

var affectedColumns = []column[affectedRow]{
	text("stream", func(r *affectedRow) string { return r.Stream }),
	text("consumer", func(r *affectedRow) string { return r.Consumer }),
	text("account", func(r *affectedRow) string { return r.Account }),
	text("problem", func(r *affectedRow) string { return r.Problem }),
	text("kind", func(r *affectedRow) string { return r.finding.Kind }),
	text("server", func(r *affectedRow) string { return r.finding.Server }),
	text("severity", func(r *affectedRow) string {
		if r.finding.Critical {
			return "critical"
		}
		return "warning"
	}),
}
