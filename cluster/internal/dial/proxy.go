package dial

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"peregrine/loop"
)

// HTTPProxy is an HTTP proxy on the way to a hub.
type HTTPProxy struct {
	URL                *url.URL
	Username, Password string
	Timeout            time.Duration // for the connection to each address of the proxy, and again for its answer
	TLSTimeout         time.Duration // for the handshake with an https proxy; 0 is Timeout
	TLS                *tls.Config   // for an https proxy; nil: the machine's authorities
}

// proxyAnswerMax bounds the proxy's answer in bytes.
const proxyAnswerMax = 16 << 10

// ThroughProxy connects to address through the proxy. ctx ends with the server; each step has a time limit of its own.
func (d *Dialer) ThroughProxy(ctx context.Context, p *HTTPProxy, address string) (net.Conn, Reached, error) {
	port := p.URL.Port()
	if port == "" {
		port = map[bool]string{true: "443", false: "80"}[p.URL.Scheme == "https"]
	}
	socket, where, err := d.Dial(ctx, net.JoinHostPort(p.URL.Hostname(), port), p.Timeout)
	if err != nil {
		return nil, where, fmt.Errorf("connecting to the proxy: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer stop()
	c, err := p.secure(socket)
	if err == nil {
		err = p.ask(c, address)
	}
	if err != nil {
		d.Failed(where.At)
		socket.Close()
		return nil, where, err
	}
	if c != socket {
		c, err = loop.Bridge(c)
	}
	return c, where, err
}

// secure makes the TLS handshake with an https proxy. It returns c itself for other proxies.
func (p *HTTPProxy) secure(c net.Conn) (net.Conn, error) {
	if p.URL.Scheme != "https" {
		return c, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if p.TLS != nil {
		config = p.TLS.Clone()
	}
	if config.ServerName == "" {
		config.ServerName = p.URL.Hostname()
	}
	secured := tls.Client(c, config)
	_ = c.SetDeadline(time.Now().Add(cmp.Or(p.TLSTimeout, p.Timeout)))
	if err := secured.Handshake(); err != nil {
		return nil, fmt.Errorf("proxy TLS handshake failed: %w", err)
	}
	return secured, nil
}

// ask makes the proxy connect to address. It reads no byte behind the answer: the hub speaks first.
func (p *HTTPProxy) ask(c net.Conn, address string) error {
	_ = c.SetDeadline(time.Now().Add(p.Timeout))
	request := "CONNECT " + address + " HTTP/1.1\r\nHost: " + address + "\r\n"
	if p.Username != "" {
		request += "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(p.Username+":"+p.Password)) + "\r\n"
	}
	if _, err := io.WriteString(c, request+"\r\n"); err != nil {
		return fmt.Errorf("writing to the proxy: %w", err)
	}
	var answer []byte
	for one := make([]byte, 1); !bytes.HasSuffix(answer, []byte("\r\n\r\n")); answer = append(answer, one[0]) {
		if len(answer) == proxyAnswerMax {
			return errors.New("proxy CONNECT failed: the answer is too long")
		}
		if _, err := io.ReadFull(c, one); err != nil {
			return fmt.Errorf("reading the answer of the proxy: %w", err)
		}
	}
	r, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), &http.Request{Method: http.MethodConnect})
	if err != nil {
		return fmt.Errorf("invalid answer of the proxy: %w", err)
	}
	defer r.Body.Close()
	if r.StatusCode/100 != 2 { // RFC 9110, 9.3.6
		return fmt.Errorf("proxy CONNECT failed: %s", r.Status)
	}
	return c.SetDeadline(time.Time{})
}
