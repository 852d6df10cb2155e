package moving

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// An interest stream keeps a message that has reached max_deliver. nats-server stores that fact as an offset from the consumer's ack
// floor, and ignores an offset of zero when it restarts. The import must keep such a message.
func TestImportKeepsAFailedMessageAtTheAckFloor(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	old := s.start(harness.Reference)
	c := connect(t, old, accounts[0])
	c.stream("JOBS", `,"retention":"interest"`)
	c.consumer("JOBS", "once", `,"max_deliver":1,"filter_subject":"JOBS.x"`)
	c.consumer("JOBS", "audit", "")
	c.send("JOBS.x", "done")
	c.send("JOBS.x", "failed")
	c.send("JOBS.end", "marker")
	jobs := c.take("JOBS", "once", 2)
	c.answer(jobs[1], "-NAK")
	harness.Poll(t, "the job to reach max_deliver", func() bool {
		c.fetch("JOBS", "once", 1)
		return number(c.api("CONSUMER.INFO.JOBS.once", "")["num_ack_pending"]) == 1
	})
	c.answer(jobs[0], "+ACK")
	if floor := c.api("CONSUMER.INFO.JOBS.once", "")["ack_floor"].(object); number(floor["stream_seq"]) != 2 {
		t.Fatalf("the ack floor of nats-server is %v, want the failed job", floor)
	}
	old.Stop()

	s.peregrine(0, "store import", "Imported and verified")
	c = connect(t, s.start(harness.Peregrine), accounts[0])
	for _, m := range c.take("JOBS", "audit", 3) {
		c.answer(m, "+ACK")
	}
	var kept []storedMessage
	harness.Poll(t, "the removal of the marker", func() bool {
		var err error
		kept, err = messagesOf(c.Conn, "JOBS")
		harness.Must(t, err)
		return !slices.ContainsFunc(kept, func(m storedMessage) bool { return m.Subject == "JOBS.end" })
	})
	if len(kept) != 1 || string(kept[0].Data) != "failed" {
		t.Errorf("the stream has %v, want only the failed job", kept)
	}
}

// failedAtAckFloors returns the failed messages that the restarted original no longer keeps for their consumers; see
// TestImportKeepsAFailedMessageAtTheAckFloor.
func (s *scenario) failedAtAckFloors(original *nats.Conn) (seqs []uint64, err error) {
	if !s.restarts || s.config["retention"] != "interest" {
		return nil, nil
	}
	for name := range s.consumers {
		last := s.lastAttempts(name)
		if len(last) == 0 {
			continue
		}
		var info consumerInfo
		if !poll.WithBackoff(settleTime, pauseMax, func() bool {
			return callAPI(original, "CONSUMER.INFO."+s.stream+"."+name, nil, &info) == nil
		}) {
			return nil, fmt.Errorf("nats-server has no leader for the consumer %s", name)
		}
		if last[info.AckFloor.Stream] {
			seqs = append(seqs, info.AckFloor.Stream)
		}
	}
	return seqs, nil
}
