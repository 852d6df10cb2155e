package monitor

import (
	"cmp"
	"maps"
	"net/netip"
	"reflect"
)

// upgrade fills the fields of c that a Source has left empty from the deprecated ones.
func (c *Conn) upgrade() {
	c.ID = cmp.Or(c.ID, c.CID)
	c.Pending = cmp.Or(c.Pending, c.PendingBytes)
	c.NumSubs = cmp.Or(c.NumSubs, c.Subscriptions)
	c.Opened = cmp.Or(c.Opened, c.Start)
	c.Closed = cmp.Or(c.Closed, c.Stop)
	if c.IP != "" && !c.Peer.IsValid() {
		address, _ := netip.ParseAddr(c.IP) // an invalid address is shown as such
		c.Peer = netip.AddrPortFrom(address, uint16(c.Port))
	}
	for i := range c.Subs {
		if s := &c.Subs[i]; s.Msgs != 0 && s.Delivered == 0 {
			s.Delivered = s.Msgs
		}
	}
}

// options returns id.Options together with the deprecated fields that a Source has set.
func (id *Identity) options() map[string]any {
	all := map[string]any{
		"host": id.Host, "max_connections": id.MaxConnections, "max_subscriptions": id.MaxSubscriptions,
		"max_control_line": id.MaxControlLine, "max_payload": id.MaxPayload, "max_pending": id.MaxPending,
		"ping_interval": id.PingInterval, "ping_max": id.PingMax, "write_deadline": id.WriteDeadline,
		"write_timeout": id.WriteTimeout, "tags": id.Tags, "metadata": id.Metadata,
	}
	maps.DeleteFunc(all, func(_ string, value any) bool { return reflect.ValueOf(value).IsZero() })
	maps.Copy(all, id.Options)
	return all
}
