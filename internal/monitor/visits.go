package monitor

import "time"

// Visiting all connections costs the loops time. So after each visit there is a pause of
// restFactor times its duration, but at most restMax.
const (
	restFactor = 4
	restMax    = time.Second
)

// visits lets only one answer at a time visit the connections.
type visits struct {
	turn chan struct{} // holds one token during a visit; guards next
	next time.Time     // earliest time of the next visit
}

// collect asks the source for connections. It returns none if the client disconnects
// before its turn. So clients that give up and ask again do not queue up.
func (m *Monitor) collect(q Query, gone <-chan struct{}) []*Conn {
	v := &m.visits
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
	case <-gone:
		return nil
	}
	select {
	case <-time.After(time.Until(v.next)):
	case <-gone:
		return nil
	}
	begun := time.Now()
	conns := m.source.Conns(q)
	now := time.Now()
	v.next = now.Add(min(restFactor*now.Sub(begun), restMax))
	return conns
}
