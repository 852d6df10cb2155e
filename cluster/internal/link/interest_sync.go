package link

import (
	"slices"
	"time"

	"peregrine/internal/delivery"
	"peregrine/loop"
)

// interestSync is the interest that a link still has to send after it has become ready. Many subscriptions take many turns.
type interestSync struct {
	accounts []*delivery.Account // accounts that have not begun
	table    *InterestTable      // of the present account
	stripe   int                 // index of the next stripe
	nodes    []*trieNode         // remaining nodes of the present stripe
	keys     []Interest          // unsent keys of the present node
	wake     loop.Timer
}

const (
	syncTurn  = 512 // entries that one turn sends at most
	syncLines = 128 // entries for which a stripe stays locked, and that a turn sends even if it is late
	// syncAhead is the pending output, in bytes, at which the sync pauses until the other server has read some.
	syncAhead = 1 << 20
	syncPause = 2 * time.Millisecond
)

// syncAccounts adds the link to the audience of all accounts that it carries, and sends their
// interest. It runs on the link's loop.
func (l *Link) syncAccounts(accounts []*delivery.Account) {
	l.continueSync(&interestSync{accounts: accounts})
}

func (l *Link) continueSync(t *interestSync) {
	own := l.Conn.Loop()
	if l.Conn.Pending() >= syncAhead && !l.Conn.Gone() {
		own.AfterFunc(&t.wake, syncPause, func() { l.continueSync(t) })
		return
	}
	for seen := 0; !l.Conn.Gone() && !l.closing; {
		switch {
		case seen >= syncTurn || (seen >= syncLines && own.Overdue()):
			own.Later(func() { l.continueSync(t) })
			return
		case len(t.keys) > 0:
			n := min(len(t.keys), syncLines)
			t.table.countSync(l)
			l.sendInterest(t.table, t.keys[:n])
			t.keys = t.keys[n:]
			seen += n
		case len(t.nodes) > 0:
			t.keys = t.table.stripes.Load()[t.stripe-1].keys(t.nodes[0])
			t.nodes = t.nodes[1:]
		case t.table != nil && t.table.stripes.Load() != nil && t.stripe < tableStripes:
			t.nodes = t.table.stripes.Load()[t.stripe].all()
			t.stripe++
		case t.table != nil:
			if l.OnAccountSync != nil {
				l.OnAccountSync(l, t.table.acc.Name, true)
				seen++
			}
			t.table = nil
		case len(t.accounts) == 0:
			return
		default:
			table := TableOf(t.accounts[0])
			t.accounts = t.accounts[1:]
			if !l.dialect.Carries(l, table.acc.Name) || table.has(l) {
				continue
			}
			if l.OnAccountSync != nil {
				l.OnAccountSync(l, table.acc.Name, false)
			}
			table.add(l)
			t.table = table
			t.stripe = 0
		}
	}
}

// countSync precedes the sending of existing subscriptions to a link.
func (table *InterestTable) countSync(l *Link) {
	if l.Traits.Type == TypeRoute {
		table.syncs.Add(1)
	}
}

// InterestSyncs returns a number that grows before a route is sent existing subscriptions of an account, or of an account from
// which it imports a stream. Any goroutine may call it.
func (s *Registry) InterestSyncs(account string) (n uint64) {
	for _, name := range s.SourceAccounts(account) {
		if acc := s.Config.Account(name); acc != nil {
			n += TableOf(acc).syncs.Load()
		}
	}
	return n
}

// all returns the nodes of the stripe that have entries now.
func (s *tableStripe) all() (nodes []*trieNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.walk(func(n *trieNode) { nodes = append(nodes, n) })
	return nodes
}

// keys returns the present keys of a node of the stripe.
func (s *tableStripe) keys(n *trieNode) (keys []Interest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n.walk(func(n *trieNode) { // it may have been divided meanwhile
		keys = slices.Grow(keys, len(n.entries))
		for i := range n.entries {
			keys = append(keys, i)
		}
	})
	return keys
}

// clusters returns the clusters of leaf nodes about which the link gets lines of their own, after "" for all others.
func (l *Link) clusters(e *Entry) []string {
	if len(e.Behind) == 0 {
		return others
	}
	all := []string{""}
	for n := range e.Behind {
		if b := &e.Behind[n]; l.dialect.Apart(l, b) && !slices.Contains(all, b.Cluster) {
			all = append(all, b.Cluster)
		}
	}
	return all
}

var others = []string{""}

// sendInterest sends the present weights for keys, which all belong to one stripe.
func (l *Link) sendInterest(table *InterestTable, keys []Interest) {
	own := l.Conn.Loop()
	q := own.Queue(l.Conn, 0)
	if q == nil {
		return
	}
	b := l.started.Load()
	s, _ := table.at(keys[0])
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range keys {
		_, hash := table.at(i)
		e := s.get(hash, i) // empty if it has ended meanwhile
		for _, cluster := range l.clusters(&e) {
			weight := l.weight(cluster, &e)
			line := func(dst []byte) []byte { return l.dialect.AppendInterest(dst, l, table.acc.Name, i, cluster, weight) }
			switch {
			case weight <= 0:
			case b != nil:
				b.sender.Line(line)
			default:
				own.Commit(q, line(own.Reserve(q, interestMax(table, i, cluster))))
			}
		}
	}
}

// ResendInterest sends all interest once more. The other server ignores duplicates.
func (l *Link) ResendInterest() {
	for _, acc := range l.Registry.Config.Accounts() {
		if table := TableOf(acc); l.dialect.Carries(l, acc.Name) && table.has(l) {
			l.continueSync(&interestSync{table: table})
		}
	}
}

// LineFunc appends a line about interest, like Dialect.AppendInterest, but without a check of permissions.
type LineFunc func(dst []byte, account string, i Interest, cluster string, weight int32) []byte

// SendFilterChange sends the interest that the filter now allows and the filter before did not, and ends the interest that
// only before allows. It runs on the link's loop.
func (l *Link) SendFilterChange(table *InterestTable, before, now func(subject string) bool, line LineFunc) {
	stripes := table.stripes.Load()
	if stripes == nil {
		return
	}
	table.countSync(l)
	for n := range stripes {
		s := &stripes[n]
		s.mu.Lock()
		s.walk(func(node *trieNode) {
			for i, e := range node.entries {
				if had, has := before(i.Subject), now(i.Subject); had != has {
					l.sendFiltered(table, i, &e, has, line)
				}
			}
		})
		s.mu.Unlock()
	}
}

// sendFiltered sends an interest that crosses the link from now on. If has is false, it sends the end of the interest.
func (l *Link) sendFiltered(table *InterestTable, i Interest, e *Entry, has bool, line LineFunc) {
	own := l.Conn.Loop()
	for _, cluster := range l.clusters(e) {
		weight := int32(0)
		if has {
			weight = l.weight(cluster, e)
		}
		l.queueInterest(own, interestMax(table, i, cluster), func(dst []byte) []byte { return line(dst, table.acc.Name, i, cluster, weight) })
	}
}
