package delivery

// fetchEach is the number of receivers whose memory is prefetched together.
const fetchEach = 16

// fetch runs before the delivery to subs[i]. With many receivers, their state has been evicted from the CPU cache since the
// last message. Touching several receivers first lets the CPU prefetch them in parallel.
func (d *Dispatcher) fetch(subs []*Subscription, i int) {
	if i%fetchEach == 0 && len(subs) >= wideMin {
		d.fetchNext(subs[i:min(i+fetchEach, len(subs))])
	}
}

func (d *Dispatcher) fetchNext(subs []*Subscription) {
	sum := int64(0)
	for _, sub := range subs {
		sum += sub.Max.Load()
		if c := sub.Client; c != nil {
			sum += d.Loop.Fetch(c.Conn)
		}
	}
	d.fetched = sum
}
