package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// Server is a candidate.
type Server struct {
	ID   peers.ServerID
	Name string
	assignment.Resources
	Up, Draining bool
	Cordoned     bool // it gets no new replicas
	LacksVolume  bool // streams wait for its former data directory, so its present one may be given up
	Used         Bytes
	Load
}

// Bytes are sizes of streams in memory and in files.
type Bytes struct{ Memory, Storage int64 }

// Load is what the assignments put on a server.
type Load struct {
	Reserved        Bytes // by max_bytes
	Streams, Groups int
	Preferred       int // groups whose preferred leader is this server
}

// Add counts the replica of s on a server. sign is 1 or -1.
func (l *Load) Add(s *assignment.Stream, server peers.ServerID, sign int) {
	n := int64(sign) * max(s.Config.MaxBytes, 0)
	if s.Config.Storage == api.StorageMemory {
		l.Reserved.Memory += n
	} else {
		l.Reserved.Storage += n
	}
	l.Streams += sign
	if s.Group != 0 {
		l.Groups += sign
	}
	if len(s.InitialVoters) > 0 && s.InitialVoters[0].Server() == server {
		l.Preferred += sign
	}
}

// Free returns the bytes of a storage that are neither used nor reserved.
func (s *Server) Free(storage api.Storage) int64 {
	if storage == api.StorageMemory {
		return max(s.MaxMemory-max(s.Used.Memory, s.Reserved.Memory), 0)
	}
	return max(s.MaxStorage-max(s.Used.Storage, s.Reserved.Storage), 0)
}

// Unreserved returns the bytes of a storage that no max_bytes has reserved.
func (s *Server) Unreserved(storage api.Storage) int64 {
	if storage == api.StorageMemory {
		return max(s.MaxMemory-s.Reserved.Memory, 0)
	}
	return max(s.MaxStorage-s.Reserved.Storage, 0)
}

// Cluster is the set of candidates with the settings that apply to all of them. The candidates may be in several clusters.
type Cluster struct {
	// Name is the cluster of a stream whose placement names none. If the stream does not fit there, Place tries the
	// clusters in Overflow, in their order.
	Name      string
	Overflow  []string
	UniqueTag string // the prefix of the tags in which the replicas of a stream must differ; may be empty
	Servers   []Server
	// LeftOut are servers that the caller has ruled out. They only add their reasons to the error of Complete.
	LeftOut []Server
}

// refusals collects the reasons why servers were left out.
type refusals struct {
	offline, excluded, cordoned, full, notUnique, atLimit, otherCluster bool
	missingTags, excludedTags                                           []string
}

// Place returns the servers of a new stream, the preferred leader first. All of them are in one cluster.
// Errors: api.ErrClusterNoPeers.
func (c *Cluster) Place(cfg *api.StreamConfig) ([]peers.ServerID, *api.Error) {
	var why refusals
	for _, name := range c.Choices(cfg.Placement) {
		if ids := c.placeIn(name, cfg, &why); ids != nil {
			return ids, nil
		}
	}
	return nil, why.err()
}

// Choices returns the clusters that may get a stream with this placement, the best one first. p may be nil.
func (c *Cluster) Choices(p *api.Placement) []string {
	if p != nil && p.Cluster != "" {
		return []string{p.Cluster}
	}
	return append([]string{c.Name}, c.Overflow...)
}

// placeIn is Place for one cluster. It returns nil if the stream does not fit.
func (c *Cluster) placeIn(cluster string, cfg *api.StreamConfig, why *refusals) []peers.ServerID {
	wish := cmp.Or(cfg.Placement, &api.Placement{})
	replicas := max(cfg.Replicas, 1)
	var fit []*Server
	known := false
	for i := range c.Servers {
		if s := &c.Servers[i]; c.has(s, cluster) {
			known = true
			if s.fits(cfg, wish.Tags, why) {
				fit = append(fit, s)
			}
		}
	}
	why.otherCluster = why.otherCluster || !known
	slices.SortFunc(fit, func(a, b *Server) int { return rank(cfg, a, b) })
	chosen := c.distinct(fit, wish.Tags, replicas, why)
	up := 0
	for _, s := range chosen {
		if s.Up {
			up++
		} else {
			why.offline = true
		}
	}
	if len(chosen) < replicas || 2*up <= replicas {
		return nil
	}
	slices.SortStableFunc(chosen, func(a, b *Server) int { return cmp.Or(availability(a, b), cmp.Compare(a.Preferred, b.Preferred)) })
	ids := make([]peers.ServerID, replicas)
	for i, s := range chosen {
		ids[i] = s.ID
	}
	return ids
}

// has reports whether a server is in the named cluster. A server without a cluster is in c.Name.
func (c *Cluster) has(s *Server, name string) bool { return name == cmp.Or(s.Cluster, c.Name) }

func (s *Server) fits(cfg *api.StreamConfig, tags []string, why *refusals) bool {
	switch {
	case s.hasTag("!jetstream"):
		why.excluded = true
	case !s.matches(tags, why):
	case s.Cordoned:
		why.cordoned = true
	case cfg.MaxBytes > s.Free(cfg.Storage):
		why.full = true
	case cfg.Replicas > 1 && s.MaxHAAssets > 0 && s.Groups >= s.MaxHAAssets:
		why.atLimit = true
	case cfg.Replicas <= 1 && s.Draining:
		why.offline = true
	default:
		return true
	}
	return false
}

