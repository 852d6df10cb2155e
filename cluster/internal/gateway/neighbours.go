package gateway

import (
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
)

// neighbours are the other clusters that a server knows, by name. A server has one link to each, which it has
// dialled, and any number of links that their servers have dialled.
type neighbours map[string]*neighbour

// neighbour is another cluster.
type neighbour struct {
	hash     string   // its name in reply subjects
	remote   *Remote  // nil: the cluster was discovered
	urls     []string // "host:port" of its servers
	out      link.ID  // the link that this server has dialled; 0: none
	in       int      // links that its servers have dialled
	dialling bool
	linked   bool // this server has had a link
	foreign  bool // it runs the JetStream of nats-server, see streams.go
	attempts int  // since the last link

	logins []string // that its servers have passed, oldest first; see logins.go
}

// Remote is another cluster in the configuration.
type Remote struct {
	Name string
	URLs []*url.URL
}

// configure applies the configuration. Discovered clusters stay.
func (all neighbours) configure(remotes []*Remote) {
	for _, n := range all {
		n.remote = nil
	}
	for _, r := range remotes {
		n := all[r.Name]
		if n == nil {
			n = all.add(r.Name)
		}
		n.remote = r
		n.learn(r.addresses())
	}
}

func (all neighbours) add(name string) *neighbour {
	n := &neighbour{hash: delivery.NodeHash(name)}
	all[name] = n
	return n
}

func (r *Remote) addresses() (all []string) {
	if r == nil {
		return nil
	}
	for _, u := range r.URLs {
		if u.Port() != "" {
			all = append(all, u.Host)
		}
	}
	return all
}

// discover records the addresses of a cluster that another server has announced. It reports whether the cluster is new.
func (all neighbours) discover(name string, urls []string) (isNew bool) {
	n := all[name]
	if n == nil {
		if len(urls) == 0 {
			return false
		}
		n = all.add(name)
		isNew = true
	}
	n.learn(urls)
	return isNew
}

// addressesMax bounds the addresses of a cluster, because other servers supply them.
const addressesMax = 1000

func (n *neighbour) learn(urls []string) {
	for _, u := range urls {
		if len(n.urls) < addressesMax && !slices.Contains(n.urls, u) {
			n.urls = append(n.urls, u)
		}
	}
}

// replace takes the addresses that a server of the cluster itself advertises.
func (n *neighbour) replace(urls []string) {
	n.urls = nil
	n.learn(n.remote.addresses())
	n.learn(urls)
}

// shuffled returns the addresses in random order.
func (n *neighbour) shuffled(rng *rand.Rand) []string {
	all := slices.Clone(n.urls)
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// failed counts a round of attempts to connect. It returns how long to wait for the next one; ok is false if there is none.
func (n *neighbour) failed(retries int, grow bool) (wait time.Duration, ok bool) {
	n.attempts++
	if n.remote == nil && n.in == 0 && n.attempts > retries {
		return 0, false
	}
	wait = dial.Pause
	if grow {
		wait = dial.Backoff(n.attempts - 1)
	}
	return wait, true
}

// lost returns the pause before the server dials again after a lost link.
func (n *neighbour) lost(rng *rand.Rand) time.Duration {
	pause := time.Duration(rng.Int64N(int64(dial.Jitter)))
	if n.remote != nil {
		pause += dial.Pause
	}
	return pause
}

// kind tells the log whether the cluster is configured or discovered.
func (n *neighbour) kind() string {
	if n.remote != nil {
		return "explicit"
	}
	return "implicit"
}

// userOf returns the credentials for an address of the cluster.
func (n *neighbour) userOf(address string) *url.Userinfo {
	if n.remote == nil {
		return nil
	}
	var some *url.Userinfo
	for _, u := range n.remote.URLs {
		if u.Host == address {
			return u.User
		}
		if some == nil {
			some = u.User
		}
	}
	return some
}

// hostOf returns the name that the certificate at an address must have. A server that is known by its
// address alone has a name that another address of the cluster has.
func (n *neighbour) hostOf(address string) string {
	host := hostname(address)
	if net.ParseIP(host) == nil {
		return host
	}
	for _, u := range n.urls {
		if name := hostname(u); net.ParseIP(name) == nil {
			return name
		}
	}
	return host
}

func hostname(address string) string {
	if at := strings.LastIndexByte(address, ':'); at >= 0 {
		address = address[:at]
	}
	return strings.Trim(address, "[]")
}
