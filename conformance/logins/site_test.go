package logins

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"peregrine"
	"peregrine/conformance/harness"
)

// site is a server that runs with a setting.
type site struct {
	t       *testing.T
	keys    *keys
	setting *setting
	address map[string]string // by listener
	path    string            // of the configuration

	process   *harness.Server          // nil for an embedded server
	inProcess func() (net.Conn, error) // nil for the other kind
	questions sync.Map                 // what the auth callout service has seen, by id of the connection or MQTT's client id
}

func start(t *testing.T, k *keys, c *setting, seat harness.Seat, embedded bool) *site {
	folder, host := t.TempDir(), harness.OwnAddress()
	s := &site{t: t, keys: k, setting: c, address: map[string]string{}, path: filepath.Join(folder, "server.conf")}
	for _, listener := range []string{"client", "monitor", "websocket", "mqtt", "leafnodes", "http", "cluster", "gateway"} {
		s.address[listener] = harness.FreeAddress(t, host)
	}
	harness.Must(s.t, os.WriteFile(s.path, []byte(s.file(filepath.Join(folder, "store"), seat == harness.Peregrine)), 0o600))
	switch {
	case !embedded:
		_, port, _ := net.SplitHostPort(s.address["client"])
		s.process = harness.Start(t, seat, "-c", s.path, "-a", host, "-p", port)
		if c.ways[0] != byClient { // nats-server may be ready before it opens this port
			s.process.Await("Listening for route connections")
		}
	case seat == harness.Peregrine:
		server, err := peregrine.Start(peregrine.Options{ConfigFile: s.path})
		harness.Must(s.t, err)
		t.Cleanup(server.Shutdown)
		s.inProcess = server.InProcessConn
	default:
		relay := harness.FreeAddress(t, host)
		harness.Run(t, seat, harness.Tool(t, "peregrine/conformance/reference/embedded"), s.path, relay).Await("Relaying connections")
		s.inProcess = func() (net.Conn, error) { return net.Dial("tcp", relay) }
	}
	if c.served {
		s.serve(c.service)
	}
	return s
}

func (s *site) reload() {
	text := string(harness.Value(os.ReadFile(s.path)))
	for pairs := s.setting.reload; len(pairs) > 0; pairs = pairs[2:] {
		if !strings.Contains(text, pairs[0]) {
			s.t.Fatalf("no %q in\n%s", pairs[0], text)
		}
		text = strings.Replace(text, pairs[0], pairs[1], 1)
	}
	harness.Must(s.t, os.WriteFile(s.path, []byte(text), 0o600))
	s.process.Signal(syscall.SIGHUP)
	if outcome := s.process.Await(`Reloaded server configuration|Failed to reload.*`)[0]; strings.HasPrefix(outcome, "Failed") {
		s.t.Fatal(outcome)
	}
	if login := s.setting.service; s.setting.served && login.pass != "" { // the reload has changed the password of the single user
		login.pass = "renewed"
		s.serve(login)
	}
}

// serve runs an auth callout service. It refuses the secret "wrong", and admits all others. Two passwords restrict the issued user.
func (s *site) serve(login caller) {
	k := s.keys
	options := []nats.Option{nats.Timeout(harness.Patience), nats.NoReconnect(), nats.UserInfo(login.user, login.pass)}
	if login.jwt != "" {
		options = append(options, nats.UserJWT(func() (string, error) { return login.jwt, nil }, login.key.Sign))
	} else if login.nkey != "" {
		options = append(options, nats.Nkey(login.nkey, login.key.Sign))
	}
	if s.setting.secure(byClient) {
		options = append(options, nats.Secure(k.clientTLS("")))
	}
	nc, err := nats.Connect(s.address["client"], options...)
	harness.Must(s.t, err)
	s.t.Cleanup(nc.Close)
	_, err = nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		q := harness.Value(jwt.DecodeAuthorizationRequestClaims(string(m.Data)))
		given, about := q.ConnectOptions, q.ClientInformation
		s.questions.Store(cmp.Or(about.MQTT, fmt.Sprint(about.ID)),
			fmt.Sprintf("asked about %s/%s %q:%q %.6s", about.Kind, about.Type, given.Username, given.Password, given.Nkey))
		user, answer := jwt.NewUserClaims(q.UserNkey), jwt.NewAuthorizationResponseClaims(q.UserNkey)
		answer.Audience, user.ProxyRequired = q.Server.ID, given.Password == "proxy"
		if given.Password == "mqtt" {
			user.AllowedConnectionTypes.Add("MQTT")
		}
		signer := k.named["AUTH"]
		switch {
		case login.jwt != "":
			signer = k.named["APP"]
		case login.nkey != "":
			user.Audience = "APP"
		default:
			user.Audience = global
		}
		if given.Password == "wrong" || given.Token == "wrong" {
			answer.Error = "wrong secret"
		} else {
			answer.Jwt = harness.Value(user.Encode(signer.KeyPair))
		}
		_ = m.Respond([]byte(harness.Value(answer.Encode(k.named["AUTH"].KeyPair)))) // a login without an answer fails the test by its timeout
	})
	harness.Must(s.t, err)
	harness.Must(s.t, nc.FlushTimeout(harness.Patience))
}

const global = "$G"

// accounts returns the accounts of the open clients, by the result of visit.key.
func (s *site) accounts() map[string]string {
	var page struct {
		Connections []struct {
			ID       uint64   `json:"cid"`
			Account  string   `json:"account"`
			MQTT     string   `json:"mqtt_client"`
			Lang     string   `json:"lang"`
			Subjects []string `json:"subscriptions_list"`
		}
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: harness.Patience}
	response, err := client.Get("http://" + s.address["monitor"] + "/connz?auth=1&subs=1&limit=10000")
	harness.Must(s.t, err)
	defer response.Body.Close()
	harness.Must(s.t, json.NewDecoder(response.Body).Decode(&page))
	all := map[string]string{}
	for _, c := range page.Connections {
		key := cmp.Or(c.MQTT, fmt.Sprint(c.ID))
		if c.Lang == "http" && len(c.Subjects) == 1 {
			key = c.Subjects[0]
		}
		all[key] = cmp.Or(c.Account, global)
	}
	return all
}

// key identifies the visit in the server's list of connections and in questions to the service.
func (v *visit) key() string {
	if v.way.speaks == speaksMQTT || v.way.speaks == speaksHTTP {
		return v.name
	}
	return fmt.Sprint(v.id)
}
