package monitor

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// limitDefault is the number of connections or subscriptions in one answer if
// the request has no limit.
const limitDefault = 1024

// params reads the parameters of a query string. It keeps the first error, so a
// handler can read all parameters and check for errors once.
type params struct {
	values url.Values
	gone   <-chan struct{} // closed when the client has disconnected
	err    error
}

func (p *params) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

func (p *params) boolean(name string) bool {
	s := p.values.Get(name)
	if s == "" {
		return false
	}
	b, err := strconv.ParseBool(s)
	if err != nil {
		p.fail("Error decoding boolean for '%s': %v", name, err)
	}
	return b
}

func (p *params) integer(name string) int {
	s := p.values.Get(name)
	if s == "" {
		return 0
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		p.fail("Error decoding int for '%s': %v", name, err)
	}
	return n
}

func (p *params) uint64(name string) uint64 {
	s := p.values.Get(name)
	if s == "" {
		return 0
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		p.fail("Error decoding uint64 for '%s': %v", name, err)
	}
	return n
}

// subs reads the parameter subs, which is a boolean or the word "detail".
func (p *params) subs() (list, detail bool) {
	if strings.EqualFold(p.values.Get("subs"), "detail") {
		return true, true
	}
	return p.boolean("subs"), false
}

func (p *params) state() State {
	s := p.values.Get("state")
	switch strings.ToLower(s) {
	case "", "open":
		return Open
	case "closed":
		return Closed
	case "any", "all":
		return All
	}
	p.fail("Error decoding state for %s", s)
	return Open
}

// page reads offset and limit.
func (p *params) page() page {
	return page{Offset: p.integer("offset"), Limit: p.integer("limit"), gone: p.gone}
}

// page is the part of a list that an answer shows.
type page struct {
	Offset int `json:"offset"`
	Limit  int `json:"limit"` // 0 is limitDefault

	gone <-chan struct{} // closed when the client has disconnected; nil: never
}

// complete replaces negative and missing values by defaults.
func (g *page) complete() {
	g.Offset = max(g.Offset, 0)
	if g.Limit <= 0 {
		g.Limit = limitDefault
	}
}

// bounds limits the page to a list of n entries.
func (g page) bounds(n int) (from, to int) {
	from = min(g.Offset, n)
	return from, from + min(g.Limit, n-from)
}
