package config

import (
	"errors"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// HTTPAPI has the options of the listener for HTTP requests.
type HTTPAPI struct {
	Host           string
	Port           int // -1 is any free port
	NoTLS          bool
	TLS            *TLS
	AllowedOrigins []string // as browsers send them
	AllowedHosts   []string // in small letters, with a port or without
	PassHeaders    []string // in the spelling that messages get
}

var httpTLSBlock = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsClients, "")}

var httpAPIOption = nested("http_api", "expected http_api to be a map, got %s", func(p *Peregrine) **HTTPAPI { return &p.HTTPAPI },
	&httpAPIBlock,
	Spec{Unset: "none", Reload: Partly, ReloadNote: "depends on the key; adding or removing the block requires a restart",
		Doc: "Listener for HTTP requests and server-sent events. See [http.md](http.md)."})

var httpAPIBlock = block[*HTTPAPI]{entries: []entry[*HTTPAPI]{
	address("listen", func(h *HTTPAPI) *string { return &h.Host }, func(h *HTTPAPI) *int { return &h.Port },
		Spec{Doc: "Listen address for HTTP requests."}),
	text("host", func(h *HTTPAPI) *string { return &h.Host },
		Spec{Default: "0.0.0.0", Range: "a host name or address", Doc: "Host for HTTP requests."}),
	integer("port", func(h *HTTPAPI) *int { return &h.Port },
		Spec{Unset: "required without `listen`", Range: "-1 (any free port) to 65535", Doc: "Port for HTTP requests."}),
	boolean("no_tls", func(h *HTTPAPI) *bool { return &h.NoTLS },
		Spec{Use: "TLS", Doc: "Serve plaintext HTTP. Otherwise `tls` is required."}),
	tlsBlockAs("tls", &httpTLSBlock, func(h *HTTPAPI) **TLS { return &h.TLS },
		Spec{Unset: "required without `no_tls`", Reload: Live, Doc: "TLS for HTTP clients."}),
	originList("allowed_origins", func(h *HTTPAPI) *[]string { return &h.AllowedOrigins },
		Spec{Reload: Live, Log: "http_api allowed_origins = %v", Doc: "Origins that may send requests from a browser (CORS)."}),
	hostList("allowed_hosts", func(h *HTTPAPI) *[]string { return &h.AllowedHosts },
		Spec{Reload: Live, Log: "http_api allowed_hosts = %v", Doc: "Accepted values of the `Host` header."}),
	then(texts("pass_headers", "headers to pass", func(h *HTTPAPI) *[]string { return &h.PassHeaders },
		Spec{Unset: "none", Range: "such as `X-Hub-Signature-256`", Reload: Live, Log: "http_api pass_headers = %v",
			Doc: "Request headers to copy to the message without a `NatsH-` prefix, for [webhooks](http.md#webhooks)."}), readPassHeaders),
}}

// originList makes an option for the origins of web pages.
func originList[T any](name string, at func(T) *[]string, s Spec) entry[T] {
	s.Unset, s.Range = "none", `origins such as "https://shop.example.com"`
	return then(texts(name, name, at, s), func(r *reader, k key, into T) { readOrigins(r, k, *at(into)) })
}

// hostList makes an option for values of the header Host.
func hostList[T any](name string, at func(T) *[]string, s Spec) entry[T] {
	s.Unset = "all but those of [other sites](security.md#other-sites)"
	s.Range = "host (any port) or host:port"
	return then(texts(name, name, at, s), func(r *reader, k key, into T) { readHosts(r, k, *at(into)) })
}

// readHosts gives each host the form in which requests are compared with it.
func readHosts(r *reader, k key, hosts []string) {
	if len(hosts) == 0 {
		r.errorf(k.Value, "%s needs a host; leave the key out for the default", k.name)
	}
	form := regexp.MustCompile(`^([a-z0-9_-]+(?:\.[a-z0-9_-]+)*|\[[0-9a-f:.]+\])\.?(?::([1-9][0-9]*))?$`)
	for i, host := range hosts {
		parts := form.FindStringSubmatch(strings.ToLower(host))
		if parts == nil {
			r.errorf(k.Value, `%q is no host: write it without a scheme or a wildcard, such as "api.example.com" or "[::1]:8080"`, host)
		} else if parts[2] == "" {
			hosts[i] = parts[1]
		} else if _, err := strconv.ParseUint(parts[2], 10, 16); err != nil {
			r.errorf(k.Value, "the port of %q is above 65535", host)
		} else {
			hosts[i] = parts[1] + ":" + parts[2]
		}
	}
}

// readPassHeaders refuses the headers that would show credentials to subscribers, or let a sender instruct the server.
func readPassHeaders(r *reader, k key, h *HTTPAPI) {
	form := regexp.MustCompile("^[a-z0-9!#$%&'+.^_`|~-]+$")
	for _, name := range h.PassHeaders {
		small := strings.ToLower(name)
		first, _, _ := strings.Cut(small, "-")
		switch {
		case !form.MatchString(small):
			r.errorf(k.Value, "%q is no name of a header: write each name in full, such as X-Hub-Signature-256", name)
		case small == "authorization", small == "proxy-authorization", small == "cookie":
			r.errorf(k.Value, "pass_headers cannot have %q, because that header logs in", name)
		case first == "nats", first == "natsh", first == "nmqtt", small == "kv-operation":
			r.errorf(k.Value, "pass_headers cannot have %q, because the server acts on that header", name)
		}
	}
}

// readOrigins gives each origin the form in which browsers send it.
func readOrigins(r *reader, k key, origins []string) {
	for i, origin := range origins {
		u, err := url.Parse(strings.ToLower(origin))
		if err != nil || u.Scheme == "" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" ||
			strings.Contains(origin, "*") {
			r.errorf(k.Value, `%q is no origin: write the scheme and the host without a path or a wildcard, such as "https://shop.example.com"`,
				origin)
			continue
		}
		standardPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
		origins[i] = u.Scheme + "://" + strings.TrimSuffix(u.Host, standardPort)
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
	default:
		for _, name := range o.peregrine().CalloutHeaders {
			if slices.ContainsFunc(h.PassHeaders, func(passed string) bool { return strings.EqualFold(passed, name) }) {
				return o.problemAt("peregrine.http_api.pass_headers",
					"pass_headers cannot have "+strconv.Quote(name)+", because that header logs in through callout_headers")
			}
		}
	}
	return nil
}

// problemAt returns an error with the place of an option.
func (o *Options) problemAt(path, text string) error {
	return errors.New(Problem{o.where[path], text}.String())
}

// isLoopback reports whether host names this machine.
func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
