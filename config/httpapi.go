package config

import (
	"errors"
	"net"
	"net/url"
	"strings"
)

// HTTPAPI has the options of the listener for HTTP requests.
type HTTPAPI struct {
	Host           string
	Port           int // -1 is any free port
	NoTLS          bool
	TLS            *TLS
	AllowedOrigins []string // as browsers send them
}

var httpTLSBlock = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsClients, "")}

var httpAPIOption = nested("http_api", "expected http_api to be a map, got %s", func(p *Peregrine) **HTTPAPI { return &p.HTTPAPI },
	&httpAPIBlock,
	Spec{Unset: "none", Doc: "A listener for HTTP requests and server-sent events. See [http.md](http.md)."})

var httpAPIBlock = block[*HTTPAPI]{entries: []entry[*HTTPAPI]{
	address("listen", func(h *HTTPAPI) *string { return &h.Host }, func(h *HTTPAPI) *int { return &h.Port },
		Spec{Doc: "Address for HTTP requests."}),
	text("host", func(h *HTTPAPI) *string { return &h.Host },
		Spec{Default: "0.0.0.0", Range: "a host name or address", Field: "HTTPAPI.Host", Doc: "Host for HTTP requests."}),
	integer("port", func(h *HTTPAPI) *int { return &h.Port },
		Spec{Unset: "required without `listen`", Range: "-1 (any free port) to 65535", Field: "HTTPAPI.Port", Doc: "Port for HTTP requests."}),
	boolean("no_tls", func(h *HTTPAPI) *bool { return &h.NoTLS },
		Spec{Field: "HTTPAPI.NoTLS", Use: "TLS", Doc: "Serve HTTP without TLS. Otherwise the block needs `tls`."}),
	tlsBlockAs("tls", &httpTLSBlock, func(h *HTTPAPI) **TLS { return &h.TLS },
		Spec{Unset: "required without `no_tls`", Reload: Live, Doc: "TLS with HTTP clients."}),
	then(texts("allowed_origins", "allowed origins", func(h *HTTPAPI) *[]string { return &h.AllowedOrigins },
		Spec{Unset: "none", Range: `origins such as "https://shop.example.com"`, Reload: Live, Log: "http_api allowed_origins = %v",
			Doc: "Web pages that may send requests."}), readOrigins),
}}

// readOrigins gives each origin the form in which browsers send it.
func readOrigins(r *reader, k key, h *HTTPAPI) {
	for i, origin := range h.AllowedOrigins {
		u, err := url.Parse(strings.ToLower(origin))
		if err != nil || u.Scheme == "" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" ||
			strings.Contains(origin, "*") {
			r.errorf(k.Value, `%q is no origin: write the scheme and the host without a path or a wildcard, such as "https://shop.example.com"`,
				origin)
			continue
		}
		standardPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
		h.AllowedOrigins[i] = u.Scheme + "://" + strings.TrimSuffix(u.Host, standardPort)
	}
}

func (o *Options) checkHTTPAPI() error {
	switch h := o.peregrine().HTTPAPI; {
	case h == nil:
	case h.Port == 0:
		return o.problemAt("peregrine.http_api", `http_api needs an address, such as listen: "0.0.0.0:8443"`)
	case h.TLS == nil && !h.NoTLS:
		return o.problemAt("peregrine.http_api", "http_api needs a block tls, or no_tls: true")
	case h.TLS != nil && len(h.TLS.pairs) == 0:
		return o.problemAt("peregrine.http_api.tls", "the block tls of http_api needs cert_file and key_file")
	}
	return nil
}

// problemAt returns an error with the place of an option.
func (o *Options) problemAt(path, text string) error {
	return errors.New(Problem{o.where[path], text}.String())
}

// isLoopback reports whether host names this machine.
func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
