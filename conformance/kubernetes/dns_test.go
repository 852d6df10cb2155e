//go:build kubernetes

package kubernetes

import (
	"net"
	"net/netip"
	"strings"
)

// endpoints returns the addresses of the ready pods of a service. A host name selects one pod.
func endpoints(namespace, service, host string) (addresses []string) {
	for _, slice := range endpointSlices.all() {
		if slice.Metadata.Namespace != namespace || slice.Metadata.Labels["kubernetes.io/service-name"] != service {
			continue
		}
		for _, e := range slice.Endpoints {
			if e.Conditions.Ready && (host == "" || host == e.Hostname) {
				addresses = append(addresses, e.Addresses[0])
			}
		}
	}
	return addresses
}

func resolve(name string) []string {
	name, inCluster := strings.CutSuffix(name, ".svc.cluster.local.")
	switch labels := strings.Split(name, "."); {
	case inCluster && len(labels) == 2:
		return endpoints(labels[1], labels[0], "")
	case inCluster && len(labels) == 3:
		return endpoints(labels[2], labels[1], labels[0])
	}
	return nil
}

// serveDNS answers the queries of the pods. Source: RFC 1035, 4.1.
func serveDNS(socket net.PacketConn) {
	const headerSize, typeA, nameError = 12, 1, 3
	for {
		query := make([]byte, 1500)
		_, from, err := socket.ReadFrom(query)
		must(err)
		name, end := "", headerSize
		for ; query[end] != 0; end += 1 + int(query[end]) {
			name += string(query[end+1:][:query[end]]) + "."
		}
		addresses := resolve(strings.ToLower(name))
		answer := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[headerSize:end+5]...)
		if len(addresses) == 0 {
			answer[3] |= nameError
		} else if query[end+2] == typeA {
			answer[7] = byte(len(addresses))
			for _, address := range addresses {
				answer = append(answer, 0xc0, headerSize, 0, typeA, 0, 1, 0, 0, 0, 5, 0, 4)
				answer = append(answer, netip.MustParseAddr(address).AsSlice()...)
			}
		}
		_, _ = socket.WriteTo(answer, from) // the pod may be gone
	}
}
