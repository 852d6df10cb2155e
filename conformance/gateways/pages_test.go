package gateways

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// What /gatewayz shows with each parameter, on both sides.
func TestPages(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		awaitLinks(t, a, "B")
		awaitLinks(t, b, "A")
		x, y := connect(t, a), connect(t, b)
		harness.Subscribe(t, x, "news", "")
		harness.Subscribe(t, x, "jobs", "workers")
		harness.Heard(t, y, x)
		harness.Heard(t, x, y)
		ids := strings.NewReplacer(harness.Page(t, a.Server, "/varz")["server_id"].(string), "A",
			harness.Page(t, b.Server, "/varz")["server_id"].(string), "B")
		var out strings.Builder
		for _, n := range []*node{a, b} {
			for _, query := range []string{"", "?gw_name=A", "?gw_name=none", "?accs=1", "?acc_name=$G&subs=1", "?acc_name=$G&subs=detail",
				"?acc_name=none"} {
				page := harness.Page(t, n.Server, "/gatewayz"+query)
				fmt.Fprintln(&out, n.cluster, query, keys(page))
				for _, direction := range []string{"outbound_gateways", "inbound_gateways"} {
					links, _ := page[direction].(map[string]any)
					for name, v := range links {
						list, ok := v.([]any)
						if !ok {
							list = []any{v}
						}
						for _, v := range list {
							link := v.(map[string]any)
							fmt.Fprintln(&out, direction, name, link["configured"], ids.Replace(fmt.Sprint(link["connection"].(map[string]any)["name"])))
							accounts, _ := link["accounts"].([]any)
							for _, v := range accounts {
								if account := v.(map[string]any); account["name"] == "$G" {
									text := fmt.Sprint(account["subscriptions_list"], account["subscriptions_list_detail"])
									fmt.Fprintln(&out, keys(account), account["interest_mode"], account["num_queue_subs"], strings.Contains(text, "news"),
										strings.Contains(text, "workers"))
								}
							}
						}
					}
				}
			}
		}
		alone := harness.Start(t, a.Seat, "-m", "-1")
		return out.String() + fmt.Sprint(keys(harness.Page(t, alone, "/gatewayz")))
	})
}

// num_subs counts all subscriptions of an account, and num_queue_subs a part of them.
func TestCountsOfSubscriptions(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		awaitLinks(t, a, "B")
		awaitLinks(t, b, "A")
		x, y := connect(t, a), connect(t, b)
		harness.Subscribe(t, y, "news", "")
		harness.Subscribe(t, y, "jobs", "workers")
		harness.Heard(t, x, y)
		link := harness.Page(t, a.Server, "/gatewayz?acc_name=$G&subs=1")["outbound_gateways"].(map[string]any)["B"]
		account := link.(map[string]any)["accounts"].([]any)[0].(map[string]any)
		return fmt.Sprintln(account["num_subs"] == float64(len(account["subscriptions_list"].([]any))), account["num_queue_subs"])
	})
}

// A list of clusters may have the own one, which is not dialled. Addresses in it may lead nowhere if the other cluster dials.
func TestListOfClusters(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			own := listen(t)
			dead := harness.NewWire(t, "", false).Addr
			a := start(t, seats[0], "A", "a", settings{}, &node{cluster: "B", gateway: dead})
			b := start(t, seats[1], "B", "b", settings{}, a)
			awaitLinks(t, a, "B")
			awaitLinks(t, b, "A")
			harness.Heard(t, connect(t, a), connect(t, b))
			if n := a.Log.Count(`Outbound gateway connection to "B" .* registered`); n != 1 {
				t.Errorf("%d links to the other cluster", n)
			}
			file, err := os.ReadFile(b.ConfigFile())
			if err != nil {
				t.Fatal(err)
			}
			text := strings.Replace(string(file), "gateways: [",
				fmt.Sprintf("gateways: [{name: B, url: %q}, ", "nats://u:hidden@"+own.Addr().String()), 1)
			b.Stop()
			again := harness.Start(t, seats[1], "-c", harness.File(t, "again", text))
			harness.Poll(t, "the clusters are linked", func() bool {
				return len(harness.Page(t, again, "/gatewayz")["outbound_gateways"].(map[string]any)) == 1
			})
			if again.Log.Count(`Connecting to explicit gateway "B"`) > 0 {
				t.Error("the server dials its own cluster")
			}
			options := fmt.Sprint(harness.Page(t, again, "/varz")["gateway"])
			if !strings.Contains(options, own.Addr().String()) || strings.Contains(options, "hidden") {
				t.Error(options)
			}
		})
	}
}

// A server ends although it is still dialling others of all kinds.
func TestStopWhileDialling(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		silent := listen(t).Addr().String()
		nobody := listen(t)
		nobody.Close()
		for _, address := range []string{silent, nobody.Addr().String()} {
			n := start(t, seat, "A", "a", settings{
				top: fmt.Sprintf(
					"accounts { SYS { users: [{user: sys, password: x}] } }\nsystem_account: SYS\nleafnodes { remotes: [{url: \"nats://%s\"}] }", address),
			}, &node{cluster: "B", gateway: address}, &node{cluster: "A", route: address})
			n.Stop()
		}
	})
}
