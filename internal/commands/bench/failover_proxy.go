package bench

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
)

// proxies carry the connections between the servers of a cluster, so that a run can cut one server off. Each server advertises its
// proxy instead of its cluster port. The first line of a connection has the id of the server that has dialled.
type proxies struct {
	addresses []string // by server
	victim    atomic.Pointer[victim]
}

type victim struct {
	server int
	id     string
}

// startProxies starts a proxy on loopback for each cluster port. They end with ctx.
func startProxies(ctx context.Context, ports []string) (*proxies, error) {
	p := new(proxies)
	for server, port := range ports {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { l.Close() })
		p.addresses = append(p.addresses, l.Addr().String())
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				go p.serve(ctx, c, server, port)
			}
		}()
	}
	return p, nil
}

// cutOff stops all bytes from and to a server. The connections stay open.
func (p *proxies) cutOff(server int, id string) { p.victim.Store(&victim{server, id}) }

func (p *proxies) serve(ctx context.Context, dialler net.Conn, server int, port string) {
	defer dialler.Close()
	target, err := net.Dial("tcp", port)
	if err != nil {
		return
	}
	defer target.Close()
	defer context.AfterFunc(ctx, func() { dialler.Close(); target.Close() })()
	var hello atomic.Pointer[string]
	hello.Store(new(string))
	pass := func(to net.Conn, from io.Reader) {
		defer to.Close()
		for buf := make([]byte, 64<<10); ; {
			n, err := from.Read(buf)
			if v := p.victim.Load(); v != nil && (v.server == server || strings.Contains(*hello.Load(), v.id)) {
				<-ctx.Done()
				return
			}
			if _, failed := to.Write(buf[:n]); err != nil || failed != nil {
				return
			}
		}
	}
	go pass(dialler, target)
	in := bufio.NewReader(dialler)
	line, _ := in.ReadString('\n') // pass meets an error again
	hello.Store(&line)
	pass(target, io.MultiReader(strings.NewReader(line), in))
}
