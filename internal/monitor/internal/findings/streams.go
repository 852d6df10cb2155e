package findings

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// Thresholds of the findings about JetStream.
const (
	keyStuck    = 5 * time.Second
	diskStalled = 5 * time.Second
	lossShown   = 15 * time.Minute
	// originSilence is the time after which an origin counts as lost. It sends a heartbeat every second.
	originSilence = 30 * time.Second
)

// where returns the streams for which holds is true.
func where(js *survey.JetStream, holds func(*survey.Stream) bool) (found []*survey.Stream) {
	for i := range js.Streams {
		if s := &js.Streams[i]; holds(s) {
			found = append(found, s)
		}
	}
	return found
}

// andMore ends a title that names the first of n things.
func andMore(n int) string {
	if n == 1 {
		return ""
	}
	return fmt.Sprintf(", and %d more", n-1)
}

func linkTo(page, name string) string {
	return "#/" + page + "?" + url.Values{"is.name": {name}}.Encode()
}

func (c *checkup) checkReplicas(js *survey.JetStream) {
	if r := js.Replication; r != nil && len(r.Leaderless) > 0 {
		c.ofCluster("quorum").alarm("#/cluster",
			"A stream takes no messages until a majority of its replicas is connected. Start the servers that are down.",
			"Stream %s has no leader%s", sample.Text(slices.Min(r.Leaderless)), andMore(len(r.Leaderless)))
	}
	if r := js.Replication; r != nil && len(r.Meta.Unassigned) > 0 {
		c.of("unassigned").warn("", "It may be the only copy. /jsz lists it under meta_cluster.unassigned.",
			"The data of stream %s is kept and not served%s", sample.Text(r.Meta.Unassigned[0].Stream), andMore(len(r.Meta.Unassigned)))
	}
	const link = "#/streams?is.replicas=degraded"
	if short := where(js, func(s *survey.Stream) bool { return s.MissingReplicas() > 0 }); len(short) > 0 {
		s := short[0]
		c.of("replica").warn(link, "Stop no further server. Add a server that may hold the replica, or lower num_replicas.",
			"Stream %s has %d of its %d replicas%s", s.Name, 1+len(s.Replicas), s.WantedReplicas, andMore(len(short)))
	}
	behind := where(js, func(s *survey.Stream) bool {
		return slices.ContainsFunc(s.Replicas, func(r survey.Replica) bool { return !r.Current })
	})
	if len(behind) > 0 {
		c.of("replica").warn(link, "Stop no further server until all replicas are current.",
			"Stream %s has a replica that is not current%s", behind[0].Name, andMore(len(behind)))
	}
}

func (c *checkup) checkRefusals(js *survey.JetStream) {
	refusing := where(js, func(s *survey.Stream) bool { return s.Refusal != "" })
	for i, s := range first(refusing) {
		more := ""
		if i == listedMax-1 {
			more = andMore(len(refusing) - i)
		}
		c.of("refusal").alarm(linkTo("streams", s.Name), "Publishers get this error: "+sample.Text(s.Refusal)+". Raise the limit, or make room.",
			"Stream %s of account %s refuses messages%s", s.Name, sample.Text(s.AccountName), more)
	}
	if js.StateFull {
		c.of("memory").alarm("#/loops", "Give the server more memory, or delete messages, consumers or MQTT sessions.",
			"JetStream has no memory for more subjects, message IDs or consumers")
	}
	full := where(js, func(s *survey.Stream) bool { return s.DiscardsNew && s.Refusal == "" && s.Used() >= nearLimit })
	if len(full) > 0 {
		c.of("limit").warn(linkTo("streams", full[0].Name), "It has discard: new, so publishes are refused at the limit.",
			"Stream %s is at %s of its limit%s", full[0].Name, percent(full[0].Used()), andMore(len(full)))
	}
}

func (c *checkup) checkSpace(js *survey.JetStream) {
	cause := ""
	if files := where(js, func(s *survey.Stream) bool { return !s.InMemory }); len(files) > 0 {
		largest := slices.MaxFunc(files, func(a, b *survey.Stream) int { return cmp.Compare(a.Bytes, b.Bytes) })
		cause = " The largest stream is " + largest.Name + "."
	}
	if d := js.Disk; d != nil && !d.Full && d.Used() >= nearLimit {
		c.of("disk").warn("#/streams", "Enlarge the disk, or give streams lower limits."+cause, "The disk is %s full", percent(d.Used()))
	}
	if js.Log.DiskWait >= diskStalled {
		c.of("disk").alarm("#/streams", "Publishers get no acknowledgement. Check the disk.", "A write to the disk does not end")
	}
	const advice = "At the limit, publishes are refused. Raise the limit, or give streams lower limits."
	if used := survey.Share(js.Storage, js.StorageMax); used >= nearLimit {
		c.of("limit").warn("#/streams", advice+cause, "Streams use %s of max_file_store", percent(used))
	}
	if used := survey.Share(js.Memory, js.MemoryMax); used >= nearLimit {
		c.of("limit").warn("#/streams?is.storage=memory", advice, "Streams use %s of max_memory_store", percent(used))
	}
	full := slices.DeleteFunc(slices.Clone(js.Accounts), func(a survey.JetStreamAccount) bool {
		return max(survey.Share(a.Storage, a.StorageMax), survey.Share(a.Memory, a.MemoryMax)) < nearLimit
	})
	for _, a := range first(full) {
		kind := "files"
		if survey.Share(a.Storage, a.StorageMax) < nearLimit {
			kind = "memory"
		}
		c.ofCluster("limit").warn(linkTo("accounts", a.Name), advice, "Account %s is near its limit for streams in %s", sample.Text(a.Name), kind)
	}
}

