package operator

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestMonitorOrder compares which connections and subscriptions pages show, in which
// order, and how many they count.
func TestMonitorOrder(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		server := harness.Start(t, seat, "-m", "-1")
		for i := range 5 {
			conn, err := net.Dial("tcp", server.Addr)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			text := harness.ConnectLine(fmt.Sprintf(`"name":"c%d"`, i))
			for _, sid := range []string{"2", "10", "1"} {
				text += "SUB a" + sid + " " + sid + "\r\n"
			}
			if i == 3 {
				text += "SUB b 3\r\n"
			}
			if _, err := io.WriteString(conn, text+"PING\r\n"); err != nil {
				t.Fatal(err)
			}
			awaitText(t, conn, "PONG\r\n")
		}
		var out strings.Builder
		for _, query := range []string{
			"", "sort=subs", "sort=subs&limit=2", "sort=subs&limit=2&offset=2", "sort=msgs_to", "sort=bytes_from&limit=3", "sort=cid&offset=3",
			"user=nobody", "cid=99999", "acc=$G&limit=1", "mqtt_client=x", "state=closed", "state=all&sort=pending",
		} {
			var page struct {
				Num  int `json:"num_connections"`
				All  int `json:"total"`
				List []struct {
					Name string
				} `json:"connections"`
			}
			_, _, body := get(t, server, "/connz?"+query)
			if err := json.Unmarshal(body, &page); err != nil {
				t.Fatal(err)
			}
			fmt.Fprintln(&out, query, page)
		}
		for _, query := range []string{"subs=1", "subs=1&test=a1"} {
			var page struct {
				List []struct{ SID, Subject string } `json:"subscriptions_list"`
			}
			_, _, body := get(t, server, "/subsz?"+query)
			if err := json.Unmarshal(body, &page); err != nil {
				t.Fatal(err)
			}
			for _, sub := range page.List {
				if !strings.HasPrefix(sub.Subject, "$SYS.") { // the reference shows its own, too
					fmt.Fprintln(&out, query, sub)
				}
			}
		}
		return out.String()
	})
}

// TestMonitorPaths compares where paths lead, and what health checks say of their
// options.
func TestMonitorPaths(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		server := harness.Start(t, seat, "-m", "-1")
		client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
		var out strings.Builder
		for _, path := range []string{
			"//varz", "//connz?limit=1", "/./healthz", "/x/../varz", "//", "/varz/", "/varz//", "//nope", "/nope", "/debug//vars",
			"/healthz", "/healthz?leaf-remotes-connected=1", "/healthz?leaf-remotes-connected=foo", "/healthz?js-enabled=true",
			"/healthz?js-enabled=foo",
		} {
			response, err := client.Get("http://" + server.Monitor + path)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(response.Body)
			response.Body.Close()
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasPrefix(path, "/healthz") {
				body = nil
			}
			fmt.Fprintf(&out, "%s %d %s %s\n", path, response.StatusCode, response.Header.Get("Location"), body)
		}
		server.Await(`\[WRN\] Healthcheck: js-enabled deprecated, use js-enabled-only instead$`)
		return out.String()
	})
}
