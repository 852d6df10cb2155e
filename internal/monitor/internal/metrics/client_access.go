package metrics

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"peregrine/internal/seams/survey"
)

var accessMetrics = group[*survey.ClientAccess]{
	title: "HTTP, tokens and rate limits",
	rows:  func(s *scrape, add func(*survey.ClientAccess, ...string)) { add(&s.server.ClientAccess) },
	metrics: []metric[*survey.ClientAccess]{
		gauge("peregrine_http_open_events", "Open responses with server-sent events. Absent without http_api.",
			func(d *survey.ClientAccess) float64 { return when(d.HTTP, float64(d.OpenEvents)) }),
		counter("peregrine_oidc_refused_tokens_total", "Refused OpenID Connect tokens. Absent without oidc.",
			func(d *survey.ClientAccess) float64 { return when(d.OIDC, float64(d.RefusedTokens)) }),
		counter("peregrine_slowed_clients_total", "Connections that have been over a rate limit. Absent without rate_limits.",
			func(d *survey.ClientAccess) float64 { return when(d.RateLimits, float64(d.SlowedClients)) }),
		counter("peregrine_lost_input_bytes_total",
			"Bytes of throttled clients, or of MQTT connections that were taken over, that arrived but were never read.",
			func(d *survey.ClientAccess) float64 { return float64(d.LostInput) }),
	},
}

var issuerMetrics = group[survey.Issuer]{
	title:  "Each issuer of OpenID Connect tokens",
	labels: []string{"issuer"},
	rows: func(s *scrape, add func(survey.Issuer, ...string)) {
		for _, i := range s.server.ClientAccess.Issuers {
			add(i, i.URL)
		}
	},
	metrics: []metric[survey.Issuer]{
		gauge("peregrine_oidc_keys", "Known keys. With 0, no token of the issuer logs in.",
			func(i survey.Issuer) float64 { return float64(i.Keys) }),
		gauge("peregrine_oidc_issuer_up", "1 if the last fetch of the keys has worked.", func(i survey.Issuer) float64 {
			if i.Up {
				return 1
			}
			return 0
		}),
	},
}

var slowedMetrics = group[*survey.Conn]{
	title:  "Each client that a rate limit slows now",
	labels: []string{"cid", "name", "account", "user"},
	rows: func(s *scrape, add func(*survey.Conn, ...string)) {
		for _, c := range s.slowed {
			add(c, strconv.FormatUint(c.ID, 10), c.Name, c.Account, c.User)
		}
	},
	metrics: []metric[*survey.Conn]{
		counter("peregrine_slowed_client_pauses_total", "Times that the client was paused, or got status 429.",
			func(c *survey.Conn) float64 { return float64(c.RatePauses) }),
	},
}

var responseMetrics = group[int64]{
	title:  "Each status of the HTTP API",
	labels: []string{"code"},
	rows: func(s *scrape, add func(int64, ...string)) {
		responses := s.server.ClientAccess.Responses
		for _, status := range slices.Sorted(maps.Keys(responses)) {
			add(responses[status], strconv.Itoa(status))
		}
	},
	metrics: []metric[int64]{counter("peregrine_http_requests_total", "Answered requests.", func(n int64) float64 { return float64(n) })},
}

var certificateFileMetrics = group[time.Time]{
	title:  "Each certificate in use, and each ca_file",
	labels: []string{"file"},
	rows: func(s *scrape, add func(time.Time, ...string)) {
		ends := map[string]time.Time{}
		maps.Copy(ends, s.server.ClientAccess.AuthorityFiles)
		maps.Copy(ends, s.server.ClientAccess.CertificateFiles)
		for _, file := range slices.Sorted(maps.Keys(ends)) {
			add(ends[file], file)
		}
	},
	metrics: []metric[time.Time]{
		gauge("peregrine_certificate_file_expiry_timestamp_seconds", "Unix time at which the certificate expires.",
			func(end time.Time) float64 { return float64(end.Unix()) }),
	},
}

var credentialFileMetrics = group[time.Time]{
	title:  "Each file with credentials of this leaf node that expire",
	labels: []string{"file"},
	rows: func(s *scrape, add func(time.Time, ...string)) {
		ends := s.server.ClientAccess.CredentialFiles
		for _, file := range slices.Sorted(maps.Keys(ends)) {
			add(ends[file], file)
		}
	},
	metrics: []metric[time.Time]{
		gauge("peregrine_leaf_credentials_expiry_timestamp_seconds", "Unix time at which the user JWT in the file expires.",
			func(end time.Time) float64 { return float64(end.Unix()) }),
	},
}
