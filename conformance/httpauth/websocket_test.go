package httpauth

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/gorilla/websocket"

	"peregrine/conformance/harness"
)

// startWebSocket starts a server whose WebSocket port also serves MQTT clients and leaf nodes, and returns the URL of that port.
func startWebSocket(t *testing.T, block, more string) (*site, string) {
	s := start(t, fmt.Sprintf(`%s%s
		server_name: S
		websocket { listen: "127.0.0.1:-1", no_tls: true, %s }
		mqtt { listen: "127.0.0.1:-1" }
		%s`, onlyAPI, withStore, block, more))
	return s, s.Await(`Listening for websocket clients on (\S+)`)[1]
}

const leafPort = `leafnodes { listen: "127.0.0.1:-1" }` + "\n"

func TestWebSocketPasswordCoversEveryProtocol(t *testing.T) {
	t.Parallel()
	// A system account without users makes the server invent a no_auth_user.
	for account, more := range map[string]string{
		"A":  `accounts { A {}, B {} }, leafnodes { listen: "127.0.0.1:-1", authorization { account: A, timeout: 50 } }`,
		"$G": "accounts { SYS {} }, system_account: SYS\n" + leafPort,
	} {
		hub, url := startWebSocket(t, "authorization { user: web, password: secret, timeout: 50 }", more)
		dial := func(url string) *harness.Server {
			return harness.Start(t, harness.Peregrine, "-c", harness.File(t, "leaf.conf",
				fmt.Sprintf(`leafnodes { remotes: [{ url: %q, first_info_timeout: "50s" }] }`, url)))
		}
		leaves := func() string {
			response := harness.Value(hub.client.Get(monitorURL(hub) + "/leafz"))
			defer response.Body.Close()
			return string(harness.Value(io.ReadAll(response.Body)))
		}
		stranger := dial(url)
		harness.Poll(t, "the hub decides", func() bool {
			return strings.Contains(leaves(), `"account"`) || strings.Contains(strings.Join(stranger.Log.Lines(), ""), "Authorization Violation")
		})
		same(t, "a leaf node without the password is admitted", strings.Contains(leaves(), `"account"`), false)
		dial(strings.Replace(url, "://", "://web:secret@", 1))
		harness.Poll(t, "a leaf node with the password joins", func() bool { return strings.Contains(leaves(), `"`+account+`"`) })
	}

	_, url := startWebSocket(t, "authorization { user: web, password: secret, timeout: 50 }", "")
	for user, want := range map[string]bool{"": false, "web": true} {
		c := paho.NewClient(paho.NewClientOptions().AddBroker(url + "/mqtt").SetProtocolVersion(4).SetAutoReconnect(false).
			SetConnectTimeout(harness.Patience).SetUsername(user).SetPassword("secret"))
		connected := c.Connect()
		connected.Wait()
		same(t, fmt.Sprintf("MQTT user %q is admitted", user), connected.Error() == nil, want)
		c.Disconnect(0)
	}
}

func TestForeignPageNeedsALoginAtALocalWebSocket(t *testing.T) {
	t.Parallel()
	const users = "authorization { users: [{ user: u, password: p }] }\n"
	for more, foreign := range map[string]int{"": 403, users + "no_auth_user: u": 403, users: 101} {
		_, url := startWebSocket(t, "", leafPort+more)
		for _, path := range []string{"/", "/mqtt", "/leafnode"} {
			for origin, want := range map[string]int{"": 101, "http://localhost:3000": 101, "https://other.example": foreign} {
				c, response, err := websocket.DefaultDialer.Dial(url+path, http.Header{"Origin": {origin}})
				if response == nil {
					t.Fatal(err)
				} else if err == nil {
					c.Close()
				}
				same(t, fmt.Sprintf("%q at %s with %q", origin, path, more), response.StatusCode, want)
			}
		}
	}
}

func TestIgnoredCookieIsExplained(t *testing.T) {
	t.Parallel()
	s, url := startWebSocket(t, "token_cookie: t", "authorization { token: secret, timeout: 50 }")
	c, _, err := websocket.DefaultDialer.Dial(url, http.Header{"Origin": {"https://shop.example"}, "Cookie": {"t=secret"}})
	harness.Must(t, err)
	defer c.Close()
	harness.Must(t, c.WriteMessage(websocket.BinaryMessage, []byte("CONNECT {}\r\n")))
	s.Await(`authentication error`)
	contains(t, strings.Join(s.Log.Lines(), "\n"), `the origin "https://shop.example" does not match the Host "127.0.0.1:`)
}
