package resolver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"peregrine/account/operator"
)

// source finds the tokens of accounts.
type source interface {
	// fetch returns the token of an account. It may wait for a bounded time, and
	// returns when the server quits.
	fetch(name string) (string, error)
	// store keeps a token, unless a newer one is known.
	store(name, token string) error
	// start subscribes to messages from other servers.
	start() error
	// reload checks whether tokens have changed without a message.
	reload()
	close()
}

// newSource returns the source for the options.
func newSource(c *Accounts, o Options) (source, error) {
	switch o.Kind {
	case URL:
		return newURLSource(o, c.quit), nil
	case Full, Cache:
		return newFolderSource(c, o)
	}
	return &memorySource{}, nil
}

// memorySource knows the preloaded tokens.
type memorySource struct{ tokens sync.Map }

func (m *memorySource) fetch(name string) (string, error) {
	if token, ok := m.tokens.Load(name); ok {
		return token.(string), nil
	}
	return "", operator.ErrMissing
}

// replace replaces all tokens.
func (m *memorySource) replace(tokens map[string]string) {
	m.tokens.Clear()
	for name, token := range tokens {
		m.tokens.Store(name, token)
	}
}

func (m *memorySource) store(name, token string) error { m.tokens.Store(name, token); return nil }
func (m *memorySource) start() error                   { return nil }
func (m *memorySource) reload()                        {}
func (m *memorySource) close()                         {}

// urlSource asks a web server for tokens.
type urlSource struct {
	quit   <-chan struct{}
	url    string
	client *http.Client
}

func newURLSource(o Options, quit <-chan struct{}) *urlSource {
	timeout := o.Timeout
	if timeout <= 0 {
		timeout = fetchTimeout
	}
	return &urlSource{quit: quit, url: o.URL, client: &http.Client{
		Timeout:   timeout,
		Transport: &http.Transport{MaxIdleConns: 10, IdleConnTimeout: 30 * time.Second, TLSClientConfig: o.TLS},
	}}
}

func (u *urlSource) fetch(name string) (string, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() { // cancels the request when the server quits
		select {
		case <-u.quit:
			cancel()
		case <-ctx.Done():
		}
	}()
	where := u.url + name
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, where, nil)
	if err != nil {
		return "", fmt.Errorf("could not fetch <%q>: %w", redactURL(where), withoutURL(err))
	}
	// The client removes the password from the URL in its errors.
	resp, err := u.client.Do(req)
	if err != nil {
		return "", fmt.Errorf("could not fetch <%q>: %w", redactURL(where), err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("could not fetch <%q>: %v", redactURL(where), resp.Status)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, operator.TokenMax+1))
	if err != nil {
		return "", fmt.Errorf("could not fetch <%q>: %w", redactURL(where), err)
	}
	if len(body) > operator.TokenMax {
		return "", fmt.Errorf("could not fetch <%q>: the answer is longer than a token may be", redactURL(where))
	}
	return string(body), nil
}

// withoutURL removes the URL from an error, because it may contain a password.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// redactURL hides the password of a URL.
func redactURL(text string) string {
	if !strings.Contains(text, "@") {
		return text
	}
	u, err := url.Parse(text)
	if err != nil {
		return "[REDACTED]"
	}
	return u.Redacted()
}

func (u *urlSource) store(string, string) error {
	return errors.New("store operation not supported for URL Resolver")
}

func (u *urlSource) start() error { return nil }
func (u *urlSource) reload()      {}
func (u *urlSource) close()       { u.client.CloseIdleConnections() }
