package joining

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/jetstream/api"
)

// A server that was down while a stream or consumer was deleted and created again can hold the predecessor under the current identity:
//
//   - nats-server 2.10 and 2.11 reuse the identity and the raft group, if the meta leader has not yet applied the deletion.
//   - Up to 2.14, a returning server keeps its files, if it learns of the change from a snapshot of the meta group.
//
// No record says which copy is the current one, so this file only finds copies that lag cannot explain. The operator decides.

// A disagreement is a pair of copies that may have different histories.
type disagreement struct {
	a, b  *Inventory
	about string
}

func (d disagreement) String() string {
	return fmt.Sprintf("the nats-server peers %s and %s disagree about %s", describe(d.a), describe(d.b), d.about)
}

func describe(r *Inventory) string {
	c := r.Stream.Copy
	if c.First == 0 {
		return fmt.Sprintf("%q (no messages, last sequence %d)", r.Server, c.Progress)
	}
	format := func(at int64) string { return time.Unix(0, at).UTC().Format(time.RFC3339Nano) }
	return fmt.Sprintf("%q (sequences %d to %d, from %s to %s)", r.Server, c.First, c.Progress, format(c.FirstTime), format(c.NewestTime))
}

// disagreements compares all copies of a stream that has size servers. copies are ordered from the newest to the oldest.
func disagreements(copies []*Inventory, size int) (list []disagreement) {
	for _, r := range copies {
		unshared := hasUnsharedOldMessages(r, copies, size)
		for _, other := range copies {
			switch {
			case r == other:
			case messagesDiffer(r, other), unshared && lacksOldMessages(other, r, copies[0].Stream.Created):
				list = append(list, disagreement{r, other, "the messages"})
			case compareProgress(r, other) > 0 && beganLater(other, r, other.Stream.Copy.Period, r.Stream.Copy.Period):
				list = append(list, disagreement{r, other, "the messages"})
			case mirrorsDiffer(r, other):
				list = append(list, disagreement{r, other, "the mirror settings"})
			default:
				if name := disputedConsumer(r, other); name != "" {
					list = append(list, disagreement{r, other, fmt.Sprintf("the consumer %q", name)})
				}
			}
		}
	}
	return list
}

// skipClockLag bounds the error of the coarse clock with which a replica of nats-server dates the sequences that it skips.
const skipClockLag = time.Second

// messagesDiffer reports whether two copies have different times for a sequence. The leader gives a message one time for all replicas.
func messagesDiffer(r, other *Inventory) bool {
	ours, theirs := r.Stream.Copy, other.Stream.Copy
	beginsDifferently := ours.First == theirs.First && ours.FirstTime != theirs.FirstTime
	newest := time.Unix(0, theirs.NewestTime)
	if ours.First == 0 && ours.Progress == theirs.Progress {
		newest = newest.Add(-skipClockLag)
	}
	endsEarlier := ours.Progress >= theirs.Progress && endsBefore(ours, newest)
	// r has a message from before the stream's creation, where the other copy has later ones.
	isOlder := r.Stream.Created.Equal(other.Stream.Created) && theirs.FirstNew > 0 && ours.LastOld >= theirs.FirstNew &&
		!goesBackwards(ours) && !goesBackwards(theirs)
	return beginsDifferently || endsEarlier || isOlder
}

// endsBefore reports whether all sequences of a copy are known to be older than t.
func endsBefore(c *storedir.Copy, t time.Time) bool {
	return c.LastTime > 0 && time.Unix(0, max(c.LastTime, c.NewestTime)).Before(t)
}

// goesBackwards reports whether an old message follows a new one. A mirror, or leaders with different clocks, can cause that.
func goesBackwards(c *storedir.Copy) bool {
	return c.FirstNew > 0 && c.LastOld > c.FirstNew
}

