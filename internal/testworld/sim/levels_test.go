package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/sim/node"
)

// A new feature waits for all members, also for those that are down, and the refusal names the old servers.
func TestFeatureLevelIsTheLowestOfAllMembers(t *testing.T) {
	var old map[string]bool
	release := func(s *node.Settings) {
		old = map[string]bool{"n1": true, "n2": true, "n3": true}
		s.Level = func(server string) peers.Level {
			if old[server] {
				return peers.LevelOldest
			}
			return peers.LevelLatest
		}
	}
	play(t, 3, 4, func(c *scene) {
		install := func(name string, isOld bool) {
			old[name] = isOld
			c.node(name).End(node.Stop)
			c.Sleep(node.RecoveryTime)
		}
		lacking := func(want string, servers ...string) {
			for _, name := range servers {
				c.await(func() string {
					got := ""
					if err := c.node(name).Levels().Require(peers.LevelLatest, "it"); err != nil {
						_, got, _ = strings.Cut(err.Error(), "on all servers")
					}
					if got != want {
						return fmt.Sprintf("%s says %q, want %q", name, got, want)
					}
					return ""
				})
			}
		}
		c.create("S", "file", 3)
		install("n1", false)
		lacking(": update or remove n2, n3", "n1")
		install("n2", false)
		lacking(": update or remove n3", "n1", "n2")

		// The two others restart while n3 is away, so only the meta state has its level.
		c.away(time.Minute, c.node("n3"))
		install("n1", false)
		install("n2", false)
		lacking(": update or remove n3", "n1", "n2")
		c.Sleep(time.Minute)
		install("n3", false)
		lacking("", "n1", "n2", "n3")
		c.require(c.logged("no server below feature level") > 0, "the log does not say that the update is complete")

		c.away(time.Minute, c.node("n3"))
		install("n1", false)
		lacking("", "n1")
		c.Sleep(time.Minute)

		install("n2", true)
		lacking(": update or remove n2", "n1", "n3")
	}, release)
}

// A server that returns with a release before 0.4.0 is refused, and the others go on. It is welcome again after its upgrade.
func TestOutdatedServerIsRefused(t *testing.T) {
	var outdated string
	release := func(s *node.Settings) {
		outdated = ""
		s.Level = func(server string) peers.Level {
			if server == outdated {
				return peers.LevelOldest - 1
			}
			return peers.LevelLatest
		}
	}
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 3)
		c.via = c.node("n1")
		outdated = "n3"
		c.node("n3").End(node.Stop)
		c.Sleep(node.RecoveryTime)
		c.require(c.logged(`server "n3" runs a Peregrine before 0.4.0`) == 2, "not each of the others has logged the refusal once")
		c.publish("S", 1, 2)
		c.node("n3").End(node.Kill)
		outdated = ""
		c.Sleep(node.RecoveryTime)
		c.settle("S")
	}, release)
}
