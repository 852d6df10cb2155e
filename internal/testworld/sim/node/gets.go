package node

import (
	"slices"
	"strings"

	"peregrine/internal/seams/peers"
)

// This file is the model of internal/delivery/gets.go.

// ownClient is the publisher of a message that has come from a client of this node.
type ownClient struct{ conn *Conn }

func (ownClient) Describe() []byte { return nil }
func (ownClient) Own() bool        { return true }

// writes returns nil on a single server, and before JetStream is open.
func (c *core) writes() peers.Writes {
	if cluster := c.process.cluster; cluster != nil {
		return cluster.Writes
	}
	return nil
}

// noteAcknowledgement shows a message from a route to JetStream.
func (c *core) noteAcknowledgement(m *Message) {
	if w := c.writes(); w != nil && !m.system && len(m.Header) == 0 && peers.LooksAcknowledged(m.Payload) {
		w.Acknowledged(c.account.Name(), m.Payload)
	}
}

// stamped returns a message of a client as it goes to other servers. served has the queue groups that have it here.
func (c *core) stamped(m *Message, served []string) *Message {
	w := c.writes()
	if w == nil || m.system || !strings.HasPrefix(m.To, peers.GetPrefix) || slices.Contains(served, peers.GetQueue) {
		return m
	}
	stamped := *m
	if header := w.AppendHeader(nil, c.account.Name(), []byte(m.To), m.Header); len(header) > 0 {
		stamped.Header = header
	}
	return &stamped
}