// hasUnsharedOldMessages reports whether at least half of the servers lack messages of r from before the stream's creation. The
// predecessor of an empty stream looks like that. A restored backup or a mirror has such messages too, but on a majority.
func hasUnsharedOldMessages(r *Inventory, copies []*Inventory, size int) bool {
	lacking := 0
	for _, other := range copies {
		if lacksOldMessages(other, r, copies[0].Stream.Created) {
			lacking++
		}
	}
	return 2*lacking >= size
}

// lacksOldMessages reports whether r has not reached a sequence of holder from before created, and has another first message.
func lacksOldMessages(r, holder *Inventory, created time.Time) bool {
	ours, theirs := r.Stream.Copy, holder.Stream.Copy
	lastOld := theirs.LastOld
	if endsBefore(theirs, created) {
		lastOld = theirs.Progress
	}
	sameStart := ours.First != 0 && ours.First == theirs.First && ours.FirstTime == theirs.FirstTime
	return ours.Progress < lastOld && !sameStart
}

// mirrorsDiffer reports whether no update leads from the settings of other to those of r. An update can only remove a mirror.
func mirrorsDiffer(r, other *Inventory) bool {
	ours, theirs := api.StreamConfig{Mirror: r.Config.Mirror}, api.StreamConfig{Mirror: other.Config.Mirror}
	return ours.Mirror != nil && !ours.Equal(&theirs) && (theirs.Mirror != nil || compareMetaLogs(r, other) > 0)
}

// beganLater reports whether r ran longer than other, and created a raft log after the last entry in the other's log. The other copy
// then cannot be ahead. A server that was wiped or added later does not count, because it has another reason for a new log.
func beganLater(r, other *Inventory, ours, theirs storedir.Period) bool {
	wasMember := r.Joined.Before(theirs.End) && slices.Contains(other.Stream.Servers, r.Server)
	return wasMember && ours.Begin.After(theirs.End) && compareMetaLogs(r, other) > 0
}

// disputedConsumer returns the first consumer that is ahead on r although its raft log has ended before that of other began, or "".
func disputedConsumer(r, other *Inventory) string {
	for _, c := range r.Consumers {
		ours, theirs := r.Stream.Copy.Logs[c.Name], other.Stream.Copy.Logs[c.Name]
		created := r.Stream.Consumers[c.Name]
		if !beganLater(other, r, theirs.Period, ours.Period) || !r.hasState(c.Name, created) || !other.hasState(c.Name, created) {
			continue
		}
		i := slices.IndexFunc(other.Consumers, func(o Consumer) bool { return o.Name == c.Name })
		if compareStates(&c.State, &other.Consumers[i].State) > 0 {
			return c.Name
		}
	}
	return ""
}

// agreeing returns the copies that count, or a disagreement that the operator has yet to settle. If copies disagree, it leaves out
// those of the servers in without. With acceptLoss, it then leaves out the copies with the most disagreements.
func agreeing(copies []*Inventory, size int, without []string, acceptLoss bool) (rest []*Inventory, open *disagreement) {
	rest = slices.Clone(copies)
	for {
		list := disagreements(rest, size)
		if len(list) == 0 {
			return rest, nil
		}
		opponents := func(r *Inventory) (count int) {
			for _, other := range rest {
				if slices.ContainsFunc(list, func(d disagreement) bool { return (d.a == r && d.b == other) || (d.a == other && d.b == r) }) {
					count++
				}
			}
			return count
		}
		suspects := slices.DeleteFunc(slices.Clone(rest), func(r *Inventory) bool {
			return opponents(r) == 0 || !slices.Contains(without, r.Server)
		})
		if len(suspects) == 0 && !acceptLoss {
			return nil, &list[0]
		}
		if len(suspects) == 0 {
			suspects = rest
		}
		worst := slices.MaxFunc(suspects, func(a, b *Inventory) int {
			return cmp.Or(cmp.Compare(opponents(a), opponents(b)), compareMetaLogs(b, a), compareCopies(b, a))
		})
		rest = slices.DeleteFunc(rest, func(r *Inventory) bool { return r == worst })
	}
}
