package findings

import (
	"net"
	"net/url"

	"peregrine/internal/seams/survey"
)

// addressOf returns the IP address of a route to a member, or "".
func (c *checkup) addressOf(name string) string {
	for _, l := range c.server.Links {
		if l.Kind == survey.Route && l.Remote == name {
			return l.IP
		}
	}
	return ""
}

// locate turns the URL on which a member's dashboard listens into one that works outside that member. address is the IP address of
// the member, or "" for this server. The result is empty if there is no such URL.
func locate(dashboard, address string) string {
	u, err := url.Parse(dashboard)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") {
		return ""
	}
	host := u.Hostname()
	switch {
	case host == "" || net.ParseIP(host).IsUnspecified():
		if address == "" {
			return ""
		}
		host = address
	case isLoopback(host) && address != "" && !isLoopback(address): // the URL would lead to the reader's own machine
		return ""
	}
	return (&url.URL{Scheme: u.Scheme, Host: net.JoinHostPort(host, u.Port()), Path: u.Path}).String()
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
