package certs

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ocsp"
)

// StapleOptions control which certificates are stapled, and how.
type StapleOptions struct {
	Mode       string   // "auto", "always", "must", "never"; "": as auto
	Responders []string // used instead of the responders that the certificates name
	Folder     string   // folder for staple files; "": none
	Kind       string   // kind of connections for messages: "Client"
	// Revoked is called if a certificate was revoked and Mode demands that the
	// server ends.
	Revoked func()
	// ClockSkew is the time by which the clock of a responder may be ahead; nil: 30 seconds.
	ClockSkew *time.Duration

	transport http.RoundTripper // for requests to responders; nil: the default
}

func (s *StapleOptions) skew() time.Duration {
	if s.ClockSkew == nil {
		return 30 * time.Second
	}
	return *s.ClockSkew
}

const (
	// stapleUnset is the time between two requests if answers have no expiry
	// time.
	stapleUnset = 24 * time.Hour
	// stapleRetry is the time between two requests if there is no valid staple.
	// stapleLeast is the minimum time between any two requests.
	stapleRetry     = 2 * time.Minute
	stapleLeast     = time.Second
	stapleTimeout   = 30 * time.Second
	stapleFolder    = "ocsp"
	stapleFilesPerm = 0o750
)

// Stapler renews the staples of a listener's certificates before they expire.
type Stapler struct {
	monitors []*monitor // by certificate; nil: not stapled
	certs    []tls.Certificate
	quit     chan struct{}
	done     sync.WaitGroup
}

// NewStapler returns a Stapler with a staple for each certificate of o that needs one,
// nil if none does. Staples come from files of an earlier run or from responders;
// NewStapler waits for the responders. The error says why a certificate cannot be used.
func NewStapler(s StapleOptions, o *Options, log Logger) (*Stapler, error) {
	st := &Stapler{certs: o.Certificates, monitors: make([]*monitor, len(o.Certificates)), quit: make(chan struct{})}
	some := false
	for i := range o.Certificates {
		cert := &o.Certificates[i]
		leaf := leafOf(cert)
		if leaf == nil {
			return nil, errors.New("no certificate found")
		}
		if s.Mode == "never" && mustStaple(leaf) {
			log.Warnf("Certificate at '%s' has MustStaple but OCSP is disabled", o.CertFile)
		}
		wanted, fatal := s.staples(leaf)
		if !wanted {
			continue
		}
		m, err := newMonitor(s, o, cert, leaf, fatal, log)
		if err != nil {
			return nil, err
		}
		st.monitors[i], some = m, true
	}
	if !some {
		return nil, nil
	}
	return st, nil
}

// staples reports whether a certificate gets a staple, and whether its revocation stops the server.
func (s *StapleOptions) staples(leaf *x509.Certificate) (wanted, fatal bool) {
	wanted = s.Mode == "always" || (s.Mode != "never" && mustStaple(leaf))
	return wanted, wanted && (s.Mode == "always" || s.Mode == "must")
}

// CheckStapling returns the errors of NewStapler that need no responder to see.
func CheckStapling(s StapleOptions, o *Options) error {
	for i := range o.Certificates {
		leaf := leafOf(&o.Certificates[i])
		if leaf == nil {
			continue
		}
		if wanted, _ := s.staples(leaf); !wanted {
			continue
		}
		if _, err := issuerOf(&o.Certificates[i], o.Authorities); err != nil {
			return err
		}
		if len(leaf.OCSPServer)+len(s.Responders) == 0 {
			return fmt.Errorf("the certificate at '%s' names no OCSP responder: set ocsp { url }", o.CertFile)
		}
	}
	return nil
}

// Plug makes handshakes with c send the certificates with their staples.
func (st *Stapler) Plug(c *tls.Config) {
	c.Certificates = nil
	c.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		chosen := 0
		for i := range st.certs {
			if hello.SupportsCertificate(&st.certs[i]) == nil {
				chosen = i
				break
			}
		}
		return st.stapled(chosen)
	}
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return st.stapled(0)
	}
}

func (st *Stapler) stapled(i int) (*tls.Certificate, error) {
	cert := st.certs[i]
	if m := st.monitors[i]; m != nil {
		staple := m.staple.Load()
		if err := inTime(staple.answer, time.Now(), m.options.skew()); err != nil {
			select {
			case m.hurry <- struct{}{}:
			default:
			}
			return nil, err
		}
		cert.OCSPStaple = staple.raw
	}
	return &cert, nil
}

// Run starts the goroutines that renew the staples until Close.
func (st *Stapler) Run() {
	for _, m := range st.monitors {
		if m == nil {
			continue
		}
		m.log.Noticef("OCSP Stapling enabled for %s connections", m.options.Kind)
		st.done.Go(func() {
			m.run(st.quit)
		})
	}
}

