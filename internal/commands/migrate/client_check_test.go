package migrate

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
)

func TestOnlyLeafNodesMayFallSilent(t *testing.T) {
	answers := map[string]*serverAnswer{}
	want := map[string]bool{}
	add := func(name, cluster, domain string, leaf bool, links ...string) {
		a := new(serverAnswer)
		a.Server.Name = name
		a.Server.Cluster = cluster
		a.Server.Domain = domain
		for _, remote := range links {
			a.Data.Connections = append(a.Data.Connections, connection{Kind: "Leafnode", Name: remote})
		}
		answers[name] = a
		want[name] = leaf
	}
	add("home", "H", "hub", false, "edge1")
	add("neighbor", "H", "hub", false)
	add("edge1", "E", "", true, "home", "chained")
	add("edge2", "E", "", true)
	add("chained", "C", "", true, "")
	add("gateway", "G", "hub", false, "single", "shop")
	add("single", "", "", true, "gateway")
	add("named", "named", "", true, "gateway")
	add("shop", "S", "shop", true, "gateway")
	f := &clientCheck{side: &side{domain: "hub"}, servers: map[string]bool{"home": true}}
	leaves := f.leafClusters(answers)
	for name, a := range answers {
		if got := leaves[a.cluster()]; got != want[name] {
			t.Errorf("%s is a leaf node: %v", name, got)
		}
	}
}

func TestAccountIgnoresALeafNodeThatAnswersFirst(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go answerRequests(listener, `{"server":{"name":"edge"},"data":{"account":"$G"}}`, `{"server":{"name":"hub"},"data":{"account":"SHOP"}}`)
	s, err := connect(t.Context(), "source", Endpoint{URL: listener.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if name, err := s.account(); name != "SHOP" {
		t.Errorf("the account is %q: %v", name, err)
	}
}

// answerRequests serves one client as the server "hub", and sends all answers to each request.
func answerRequests(listener net.Listener, answers ...string) {
	conn, err := listener.Accept()
	if err != nil {
		return
	}
	defer conn.Close()
	fmt.Fprint(conn, `INFO {"server_name":"hub","max_payload":1024}`+"\r\n")
	sid := ""
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		switch fields := append(strings.Fields(lines.Text()), ""); fields[0] {
		case "PING":
			fmt.Fprint(conn, "PONG\r\n")
		case "SUB":
			sid = fields[2]
		case "PUB":
			for _, answer := range answers {
				fmt.Fprintf(conn, "MSG %s %s %d\r\n%s\r\n", fields[2], sid, len(answer), answer)
			}
		}
	}
}
