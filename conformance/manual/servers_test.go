package manual

import (
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

func TestClusteringPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/routes.md")

	p.Save("town.conf")
	a := p.Start("NAME=a")
	for _, s := range []*harness.Server{a, p.Start("NAME=b"), p.Start("NAME=c")} {
		s.AwaitCount("Route connection created", 8)
	}
	p.Retry("server list", "│ a ", "│ b ", "│ c ")
	awaitOutput(t, p.Start("reply greet"), "Listening on")
	p.Retry("request greet")
	a.Stop()
	p.Retry("request greet")
	p.Done()
}

func TestLeafNodesPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/leafnodes.md", "A hub and a leaf node", "Streams that survive a broken link")

	p.Save("hub.conf", "shop.conf")
	hub := p.Start("-c hub.conf")
	p.Start("-c shop.conf")
	awaitOutput(t, p.Start("reply stock"), "Listening on")
	p.Retry("request stock")

	p.RunThrough("--config mirror.json")
	hub.Stop()
	if got := p.Run("pub -J"); !strings.Contains(got, "Domain: \"shop\"") {
		t.Errorf("the shop has not stored the message:\n%s", got)
	}
	p.Start("-c hub.conf").Await("Leafnode connection created")
	p.Retry("stream get")
	p.Retry("--js-domain shop")
	p.Done()
}
