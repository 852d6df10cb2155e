package mqtt

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A damaged retained message, queued message or session costs nothing else, and closes no connection.
func TestDamagedBlocks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := strings.Replace(configuration("", ""), "STORE", `"`+filepath.ToSlash(dir)+`"`, 1)
	x := startFile(t, harness.Peregrine, harness.File(t, "server.conf", config)).plain(t, 5)
	x.kept("reader").sub("queued", 1).disconnect()
	x.kept("other").sub("DAMAGED", 1).disconnect()
	p := x.clean("p")
	for i, payload := range []string{"first", "DAMAGED", "last"} {
		p.retain("r/"+"abc"[i:i+1], 1, payload)
		p.pub("queued", 1, payload)
	}
	x.Stop()
	blocks, _ := filepath.Glob(filepath.Join(dir, "jetstream/streams/*/messages/*.blk"))
	for _, name := range blocks {
		content, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile(name, bytes.ReplaceAll(content, []byte("DAMAGED"), []byte("damaged")), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	x = x.at(x.again(t))
	p = x.clean("p").sub("r/+", 0)
	p.receive("r/a q0 retain: first")
	p.receive("r/c q0 retain: last")
	c := x.resume("reader")
	for _, want := range []string{"first", "last"} {
		got := c.read()
		if !strings.HasSuffix(got.text, want) {
			t.Fatalf("got %q, want %s", got.text, want)
		}
		c.send(pubAck(got.id))
	}
	c.ping()
	x.clean("other").ping()
	x.AwaitCount(`found damage on disk in stream "\$MQTT_`, 3)
}
