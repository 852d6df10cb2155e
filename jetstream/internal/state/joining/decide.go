package joining

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// An Inventory is the knowledge of one server about one stream.
type Inventory struct {
	Server string `json:"server"` // peer id
	// Term, Index, Joined and Servers are those of storedir.Member.
	Term    uint64    `json:"term"`
	Index   uint64    `json:"index"`
	Joined  time.Time `json:"joined,omitzero"`
	Servers []string  `json:"servers"`
	// AcceptLoss is that of storedir.Member.
	AcceptLoss bool `json:"accept_loss,omitempty"`
	// Stream is nil if the server's meta state does not have the name.
	Stream *storedir.Placed `json:"stream,omitempty"`

	// Taken means that the server has no copy any more, because the cluster has taken the stream. Broken means that the
	// server cannot open its copy.
	Taken  bool `json:"taken,omitempty"`
	Broken bool `json:"broken,omitempty"`
	// Config and Consumers are those of the copy.
	Config    *api.StreamConfig `json:"config,omitempty"`
	Consumers []Consumer        `json:"consumers,omitempty"`
}

// Consumer is a consumer of a copy.
type Consumer struct {
	Name  string               `json:"name"`
	Entry []byte               `json:"entry"` // for the catalog
	State store.ConsumerChange `json:"state"`
}

// Outcome tells a server what to do with its copy.
type Outcome uint8

const (
	// Wait means that the inventories of Verdict.Missing are needed.
	Wait Outcome = iota
	// Offer means that the copy is the best one.
	Offer
	// Yield means that the server Verdict.Best has a better copy.
	Yield
	// Deleted means that the old or the new cluster has deleted the stream.
	Deleted
	// Stray means that the stream had left this server, and that its servers have no copy.
	Stray
	// Ask means that the copies disagree, so that the operator has to choose. Verdict.Reason describes them.
	Ask
)

// A Verdict is the decision about one copy.
type Verdict struct {
	Outcome Outcome
	Missing []string // peer ids
	Best    string   // peer id
	Reason  string

	// The rest is for Offer.
	Config    *api.StreamConfig
	Consumers []Consumer // ordered by name
	// Skipped has the servers of the stream that the operator has left out. Unplaced has the consumers whose position
	// no server has. Ignored has the servers whose copies disagree with this one.
	Skipped, Unplaced, Ignored []string
}

// Decide decides about the copy in own. inventories has own and the inventories of other servers.
func Decide(own *Inventory, inventories []*Inventory, without []string) Verdict {
	inventories = slices.SortedFunc(slices.Values(inventories), func(a, b *Inventory) int {
		return cmp.Or(compareMetaLogs(b, a), cmp.Compare(a.Server, b.Server))
	})
	newest := inventories[0]
	silent := func(servers []string) []string {
		return slices.DeleteFunc(slices.Clone(servers), func(server string) bool {
			return slices.ContainsFunc(inventories, func(r *Inventory) bool { return r.Server == server && !r.Broken })
		})
	}
	awaited := func(servers []string) []string {
		return slices.DeleteFunc(silent(servers), func(server string) bool { return slices.Contains(without, server) })
	}
	if missing := awaited(newest.Servers); len(missing) > 0 && 2*len(missing) >= len(newest.Servers) {
		return Verdict{Outcome: Wait, Missing: missing}
	}
	same := func(r *Inventory) bool { return r.Stream != nil && r.Stream.Origin == own.Stream.Origin }
	if !same(newest) || slices.ContainsFunc(inventories, func(r *Inventory) bool { return same(r) && r.Taken }) {
		return Verdict{Outcome: Deleted}
	}
	servers := newest.Stream.Servers
	if missing := awaited(servers); len(missing) > 0 {
		return Verdict{Outcome: Wait, Missing: missing}
	}
	copies := slices.DeleteFunc(slices.Clone(inventories), func(r *Inventory) bool {
		return !same(r) || r.Stream.Copy == nil || r.Config == nil || !slices.Contains(servers, r.Server)
	})
	if len(copies) == 0 {
		return Verdict{Outcome: Stray}
	}
	acceptLoss := slices.ContainsFunc(inventories, func(r *Inventory) bool { return r.AcceptLoss })
	current, open := agreeing(copies, len(servers), without, acceptLoss)
	if open != nil {
		return Verdict{Outcome: Ask, Reason: open.String()}
	}
	if best := slices.MaxFunc(current, compareCopies); best != own {
		return Verdict{Outcome: Yield, Best: best.Server}
	}
	v := Verdict{Outcome: Offer, Config: current[0].Config, Skipped: silent(servers)}
	for _, r := range copies {
		if !slices.Contains(current, r) {
			v.Ignored = append(v.Ignored, r.Server)
		}
	}
	if own.Stream.Converted { // each import has drawn its own subjects
		v.Config = own.Config
	}
	v.Consumers, v.Unplaced = mergeConsumers(newest.Stream, copies, current)
	return v
}

func compareCopies(a, b *Inventory) int {
	return cmp.Or(compareProgress(a, b), cmp.Compare(rank(a), rank(b)), cmp.Compare(lot(a), lot(b)))
}

