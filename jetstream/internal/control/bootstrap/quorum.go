package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"peregrine/internal/seams/peers"
)

// A site is a cluster of servers with routes between them. The word keeps it apart from the cluster that is bootstrapped.
type site struct {
	expected int              // 0: no server of the site is heard
	servers  []peers.ServerID // that are heard
}

// sites are the sites that take part in the bootstrap, by name. Two quorums share a site, and a server in that site.
type sites map[string]*site

// survey returns the sites as this server sees them now. It leaves out the sites of leaf nodes, so the result lacks the own
// site if that has one. sure is false if further sites with JetStream may appear soon.
func (b *Bootstrapper) survey(others []peers.ServerID) (all sites, sure bool) {
	all = sites{b.options.Site: {expected: b.expected, servers: []peers.ServerID{b.id.Server}}}
	for _, peer := range others {
		s := b.heard[peer]
		if all[s.Site] == nil {
			all[s.Site] = new(site)
		}
		at := all[s.Site]
		at.servers = append(at.servers, peer)
		at.expected = max(at.expected, len(at.servers), s.Expected)
	}
	sure = true
	if b.options.Gateways != nil {
		for _, g := range b.options.Gateways() {
			if all[g.Name] == nil && g.Without {
				sure = false
			} else if all[g.Name] == nil {
				all[g.Name] = new(site)
			}
		}
		sure = sure && len(all) > 1
	}
	for _, peer := range others {
		if s := b.heard[peer]; s.Leaf {
			delete(all, s.Site)
		}
	}
	if b.leaf {
		delete(all, b.options.Site)
	}
	return all, sure
}

// quorum reports whether the servers that count are a majority in a majority of the sites.
func (all sites) quorum(counts func(peers.ServerID) bool) bool {
	agreeing := 0
	for _, s := range all {
		if n := len(slices.DeleteFunc(slices.Clone(s.servers), func(id peers.ServerID) bool { return !counts(id) })); 2*n > s.expected {
			agreeing++
		}
	}
	return 2*agreeing > len(all)
}

// complete reports whether all expected servers are heard.
func (all sites) complete() bool {
	for _, s := range all {
		if len(s.servers) != max(s.expected, 1) {
			return false
		}
	}
	return true
}

// servers returns the servers of all sites, ordered by id.
func (all sites) servers() (list []peers.ServerID) {
	for _, s := range all {
		list = append(list, s.servers...)
	}
	slices.Sort(list)
	return list
}

// attendance says for the log how many servers are connected.
func (all sites) attendance() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch s := all[name]; {
		case len(all) == 1:
			return fmt.Sprintf("%d of %d are connected", len(s.servers), s.expected)
		case s.expected == 0:
			parts = append(parts, fmt.Sprintf("none in %q", name))
		default:
			parts = append(parts, fmt.Sprintf("%d of %d in %q", len(s.servers), s.expected, name))
		}
	}
	if len(parts) == 0 {
		return "no server of the hub is connected"
	}
	return "connected are " + strings.Join(parts, ", ")
}
