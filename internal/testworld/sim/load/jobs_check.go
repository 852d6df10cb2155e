package load

import (
	"math"
	"slices"

	"peregrine/internal/testworld/sim/virtual"
)

func (k *jobs) verify() {
	k.direct(k.config.Name+" audit", func(c *client) error {
		for i, j := range k.all {
			k.checkKey(c, j, k.all[:i])
			k.checkTries(c, j)
		}
		state, err := c.streamState(k.config.Name)
		if err != nil {
			return err
		}
		if state.LastSeq != uint64(len(k.all)) {
			c.fail(virtual.Twice, "the stream has had %d messages for %d jobs, so other consumers get a second try", state.LastSeq, len(k.all))
		}
		letters, err := c.streamState(k.target.Name)
		if err != nil {
			return err
		}
		if letters.LastSeq != uint64(len(k.letters)) {
			c.fail(virtual.Lost, "the target has had %d letters, and the operator has seen %d", letters.LastSeq, len(k.letters))
		}
		text, err := k.unfinished(c)
		if text != "" && err == nil {
			c.fail(virtual.Forgotten, "%s, but was finished", text)
		}
		return err
	})
}

// firstTry returns the deliveries before the first request for a second try.
func (j *job) firstTry() []jobDelivery {
	return slices.DeleteFunc(slices.Clone(j.deliveries), func(d jobDelivery) bool { return j.triedAt != 0 && d.sent >= j.triedAt })
}

// holdsPlace reports whether a job surely had a place of its key at a delivery of another job.
func (j *job) holdsPlace(at jobDelivery) bool {
	acked := int64(math.MaxInt64)
	for _, d := range j.firstTry() {
		if d.number > at.number {
			return true
		}
		if d.acked != 0 {
			acked = min(acked, d.acked)
		}
	}
	return acked > at.sent && len(j.letters) == 0
}

// checkKey compares the first try of a job with those of the earlier jobs of its key.
func (k *jobs) checkKey(c *client, j *job, earlier []*job) {
	for _, d := range j.firstTry() {
		var beside []int
		for _, e := range earlier {
			if e.key != j.key {
				continue
			}
			if slices.ContainsFunc(e.firstTry(), func(other jobDelivery) bool { return other.count == 1 && other.number > d.number }) {
				c.fail(virtual.Disorder, "job %d of key %d is delivered before job %d", j.number, j.key, e.number)
			}
			if e.holdsPlace(d) {
				beside = append(beside, e.number)
			}
		}
		if len(beside) >= k.limit {
			c.fail(virtual.Crowded, "job %d of key %d is delivered at %v beside the jobs %v", j.number, j.key, virtual.Elapsed(d.sent), beside)
		}
	}
}

// checkTries checks that each try of a job has ended with one dead letter, and the last one with an acknowledgement.
func (k *jobs) checkTries(c *client, j *job) {
	tries := map[uint64]bool{}
	last := int64(0)
	for _, l := range j.letters {
		if tries[l.first] {
			c.fail(virtual.Twice, "the try of job %d from delivery %d has two letters", j.number, l.first)
		}
		tries[l.first] = true
		last = l.triedAt
	}
	for _, d := range j.deliveries {
		if d.count == 1 {
			tries[d.number] = true
		}
	}
	if len(tries) > len(j.letters)+1 {
		c.fail(virtual.Twice, "job %d has had %d tries and %d letters", j.number, len(tries), len(j.letters))
	}
	if !slices.ContainsFunc(j.deliveries, func(d jobDelivery) bool { return d.acked != 0 && d.sent >= last }) {
		c.fail(virtual.Lost, "job %d has neither an acknowledgement nor a letter; it has had %d letters and the deliveries %+v", j.number,
			len(j.letters), j.deliveries)
	}
}
