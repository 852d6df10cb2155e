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

// listStreams describes the problem of each stream.
func listStreams(streams []*survey.Stream, problem func(*survey.Stream) string) (list []survey.Affected) {
	for _, s := range streams {
		list = append(list, survey.Affected{Account: s.Account, Stream: s.Name, Problem: problem(s)})
	}
	return list
}

func (c *checkup) checkLeaders(r *survey.Replication) {
	var list []survey.Affected
	for _, s := range r.Leaderless {
		problem := "no leader"
		if len(s.Absent) > 0 {
			problem += "; down: " + strings.Join(s.Absent, ", ")
		}
		list = append(list, survey.Affected{Account: s.Account, Stream: s.Name, Problem: problem})
	}
	if len(list) > 0 {
		c.ofCluster("quorum").about(list).alarm("#/cluster",
			"A stream takes no messages until a majority of its replicas is connected. Start the servers that are down.",
			"Stream %s has no leader%s", sample.Text(list[0].Account+" > "+list[0].Stream), andMore(len(list)))
	}
}

func (c *checkup) checkUnassigned(m *survey.Meta) {
	var list []survey.Affected
	for _, u := range m.Unassigned {
		list = append(list, survey.Affected{Account: u.Account, Stream: u.Stream, Problem: "kept and not served"})
	}
	if len(list) > 0 {
		c.of("unassigned").about(list).warn("", "It may be the only copy. /jsz lists it under meta_cluster.unassigned.",
			"The data of stream %s is kept and not served%s", sample.Text(list[0].Stream), andMore(len(list)))
	}
}

// checkCordons shows each cordon, because one that is forgotten outlasts all restarts.
func (c *checkup) checkCordons(m *survey.Meta) {
	for _, s := range first(m.Cordoned) {
		c.ofCluster("cordon").warn("#/cluster", "When the work on it is done, remove it, or release it with SERVER.CORDON.",
			"Server %s is cordoned, and gets no replicas", sample.Text(s.Name))
	}
}

func (c *checkup) checkReplicas(js *survey.JetStream) {
	if r := js.Replication; r != nil {
		c.checkLeaders(r)
		c.checkUnassigned(r.Meta)
		c.checkCordons(r.Meta)
	}
	const link = "#/streams?is.replicas=degraded"
	if short := where(js, func(s *survey.Stream) bool { return s.MissingReplicas() > 0 }); len(short) > 0 {
		share := func(s *survey.Stream) string {
			return fmt.Sprintf("%d of its %d replicas", 1+len(s.Replicas), s.WantedReplicas)
		}
		c.of("replica").about(listStreams(short, share)).warn(link,
			"Stop no further server. A replica needs a server with its tags and room for max_bytes. Provide one, or lower num_replicas.",
			"Stream %s has %s%s", short[0].Name, share(short[0]), andMore(len(short)))
	}
	if behind := where(js, func(s *survey.Stream) bool { return s.Behind() != "" }); len(behind) > 0 {
		list := listStreams(behind, func(s *survey.Stream) string { return "behind: " + s.Behind() })
		c.of("replica").about(list).warn(link, "Stop no further server until all replicas are current.",
			"Stream %s has a replica that is not current%s", behind[0].Name, andMore(len(behind)))
	}
}

func (c *checkup) checkRefusals(js *survey.JetStream) {
	if refusing := where(js, func(s *survey.Stream) bool { return s.Refusal != "" }); len(refusing) > 0 {
		s := refusing[0]
		list := listStreams(refusing, func(s *survey.Stream) string { return s.Refusal })
		c.of("refusal").about(list).alarm(linkTo("streams", s.Name), "Publishers get an error. Raise the limit, or make room.",
			"Stream %s of account %s refuses messages%s", s.Name, sample.Text(s.AccountName), andMore(len(refusing)))
	}
	if js.StateFull {
		c.of("memory").alarm("#/loops", "Give the server more memory, or delete messages, consumers or MQTT sessions.",
			"JetStream has no memory for more subjects, message IDs or consumers")
	}
	full := where(js, func(s *survey.Stream) bool { return s.DiscardsNew && s.Refusal == "" && s.Used() >= nearLimit })
	if len(full) > 0 {
		use := func(s *survey.Stream) string { return "at " + percent(s.Used()) + " of its limit" }
		c.of("limit").about(listStreams(full, use)).warn(linkTo("streams", full[0].Name),
			"It has discard: new, so publishes are refused at the limit.", "Stream %s is %s%s", full[0].Name, use(full[0]), andMore(len(full)))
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

func (c *checkup) checkOrigins(js *survey.JetStream) {
	var failing, silent []survey.Affected
	var origin, reason string // of the first one that fails
	for i := range js.Streams {
		s := &js.Streams[i]
		for _, o := range s.Origins {
			name := sample.Text(strings.TrimSpace(o.Place() + " " + o.Name))
			if o.Error != "" {
				origin = cmp.Or(origin, name)
				reason = cmp.Or(reason, sample.Text(o.Error))
				failing = append(failing, survey.Affected{Account: s.Account, Stream: s.Name, Problem: "copies nothing from " + name})
			} else if o.Silent >= originSilence {
				silent = append(silent, survey.Affected{Account: s.Account, Stream: s.Name, Problem: "hears nothing from " + name})
			}
		}
	}
	if len(failing) > 0 {
		c.of("source").about(failing).warn("#/sources?sort=-error", "The error is: "+reason+".",
			"Stream %s copies nothing from %s%s", failing[0].Stream, origin, andMore(len(failing)))
	}
	if len(silent) > 0 {
		c.of("source").about(silent).warn("#/sources?sort=-silent", "Check that the origin exists and that its server is connected.",
			"Stream %s hears nothing from its origin%s", silent[0].Stream, andMore(len(silent)))
	}
}
