package resolver

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"peregrine/account"
	"peregrine/account/claimstore"
	"peregrine/account/operator"
)

// Mode configures accounts and users that are JWTs signed by operators.
//
// Package server exports Mode, Options and Kind under aliases, so an exported method of these
// types would be a promise to users.
type Mode struct {
	Trust    *operator.Trust
	Pinned   []string // accounts that clients may use; nil: all
	Sentinel string   // token for clients that send none

	Resolver Options
	// Preload holds tokens by account. The resolver knows them from the start.
	Preload map[string]string

	// Banner lists log lines about the operators for the start.
	Banner []string
	// Tokens are the operators' tokens and Claims their contents, for monitors.
	Tokens []string
	Claims []any
}

// Options say where the tokens of accounts are found.
type Options struct {
	Kind Kind

	// For URL.
	URL string // the account's key is appended to it
	TLS *tls.Config

	// For Full and Cache.
	Dir      string
	Limit    int64         // number of tokens; 0: no limit, for a cache cacheLimit
	TTL      time.Duration // lifetime of a token in a cache; 0: no limit
	Interval time.Duration // between comparisons with other servers; 0: a minute
	Timeout  time.Duration // of a look-up at other servers; 0: fetchTimeout
	Deletion claimstore.Deletion
}

// Kind selects a resolver.
type Kind int

// Memory knows the preloaded tokens. URL asks a web server.
// Full keeps all tokens in a folder, the same ones on all servers.
// Cache keeps the tokens in use in a folder.
const (
	Memory Kind = iota
	URL
	Full
	Cache
)

const (
	cacheLimit   = 1000
	fetchTimeout = 1900 * time.Millisecond
)

// SameRules reports whether o and p decide alike about the users of an account. Either may be nil.
func SameRules(o, p *Mode) bool {
	return o == nil || p == nil || (slices.Equal(o.Pinned, p.Pinned) && o.Sentinel == p.Sentinel)
}

// CheckReload returns an error if a reload changes an option of operator mode that
// cannot change.
func CheckReload(old, o *Mode) error {
	switch {
	case (old == nil) != (o == nil):
		return errors.New("config reload not supported for moving to or from an account resolver")
	case o == nil:
		return nil
	case o.Resolver.Kind == URL && len(o.Preload) > 0:
		return errPreload
	case !old.Resolver.keepsFolder() && !o.Resolver.keepsFolder():
	case old.Resolver.withoutTLS() != o.Resolver.withoutTLS():
		return errors.New("config reload not supported for the options of a resolver with a directory")
	}
	return o.Trust.CheckOperators(old.Trust, time.Now())
}

// keepsFolder reports whether the resolver has a folder. Such a resolver cannot change
// while the server runs.
func (o Options) keepsFolder() bool { return o.Kind == Full || o.Kind == Cache }

// withoutTLS returns the comparable part of the options.
func (o Options) withoutTLS() Options { o.TLS = nil; return o }

var errPreload = errors.New("resolver preloads only available for writeable resolver types MEM/DIR/CACHE_DIR")

// Check returns an error if no resolver could find accounts, or if none could
// find the system account. It opens nothing. m may be nil.
func Check(m *Mode, system string) error {
	if m == nil {
		return nil
	}
	if err := m.Trust.CheckOperators(nil, time.Now()); err != nil {
		return err
	}
	if m.Resolver.Kind == URL && len(m.Preload) > 0 {
		return errPreload
	}
	if system == "" || (m.Resolver.Kind != Memory && system != account.System) {
		return nil
	}
	err := operator.ErrMissing
	if token, known := m.Preload[system]; known {
		var a *operator.Account
		if a, err = m.Trust.Account(token, time.Now()); err == nil && a.Name != system {
			err = operator.ErrValidation
		}
	}
	if err != nil {
		return m.unresolved(system, err)
	}
	return nil
}

// unresolved returns the error for a missing system account. Problems of its
// preloaded token follow on lines of their own.
func (m *Mode) unresolved(system string, err error) error {
	var why strings.Builder
	if token, known := m.Preload[system]; known {
		for _, issue := range m.Trust.Issues(system, token, time.Now()) {
			why.WriteString("\n  - " + issue)
		}
	}
	return fmt.Errorf("error resolving system account: %w%s", err, why.String())
}

// Warnings returns log lines about the operators and the preloaded tokens. m may be nil.
func Warnings(m *Mode) (lines []string) {
	if m == nil {
		return nil
	}
	lines = m.Trust.Warnings()
	for _, name := range slices.Sorted(maps.Keys(m.Preload)) {
		issues := m.Trust.Issues(name, m.Preload[name], time.Now())
		if len(issues) == 0 {
			continue
		}
		lines = append(lines, fmt.Sprintf("Account [%s] has validation issues:", name))
		for _, issue := range issues {
			lines = append(lines, "  - "+issue)
		}
	}
	return lines
}
