package httpapi

import (
	"bytes"
	"hash/maphash"
	"net/http"
	"net/netip"
	"sync"

	"peregrine/codec"
)

// A bucket drops a change whose id an earlier revision has, whatever its key and value are. This file tells a repeated request, which
// is a success, from another change with the same id, which is none.

// duplicateHeader marks the response to a change that the bucket has dropped as a repetition.
const duplicateHeader = "X-Nats-Duplicate"

// recentChanges has a hash of each recent change with an id. It serves where the bucket cannot tell: the user may only write, or
// the revision is overwritten.
type recentChanges struct {
	mu           sync.Mutex        // guards the rest
	newer, older map[uint64]uint64 // the hash of a change, by the hash of its login, bucket, id and revision
}

// recentChangesMax bounds each of the two maps, which then take about 2 MiB together.
const recentChangesMax = 50_000

var changeSeed = maphash.MakeSeed()

func (r *recentChanges) add(name, sum uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newer == nil || len(r.newer) >= recentChangesMax {
		r.newer, r.older = make(map[uint64]uint64), r.newer
	}
	r.newer[name] = sum
}

func (r *recentChanges) find(name uint64) (sum uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sum, ok = r.newer[name]; !ok {
		sum, ok = r.older[name]
	}
	return sum, ok
}

// checkRepeat follows the acknowledgement of a change. It returns an error if the bucket has dropped the change for another one.
func (x *exchange) checkRepeat(k key, m message, revision uint64, dropped bool) error {
	id := codec.HeaderGet(m.header, msgID)
	if len(id) == 0 {
		return nil
	}
	login := x.caller.key // stands for the account, which only the server knows
	login.address = netip.Addr{}
	name := maphash.Comparable(changeSeed, [...]any{login, k.stream, string(id), revision})
	sum := maphash.Comparable(changeSeed, [...]any{k.subject, operationOf(m.header), maphash.Bytes(changeSeed, m.data)})
	if !dropped {
		x.api.changes.add(name, sum)
		return nil
	}
	first, known := x.api.changes.find(name)
	differs := first != sum
	if !known {
		var err error
		if differs, err = x.showsOther(k, m, revision); err != nil {
			return err
		}
	}
	if differs {
		return failf(http.StatusConflict, "nothing was changed, because revision %d of the bucket has the same %s; each change needs its own",
			revision, idempotencyKey)
	}
	x.w.Header().Set(duplicateHeader, "true")
	return nil
}

// showsOther reports whether the bucket shows the user that a revision is another change than m.
func (x *exchange) showsOther(k key, m message, revision uint64) (bool, error) {
	differs := func(e entry) bool {
		return operationOf(e.Header) != operationOf(m.header) || !bytes.Equal(e.Data, m.data)
	}
	forbidden := func(err error) bool { return failureOf(err).Code == http.StatusForbidden }
	last, err := x.load(k)
	switch {
	case err != nil && !forbidden(err):
		return false, err
	case last.Revision == revision:
		return differs(last), nil
	}
	otherKey := err == nil && last.Revision < revision // or a replica lags, so the leader is asked first
	switch e, err := x.loadFromLeader(k.stream, map[string]uint64{"seq": revision}); {
	case err != nil && !forbidden(err):
		return false, err
	case e.Revision == revision:
		return e.Subject != k.subject || differs(e), nil
	}
	return otherKey, nil
}