// Close ends the goroutines of Run and waits for them.
func (st *Stapler) Close() {
	if st == nil {
		return
	}
	close(st.quit)
	st.done.Wait()
}

// monitor renews the staple of one certificate.
type monitor struct {
	options      StapleOptions
	log          Logger
	file         string // file of the certificate, for messages
	leaf, issuer *x509.Certificate
	fatal        bool // a revocation ends the server
	client       *http.Client
	staple       atomic.Pointer[staple]
	hurry        chan struct{} // holds one token after a handshake without a valid staple
}

type staple struct {
	raw    []byte
	answer *ocsp.Response
}

func newMonitor(s StapleOptions, o *Options, cert *tls.Certificate, leaf *x509.Certificate, fatal bool, log Logger) (*monitor, error) {
	m := &monitor{
		options: s, log: log, file: o.CertFile, leaf: leaf, fatal: fatal,
		client: &http.Client{Timeout: stapleTimeout, Transport: s.transport}, hurry: make(chan struct{}, 1),
	}
	if err := m.makeFolder(); err != nil {
		return nil, err
	}
	var err error
	if m.issuer, err = issuerOf(cert, o.Authorities); err != nil {
		return nil, err
	}
	// If the file does not say "good", the responders are asked: the status may have
	// changed, and administrators restart the server for that reason.
	got, err := m.fromFile()
	if err != nil || got.answer.Status != ocsp.Good {
		if fresh, failed := m.fromResponder(context.Background()); failed == nil || err != nil {
			got, err = fresh, failed
		}
	}
	if err != nil {
		return nil, fmt.Errorf("bad OCSP status update for certificate at '%s': %s", m.file, err)
	}
	if got.answer.Status != ocsp.Good && fatal {
		return nil, fmt.Errorf("found existing OCSP status for certificate at '%s': %s", m.file, statusText(got.answer.Status))
	}
	m.staple.Store(got)
	return m, nil
}

// makeFolder creates the folder for the files.
func (m *monitor) makeFolder() error {
	if m.options.Folder == "" {
		return nil
	}
	folder := m.folder()
	if err := os.MkdirAll(folder, stapleFilesPerm); err != nil {
		if info, e := os.Stat(folder); e == nil && !info.IsDir() {
			return errors.New("OCSP storage directory is not a directory")
		}
		return fmt.Errorf("could not create OCSP storage directory - %v", err)
	}
	return nil
}

func (m *monitor) folder() string { return filepath.Join(m.options.Folder, stapleFolder) }

// name returns the name of the certificate's file: the hash of the certificate. Several
// certificates may have the same key.
func (m *monitor) name() string {
	sum := sha256.Sum256(m.leaf.Raw)
	return hex.EncodeToString(sum[:])
}

// parse reads an answer and checks its signer and its dates.
func (m *monitor) parse(raw []byte) (*staple, error) {
	answer, err := parseAnswer(raw, m.leaf, m.issuer)
	if err != nil {
		return nil, err
	}
	if !delegated(m.issuer, answer) {
		return nil, errDelegation
	}
	if err := inTime(answer, time.Now(), m.options.skew()); err != nil {
		return nil, err
	}
	return &staple{raw, answer}, nil
}

func (m *monitor) fromFile() (*staple, error) {
	if m.options.Folder == "" {
		return nil, errors.New("store_dir not set")
	}
	raw, err := readBounded(filepath.Join(m.folder(), m.name()), answerMax)
	if err != nil {
		return nil, err
	}
	return m.parse(raw)
}

// fromResponder asks the responders in order, with POST and then with GET, until one
// knows the certificate. That answer is also written to the file; if it cannot be
// written, fromResponder returns the answer and an error. If no responder knows the
// certificate, the answer has the status "unknown".
func (m *monitor) fromResponder(ctx context.Context) (*staple, error) {
	request, err := newRequest(m.leaf, m.issuer)
	if err != nil {
		return nil, err
	}
	all := m.leaf.OCSPServer
	if len(m.options.Responders) > 0 {
		all = m.options.Responders
	}
	if len(all) == 0 {
		return nil, errors.New("no available ocsp servers")
	}
	var unknown *staple
	for _, r := range all {
		var got *staple
		switch got, err = m.fromOne(ctx, r, request); {
		case err != nil:
		case got.answer.Status == ocsp.Unknown:
			unknown = got
		default:
			return got, m.toFile(got)
		}
	}
	if unknown != nil {
		return unknown, nil
	}
	return nil, fmt.Errorf("exhausted ocsp servers: %w", err)
}

func (m *monitor) toFile(s *staple) error {
	if m.options.Folder == "" {
		return nil
	}
	if err := writeWhole(m.folder(), m.name(), "tmp-cert-status", s.raw); err != nil {
		return fmt.Errorf("failed to write ocsp status: %w", err)
	}
	return nil
}

