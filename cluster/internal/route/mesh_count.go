package route

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/peers"
)

// addressPatience is the time after the start after which names that lead only to this server count as complete. A warning then
// lists the addresses that have never answered.
const addressPatience = 30 * time.Second

// countServers counts the servers of the cluster. A count that is too low lets empty servers found a second JetStream cluster, and one
// that is too high prevents the founding. So the addresses of several names are not added up: a host often has several.
// age is the time since the start. silent has the addresses that have never answered, if the count would be lower without them.
// They still count: their servers may have the data, or may found a cluster of their own.
func (m *Mesh) countServers(age time.Duration) (c peers.ServerCount, silent []string) {
	c.Routed = 1 + len(m.peers)
	withSilent := 0
	chart := listsChartPods(m.o.Routes)
	others, listed := map[string]bool{}, map[string]bool{}
	for _, u := range m.o.Routes {
		addresses := m.addressesOf(u.Host)
		pod, _, _ := strings.Cut(u.Hostname(), ".")
		ownPod := chart && strings.HasSuffix(m.self.Name, pod) // a new pod's own name may not resolve yet
		if !ownPod && !m.itself[u.Host] && !slices.ContainsFunc(addresses, func(at string) bool { return m.itself[at] }) {
			others[m.serverBehind(u.Host, addresses)] = true
		}
		for _, at := range addresses {
			listed[m.found[cmp.Or(at, u.Host)]] = true
		}
		withSilent = max(withSilent, m.serversAt(addresses))
		addresses = slices.DeleteFunc(addresses, func(at string) bool {
			expired := age >= addressPatience && at != "" && m.found[at] == "" && !m.itself[at]
			if expired {
				silent = append(silent, at)
			}
			return expired
		})
		c.Configured = max(c.Configured, m.serversAt(addresses))
	}
	if c.Configured = max(c.Configured, 1+len(others)); withSilent <= c.Configured {
		silent = nil
	}
	c.Configured = max(c.Configured, withSilent)
	if m.self.Installation != "" || chart { // each server is listed once, so a second name that leads here is stale
		c.Configured = max(c.Configured, len(m.names))
	}
	named := func(u *url.URL) bool { return net.ParseIP(u.Hostname()) == nil }
	c.OnlyItself = len(m.o.Routes) > 0 && c.Configured == 1 && c.Routed == 1 &&
		(age >= addressPatience || !slices.ContainsFunc(m.o.Routes, named))
	for id, p := range m.peers {
		if p.info.PeerProtocol == 0 {
			c.WithoutJetStream++
			if !listed[id] {
				c.Unlisted++
			}
		}
	}
	return c, silent
}

// serverBehind returns the id of the only server to which a route of the configuration has led, or else the route's host. So two
// names of one server count once.
func (m *Mesh) serverBehind(host string, addresses []string) string {
	server := ""
	for _, at := range addresses {
		id := m.found[cmp.Or(at, host)]
		if id != "" && server != "" && id != server {
			return host
		}
		server = cmp.Or(server, id)
	}
	return cmp.Or(server, host)
}

// serversAt counts the servers at the addresses of one name. A server may have an IPv4 and an IPv6 address.
func (m *Mesh) serversAt(addresses []string) int {
	ipv4, ipv6 := map[string]bool{}, map[string]bool{}
	for _, at := range addresses {
		server := cmp.Or(m.found[at], at)
		if m.itself[at] {
			server = m.self.ID
		}
		if strings.HasPrefix(at, "[") {
			ipv6[server] = true
		} else {
			ipv4[server] = true
		}
	}
	return max(len(ipv4), len(ipv6))
}

// listsChartPods reports whether the routes are those that the NATS Helm chart generates: NAME-0.NAME-headless and so on, one for each
// pod. Unlike a handwritten list, that one names no server twice.
func listsChartPods(routes []*url.URL) bool {
	if len(routes) < 2 {
		return false
	}
	name, _, _ := strings.Cut(routes[0].Hostname(), "-0.")
	for i, u := range routes {
		if !strings.HasPrefix(u.Hostname()+".", fmt.Sprintf("%s-%d.%s-headless.", name, i, name)) {
			return false
		}
	}
	return true
}
