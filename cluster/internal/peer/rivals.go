package peer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
)

// Servers of different clusters get no session. They learn each other's standing from the handshake, which the dialler repeats.

// rival is a process whose last handshake has named another cluster.
type rival struct {
	peers.Rival
	heardAt time.Time
}

const (
	// rivalTime exceeds several pauses between two attempts to connect.
	rivalTime = 10 * time.Second
	// rivalsMax bounds the remembered rivals. Further ones are ignored.
	rivalsMax = 256
)

// SetStanding implements peers.Rivalry.
func (n *Network) SetStanding(s peers.Standing) { n.standing.Store(uint32(s)) }

// Rivals implements peers.Rivalry.
func (n *Network) Rivals() (list []peers.Rival) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for process, r := range n.rivals {
		if time.Since(r.heardAt) >= rivalTime {
			continue
		}
		if _, routed := n.target(process); routed {
			list = append(list, r.Rival)
		}
	}
	slices.SortFunc(list, func(a, b peers.Rival) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Cluster, b.Cluster))
	})
	return list
}

// checkRival returns an error if the sender of h belongs to another cluster, and remembers that. The caller holds the lock.
func (n *Network) checkRival(h *hello) error {
	delete(n.rivals, h.Process)
	maps.DeleteFunc(n.rivals, func(_ string, r rival) bool { return time.Since(r.heardAt) >= rivalTime })
	err := n.checkCluster(h.Cluster)
	if err != nil && len(n.rivals) < rivalsMax {
		n.rivals[h.Process] = rival{peers.Rival{Name: h.Name, Cluster: h.Cluster, Standing: h.Standing}, time.Now()}
	}
	return err
}

// SetStanding implements peers.Rivalry.
func (d *Domain) SetStanding(s peers.Standing) {
	d.near.SetStanding(s)
	d.far.SetStanding(s)
}

// Rivals implements peers.Rivalry.
func (d *Domain) Rivals() []peers.Rival { return append(d.near.Rivals(), d.far.Rivals()...) }
