package manual

import (
	"strings"
	"syscall"
	"testing"
)

func TestReadme(t *testing.T) {
	t.Parallel()
	p := Open(t, "README.md")

	first := p.Start("make run")
	p.Skip("make test", "it runs this test")
	subscriber := p.Start("nats sub")
	awaitOutput(t, subscriber, "Subscribing on")
	p.Run("nats pub hello.world")
	awaitOutput(t, subscriber, "it works")
	first.Signal(syscall.SIGTERM)
	first.Exit()

	second := p.Launch("bin/peregrine -js -sd data")
	if got := p.RunThrough("nats consumer next"); !strings.Contains(got, "two coffees") {
		t.Errorf("the consumer gets:\n%s", got)
	}
	second.Stop()

	p.Write("nats.conf", "port: 4222\n")
	p.Run("config check")
	p.Start("-c nats.conf")
	p.RunRest()
}
