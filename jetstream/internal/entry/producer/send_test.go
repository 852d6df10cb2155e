package producer

import (
	"testing"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/transport/wire"
)

func TestStalledStreamsLeaveCreditForAnotherAccount(t *testing.T) {
	const granted = 4 << 20
	set := &Set{peers: map[peers.ServerID]*peerCredit{}}
	b := newBatch(0)
	b.add(&wire.Message{Payload: make([]byte, granted/4)}, observer{})
	sent := ""
	for _, account := range "AAAAABBCDEFGH" { // each letter is a stream, and no result arrives
		p := new(producer)
		p.peer, p.ofAccount = set.creditOf(1, string(account))
		p.grant(&wire.Record{StreamCredit: granted, PeerCredit: granted})
		if p.hasCredit(b) {
			p.spend(b, 1)
			sent += string(account)
		}
	}
	if sent != "AAABCDEF" {
		t.Errorf("these accounts have sent a batch: %s", sent)
	}
}
