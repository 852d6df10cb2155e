package load

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// waiter checks that a pull request does not stay unanswered after a change of the leader. Its stream has no messages and its
// requests do not expire, so only that change can end them.
type waiter struct {
	*Load
	config   api.StreamConfig
	stream   *asset
	consumer asset
	sent     int
}

// answerTime is the time from the first sign of a new leader within which a waiting request must have its status.
const answerTime = time.Second

func newWaiter(l *Load, name string) *waiter {
	cfg := l.keptStream(name)
	w := &waiter{Load: l, config: cfg, stream: l.newStream(&cfg), consumer: asset{path: name + ".C", storage: storageOf(&cfg)}}
	w.stream.fixed = true
	return w
}

func (w *waiter) start() {
	w.sender(w.config.Name+" client", false, func(c *client) error {
		if err := c.ensure(w.stream, "STREAM", &w.config); err != nil {
			return err
		}
		request := &api.CreateConsumerRequest{Stream: w.config.Name, Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit}}
		if err := c.ensure(&w.consumer, "CONSUMER", request); err != nil {
			return err
		}
		for ; w.goesOn(); w.s.Sleep(c.random.Duration(10*time.Millisecond, 300*time.Millisecond)) {
			since := w.s.Now()
			if sound, _ := w.servers.Majority(since); sound != nil {
				w.try(c, virtual.Pick(c.random, sound...), since)
			}
		}
		return nil
	})
}

func (w *waiter) goesOn() bool { return w.s.Now() < w.bursts[len(w.bursts)-1]+int64(2*time.Second) }

// try sends requests through a server, until the leader changes or the server gets a fault. Some requests meet the failure or the election.
func (w *waiter) try(c *client, server int, since int64) {
	conn := w.servers.Dial(server, false)
	defer conn.Close()
	if conn.LacksRoute() { // the request would not reach the leader, so it would never wait there
		return
	}
	w.sent++
	inbox := fmt.Sprintf("_INBOX.waiter.%d.", w.sent)
	open := map[string]bool{}
	conn.Subscribe(inbox + ">")
	w.s.Sleep(2 * time.Millisecond) // the other servers hear of the inbox
	sound := func(servers ...int) bool {
		all, _ := w.servers.Majority(since)
		return !slices.ContainsFunc(servers, func(s int) bool { return !slices.Contains(all, s) })
	}
	first, ok := w.leader(conn, inbox, open)
	if !ok || !conn.Reaches(first.server) { // the leader can answer on its peer link, but pull requests need a route
		return
	}
	for i, now := 0, first; now == first; i++ {
		if !w.goesOn() || !sound(server) {
			return
		}
		reply := fmt.Sprint(inbox, i)
		open[reply] = true
		conn.Publish(node.Message{To: api.Prefix + ".CONSUMER.MSG.NEXT." + w.consumer.path, Reply: reply})
		w.collect(conn, open, c.random.Duration(100*time.Millisecond, time.Second), "")
		if leader, known := w.leader(conn, inbox, open); known {
			now = leader
		}
		if now == first {
			continue
		}
		// The next leader may have been quick enough to take the last request.
		w.collect(conn, open, answerTime, "")
		var info api.ConsumerInfoResponse
		if !w.info(conn, inbox, open, &info) || leadershipOf(info.Cluster) != now || !sound(server, now.server) {
			return
		}
		if len(open) > info.NumWaiting {
			c.fail(virtual.Stalled, "%d pull requests through n%d have no answer after n%d has replaced n%d, where %d wait", len(open),
				server+1, now.server+1, first.server+1, info.NumWaiting)
		}
		w.s.Count("pull answered after a change of the leader")
	}
}

// leader returns the present leadership of the stream. ok is false if no leader answers.
func (w *waiter) leader(conn *node.Conn, inbox string, open map[string]bool) (l leadership, ok bool) {
	var info api.ConsumerInfoResponse
	if !w.info(conn, inbox, open, &info) {
		return l, false
	}
	return leadershipOf(info.Cluster), true
}

// A leadership ends also if the same server is elected again.
type leadership struct {
	server int // its index
	since  int64
}

func leadershipOf(info *api.ClusterInfo) leadership {
	number, _ := strconv.Atoi(strings.TrimPrefix(info.Leader, "n"))
	return leadership{number - 1, info.LeaderSince.UnixNano()}
}

func (w *waiter) info(conn *node.Conn, inbox string, open map[string]bool, info *api.ConsumerInfoResponse) (ok bool) {
	reply := fmt.Sprint(inbox, "info.", w.s.Now())
	conn.Publish(node.Message{To: api.Prefix + ".CONSUMER.INFO." + w.consumer.path, Reply: reply})
	answer := w.collect(conn, open, 250*time.Millisecond, reply)
	return json.Unmarshal(answer, info) == nil && info.ConsumerInfo != nil && info.Cluster != nil && info.Cluster.LeaderSince != nil
}

// collect removes the answered requests from open for a time, or until a message to a subject comes. It returns the payload of that
// message.
func (w *waiter) collect(conn *node.Conn, open map[string]bool, d time.Duration, until string) []byte {
	for end := w.s.Now() + int64(d); ; {
		m, err := conn.Next(time.Duration(end - w.s.Now()))
		if err != nil || m.To == until {
			return m.Payload
		}
		delete(open, m.To)
	}
}

func (w *waiter) drain()  {}
func (w *waiter) verify() {}
