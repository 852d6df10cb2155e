package replicated

import (
	"encoding/json"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// The publishers use no message ids and never retry, so the duplicate window hides nothing. Before each restart, each server leads one
// stream and has a publisher for each stream.
func TestUpdateFromThePreviousReleaseStoresEachPublishOnce(t *testing.T) {
	previous, ok := harness.PreviousBinary(t)
	t.Parallel()
	if !ok {
		t.Skip("git does not have the previous release, and PREVIOUS_BIN is not set: only TestUpdateFromSavedDirectories tests the update")
	}
	current := harness.Binary(t, harness.Peregrine)
	binaries := []string{previous, previous, previous}
	o := options(3)
	o.Config += "\nperegrine { no_leader_balancing: true }"
	o.Command = func(i int) []string { return []string{binaries[i]} }
	cluster := harness.StartCluster(t, o)
	admin := connect(t, cluster)

	var streams [3]*client
	var all [3][]*pipeline      // by stream
	var running [3][3]*pipeline // by server and stream
	for k := range streams {
		streams[k] = admin.sibling(strconv.Itoa(k))
		streams[k].create("")
	}
	attach := func(server int) {
		for k, stream := range streams {
			running[server][k] = startPipeline(stream, server, len(all[k]))
			all[k] = append(all[k], running[server][k])
		}
	}
	for server := range running {
		attach(server)
	}
	for _, binary := range []string{current, previous} {
		for server := range running {
			for k, stream := range streams {
				stream.lead(theStream, k)
			}
			cluster.Stop(server)
			binaries[server] = binary
			cluster.Start(server)
			cluster.AwaitHealth(0, 1, 2)
			attach(server)
			for _, ofServer := range running {
				for _, p := range ofServer {
					goal := p.acknowledged.Load() + 20
					harness.Poll(t, "further acknowledgements", func() bool { return p.acknowledged.Load() >= goal })
				}
			}
		}
	}
	for k, stream := range streams {
		checkPipelines(stream, all[k])
	}
}

// A pipeline publishes rising numbers without waiting for answers, until its connection closes.
type pipeline struct {
	nc           *nats.Conn
	acknowledged atomic.Int64

	mu      sync.Mutex
	answers map[int]uint64 // sequences by number; 0 is a refusal
}

func startPipeline(stream *client, server, id int) *pipeline {
	nc, err := nats.Connect(stream.cluster.URL(server), nats.NoReconnect())
	stream.must(err)
	stream.Cleanup(nc.Close)
	p := &pipeline{nc: nc, answers: map[int]uint64{}}
	inbox := nats.NewInbox() + "."
	_, err = nc.Subscribe(inbox+"*", func(m *nats.Msg) {
		number, _ := strconv.Atoi(strings.TrimPrefix(m.Subject, inbox))
		var ack struct{ Seq uint64 }
		if json.Unmarshal(m.Data, &ack) == nil && ack.Seq != 0 {
			p.acknowledged.Add(1)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.answers[number] = max(p.answers[number], ack.Seq)
	})
	stream.must(err)
	go func() {
		for n := 1; nc.PublishRequest(stream.name+".a", inbox+strconv.Itoa(n), fmt.Append(nil, id, n)) == nil; n++ {
			if n%4 == 0 {
				time.Sleep(10 * time.Millisecond) // bounds the CPU time of the test
			}
		}
	}()
	return p
}

// checkPipelines stops the publishers of a stream, and compares their answers with its messages.
func checkPipelines(stream *client, pipelines []*pipeline) {
	for _, p := range pipelines {
		p.nc.Close()
	}
	consumer, err := stream.js().OrderedConsumer(stream.Context(), stream.name, jetstream.OrderedConsumerConfig{})
	stream.must(err)
	messages, err := consumer.Messages()
	stream.must(err)
	defer messages.Stop()
	stored := map[[2]int]uint64{}
	last := make([]int, len(pipelines))
	for seq := range stream.info().State.LastSeq {
		m, err := messages.Next(jetstream.NextMaxWait(*patience))
		stream.must(err)
		var id, number int
		_, err = fmt.Sscan(string(m.Data()), &id, &number)
		stream.must(err)
		if number <= last[id] {
			stream.Fatalf("%s, publisher %d: message %d follows message %d", stream.name, id, number, last[id])
		}
		last[id] = number
		stored[[2]int{id, number}] = seq + 1
	}
	for id, p := range pipelines {
		p.mu.Lock()
		for number, seq := range p.answers {
			if got := stored[[2]int{id, number}]; got != seq {
				stream.Errorf("%s, publisher %d: message %d has sequence %d, but its answer says %d", stream.name, id, number, got, seq)
			}
		}
		stream.Logf("%s, publisher %d: last stored %d, %d answers, %d acknowledged", stream.name, id, last[id], len(p.answers),
			p.acknowledged.Load())
		p.mu.Unlock()
	}
}

var saveResults = flag.Bool("save-results", false, "write testdata/format2-results.zip; never after its release")

// The servers have ended while the streams had unconfirmed results of each server's first batch. These results must not answer the first
// batches of the next start. The stream that has grown also has the id of its result table.
func TestSavedMembersWithPublishResults(t *testing.T) {
	t.Parallel()
	const name = "testdata/format2-results.zip"
	streamsOf := func(cluster *harness.Cluster) (plain, grown *client) {
		plain = connect(t, cluster, 0)
		plain.name = "SAVED"
		return plain, plain.sibling("grown")
	}
	publishThroughEach := func(c *client, first int) {
		for server := range 3 {
			seq := strconv.Itoa(first + server)
			c.equal(seq, c.via(server).publish("a", "", "Nats-Msg-Id: "+seq).Seq)
		}
	}
	if *saveResults {
		cluster := harness.StartCluster(t, tagged(3))
		plain, grown := streamsOf(cluster)
		plain.create("")
		grown.create(`"num_replicas":1`)
		publishThroughEach(grown, 1)
		grown.update("")
		grown.rests(3)
		publishThroughEach(plain, 1)
		plain.current()
		cluster.Kill(1, 2)
		cluster.Stop(0)
		plain.packMembers(name)
	}
	cluster := unpackMembers(t, tagged(3), name)
	cluster.Start(0, 1, 2)
	cluster.AwaitHealth(0, 1, 2)
	plain, grown := streamsOf(cluster)
	for _, c := range []*client{plain, grown} {
		publishThroughEach(c, 4)
		c.leadEach(func() { c.holds(extent{messages: 6, first: 1, last: 6}) })
	}
}
