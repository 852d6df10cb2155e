package metrics

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"peregrine/internal/seams/survey"
)

var doorMetrics = group[*survey.Doors]{
	title: "HTTP, tokens and limits of rate",
	rows:  func(s *scrape, add func(*survey.Doors, ...string)) { add(&s.server.Doors) },
	metrics: []metric[*survey.Doors]{
		gauge("peregrine_http_open_events", "Open responses with server-sent events. Absent without http_api.",
			func(d *survey.Doors) float64 { return when(d.HTTP, float64(d.OpenEvents)) }),
		counter("peregrine_oidc_refused_tokens_total", "Refused OpenID Connect tokens. Absent without oidc.",
			func(d *survey.Doors) float64 { return when(d.OIDC, float64(d.RefusedTokens)) }),
		counter("peregrine_slowed_clients_total", "Connections that have been over a limit of rate. Absent without rate_limits.",
			func(d *survey.Doors) float64 { return when(d.RateLimits, float64(d.SlowedClients)) }),
	},
}

var responseMetrics = group[int64]{
	title:  "Each status of the HTTP API",
	labels: []string{"code"},
	rows: func(s *scrape, add func(int64, ...string)) {
		responses := s.server.Doors.Responses
		for _, status := range slices.Sorted(maps.Keys(responses)) {
			add(responses[status], strconv.Itoa(status))
		}
	},
	metrics: []metric[int64]{counter("peregrine_http_requests_total", "Answered requests.", func(n int64) float64 { return float64(n) })},
}

var certificateFileMetrics = group[time.Time]{
	title:  "Each certificate in use",
	labels: []string{"file"},
	rows: func(s *scrape, add func(time.Time, ...string)) {
		ends := s.server.Doors.CertificateFiles
		for _, file := range slices.Sorted(maps.Keys(ends)) {
			add(ends[file], file)
		}
	},
	metrics: []metric[time.Time]{
		gauge("peregrine_certificate_file_expiry_timestamp_seconds", "Unix time at which the certificate expires.",
			func(end time.Time) float64 { return float64(end.Unix()) }),
	},
}
