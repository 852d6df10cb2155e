package cluster

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// dialer makes the connections of routes, gateways and leaf nodes. A lookup has a time limit of its own, and each address of a
// name gets the whole dial timeout. The methods wait, so a loop may only call failed and worked.
type dialer struct {
	// lookupHost and connect are the network. Tests replace them before the first attempt.
	lookupHost func(ctx context.Context, host string) ([]string, error)
	connect    func(ctx context.Context, network, address string) (net.Conn, error)

	mu       sync.Mutex        // guards the rest
	failures map[string]uint64 // by "ip:port": the number of the failure, if the last attempt there has failed
	count    uint64            // of all failures
}

const (
	// dialTimeout bounds one attempt of a route or gateway to connect to one address.
	dialTimeout = time.Second
	// lookupTimeout bounds the lookup of a name. A resolver waits 5 s for each dead name server and each domain of its search list.
	lookupTimeout = time.Minute
	// answersMax bounds the addresses of a name; further ones are ignored.
	answersMax = 256
	// failuresMax bounds the failed addresses that a dialer remembers; it forgets all of them then.
	failuresMax = 4096
)

// errItself is the error for a name that has no address of another server.
var errItself = errors.New("all addresses lead to this server")

func newDialer() *dialer {
	return &dialer{
		lookupHost: func(ctx context.Context, host string) ([]string, error) {
			return net.DefaultResolver.LookupHost(ctx, host)
		},
		connect: new(net.Dialer).DialContext, failures: make(map[string]uint64),
	}
}

// SetResolver replaces the function that finds the IP addresses of a host name. It must be called before the first attempt to connect.
func (s *Links) SetResolver(lookupHost func(ctx context.Context, host string) ([]string, error)) {
	s.dialer.lookupHost = lookupHost
}

// isName reports whether the host in "host:port" needs a lookup.
func isName(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return false
	}
	_, err = netip.ParseAddr(host)
	return err != nil
}

// lookup returns "ip:port" for each address of "host:port", in random order, so that servers which dial the same name spread.
func (d *dialer) lookup(ctx context.Context, address string) ([]string, error) {
	if !isName(address) {
		return []string{address}, nil
	}
	host, port, _ := net.SplitHostPort(address)
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := d.lookupHost(ctx, host)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	all := make([]string, len(ips))
	for i, ip := range ips {
		all[i] = net.JoinHostPort(ip, port)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	all = all[:min(len(all), answersMax)]
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all, nil
}

// reportDue reports whether a failed attempt to connect is an error in the log: the first one, and each one of a number. attempt begins with 1.
func reportDue(attempt, each int) bool { return attempt == 1 || attempt%max(each, 1) == 0 }

// reached describes where a connection leads.
type reached struct {
	at     string   // "ip:port"
	others []string // the further addresses of the name
}

// dial connects to one of the addresses of "host:port", except those in without. Addresses whose last attempt has failed come
// last, the latest failure at the end.
func (d *dialer) dial(ctx context.Context, address string, timeout time.Duration, without ...string) (net.Conn, reached, error) {
	all, err := d.lookup(ctx, address)
	if err != nil {
		return nil, reached{}, err
	}
	all = slices.DeleteFunc(all, func(at string) bool { return slices.Contains(without, at) })
	d.mu.Lock()
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(d.failures[a], d.failures[b]) })
	d.mu.Unlock()
	err = errItself
	for i, at := range all {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		var c net.Conn
		c, err = d.connect(attempt, "tcp", at)
		cancel()
		if err == nil {
			return c, reached{at, slices.Delete(all, i, i+1)}, nil
		}
		if ctx.Err() != nil {
			break
		}
		d.failed(at)
	}
	return nil, reached{}, err
}

// failed notes that an address does not answer, or that its server is of no use.
func (d *dialer) failed(at string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.failures) >= failuresMax {
		clear(d.failures)
	}
	d.count++
	d.failures[at] = d.count
}

// worked notes that the handshake at an address has succeeded.
func (d *dialer) worked(at string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.failures, at)
}
