package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/jetstream/api"
)

// A clientCheck proves that a side has no clients: each of its servers must list no connection but those of this command. A
// server that does not answer proves nothing. Leaf nodes and MQTT clients are in that list too.
type clientCheck struct {
	side     *side
	subject  string
	ignored  string          // the system account, whose users cannot write to streams
	servers  map[string]bool // the names of the servers that must answer
	versions []string        // of these servers
}

const (
	accountConnections = "$SYS.REQ.ACCOUNT.PING.CONNZ"
	serverConnections  = "$SYS.REQ.SERVER.PING.CONNZ"

	discoveryTime = 300 * time.Millisecond // for the answers of servers that no stream names
	answerTime    = 5 * time.Second        // for the answers of known servers
)

// serverAnswer is the answer of one server to a monitoring request.
type serverAnswer struct {
	Server struct{ Name, Cluster, Domain, Ver string }
	Error  *struct{ Description string }
	Data   struct {
		Account     string
		Total       int
		Withheld    int // from a restricted user
		Connections []connection
		Accounts    []struct {
			ID, Name string
			Streams  []struct{} `json:"stream_detail"`
		} `json:"account_details"`
	}
}

type connection struct {
	Kind, Type, Name, IP, Account string
	Port                          int
	User                          string         `json:"authorized_user"`
	Subscriptions                 []subscription `json:"subscriptions_list_detail"`
}

// newClientCheck finds the servers of a side: those that have a replica of one of the streams, and those that answer.
func newClientCheck(s *side, subject string, streams map[string]*stream) (*clientCheck, error) {
	f := &clientCheck{side: s, subject: subject, servers: map[string]bool{s.ConnectedServerName(): true}}
	for _, st := range streams {
		f.addReplicas(st.Cluster)
	}
	answers, err := f.gather(subject, connectionsRequest, discoveryTime)
	if err != nil {
		return nil, err
	}
	leaves := f.leafClusters(answers)
	for name, a := range answers {
		if !leaves[a.cluster()] {
			f.servers[name] = true
			f.versions = append(f.versions, a.Server.Ver)
		}
	}
	return f, nil
}

func (a *serverAnswer) cluster() string { return cmp.Or(a.Server.Cluster, a.Server.Name) }

// leafClusters returns the clusters that answer over leaf links, and so only until the endpoint closes. Having a leaf link does not
// suffice, because a cluster behind a gateway may have leaf nodes of its own.
func (f *clientCheck) leafClusters(answers map[string]*serverAnswer) map[string]bool {
	home, leaves := map[string]bool{}, map[string]bool{}
	links := map[string][]string{} // between clusters
	for name, a := range answers {
		cluster := a.cluster()
		home[cluster] = home[cluster] || f.servers[name]
		for _, c := range a.Data.Connections {
			if c.Kind != "Leafnode" {
				continue
			}
			single := cluster == name // a leaf node without a cluster may report its own name as one
			if single || (a.Server.Domain != "" && a.Server.Domain != f.side.domain) {
				leaves[cluster] = true
			}
			if remote := answers[c.Name]; remote != nil {
				links[cluster] = append(links[cluster], remote.cluster())
				links[remote.cluster()] = append(links[remote.cluster()], cluster)
			}
		}
	}
	maps.DeleteFunc(home, func(_ string, is bool) bool { return !is })
	for queue := slices.Collect(maps.Keys(home)); len(queue) > 0; queue = queue[1:] {
		leaves[queue[0]] = !home[queue[0]]
		queue = append(queue, links[queue[0]]...)
		delete(links, queue[0])
	}
	return leaves
}

func (f *clientCheck) addReplicas(cluster *api.ClusterInfo) {
	if cluster == nil {
		return
	}
	if cluster.Leader != "" {
		f.servers[cluster.Leader] = true
	}
	for _, peer := range cluster.Replicas {
		f.servers[peer.Name] = true
	}
}

// connectionsRequest asks for the accounts of the connections too.
const connectionsRequest = `{"auth":true}`

