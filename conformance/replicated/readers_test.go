package replicated

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// The pulls expire after an hour, so only the next leader can end them. The object is larger than the window of flow control.
func TestReadersOutliveTheirLeader(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testing.T, *harness.Cluster){
		"kill":   func(_ *testing.T, c *harness.Cluster) { c.Kill(2) },
		"stop":   func(_ *testing.T, c *harness.Cluster) { c.Stop(2) },
		"freeze": func(t *testing.T, c *harness.Cluster) { t.Cleanup(c.Pause(2)) },
		"cut":    func(t *testing.T, c *harness.Cluster) { t.Cleanup(c.Cut(2)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := options(3)
			o.Cuttable = name == "cut"
			cluster := harness.StartCluster(t, o)
			c, objects := connect(t, cluster, 0), connect(t, cluster, 0)
			c.create("")
			c.durable("C", "")
			c.current()
			c.lead(theStream, 2)
			c.lead(theConsumer, 2)

			var store jetstream.ObjectStore
			data := bytes.Repeat([]byte("0123456789"), 400_000)
			objects.await("an object", func() (err error) {
				if store, err = objects.js().CreateObjectStore(t.Context(),
					jetstream.ObjectStoreConfig{Bucket: objects.name, Replicas: 3}); err == nil {
					_, err = store.PutBytes(t.Context(), "large", data)
				}
				return err
			})
			objects.name = "OBJ_" + objects.name
			objects.current()
			objects.lead(theStream, 2)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			object, err := store.Get(ctx, "large")
			c.must(err)
			defer object.Close()
			got := make([]byte, len(data))
			_, err = io.ReadFull(object, got[:1])
			c.must(err)

			before := c.waiting()
			fail(t, cluster)
			during := c.pull("C", `{"batch":1,"expires":3600000000000}`)
			c.equal("409 Leadership Change", c.ending(before))
			c.fill(1, "a")
			if m := c.receive(during); m.Reply == "" { // the next leader has not served it
				c.equal("Leadership Change", m.Header.Get("Description"))
			}
			_, err = io.ReadFull(object, got[1:])
			c.must(err)
			c.equal("true", bytes.Equal(got, data))
		})
	}
}
