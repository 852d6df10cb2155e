package replicated

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A reload of the hub ends the extension of a leaf node that has lost the right to it, and keeps any other.
func TestReloadEndsAnExtension(t *testing.T) {
	t.Parallel()
	const login, ended = "user: SYS, password: x", "is no longer valid|closed: Permissions Changed"
	for changed, outcome := range map[string]string{
		"user: SYS, password: changed":                       "authentication error",
		`permissions: {publish: {deny: "$NRG.>"}}, ` + login: "JetStream is not extended.*lacks the permissions",
	} {
		t.Run(outcome, func(t *testing.T) {
			t.Parallel()
			w := pairOfSingles(t, "domain: one", "domain: one")
			defer w.showLogs()
			w.Start(0, 1)
			w.Servers[1].Await("JetStream has joined cluster")
			hub, edge := w.Servers[0], w.at(t, "edge")
			harness.Reload(t, hub, "user: C, password: x", "user: C, password: changed")
			edge.create(`"num_replicas":1`)
			edge.equal("0", hub.Log.Count(ended))

			harness.Reload(t, hub, login, changed)
			hub.Await(ended)
			hub.Await(outcome)
		})
	}
}

// A leaf node with a domain of its own stays apart, whatever its hub answers.
func TestLeafIgnoresAnExtensionByAnotherDomain(t *testing.T) {
	t.Parallel()
	hub, err := net.Listen("tcp", harness.OwnAddress()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer hub.Close()
	go func() {
		for conn, err := hub.Accept(); err == nil; conn, err = hub.Accept() {
			go acceptAnyOffer(conn)
		}
	}()
	w := pairOfSingles(t, "domain: hub", "domain: edge, extension_hint: will_extend")
	defer w.showLogs()
	w.site("edge").accounts = "SYS"
	w.uplinks[1].Lead(hub.Addr().String())
	w.Start(1)
	if got := w.Servers[1].Await("JetStream restarts as a single server|Extending JetStream domain")[0]; strings.Contains(got, "Extending") {
		t.Error(got)
	}
}

// acceptAnyOffer plays a hub with the domain "hub", until the leaf node closes the connection.
func acceptAnyOffer(conn net.Conn) {
	defer conn.Close()
	const info = `INFO {"server_id":"HUB","server_name":"hub","client_id":1,"headers":true,"max_payload":1048576,"domain":"hub",` +
		`"jetstream":true,"info_on_connect":true%s}` + "\r\n"
	fmt.Fprintf(conn, info, "")
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "CONNECT") {
			fmt.Fprintf(conn, info, `,"connect_info":true,"remote_account":"SYS","peregrine_extension":{"extends":true}`)
		}
	}
}
