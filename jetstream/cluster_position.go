package jetstream

import (
	"cmp"
	"sync/atomic"

	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/raft"
)

// reportedPosition limits the end of the commit log that the peers hear. They refuse a directory whose log is shorter than they
// remember, but each start appends to the log. So the position stands still, across restarts, until a peer has accepted it.
type reportedPosition struct {
	opened   uint64      // the end of the commit log at the first start that no peer has accepted, or 0
	accepted atomic.Bool // a peer has been up in this run
	released atomic.Bool // the stored identity has no unchecked position, so the next start reports its real one
}

// open stores the position for this start. end is the real one.
func (p *reportedPosition) open(file *bootstrap.File, end uint64) error {
	id, err := file.Update(func(id *bootstrap.Identity) { id.Unchecked = min(cmp.Or(id.Unchecked, end), end) })
	p.opened = id.Unchecked
	return err
}

func (p *reportedPosition) limit(synced uint64) uint64 {
	if p.released.Load() {
		return synced
	}
	return p.opened
}

// noteAcceptance releases the position when the first peer is up.
func (m *member) noteAcceptance(peer raft.PeerState) {
	if peer.Up && !m.position.accepted.Swap(true) {
		m.js.run.Go(m.releasePosition)
	}
}

// releasePosition does nothing unless the release is due. After a failed write, rememberPeers calls it again and logs the disk's error.
func (m *member) releasePosition() {
	p := &m.position
	if !p.accepted.Load() || p.released.Load() {
		return
	}
	if _, err := m.identity.Update(func(id *bootstrap.Identity) { id.Unchecked = 0 }); err == nil {
		p.released.Store(true)
	}
}