func (m *monitor) fromOne(ctx context.Context, responder string, request []byte) (*staple, error) {
	start := time.Now()
	raw, err := post(ctx, m.client, responder, request)
	if err != nil {
		var again error
		if raw, again = get(ctx, m.client, responder, request, false); again != nil {
			return nil, errors.Join(err, again)
		}
	}
	m.log.Debugf("Received OCSP response (url=%s, duration=%.3fs)", responder, time.Since(start).Seconds())
	got, err := m.parse(raw)
	if err != nil {
		return nil, fmt.Errorf("failed to get remote status from %s: %w", responder, err)
	}
	return got, nil
}

// next returns the time until the next request: half of the time until the staple
// expires, or stapleRetry if no responder knows the certificate.
func (m *monitor) next() time.Duration {
	answer := m.staple.Load().answer
	left := time.Until(answer.NextUpdate)
	switch {
	case answer.Status == ocsp.Unknown:
		return stapleRetry
	case answer.NextUpdate.IsZero():
		return stapleUnset
	case left > 0:
		return max(left/2, stapleLeast)
	}
	return stapleRetry
}

// wait returns true when it is time for the next request, and false when quit is
// closed.
func (m *monitor) wait(quit <-chan struct{}) bool {
	next, least := time.NewTimer(m.next()), time.NewTimer(stapleLeast)
	defer next.Stop()
	defer least.Stop()
	select {
	case <-quit:
		return false
	case <-least.C:
	}
	select {
	case <-quit:
		return false
	case <-next.C:
	case <-m.hurry:
	}
	return true
}

// run renews the staple until quit is closed, or until a revoked certificate ends the
// server.
func (m *monitor) run(quit <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-quit:
			cancel()
		case <-ctx.Done():
		}
	}()
	if got := m.staple.Load(); got.answer.Status == ocsp.Good {
		m.log.Noticef("Found OCSP status for %s certificate at '%s': good, next update %s, checking again in %s",
			m.options.Kind, m.file, got.answer.NextUpdate.Format(time.RFC3339Nano), m.next())
	}
	for m.wait(quit) {
		got, err := m.fromResponder(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			m.log.Errorf("Bad OCSP status update for certificate '%s': %s, trying again in %v", m.file, err, m.next())
			if got == nil {
				continue
			}
			// The answer is valid, but its file could not be written.
		}
		// "Unknown" is no revocation: an earlier staple stays in use until it expires.
		old := m.staple.Load()
		if got.answer.Status != ocsp.Unknown || inTime(old.answer, time.Now(), m.options.skew()) != nil {
			m.staple.Store(got)
		}
		if got.answer.Status != ocsp.Good {
			m.log.Errorf("Received OCSP status for %s certificate '%s': %s", m.options.Kind, m.file, statusText(got.answer.Status))
			if got.answer.Status == ocsp.Revoked && m.fatal && m.options.Revoked != nil {
				m.options.Revoked()
				return
			}
			continue
		}
		m.log.Noticef("Received OCSP status for %s certificate '%s': good, next update %s, checking again in %s",
			m.options.Kind, m.file, got.answer.NextUpdate.Format(time.RFC3339Nano), m.next())
	}
}

// tlsFeature is the extension of certificates that must be stapled (RFC 7633).
// statusRequest is the feature that stands for a staple.
var tlsFeature = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}

const statusRequest = 5

// mustStaple reports whether a certificate must be stapled.
func mustStaple(c *x509.Certificate) bool {
	for _, e := range c.Extensions {
		if !e.Id.Equal(tlsFeature) {
			continue
		}
		var features []int
		if rest, err := asn1.Unmarshal(e.Value, &features); err != nil || len(rest) > 0 {
			return false
		}
		return slices.Contains(features, statusRequest)
	}
	return false
}

// issuerOf returns the issuer of a certificate. The issuer is the second certificate of
// the file. If the file has one certificate, the issuer is looked for among authorities
// or, if there are none, among the authorities of the machine.
func issuerOf(cert *tls.Certificate, authorities []*x509.Certificate) (*x509.Certificate, error) {
	leaf := leafOf(cert)
	var issuer *x509.Certificate
	if len(cert.Certificate) > 1 {
		second, err := x509.ParseCertificate(cert.Certificate[1])
		if err != nil {
			return nil, fmt.Errorf("failed to parse cert: %v", err)
		}
		if signedBy(leaf, second) {
			issuer = second
		}
	} else {
		o := x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
		if len(authorities) > 0 {
			o.Roots = x509.NewCertPool()
			for _, a := range authorities {
				o.Roots.AddCert(a)
			}
		}
		if chains, err := leaf.Verify(o); err == nil && len(chains[0]) > 1 {
			issuer = chains[0][1]
		}
	}
	switch {
	case issuer == nil:
		return nil, errors.New("no issuers found")
	case !issuer.IsCA:
		return nil, fmt.Errorf("%s invalid ca basic constraints: is not ca", issuer.Subject)
	}
	return issuer, nil
}
