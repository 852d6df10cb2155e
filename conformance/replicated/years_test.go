package replicated

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The life of a cluster under load: one server with a directory of format 1 grows to three, each of the three is replaced, a
// bit flips on each replica in another place, and the streams move to a second cluster behind a gateway. Nothing is lost.
func TestYearsOfACluster(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "east", size: 3, gateway: true}, &site{name: "west", size: 3, gateway: true})
	w.Edit = func(i int, usual string) string {
		return regexp.MustCompile(`(?s)\ncluster \{.*`).ReplaceAllString(w.configure(i, usual), "\n")
	}
	w.Start(0)
	l := startLoad(connect(t, w.Cluster, 0), `"num_replicas":1`)
	streams := []*client{l.log.via(w.All()...), l.queue, l.key}
	change := func(member string, value any) {
		t.Helper()
		for _, c := range streams {
			c.await("an update", func() error {
				config := c.info().Config
				config[member] = value
				body, err := json.Marshal(config)
				c.must(err)
				a, err := c.request(c.call("STREAM.UPDATE.§", string(body)))
				return errors.Join(err, c.differs("0", a.Error.Code))
			})
		}
	}
	restOn := func(servers, when string) {
		t.Helper()
		for _, c := range streams {
			c.equal(servers, c.rests(3))
		}
		l.goesOn(2, when)
	}
	l.goesOn(5, "on one server")

	w.Stop(0)
	w.Edit = w.configure
	w.run("east", "west")
	change("num_replicas", 3)
	restOn("[n0 n1 n2]", "on three servers")

	for i := range 3 {
		w.Kill(i)
		w.Wipe(i)
		w.Start(i)
		w.AwaitHealth(i)
		restOn("[n0 n1 n2]", "after a replacement")
	}

	first := func(publisher int) string { return fmt.Sprint(publisher, " 0") }
	for i := range 3 { // nothing reads these messages yet, so in the end all replicas are damaged
		w.Stop(i)
		streams[0].equal("true", flipBit(streams[0], w.Dir(i), "Nats-Msg-Id: "+first(i)+"\r\n"))
		w.Start(i)
		w.AwaitHealth(i)
	}
	for i := range 3 {
		streams[0].lead(theStream, i)
		get := fmt.Sprintf(`{"seq":%d}`, l.sequenceOf(first(i)))
		streams[0].equal(first(i), string(streams[0].api("STREAM.MSG.GET.§", get).Message.Data))
	}
	restOn("[n0 n1 n2]", "after damage")

	change("placement", map[string]string{"cluster": "west"})
	restOn("[n3 n4 n5]", "in the second cluster")
	l.log = streams[0]
	l.verify()
	l.log.liesOn("n3", "n4", "n5")
}

// flipBit damages a text in the files of streams. It reports whether a file has the text.
func flipBit(c *client, dir, text string) (found bool) {
	for path := range files(dir) {
		data, err := os.ReadFile(path)
		c.must(err)
		if at := bytes.Index(data, []byte(text)); at >= 0 && strings.HasSuffix(path, ".blk") {
			data[at], found = data[at]^1, true
			c.must(os.WriteFile(path, data, 0o600))
		}
	}
	return found
}

// sequenceOf returns the sequence of an acknowledged message of the log, or 0.
func (l *load) sequenceOf(text string) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for seq, stored := range l.stored {
		if stored == text {
			return seq
		}
	}
	return 0
}
