package sim

import (
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

func rarelySynced(s *node.Settings) { s.SyncInterval = time.Hour }

// The meta group forgets a deleted stream when all servers have confirmed the deletion. A power cut must not bring a replica back.
func TestConfirmedDeletionSurvivesAPowerCut(t *testing.T) {
	play(t, 3, 12, func(c *scene) {
		c.create("S", virtual.Pick(c.Random("script"), "file", "memory"), 3)
		c.publish("S", 1, 5)
		victim := c.others(c.via)[0]
		c.rest("S")
		victim.SlowDisk(time.Second)
		c.call("STREAM.DELETE.S", "", nil)
		victim.Outage(node.PowerCut, time.Second)
		c.Sleep(node.RecoveryTime)
		c.demand("SERVER.UNASSIGNED.LIST", "", 3, `"streams":[]`)
	}, rarelySynced)
}

// A replicated stream in memory keeps its durable consumers when all servers lose their power.
func TestConsumerOfAStreamInMemorySurvivesAPowerCut(t *testing.T) {
	play(t, 3, 4, func(c *scene) {
		c.create("S", "memory", 3)
		c.rest("S")
		c.addConsumer("S", "E")
		for _, n := range c.nodes {
			n.Outage(node.PowerCut, time.Second)
		}
		c.Sleep(node.RecoveryTime)
		c.rest("S")
		c.call("CONSUMER.INFO.S.E", "", nil)
	}, rarelySynced)
}
