package link

import (
	"slices"

	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
)

// The subscriptions of clustered streams, see internal/delivery/capture.go, do not reach all links alike:
//
//	                              a leader's              a capture
//	route that knows tags         under the stream's tag  never
//	other route, link to a hub    as plain interest       never; these send to each server with interest
//	gateway, link to a leaf node  as plain interest       as plain interest, which outlasts elections

func (l *Link) knowsTags() bool {
	return l.Traits.Type == TypeRoute && l.Neighbour != nil && l.Neighbour.StreamTags
}

// weight is Dialect.Weight including the subscriptions of streams.
func (l *Link) weight(cluster string, e *Entry) int32 {
	own := e.Own
	if e.Leaders > 0 && e.Plain != l.knowsTags() {
		e.Own += e.Leaders
	}
	if l.Traits.Type != TypeRoute && !l.Traits.ToHub {
		e.Own += e.Captures
	}
	weight := l.dialect.Weight(l, cluster, e)
	e.Own = own
	return weight
}

// changeOwn adds to the subscriptions of this server.
func (table *InterestTable) changeOwn(d *delivery.Dispatcher, i Interest, by int32) {
	plain := Interest{Subject: i.Subject}
	switch {
	case i.Queue == delivery.CaptureQueue:
		table.change(d, plain, Behind{Weight: by, role: delivery.StreamCapture})
	case peers.IsTag(i.Queue):
		table.change(d, plain, Behind{Weight: by, role: delivery.StreamLeader})
		table.change(d, i, Behind{Weight: by, role: delivery.StreamLeader})
	default:
		table.change(d, i, Behind{Weight: by})
	}
}

// Version returns a number that rises when a link gets new interest.
func (table *InterestTable) Version() uint64 { return table.version.Load() }

// FeedsLeaders reports whether a link brings messages of an account, or of its exporters, that no server captures.
func (s *Registry) FeedsLeaders(account string) bool {
	return slices.ContainsFunc(s.SourceAccounts(account), func(name string) bool {
		acc := s.Config.Account(name)
		return acc != nil && slices.ContainsFunc(TableOf(acc).Audience(), func(l *Link) bool {
			return l.Traits.ToHub || (l.Traits.Type == TypeRoute && !(l.knowsTags() && l.Neighbour.Replicates))
		})
	})
}
