package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"peregrine/account"
)

// A login is a user of the source's live clients.
type login struct {
	clients []string // the name and address of each
	// elsewhere means that only clients of other listeners use it. These may have credentials of their own.
	elsewhere     bool
	subscriptions map[subscription]bool
}

// title omits the name of the user, because nats-server 2.10 reports the token of a client in its place.
func (l *login) title() string {
	return fmt.Sprintf("the login of the clients (%s)", some(l.clients))
}

type subscription struct {
	Subject string
	Queue   string `json:"qgroup"`
}

func (s subscription) String() string {
	if s.Queue == "" {
		return fmt.Sprintf("%q", s.Subject)
	}
	return fmt.Sprintf("%q in the queue group %q", s.Subject, s.Queue)
}

// connectionsPage limits an answer that has the subscriptions of each connection.
const connectionsPage = 256

// logins returns the users of the clients by name. The client check must be that of the system account.
func (f *clientCheck) logins() (map[string]*login, error) {
	all := map[string]*login{}
	for offset, more := 0, true; more; offset += connectionsPage {
		request := fmt.Sprintf(`{"auth":true,"subscriptions_detail":true,"offset":%d,"limit":%d}`, offset, connectionsPage)
		answers, err := f.gather(f.subject, request, 0)
		if err != nil {
			return nil, err
		}
		more = false
		for server, a := range answers {
			if !f.servers[server] { // a leaf node
				continue
			}
			more = more || a.Data.Total > offset+connectionsPage
			for _, c := range a.Data.Connections {
				if c.Kind == "Client" && f.foreign(&c) {
					addLogin(all, &c)
				}
			}
		}
	}
	return all, nil
}

func addLogin(all map[string]*login, c *connection) {
	l := all[c.User]
	if l == nil {
		l = &login{elsewhere: true, subscriptions: map[subscription]bool{}}
		all[c.User] = l
	}
	l.clients = append(l.clients, fmt.Sprintf("%q from %s:%d", c.Name, c.IP, c.Port))
	l.elsewhere = l.elsewhere && c.Type != "nats"
	if c.Type == "mqtt" { // nats-server lists its internal subscriptions
		return
	}
	for _, s := range c.Subscriptions {
		l.subscriptions[s] = true
	}
}

// userLookup is the answer of Peregrine when its system account asks about a user.
type userLookup struct {
	Login       string // "known", "unknown", or another word if the configuration does not decide
	Permissions struct{ Subscribe account.SubjectPermission }
}

func (s *side) lookUpUser(name string) (*userLookup, error) {
	request, _ := json.Marshal(map[string]string{"look_up": name}) // strings can always be encoded
	ctx, stop := context.WithTimeout(s.alive, requestTime)
	defer stop()
	m, err := s.RequestWithContext(ctx, "$SYS.REQ.USER.INFO", request)
	if err != nil {
		return nil, cmp.Or(context.Cause(s.alive), err)
	}
	var answer struct{ Data userLookup }
	return &answer.Data, json.Unmarshal(m.Data, &answer)
}

// targetSystem returns TargetSystem, or else the credentials of System with the address of the target.
func (c *Cutover) targetSystem(g *group) Endpoint {
	if c.TargetSystem.URL != "" {
		return c.TargetSystem
	}
	m := g.accounts[0]
	e := c.System
	e.Authority = m.To.Authority
	e.TLSFirst = m.To.TLSFirst
	if e.Certificate == "" {
		e.Certificate = m.To.Certificate
		e.Key = m.To.Key
	}
	source, sourceErr := url.Parse(g.system.ConnectedUrl())
	target, targetErr := url.Parse(m.to.ConnectedUrl())
	if sourceErr != nil || targetErr != nil || target.Host == "" { // a connection is being replaced
		return Endpoint{}
	}
	target.User = source.User
	e.URL = target.String()
	return e
}

// refusedClients names the users and the live subscriptions of the source that the target would refuse. Notes name what it cannot check.
func (c *Cutover) refusedClients(g *group) (refused []string) {
	m := g.accounts[0]
	if g.system == nil || m.toNATS.Load() {
		return nil
	}
	c.Step("checking the users and subscriptions")
	logins, err := g.sources[len(g.sources)-1].logins()
	var unchecked []string
	if err == nil && len(logins) > 0 {
		refused, unchecked, err = judgeLogins(g.ctx, c.targetSystem(g), logins)
	}
	if err != nil {
		m.note("the users and subscriptions of the clients are not checked: %v. --to-system names a user of the target's system account", err)
	} else if len(unchecked) > 0 {
		m.note("the target does not tell whether it accepts %s", some(unchecked))
	}
	return refused
}

func judgeLogins(ctx context.Context, system Endpoint, logins map[string]*login) (refused, unchecked []string, err error) {
	const name = "target's system account"
	if system.URL == "" {
		return nil, nil, fmt.Errorf("cannot connect to the %s", name)
	}
	target, err := connect(ctx, name, system)
	if err != nil {
		return nil, nil, err
	}
	defer target.Close()
	for _, user := range slices.Sorted(maps.Keys(logins)) {
		l := logins[user]
		found, err := target.lookUpUser(user)
		switch {
		case err != nil:
			return refused, nil, err
		case found.Login == "unknown" && !l.elsewhere:
			refused = append(refused, "the target would refuse "+l.title())
		case found.Login != "known":
			unchecked = append(unchecked, l.title())
		default:
			if denied := l.denied(found); len(denied) > 0 { // only a configured user has permissions, so the name is no token
				title := fmt.Sprintf("the user %q (connections: %d)", user, len(l.clients))
				if user == "" {
					title = fmt.Sprintf("clients without a user (connections: %d)", len(l.clients))
				}
				refused = append(refused, fmt.Sprintf("the target would refuse these subscriptions of %s: %s", title, strings.Join(denied, ", ")))
			}
		}
	}
	return refused, unchecked, nil
}

// deniedMax bounds the subscriptions in one line. Each client of a user may have an inbox of its own.
const deniedMax = 20

func (l *login) denied(found *userLookup) (denied []string) {
	rules := (&account.Permissions{Subscribe: &found.Permissions.Subscribe}).Rules()
	for s := range l.subscriptions {
		if !rules.MaySubscribe(s.Subject, s.Queue) {
			denied = append(denied, s.String())
		}
	}
	slices.Sort(denied)
	if len(denied) > deniedMax {
		denied = append(denied[:deniedMax], fmt.Sprintf("and %d more", len(denied)-deniedMax))
	}
	return denied
}

// countClients counts the connections of the moving accounts on one side, without those of this command. It returns -1 if a server
// does not answer.
func countClients(clientChecks []*clientCheck) (n int) {
	for _, f := range clientChecks {
		if f.subject != accountConnections {
			continue
		}
		answers, err := f.gather(f.subject, connectionsRequest, 0)
		if err != nil {
			return -1
		}
		for server, a := range answers {
			if !f.servers[server] {
				continue
			}
			n += a.Data.Total + a.Data.Withheld
			for _, c := range a.Data.Connections {
				if !f.foreign(&c) {
					n--
				}
			}
		}
	}
	return n
}

// returnTime is the time for which a cutover waits for the clients. Stock clients try to reconnect every two seconds.
const returnTime = 5 * time.Second

// awaitClients returns the number of the target's clients as soon as it has reached before, or after returnTime.
func (g *group) awaitClients(before int) int {
	for end := time.Now().Add(returnTime); ; {
		n := countClients(g.targets)
		if n >= before || time.Now().After(end) || sleep(g.ctx, retryPause) != nil {
			return n
		}
	}
}
