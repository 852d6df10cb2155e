package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"peregrine/config/grammar"
)

// Source says where the keys of an issuer come from.
type Source struct {
	URL string // the claim iss

	File string // with the keys; "": they are found by discovery
	Keys string // content of File when the configuration was read

	Authorities string // certificates in PEM form; "": those of the machine
	TokenFile   string // with a bearer token for the issuer; "": none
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
	return s.get(ctx, client, discovery.Keys)
}

// mayAsk reports whether an address is as safe as the issuer's own. Only issuers on this machine use http.
func (s Source) mayAsk(address string) bool {
	return strings.HasPrefix(address, "https://") || strings.HasPrefix(address, "http://") && strings.HasPrefix(s.URL, "http://")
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
			return nil
		},
	}
}

func (s Source) get(ctx context.Context, client *http.Client, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if s.TokenFile != "" {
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
