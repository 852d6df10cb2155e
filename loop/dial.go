package loop

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"
)

// Dial connects to address, "host:port", with d, and returns a descriptor for Group.AdoptLink. It
// tries the addresses of a name in random order, so that servers that dial the same name spread over
// them. It waits, so it must not be called on a loop.
//
// Deprecated: Dial with package net, and pass the connection to Descriptor.
func Dial(ctx context.Context, d *net.Dialer, address string) (fd int, peer netip.AddrPort, err error) {
	c, err := dialAny(ctx, d, address)
	if err != nil {
		return 0, netip.AddrPort{}, err
	}
	return Descriptor(c)
}

func dialAny(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) != nil {
		return d.DialContext(ctx, "tcp", address)
	}
	names := d.Resolver
	if names == nil {
		names = net.DefaultResolver
	}
	all, err := names.LookupHost(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for i, ip := range all {
		var c net.Conn
		if c, err = dialPart(ctx, d, net.JoinHostPort(ip, port), len(all)-i); err == nil {
			return c, nil
		}
	}
	return nil, err
}

// dialPart dials with an equal share of the time that is left for several addresses.
func dialPart(ctx context.Context, d *net.Dialer, address string, addresses int) (net.Conn, error) {
	if end, ok := ctx.Deadline(); ok {
		part, cancel := context.WithTimeout(ctx, time.Until(end)/time.Duration(addresses))
		defer cancel()
		ctx = part
	}
	return d.DialContext(ctx, "tcp", address)
}
