package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A server does not start with an address for others that nobody can dial, and names the option.
func TestAdvertisedAddresses(t *testing.T) {
	for block, text := range map[string]string{
		"client_advertise": "client_advertise: %", "cluster.advertise": "cluster { name: c, port: -1, advertise: % }",
		"gateway.advertise": "gateway { name: A, port: -1, advertise: % }", "leafnodes.advertise": "leafnodes { port: -1, advertise: % }",
	} {
		for address, ok := range map[string]bool{`"addr:::123"`: false, `"addr:x"`: false, `"addr:1"`: true, `"addr"`: true, `"[::1]:1"`: true} {
			file := filepath.Join(t.TempDir(), "test.conf")
			if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "%", address)), 0o600); err != nil {
				t.Fatal(err)
			}
			o, _, err := Load(file, Env{})
			if err == nil {
				err = o.Complete()
			}
			if ok != (err == nil) || (err != nil && !strings.Contains(err.Error(), block)) {
				t.Errorf("%s at %s: %v", address, block, err)
			}
		}
	}
}

// Wrong options of leaf nodes are refused, and passwords in addresses are not shown.
func TestLeafNodeMistakes(t *testing.T) {
	for text, want := range map[string]string{
		`remotes: [{url: "nats://127.0.0.1:1", dial_timeout: soon}]`:               "error parsing dial_timeout: ",
		`remotes: [{url: "nats://127.0.0.1:1", account: LOST}]`:                    `cannot find local account "LOST"`,
		`port: -1, min_version: new`:                                               "invalid semver",
		`port: -1, min_version: "2.7.9"`:                                           "the minimum version should be at least 2.8.0",
		`remotes: [{url: "ws://127.0.0.1:1", proxy { url: "ftp://127.0.0.1:2" }}]`: "proxy URL scheme must be http or https",
		`remotes: [{url: "nats://u:secret@127.0.0.1:1"}, {url: ` +
			`"nats://u:secret@127.0.0.1:1"}]`: `duplicate remote urls=["nats://u:xxxxx@127.0.0.1:1"]`,
		`remotes: [{url: "nats://127.0.0.1:1", dial_timeout: "-1s"}, {url: "nats://127.0.0.1:2"}]`: "",
	} {
		file := filepath.Join(t.TempDir(), "test.conf")
		if err := os.WriteFile(file, []byte("leafnodes { "+text+" }"), 0o600); err != nil {
			t.Fatal(err)
		}
		o, _, err := Load(file, Env{})
		if err == nil {
			err = o.Complete()
		}
		if (want == "") != (err == nil) || (err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret"))) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
