package manual

import "testing"

func TestEdgesPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/edges.md")
	p.Save("hub.conf", "north.conf", "south.conf")
	hub := p.Start("-c hub.conf")
	p.Start("-c north.conf")
	p.Start("-c south.conf")
	hub.AwaitCount("JetStream using domains", 2)
	p.RunThrough("sales.south.1")
	p.Retry("stream state ALL")

	p.RunThrough("--signal reload")
	p.Retry("/leafz")
	p.RunThrough("stream state SALES")
	p.Retry("stream state ALL")

	p.RunThrough("--signal reload")
	p.Retry("stream state ALL")
	p.Run("stream get ALL")
	p.Done()
}
