package certs

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ocsp"
)

// answerMax bounds what is read from a responder.
const answerMax = 1 << 20

var (
	errTooLong    = fmt.Errorf("answer of more than %d bytes", answerMax)
	errDelegation = errors.New("OCSP response signer missing authorization by CA to act as OCSP signer")
)

// get asks a responder with GET. If query is set, the request is escaped like a query
// parameter, as nats-server does for peers.
func get(ctx context.Context, hc *http.Client, responder string, request []byte, query bool) ([]byte, error) {
	text := base64.StdEncoding.EncodeToString(request)
	if query {
		text = url.QueryEscape(text)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(responder, "/")+"/"+text, nil)
	if err != nil {
		return nil, err
	}
	return do(hc, r)
}

// post asks a responder with POST.
func post(ctx context.Context, hc *http.Client, responder string, request []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(responder, "/"), bytes.NewReader(request))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/ocsp-request")
	r.Header.Set("Accept", "application/ocsp-response")
	return do(hc, r)
}

// statusError is an HTTP status other than 200.
type statusError int

func (e statusError) Error() string {
	return fmt.Sprintf("bad OCSP responder http status: [%d]", int(e))
}

func do(hc *http.Client, r *http.Request) ([]byte, error) {
	resp, err := hc.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, statusError(resp.StatusCode)
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, answerMax+1))
	if err == nil && len(b) > answerMax {
		err = errTooLong
	}
	return b, err
}

// delegated reports whether the signer of an answer may sign it. The signer is the
// issuer itself, or has a certificate of the issuer for that purpose (RFC 6960,
// 4.2.2.2). Parsing the answer has checked the signatures.
func delegated(issuer *x509.Certificate, answer *ocsp.Response) bool {
	signer := answer.Certificate
	if signer == nil || signer.Equal(issuer) {
		return true
	}
	return slices.Contains(signer.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning)
}

// statusText returns the word for the status of an answer.
func statusText(status int) string {
	switch status {
	case ocsp.Good:
		return "good"
	case ocsp.Revoked:
		return "revoked"
	}
	return "unknown"
}

// inTime returns an error if an answer is not valid at the given time. The responder's clock may be ahead by skew.
func inTime(answer *ocsp.Response, now time.Time, skew time.Duration) error {
	if !answer.NextUpdate.IsZero() && answer.NextUpdate.Before(now) {
		return fmt.Errorf("invalid ocsp NextUpdate, is past time: %s", answer.NextUpdate.Format(time.RFC3339Nano))
	}
	if answer.ThisUpdate.After(now.Add(skew)) {
		return fmt.Errorf("invalid ocsp ThisUpdate, is future time: %s", answer.ThisUpdate.Format(time.RFC3339Nano))
	}
	return nil
}

// responders returns the HTTP addresses of a certificate's responders.
func responders(c *x509.Certificate) []string {
	var all []string
	for _, text := range c.OCSPServer {
		if u, err := url.ParseRequestURI(text); err == nil && (u.Scheme == "http" || u.Scheme == "https") {
			all = append(all, u.String())
		}
	}
	return all
}