// gather returns the answers by the names of their servers. It waits for all known servers, and at least for linger.
func (f *clientCheck) gather(subject, request string, linger time.Duration) (_ map[string]*serverAnswer, err error) {
	s := f.side
	defer func() {
		if err != nil {
			err = fmt.Errorf("the %s: %s: %w", s.name, subject, cmp.Or(context.Cause(s.alive), err))
		}
	}()
	inbox, err := s.SubscribeSync(s.NewInbox())
	if err != nil {
		return nil, err
	}
	defer inbox.Unsubscribe()
	if err := s.PublishRequest(subject, inbox.Subject, []byte(request)); err != nil {
		return nil, err
	}
	answers := map[string]*serverAnswer{}
	silent := maps.Clone(f.servers)
	for begun := time.Now(); ; {
		patience := answerTime
		if len(silent) == 0 {
			patience = linger
		}
		ctx, stop := context.WithDeadline(s.alive, begun.Add(patience))
		m, err := inbox.NextMsgWithContext(ctx)
		stop()
		switch {
		case err != nil && len(silent) == 0:
			return answers, context.Cause(s.alive)
		case errors.Is(err, context.DeadlineExceeded):
			return nil, fmt.Errorf("no answer from %s, which may have clients", some(slices.Collect(maps.Keys(silent))))
		case err != nil:
			return nil, err
		}
		a := new(serverAnswer)
		if err := json.Unmarshal(m.Data, a); err != nil {
			return nil, err
		}
		if a.Error != nil {
			return nil, errors.New(a.Error.Description)
		}
		answers[a.Server.Name] = a
		delete(silent, a.Server.Name)
	}
}

// clients describes the connections that do not belong to this command.
func (f *clientCheck) clients() (found []string, err error) {
	answers, err := f.gather(f.subject, connectionsRequest, 0)
	for server, a := range answers {
		for _, c := range a.Data.Connections {
			if f.foreign(&c) {
				found = append(found, fmt.Sprintf("%s %q from %s:%d at %s", c.Kind, c.Name, c.IP, c.Port, server))
			}
		}
		if unlisted := a.Data.Total + a.Data.Withheld - len(a.Data.Connections); unlisted > 0 {
			found = append(found, fmt.Sprintf("%d further connections at %s", unlisted, server))
		}
	}
	return found, err
}

// foreign reports whether a connection belongs neither to this command nor to the ignored account.
func (f *clientCheck) foreign(c *connection) bool {
	own := c.Kind == "Client" && c.Name == clientName
	return !own && (f.ignored == "" || c.Account != f.ignored)
}

// errInUse means that a side has clients, or has changed, when it must not.
var errInUse = errors.New("is in use")

// check fails with errInUse if the side has clients.
func (f *clientCheck) check() error {
	clients, err := f.clients()
	if len(clients) > 0 {
		return fmt.Errorf("the %s %w: %s", f.side.name, errInUse, some(clients))
	}
	return err
}

// account returns the name of the account of the side's user. Leaf nodes answer too, with the names of their own accounts.
func (s *side) account() (string, error) {
	server := s.ConnectedServerName()
	f := &clientCheck{side: s, servers: map[string]bool{server: true}}
	answers, err := f.gather("$SYS.REQ.USER.INFO", "", 0)
	if err != nil {
		return "", err
	}
	return answers[server].Data.Account, nil
}

// checkAccounts fails if an account has streams and does not move. The client check must be that of the system account.
func (f *clientCheck) checkAccounts(moving map[string]bool) error {
	answers, err := f.gather("$SYS.REQ.SERVER.PING.JSZ", `{"accounts":true,"streams":true,"limit":1000000}`, 0)
	forgotten := map[string]bool{}
	for server, a := range answers {
		for _, account := range a.Data.Accounts {
			if f.servers[server] && len(account.Streams) > 0 && !moving[account.ID] {
				forgotten[account.Name] = true
			}
		}
	}
	if len(forgotten) > 0 {
		return fmt.Errorf("these accounts have streams and are missing from --accounts: %s", some(slices.Collect(maps.Keys(forgotten))))
	}
	return err
}

// findLeafNodes reports whether the account has a leaf connection on the source. The user of a plain copy may lack the permission to ask.
func (m *migration) findLeafNodes() bool {
	s, err := connect(m.from.alive, "source", m.From)
	if err != nil {
		return false
	}
	defer s.Close()
	f := &clientCheck{side: s, servers: map[string]bool{s.ConnectedServerName(): true}}
	answers, _ := f.gather(accountConnections, connectionsRequest, discoveryTime)
	for _, a := range answers {
		if slices.ContainsFunc(a.Data.Connections, func(c connection) bool { return c.Kind == "Leafnode" }) {
			return true
		}
	}
	return false
}
