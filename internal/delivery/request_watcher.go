package delivery

// A RequestWatcher sees a client's request before its delivery, on the client's loop. It returns false to see no more.
type RequestWatcher func(d *Dispatcher, acc *Account, m *Message) bool

// WatchRequests replaces the hub's watcher. It is only for package cluster. Any goroutine may call it.
func (h *Hub) WatchRequests(w RequestWatcher) { h.requestWatcher.Store(&w) }

func (d *Dispatcher) watchRequest(acc *Account, m *Message) {
	if w := d.hub.requestWatcher.Load(); w != nil && !(*w)(d, acc, m) {
		d.hub.requestWatcher.CompareAndSwap(w, nil)
	}
}
