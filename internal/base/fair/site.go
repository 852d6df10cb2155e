package fair

import "net/netip"

// Site returns the address itself or, for IPv6, that of its /64 network, since one site
// owns all of it.
func Site(address netip.Addr) netip.Addr {
	address = address.Unmap().WithZone("")
	if address.Is6() {
		address = netip.PrefixFrom(address, 64).Masked().Addr()
	}
	return address
}
