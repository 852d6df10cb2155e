package manual

import "testing"

func TestMQTTPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/mqtt.md")
	p.Save("mqtt.conf")
	p.Start("-c mqtt.conf")
	p.Write("limits.conf", p.Block("mqtt_max_queued_messages"))
	p.Shell("peregrine -t -c limits.conf")
	p.RunRest()
	p.Done()
}
