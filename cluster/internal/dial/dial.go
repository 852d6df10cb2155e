package dial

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

// Dialer makes the connections of routes, gateways and leaf nodes. A lookup has a time limit of its own, and each address of a
// name gets the whole dial timeout. The methods wait, so a loop may only call Failed and Worked.
type Dialer struct {
	// LookupHost and connect are the network. Tests replace them before the first attempt.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	connect    func(ctx context.Context, network, address string) (net.Conn, error)

	mu       sync.Mutex        // guards the rest
	failures map[string]uint64 // by "ip:port": the number of the failure, if the last attempt there has failed
	count    uint64            // of all failures
	unnamed  map[string]bool   // by "ip:port": the certificate there has lacked the name that was expected
}

const (
	// Timeout bounds one attempt of a route or gateway to connect to one address.
	Timeout = time.Second
	// lookupTimeout bounds the lookup of a name. A resolver waits 5 s for each dead name server and each domain of its search list.
	lookupTimeout = time.Minute
	// AnswersMax bounds the addresses of a name; further ones are ignored.
	AnswersMax = 256
	// failuresMax bounds the failed addresses that a dialer remembers; it forgets all of them then.
	failuresMax = 4096
)

// ErrItself is the error for a name that has no address of another server.
var ErrItself = errors.New("all addresses lead to this server")

// New returns a dialer that uses the network of the machine.
func New() *Dialer {
	return &Dialer{
		LookupHost: func(ctx context.Context, host string) ([]string, error) {
			return net.DefaultResolver.LookupHost(ctx, host)
		},
		connect: new(net.Dialer).DialContext, failures: make(map[string]uint64), unnamed: make(map[string]bool),
	}
}

// IsName reports whether the host in "host:port" needs a lookup.
func IsName(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return false
	}
	_, err = netip.ParseAddr(host)
	return err != nil
}

// Lookup returns "ip:port" for each address of "host:port", in random order, so that servers which dial the same name spread.
func (d *Dialer) Lookup(ctx context.Context, address string) ([]string, error) {
	if !IsName(address) {
		return []string{address}, nil
	}
	host, port, _ := net.SplitHostPort(address)
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := d.LookupHost(ctx, host)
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
	all = all[:min(len(all), AnswersMax)]
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all, nil
}

// Reached describes where a connection leads.
type Reached struct {
	At     string   // "ip:port"
	Others []string // the further addresses of the name
}

// Dial connects to one of the addresses of "host:port", except those in without. Addresses whose last attempt has failed come
// last, the latest failure at the end.
func (d *Dialer) Dial(ctx context.Context, address string, timeout time.Duration, without ...string) (net.Conn, Reached, error) {
	all, err := d.Lookup(ctx, address)
	if err != nil {
		return nil, Reached{}, err
	}
	all = slices.DeleteFunc(all, func(at string) bool { return slices.Contains(without, at) })
	d.mu.Lock()
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(d.failures[a], d.failures[b]) })
	d.mu.Unlock()
	err = ErrItself
	for i, at := range all {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		var c net.Conn
		c, err = d.connect(attempt, "tcp", at)
		cancel()
		if err == nil {
			return c, Reached{at, slices.Delete(all, i, i+1)}, nil
		}
		if ctx.Err() != nil {
			break
		}
		d.Failed(at)
	}
	return nil, Reached{}, err
}

// Failed records that an address does not answer, or that its server is of no use.
func (d *Dialer) Failed(at string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.failures) >= failuresMax {
		clear(d.failures)
	}
	d.count++
	d.failures[at] = d.count
}

// Worked records that the handshake at an address has succeeded.
func (d *Dialer) Worked(at string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.failures, at)
}

// CertificateName returns the name that the certificate at address, "host:port", must have. A server that is known by its IP address
// alone is expected to have name, which another server of its cluster has. If its certificate lacks that, it needs the address instead.
func (d *Dialer) CertificateName(address, name string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if host, _, err := net.SplitHostPort(address); err == nil && d.unnamed[address] {
		return host
	}
	return name
}

// WrongName records that the certificate at "ip:port" is not valid for name. CertificateName then returns the other choice.
func (d *Dialer) WrongName(at, name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.unnamed) >= failuresMax {
		clear(d.unnamed)
	}
	d.unnamed[at] = net.ParseIP(name) == nil
}
