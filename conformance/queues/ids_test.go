package queues

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const century = `"duplicate_window":3153600000000000000`

// removeLetters makes three dead letters, and removes the first and the last one. The stream S keeps their ids as payloads.
func (s *site) removeLetters() {
	s.stream("")
	s.api("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"],`+century+`}`)
	s.consumer(letters + `,"filter_subject":"s.a"`)
	for i, word := range strings.Fields("a1 a2 a3") {
		s.publish(word)
		s.reply(s.take(word)[word], "+TERM")
		harness.Value(s.js.Publish(s.Context(), fmt.Sprint("s.id.", i+1), []byte(s.letter(uint64(i+1)).Header.Get("Nats-Msg-Id"))))
	}
	s.becomes("metric", s.metric("dead_letters_stored_total"), "3")
	s.api("STREAM.MSG.DELETE.DLQ", `{"seq":1}`)
	s.api("STREAM.MSG.DELETE.DLQ", `{"seq":3}`)
}

// knowsLetters sends the ids of removeLetters again, as an origin does that has missed the acknowledgements.
func (s *site) knowsLetters(when string) {
	s.Helper()
	s.same("letters "+when, s.streamState("DLQ")(), "messages 1, last 3")
	s.same("consumers "+when, harness.Value(s.js.Stream(s.Context(), "DLQ")).CachedInfo().State.Consumers, "0")
	for seq := 1; seq <= 3; seq++ {
		id := harness.Value(harness.Value(s.js.Stream(s.Context(), "S")).GetLastMsgForSubject(s.Context(), fmt.Sprint("s.id.", seq))).Data
		ack := harness.Value(s.js.PublishMsg(s.Context(), &nats.Msg{Subject: "$DLQ.S.C.s.a", Header: nats.Header{"Nats-Msg-Id": {string(id)}}}))
		s.same("acknowledgement "+when, fmt.Sprint(ack.Sequence, ack.Duplicate), fmt.Sprint(seq, true))
	}
}

func TestTargetKnowsRemovedDeadLetters(t *testing.T) {
	t.Parallel()
	const saved = "testdata/level2-ids.zip"
	s := alone(t)
	s.removeLetters()
	s.single.Kill()
	s = aloneIn(t, s.dir)
	s.knowsLetters("after a kill")
	s.single.Stop()
	if *save {
		s.pack(saved, s.dir)
	}
	aloneIn(t, s.dir).knowsLetters("after a stop")
	dir := t.TempDir()
	s.unpack(saved, dir)
	s = aloneIn(t, dir)
	s.knowsLetters("in a saved directory")

	files := func() string {
		return fmt.Sprint(len(harness.Value(filepath.Glob(dir + "/jetstream/streams/*/consumers/*.a"))))
	}
	s.same("files of the consumer and the ids", files(), "2")
	s.api("STREAM.UPDATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", `"duplicate_window":100000000`))
	s.becomes("files after the duplicate window", files, "1")
}

func TestTargetKnowsRemovedDeadLettersWhenItGrows(t *testing.T) {
	t.Parallel()
	s := clustered(t, harness.ClusterOptions{})
	s.removeLetters()
	first := s.leader("DLQ")
	other := (first + 1) % 3
	s = s.connect(s.cluster.Servers[other])
	s.cluster.Kill(first)
	s.cluster.Start(first)
	s.cluster.AwaitHealth(first)
	s.api("STREAM.UPDATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", century))
	s.lead("DLQ", other)
	s.knowsLetters("on a new replica")
}
