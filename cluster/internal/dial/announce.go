package dial

import (
	"net"
	"net/netip"
	"strconv"
)

// Announced returns the address that this server advertises: the parts of advertise, or else the listen address.
func Announced(host string, port int, advertise string) (string, int) {
	if h, p, err := net.SplitHostPort(advertise); err == nil {
		host = h
		if n, _ := strconv.Atoi(p); n > 0 {
			port = n
		}
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		host = firstAddress(host)
	}
	return host, port
}

// firstAddress returns an address of this machine that others can reach, or host if there is none.
func firstAddress(host string) string {
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return host
}