func compareProgress(a, b *Inventory) int {
	x, y := a.Stream.Copy, b.Stream.Copy
	return cmp.Or(cmp.Compare(x.Progress, y.Progress), cmp.Compare(x.Index, y.Index))
}

// rank orders copies with equal raft logs. nats-server 2.10 removes acknowledged messages without an entry in the stream's log,
// so an intact work queue with fewer messages is newer. Otherwise no message is given up.
//
// An interest stream can have fewer messages for another reason: a replica of nats-server skips a message if it has not yet created
// the consumer. The fuller copy loses nothing, and each new leader removes the messages that no consumer needs.
func rank(r *Inventory) uint64 {
	if r.Stream.Copy.Intact && r.Config.Retention == api.RetentionWorkQueue {
		return math.MaxUint64 - r.Stream.Copy.Messages
	}
	return r.Stream.Copy.Messages
}

// lot decides between equal copies, so that the first leaders are spread over the servers. The converted MQTT streams of
// an account have one origin, and so get the same lots.
func lot(r *Inventory) string { return api.Hash(r.Server+r.Stream.Origin) + r.Server }

// mergeConsumers returns the consumers that a stream had. copies are ordered from the newest to the oldest, and current has
// those that agree.
func mergeConsumers(stream *storedir.Placed, copies, current []*Inventory) (list []Consumer, unplaced []string) {
	merged := map[string]Consumer{}
	placed := map[string]bool{}
	for _, r := range copies {
		standIns := map[string]bool{}
		for _, name := range r.Stream.Copy.Unplaced {
			standIns[name] = true
		}
		for name := range r.Stream.Copy.Logs {
			superseded := slices.ContainsFunc(copies, func(other *Inventory) bool { return supersedes(other, r, name) })
			if superseded || !slices.Contains(current, r) {
				standIns[name] = true
			}
		}
		for _, c := range r.Consumers {
			if created, listed := stream.Consumers[c.Name]; !listed || !created.Equal(r.Stream.Consumers[c.Name]) {
				continue // it was deleted while that server was down
			}
			best, found := merged[c.Name]
			switch {
			case !found:
				best = c
			case standIns[c.Name]:
			case !placed[c.Name]:
				best = c // a stand-in lacks the start of the consumer, too
			case compareStates(&c.State, &best.State) > 0:
				best.State = c.State
			}
			merged[c.Name] = best
			placed[c.Name] = placed[c.Name] || !standIns[c.Name]
		}
	}
	for _, name := range slices.Sorted(maps.Keys(merged)) {
		list = append(list, merged[name])
		if !placed[name] {
			unplaced = append(unplaced, name)
		}
	}
	return list, unplaced
}

// supersedes reports whether a has all changes of a consumer that b has, and further ones. The states cannot tell that, because a
// reset restarts the count of deliveries.
func supersedes(a, b *Inventory, name string) bool {
	x, y := a.Stream.Copy.Logs[name], b.Stream.Copy.Logs[name]
	if x.Last <= y.Last || x.Committed < y.Last {
		return false
	}
	if compareMetaLogs(a, b) < 0 { // its log may be that of an earlier raft group
		return false
	}
	return a.hasState(name, b.Stream.Consumers[name])
}

// hasState reports whether a copy has a position of the consumer with this name and creation time.
func (r *Inventory) hasState(name string, created time.Time) bool {
	return r.Stream.Consumers[name].Equal(created) && !slices.Contains(r.Stream.Copy.Unplaced, name) &&
		slices.ContainsFunc(r.Consumers, func(c Consumer) bool { return c.Name == name })
}

func compareMetaLogs(a, b *Inventory) int {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index))
}

// compareStates orders the states of one consumer by their age. A consumer that has skipped less loses nothing.
func compareStates(a, b *store.ConsumerChange) int {
	return cmp.Or(cmp.Compare(a.Delivered.Delivery, b.Delivered.Delivery), cmp.Compare(firstRecorded(b), firstRecorded(a)),
		cmp.Compare(len(b.Pending), len(a.Pending)), cmp.Compare(a.AckFloor.Delivery, b.AckFloor.Delivery),
		cmp.Compare(b.Delivered.Stream, a.Delivered.Stream))
}

// firstRecorded returns the earliest delivery that a state records as acknowledged or pending. A replica of nats-server 2.10 that
// creates a consumer late starts it at a later message, and records no delivery of an earlier one. Its shorter list of pending
// messages is then no evidence of acknowledgements.
//
// The ack floor also stays at zero if the first message reaches max_deliver. A lagging state can then win, which repeats deliveries
// but loses none.
func firstRecorded(s *store.ConsumerChange) store.DeliverySeq {
	if s.AckFloor.Delivery > 0 {
		return 1
	}
	first := store.DeliverySeq(math.MaxUint64)
	for _, p := range s.Pending {
		if p.Delivery > 0 { // a message that has reached max_deliver has no delivery sequence
			first = min(first, p.Delivery)
		}
	}
	return first
}
