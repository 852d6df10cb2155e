package delivery

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/account"
)

// The answer to a direct get shows another account only the account of a stored sender, also without the option sender_info.
// Other answers keep their headers.
func TestDirectGetHidesStoredSender(t *testing.T) {
	from, to := account.NewDefinition("A"), account.NewDefinition("B")
	from.Exports = []account.Export{{Subject: "get", Service: true}}
	to.Imports = []account.Import{{Account: "A", Subject: "get", Service: true}}
	h := newHouse(t, from, to)
	stream, reader := h.connect("A"), h.connect("B")
	stream.send("SUB get 1\r\n")
	stream.sync()
	reader.send("SUB inbox 1\r\n")
	const stored, hidden = RequestInfoHeader + `: {"acc":"A","user":"alice"}`, RequestInfoHeader + `: {"acc":"A"}`
	for _, c := range []struct{ first, want string }{{"Nats-Stream: S", hidden}, {"Other: S", stored}} {
		reader.send("PUB get inbox 0\r\n\r\n")
		request := stream.line()
		for !strings.Contains(request, "MSG get ") {
			request = stream.line()
		}
		header := "NATS/1.0\r\n" + c.first + "\r\n" + stored + "\r\n\r\n"
		stream.send(fmt.Sprintf("HPUB %s %d %[2]d\r\n%s\r\n", strings.Fields(request)[3], len(header), header))
		reader.line()
		reader.expect("NATS/1.0", c.first, c.want, "", "")
	}
}
