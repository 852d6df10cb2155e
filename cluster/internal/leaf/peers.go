package leaf

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
)

// leafPeer identifies the server at the other end of a leaf link, for decisions about several links.
type leafPeer struct {
	account       string // on this server
	name          string
	cluster       string
	remoteAccount string
	dialled       bool // this server has dialled
}

// source returns the value for Link.Source. Two links have the same value if one remote of one leaf node has dialled both.
func (p *leafPeer) source() string {
	if !p.replaceable() {
		return ""
	}
	return fmt.Sprintf("%q %q %q %q", p.account, p.name, p.cluster, p.remoteAccount)
}

// replaceable reports whether the peer says enough to be recognised when it dials again.
func (p *leafPeer) replaceable() bool { return !p.dialled && p.remoteAccount != "" }

// leafPeers are the leaf links of a server. It decides which of them may exist; the caller
// closes the others. No decision takes longer if there are many links.
type leafPeers struct {
	links    map[link.ID]leafPeer
	newest   map[leafPeer]link.ID // of the links that are replaceable
	accepted map[leafSource]int   // numbers of the links that other servers have dialled
}

// leafSource is an account of this server and a cluster that is linked with it.
type leafSource struct{ account, cluster string }

func newLeafPeers() *leafPeers {
	return &leafPeers{make(map[link.ID]leafPeer), make(map[leafPeer]link.ID), make(map[leafSource]int)}
}

// add registers a link that has finished its handshake. It returns the link that it replaces, if any.
// loop is set if this account is already connected with a server of the same cluster in the
// other direction.
func (p *leafPeers) add(id link.ID, peer leafPeer) (old link.ID, replaces, loop bool) {
	source := leafSource{peer.account, peer.cluster}
	if !peer.dialled {
		p.accepted[source]++
	} else if peer.cluster != "" && p.accepted[source] > 0 {
		return 0, false, true
	}
	if peer.replaceable() {
		old, replaces = p.newest[peer]
		p.newest[peer] = id
	}
	p.links[id] = peer
	return old, replaces, false
}

// remove forgets a link, if it is registered.
func (p *leafPeers) remove(id link.ID) {
	peer, ok := p.links[id]
	delete(p.links, id)
	if !ok || peer.dialled {
		return
	}
	if p.newest[peer] == id {
		delete(p.newest, peer)
	}
	source := leafSource{peer.account, peer.cluster}
	if p.accepted[source]--; p.accepted[source] == 0 {
		delete(p.accepted, source)
	}
}

// addresses are the servers that a remote may be reached at. The first one is next. They identify the remote while a
// reload does not remove it.
type addresses struct {
	configured []*url.URL
	list       []*url.URL
	own        map[string]bool // "ip:port" and "host:port" that lead only to the cluster of this server
}

func newAddresses(configured []*url.URL, shuffle func(n int, swap func(i, j int))) *addresses {
	a := &addresses{configured: configured, list: slices.Clone(configured)}
	if shuffle != nil {
		shuffle(len(a.list), func(i, j int) { a.list[i], a.list[j] = a.list[j], a.list[i] })
	}
	return a
}

// next returns the next address, and moves it to the end.
func (a *addresses) next() *url.URL {
	u := a.list[0]
	a.list = append(a.list[1:len(a.list):len(a.list)], u)
	return u
}

// noteOwn records that an attempt has reached the cluster of this server. It reports whether the remote has other addresses.
func (a *addresses) noteOwn(d *dialAttempt) (others bool) {
	if a.own == nil || len(a.own) > 2*dial.AnswersMax {
		a.own = make(map[string]bool)
	}
	a.own[d.At] = true
	a.own[d.address] = !slices.ContainsFunc(d.Others, func(at string) bool { return !a.own[at] })
	return slices.ContainsFunc(a.list, func(u *url.URL) bool { return !a.own[u.Host] })
}

// discover replaces the discovered addresses with hosts. New addresses come first. The others keep their order, because a
// server that refuses the login also advertises addresses, and that server must be tried last. New addresses have the
// credentials of the first one in the configuration that has some.
func (a *addresses) discover(hosts []string) {
	if len(hosts) == 0 {
		return
	}
	var user *url.Userinfo
	for _, u := range a.configured {
		if user == nil {
			user = u.User
		}
	}
	var list []*url.URL
	for _, host := range hosts {
		if !slices.ContainsFunc(a.list, func(u *url.URL) bool { return u.Host == host }) {
			list = append(list, &url.URL{Scheme: a.configured[0].Scheme, Host: host, User: user, Path: a.configured[0].Path})
		}
	}
	for _, u := range a.list {
		if slices.Contains(a.configured, u) || slices.Contains(hosts, u.Host) {
			list = append(list, u)
		}
	}
	a.list = list
}

// serverName returns the name that the certificate at an address must have. A server that is known by
// its address alone has a name of the configuration.
func (a *addresses) serverName(u *url.URL) string {
	if net.ParseIP(u.Hostname()) != nil {
		for _, c := range a.configured {
			if net.ParseIP(c.Hostname()) == nil {
				return c.Hostname()
			}
		}
	}
	return u.Hostname()
}

// leafPause is how long a server waits before it dials again after a problem that needs a change of
// some configuration.
const leafPause = 30 * time.Second

// pauseAfter returns how long a server waits before it dials again, in addition to the usual pause. text is
// the error that has ended the link.
func pauseAfter(text string) time.Duration {
	switch {
	case strings.Contains(text, "Loop detected"), strings.Contains(text, "same cluster name"):
		return leafPause
	case strings.Contains(text, "minimum version"):
		return 5 * time.Second
	}
	return 0
}

// olderThan reports whether a version of the form 2.10.3 or 2.10.3-beta is older than another one.
func olderThan(version, than string) bool {
	a, b := versionNumbers(version), versionNumbers(than)
	return slices.Compare(a[:], b[:]) < 0
}

func versionNumbers(v string) (n [3]int) {
	v, _, _ = strings.Cut(strings.TrimPrefix(v, "v"), "-")
	for i, part := range strings.SplitN(v, ".", 3) {
		n[i], _ = strconv.Atoi(part)
	}
	return n
}
