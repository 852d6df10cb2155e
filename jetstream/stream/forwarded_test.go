package stream

import "testing"

// Behind a link, only the position of a control header tells a client's message from a republished one.
func TestControlHeaderAfterTheOriginIsFromAClient(t *testing.T) {
	const origin = "Nats-Time-Stamp: t\r\nNats-Last-Sequence: 0\r\n"
	const control = "Nats-Batch-Id: b\r\n"
	for lines, want := range map[string]bool{control + origin: true, origin + control: false} {
		m := Message{Header: []byte("NATS/1.0\r\n" + lines + "\r\n")}
		if got := m.forwarded(); got != want {
			t.Errorf("%q: forwarded is %v, want %v", lines, got, want)
		}
	}
}
