package manual

import "testing"

func TestMQTTPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/mqtt.md")
	p.Save("mqtt.conf")
	p.Start("-c mqtt.conf")
	p.RunRest()
	p.Done()
}
