//go:build overload && linux

package overload

import (
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/poll"
)

// The MQTT broker repeats its unanswered writes, while their earlier copies still wait for the stream.
func largeWillsOnASlowDisk(t *testing.T) {
	s := startSite(t, layout{servers: 3, mib: 128, slowDisk: true})
	a := &actor{site: s, ctx: t.Context(), name: "g", user: "a"}
	if _, err := a.mqtt(idle, -1, false).Read(make([]byte, 4)); err != nil { // the streams exist after the CONNACK
		t.Fatal(err)
	}
	for _, g := range s.groups {
		g.setDiskRate(120_000)
		defer g.setDiskRate(100_000_000)
	}
	will := mqttText(string(filler[:65_000]))
	a.times(1000, func(i int) {
		a.dial(a.brokers, idle, appendPacket(nil, 0x10, mqttText("MQTT"), []byte{5, 0xc6, 0, 0, 0}, mqttText(fmt.Sprint("g_", i)),
			[]byte{0}, mqttText("will"), will, mqttText(a.user), mqttText("p")))
	})
	most := 0.0
	poll.Within(40*time.Second, pollPause, func() bool {
		for _, server := range s.Servers {
			most = max(most, memoryOf(server)["publishes"])
		}
		return s.dead() > 0
	})
	s.requireAlive()
	atMost(t, "MiB of waiting publishes", most, 24)
}
