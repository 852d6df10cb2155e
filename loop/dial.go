package loop

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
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

// Descriptor returns a descriptor of c for Group.AdoptLink, and closes c. peer is not valid if c is no TCP
// connection.
func Descriptor(c net.Conn) (fd int, peer netip.AddrPort, err error) {
	defer c.Close() // the descriptor is a copy
	if tcp, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		peer = tcp.AddrPort()
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0, netip.AddrPort{}, errors.New("loop: not a socket")
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, netip.AddrPort{}, err
	}
	var failed error
	if err = raw.Control(func(from uintptr) { fd, failed = unix.FcntlInt(from, unix.F_DUPFD_CLOEXEC, 0) }); err == nil {
		err = failed
	}
	if err == nil {
		err = unix.SetNonblock(fd, true)
	}
	return fd, netip.AddrPortFrom(peer.Addr().Unmap(), peer.Port()), err
}

// Bridge returns a socket that leads to c, whatever c is: a loop serves only sockets. Both end together.
func Bridge(c net.Conn) (net.Conn, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		c.Close()
		return nil, err
	}
	var ends [2]net.Conn
	for i, fd := range pair {
		unix.CloseOnExec(fd)
		f := os.NewFile(uintptr(fd), "bridge")
		if ends[i], err = net.FileConn(f); err != nil {
			c.Close()
			return nil, errors.Join(err, f.Close())
		}
		_ = f.Close() // FileConn has a copy
	}
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
		from.Close()
	}
	go pass(ends[1], c)
	go pass(c, ends[1])
	return ends[0], nil
}