func (s *Server) hasTag(tag string) bool {
	return slices.ContainsFunc(s.Tags, func(own string) bool { return strings.EqualFold(own, tag) })
}

// matches reports whether the server has all tags, and none of those that begin with "!".
func (s *Server) matches(tags []string, why *refusals) bool {
	for _, tag := range tags {
		switch name, excludes := strings.CutPrefix(tag, "!"); {
		case excludes && s.hasTag(name):
			why.excludedTags = append(why.excludedTags, name)
			return false
		case !excludes && !s.hasTag(name):
			why.missingTags = append(why.missingTags, name)
			return false
		}
	}
	return true
}

// Matches reports whether a stream with this placement may stay on a server of the cluster.
func (c *Cluster) Matches(s *Server, p *api.Placement) bool {
	return p == nil || ((p.Cluster == "" || c.has(s, p.Cluster)) && s.matches(p.Tags, &refusals{}))
}

func rank(cfg *api.StreamConfig, a, b *Server) int {
	free := cmp.Compare(b.Free(cfg.Storage), a.Free(cfg.Storage))
	groups := 0
	room := free
	if cfg.MaxBytes <= 0 { // limits that follow from the disks differ a little, and one server would get all streams
		room = trueFirst(a.Free(cfg.Storage) > 0, b.Free(cfg.Storage) > 0)
	}
	if cfg.Replicas > 1 {
		groups = cmp.Compare(a.Groups, b.Groups)
	}
	return cmp.Or(availability(a, b), room, groups, cmp.Compare(a.Streams, b.Streams), free, cmp.Compare(a.Name, b.Name))
}

func availability(a, b *Server) int {
	return cmp.Or(trueFirst(a.Up, b.Up), trueFirst(!a.Draining, !b.Draining), trueFirst(!a.LacksVolume, !b.LacksVolume))
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// distinct returns the first n servers that differ in the unique tag. A requested tag with its prefix turns that rule off.
func (c *Cluster) distinct(ranked []*Server, requested []string, n int, why *refusals) (chosen []*Server) {
	isUnique := func(tag string) bool { return strings.HasPrefix(strings.ToLower(tag), strings.ToLower(c.UniqueTag)) }
	if c.UniqueTag == "" || slices.ContainsFunc(requested, isUnique) {
		return ranked[:min(n, len(ranked))]
	}
	for _, s := range ranked {
		i := slices.IndexFunc(s.Tags, isUnique)
		if i < 0 || slices.ContainsFunc(chosen, func(other *Server) bool { return other.hasTag(s.Tags[i]) }) {
			why.notUnique = true
		} else if chosen = append(chosen, s); len(chosen) == n {
			break
		}
	}
	return chosen
}

func (r *refusals) err() *api.Error {
	parts := []string{"no suitable peers for placement"}
	add := func(applies bool, text string) {
		if applies {
			parts = append(parts, text)
		}
	}
	add(r.offline, "peer offline")
	add(r.excluded, "exclude tag set")
	add(r.cordoned, "peer cordoned")
	add(r.full, "insufficient storage")
	add(r.notUnique, "server tag not unique")
	add(r.atLimit, "miscellaneous issue")
	add(r.otherCluster, "jetstream not enabled in cluster")
	add(len(r.missingTags) > 0, "tags not matched "+quoted(r.missingTags))
	add(len(r.excludedTags) > 0, "tags excluded "+quoted(r.excludedTags))
	return api.ErrClusterNoPeers.With(strings.Join(parts, ", "))
}

func quoted(tags []string) string {
	slices.Sort(tags)
	return "['" + strings.Join(slices.Compact(tags), "', '") + "']"
}

// Successor returns the server that a request to step down asks for. The servers of c are the voters of the group,
// the leader included. 0 leaves the choice to raft. Errors: api.ErrClusterNoPeers.
func (c *Cluster) Successor(leader peers.ServerID, wish *api.Placement) (peers.ServerID, *api.Error) {
	wish = cmp.Or(wish, &api.Placement{})
	if wish.Preferred != "" {
		switch i := slices.IndexFunc(c.Servers, func(s Server) bool { return s.Name == wish.Preferred && s.Up }); {
		case i < 0:
			return 0, api.ErrClusterNoPeers.With(fmt.Sprintf("preferred server %q not known", wish.Preferred))
		case c.Servers[i].ID == leader:
			return 0, api.ErrClusterNoPeers.With(fmt.Sprintf("preferred server %q is already leader", wish.Preferred))
		default:
			return c.Servers[i].ID, nil
		}
	}
	for i := range c.Servers {
		if s := &c.Servers[i]; s.ID != leader && s.Up && !s.Draining && c.Matches(s, wish) {
			return s.ID, nil
		}
	}
	if wish.Cluster == "" && len(wish.Tags) == 0 {
		return 0, nil
	}
	return 0, api.ErrClusterNoPeers.With("no replacement peer connected")
}
