package node

import (
	"slices"
	"strings"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream"
)

// This file is the model of delivery/capture.go and server/jetstream_capture.go. A route between two clusters stands for a gateway.
// It leads straight to the leader, so no server captures its messages.

func (a *account) Capture(pattern, tag string, r jetstream.Receiver) (func(), error) {
	if a.routes.core.process.node.settings.Unnumbered {
		return func() {}, nil
	}
	return a.join(&subscription{pattern: pattern, receiver: r, tag: tag, captures: true})
}

func (a *account) JoinAsLeader(pattern, tag string, r jetstream.Receiver) (func(), error) {
	return a.join(&subscription{pattern: pattern, receiver: r, tag: tag})
}

func (a *account) HasPattern(pattern string) bool {
	return slices.ContainsFunc(a.subscriptions, func(s *subscription) bool { return !s.system && s.pattern == pattern })
}

func (a *account) HasUncapturedLinks() bool {
	return a.routes.core.process.node.settings.Unnumbered ||
		slices.ContainsFunc(a.routes.ends, func(e *end) bool { return !e.process.node.near(e.other.process.node) })
}

func (a *account) FlushRoutes(server string, done func()) {
	a.routes.flush(&flush{done: done, server: server})
}
func (a *account) PingRoute(server string, done func()) { a.FlushRoutes(server, done) }
func (a *account) InterestVersion() uint64              { return a.version }
func (a *account) RoutesExport([]byte) bool             { return true }
func (a *account) RoutesImport([]byte) bool             { return true }

// captureOf returns the subscription that captures a message which enters here, or nil. The tag "" stands for any.
func (a *account) captureOf(m *Message, tag string) *subscription {
	for _, s := range a.subscriptions {
		if s.captures && (tag == "" || s.tag == tag) && s.matches(m.To) && peers.Capturable(s.tag, m.Payload) {
			return s
		}
	}
	return nil
}

// bypasses reports whether a message takes another way into the stream of a subscription with a tag.
func (a *account) bypasses(m *Message, s *subscription, from source) bool {
	if from.route != nil {
		return s.captures || !slices.Contains(from.queues, s.tag)
	}
	if slices.ContainsFunc(a.subscriptions, func(other *subscription) bool {
		return other.tag != "" && !other.captures && peers.Supersedes(other.tag, s.tag) && other.matches(m.To)
	}) {
		return s.captures
	}
	capture := a.captureOf(m, s.tag)
	return capture != s && (s.captures || capture != nil)
}

// sequence returns a request with the position of the captured messages that it has to follow.
func (c *core) sequence(l *loop, m *Message) *Message {
	cluster := c.process.cluster
	if cluster == nil || cluster.Sequencer == nil || m.system || m.Reply == "" || !strings.HasPrefix(m.To, "$JS.API.") {
		return m
	}
	sequenced := *m
	sequenced.after = cluster.Sequencer.Position(l.index, c.account.Name(), []byte(m.To))
	return &sequenced
}

// Pause stops the reading of the client until resume.
func (c ownClient) Pause() (resume func()) {
	conn := c.conn
	conn.node.s.Count("publisher without credit")
	conn.holds++
	return func() {
		conn.holds--
		conn.loop.ready = true
	}
}

// HasLiteral reports whether anybody subscribes to a subject without a wildcard.
func (a *account) HasLiteral(subject string) bool {
	return slices.ContainsFunc(a.subscriptions, func(s *subscription) bool { return s.pattern == subject })
}
