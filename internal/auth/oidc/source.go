package oidc

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// Source says where the keys of an issuer come from.
type Source struct {
	URL string // the claim iss

	// Without KeysURL and File, the keys are found by discovery.
	KeysURL string
	File    string
	Keys    string // content of File when the configuration was read

	Authorities string // certificates in PEM form; "": those of the machine
	TokenFile   string // with a bearer token for the issuer; "": none
	TokenStays  bool   // that token goes only to the host of KeysURL, or else of URL
}

// configured returns the address that the configuration names.
func (s Source) configured() string { return cmp.Or(s.KeysURL, s.URL) }

// getsToken reports whether a request for an address may have the token of TokenFile.
func (s Source) getsToken(address *url.URL) bool {
	if !s.TokenStays {
		return true
	}
	own, err := url.Parse(s.configured())
	return err == nil && origin(own) == origin(address)
}

func origin(u *url.URL) [3]string {
	return [3]string{u.Scheme, strings.ToLower(u.Hostname()), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])}
}

const (
	fetchTimeout = 5 * time.Second
	// documentMax bounds a file or an answer, in bytes.
	documentMax  = 1 << 20
	redirectsMax = 5
)

// fetch returns the present key set.
func (s Source) fetch(ctx context.Context) ([]byte, error) {
	if s.File != "" {
		text, err := readText(s.File)
		return []byte(text), err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	client := s.client()
	defer client.CloseIdleConnections()
	if s.KeysURL != "" {
		return s.get(ctx, client, s.KeysURL)
	}
	address := strings.TrimSuffix(s.URL, "/") + "/.well-known/openid-configuration"
	text, err := s.get(ctx, client, address)
	if err != nil {
		return nil, err
	}
	var discovery struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	switch {
	case json.Unmarshal(text, &discovery) != nil:
		return nil, fmt.Errorf("%s is not a discovery document", address)
	case discovery.Issuer != s.URL:
		return nil, fmt.Errorf("%s names another issuer, %.200q", address, discovery.Issuer)
	case !s.mayAsk(discovery.Keys):
		return nil, fmt.Errorf("%s names keys at %.200q, which is no https URL", address, discovery.Keys)
	}
	return s.getDiscovered(ctx, client, discovery.Keys)
}

// getDiscovered returns the key set that discovery has named. A Kubernetes API server names it at the address of its node, which does
// not get the token, but also serves it at the issuer's address.
func (s Source) getDiscovered(ctx context.Context, client *http.Client, address string) ([]byte, error) {
	keys, err := url.Parse(address)
	if err != nil || s.TokenFile == "" || s.getsToken(keys) {
		return s.get(ctx, client, address)
	}
	if issuer, err := url.Parse(s.URL); err == nil {
		keys.Scheme, keys.Host, keys.User = issuer.Scheme, issuer.Host, nil
		if text, err := s.get(ctx, client, keys.String()); err == nil && CheckKeys(string(text)) == nil {
			return text, nil
		}
	}
	text, err := s.get(ctx, client, address)
	if err != nil {
		err = fmt.Errorf("%w; that host is not the issuer's, so it gets the token of token_file only if jwks_url names it", err)
	}
	return text, err
}

// mayAsk reports whether an address is as safe as the configured one. Only issuers on this machine use http.
func (s Source) mayAsk(address string) bool {
	return strings.HasPrefix(address, "https://") || (strings.HasPrefix(address, "http://") && strings.HasPrefix(s.configured(), "http://"))
}

func (s Source) client() *http.Client {
	secure := new(tls.Config)
	if s.Authorities != "" {
		secure.RootCAs = x509.NewCertPool()
		secure.RootCAs.AppendCertsFromPEM([]byte(s.Authorities))
	}
	return &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure, MaxResponseHeaderBytes: documentMax},
		CheckRedirect: func(r *http.Request, via []*http.Request) error {
			if len(via) > redirectsMax || !s.mayAsk(r.URL.String()) {
				return errors.New("too many redirects, or one without https")
			}
			if !s.getsToken(r.URL) {
				r.Header.Del("Authorization") // net/http keeps it for other ports and for subdomains
			}
			return nil
		},
	}
}

func (s Source) get(ctx context.Context, client *http.Client, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if s.TokenFile != "" && s.getsToken(request.URL) {
		token, err := readText(s.TokenFile) // Kubernetes replaces it every hour
		if err != nil {
			return nil, err
		}
		request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers with status %d", address, response.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, documentMax+1))
	if len(text) > documentMax {
		return nil, fmt.Errorf("%s answers with more than %d bytes", address, documentMax)
	}
	return text, err
}

// readText reads a file in the encodings that a configuration file may have.
func readText(path string) (string, error) {
	content, err := grammar.ReadFile(path, documentMax)
	if err != nil {
		return "", err
	}
	return grammar.Decode(string(content))
}