func (c *checkup) checkLosses() {
	now := c.server.Now
	if now.Sub(c.lost.at) < lossShown {
		c.of("loss").warn("", "The log names the streams. Keep the folder quarantine on all servers.", "Stored messages may have been lost")
	}
	if now.Sub(c.damaged.at) < lossShown {
		c.of("damage").warn("", "The log names the files. Check the disk.", "Stored data was damaged or could not be read")
	}
	if now.Sub(c.dropped.at) < slowShown {
		c.of("loss").warn("", "The log names the streams and the reasons.", "Streams have dropped messages without an error for the publisher")
	}
}

// consumerOf is a consumer with its stream.
type consumerOf struct {
	*survey.Consumer
	stream *survey.Stream
}

// consumersWhere returns the consumers for which holds is true.
func consumersWhere(js *survey.JetStream, holds func(*survey.Consumer) bool) (found []consumerOf) {
	for i := range js.Streams {
		s := &js.Streams[i]
		for k := range s.Consumers {
			if holds(&s.Consumers[k]) {
				found = append(found, consumerOf{&s.Consumers[k], s})
			}
		}
	}
	return found
}

func (c *checkup) checkConsumers(js *survey.JetStream) {
	stalled := consumersWhere(js, (*survey.Consumer).Stalled)
	if len(stalled) == 0 {
		return
	}
	worst := slices.MaxFunc(stalled, func(a, b consumerOf) int { return cmp.Compare(a.Lag(), b.Lag()) })
	advice := "Check that its application runs and fetches messages."
	if worst.AckPending > 0 {
		advice = "Its application has received messages and does not acknowledge them."
	}
	c.of("consumer").warn("#/consumers?is.state=stalled",
		fmt.Sprintf("%d messages wait, and there was no progress for %v. %s", worst.Lag(), worst.Stuck.Truncate(time.Second), advice),
		"Consumer %s of stream %s is stalled%s", worst.Name, worst.stream.Name, andMore(len(stalled)))
}

func (c *checkup) checkQueues(js *survey.JetStream) {
	waited := func(q *survey.Queue) time.Duration { return c.streams.At.Sub(time.Unix(0, q.StuckSince)) }
	stuck := consumersWhere(js, func(x *survey.Consumer) bool {
		return x.Queue != nil && x.Queue.StuckKey != "" && !x.Paused && waited(x.Queue) >= keyStuck
	})
	if len(stuck) > 0 {
		r := slices.MinFunc(stuck, func(a, b consumerOf) int { return cmp.Compare(a.Queue.StuckSince, b.Queue.StuckSince) })
		advice := fmt.Sprintf("Its message %d is not acknowledged. Look at the worker, or set max_deliver and dead letters.", r.Queue.StuckSeq)
		if r.Queue.StuckOnLetter {
			advice = fmt.Sprintf("Its message %d waits to become a dead letter. Look at the target.", r.Queue.StuckSeq)
		}
		c.of("consumer").warn(linkTo("consumers", r.Name),
			fmt.Sprintf("It has not moved for %v, and the consumer defers %d messages. %s", waited(r.Queue).Truncate(time.Second),
				r.Queue.Deferred, advice),
			"Key %s is stuck in consumer %s of stream %s", sample.Text(r.Queue.StuckKey), r.Name, r.stream.Name)
	}
	for _, r := range first(consumersWhere(js, func(x *survey.Consumer) bool { return x.Queue != nil && x.Queue.Refusal != "" })) {
		c.of("dead_letters").warn(linkTo("consumers", r.Name), "The consumer stops at max_ack_pending. The reason: "+sample.Text(r.Queue.Refusal),
			"%d dead letters wait in consumer %s of stream %s", r.Queue.LettersWaiting, r.Name, r.stream.Name)
	}
}

func (c *checkup) checkOrigins(js *survey.JetStream) {
	fails := func(o survey.Origin) bool { return o.Error != "" }
	if failing := where(js, func(s *survey.Stream) bool { return slices.ContainsFunc(s.Origins, fails) }); len(failing) > 0 {
		others := -1
		for _, s := range failing {
			others += len(s.Origins) - len(slices.DeleteFunc(slices.Clone(s.Origins), fails))
		}
		more := ""
		if others > 0 {
			more = fmt.Sprintf(", and %d more sources have an error", others)
		}
		s := failing[0]
		o := &s.Origins[slices.IndexFunc(s.Origins, fails)]
		c.of("source").warn("#/sources?sort=-error", "The error is: "+sample.Text(o.Error)+".", "Stream %s copies nothing from %s%s", s.Name,
			sample.Text(strings.TrimSpace(o.Place()+" "+o.Name)), more)
	}
	silent := where(js, func(s *survey.Stream) bool {
		return slices.ContainsFunc(s.Origins, func(o survey.Origin) bool { return !fails(o) && o.Silent >= originSilence })
	})
	if len(silent) > 0 {
		c.of("source").warn("#/sources?"+url.Values{"is.stream": {silent[0].Name}}.Encode(),
			"Check that the origin exists and that its server is connected.", "Stream %s hears nothing from its origin", silent[0].Name)
	}
}
