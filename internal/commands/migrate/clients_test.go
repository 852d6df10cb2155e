package migrate

import (
	"net"
	"strings"
	"testing"
)

// nats-server 2.10 reports the token of a client as its user.
func TestRehearsalPrintsNoToken(t *testing.T) {
	for _, verdict := range []string{"unknown", "undecided"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		go answerRequests(listener, `{"data":{"login":"`+verdict+`"}}`)
		logins := map[string]*login{}
		addLogin(logins, &connection{Type: "nats", User: "s3cret", Name: "till", IP: "192.0.2.1", Port: 7})
		refused, unchecked, err := judgeLogins(t.Context(), Endpoint{URL: listener.Addr().String()}, logins)
		text := strings.Join(append(refused, unchecked...), "\n")
		if err != nil || strings.Contains(text, "s3cret") || !strings.Contains(text, `"till" from 192.0.2.1:7`) {
			t.Errorf("%s: %q, %v", verdict, text, err)
		}
	}
}
