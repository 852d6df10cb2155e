package metagroup

import "time"

// CompareDisk tells all members the time of an fsync here, and returns the longest one of the others in this cluster, or 0. Any
// goroutine may call it.
func (n *Node) CompareDisk(own time.Duration) time.Duration {
	n.fsync.Store(int64(own))
	return time.Duration(n.peerFsync.Load())
}

// SetSlow tells all members whether this server lacks CPU time, or has lacked it recently. Any goroutine may call it.
func (n *Node) SetSlow(slow bool) {
	n.do(func() {
		n.slow = slow
		n.shareStatus()
	})
}

// WatchSlowness makes the controller keep assignment.View.Slow up to date, and call recovered when a server is no longer slow.
// Any goroutine may call it, once.
func (n *Node) WatchSlowness(recovered func()) {
	n.do(func() {
		n.watchers = append(n.watchers, func() {
			var fsync time.Duration
			for _, id := range sortedKeys(n.peers) {
				status := &n.peers[id].status
				if slow := status.Slow || status.Cut; n.view.SetSlow(id, slow) && !slow {
					recovered()
				}
				if id != n.self && status.Cluster == n.env.ClusterName && n.view.Up(id) {
					fsync = max(fsync, status.Fsync)
				}
			}
			n.peerFsync.Store(int64(fsync))
		})
	})
}
