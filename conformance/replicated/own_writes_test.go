package replicated

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// One of the four servers has no replica. Large objects make the followers lag.
func TestObjectIsThereAfterItsPutAndGoneAfterItsDeletion(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(4))
	c := connect(t, cluster)
	content := bytes.Repeat([]byte("0123456789abcdef"), sized(2<<20, 256<<20)/16)
	for _, i := range cluster.All() {
		var objects jetstream.ObjectStore
		near, name := c.via(i), fmt.Sprint("through-", i)
		c.await("an object store", func() (err error) {
			objects, err = near.js().CreateObjectStore(c.Context(), jetstream.ObjectStoreConfig{Bucket: c.name, Replicas: 3})
			return err
		})
		c.await("a put", func() error { _, err := objects.PutBytes(c.Context(), name, content); return err })
		c.await("a get", func() error {
			_, err := objects.GetInfo(c.Context(), name)
			if errors.Is(err, jetstream.ErrObjectNotFound) {
				t.Fatalf("n%d: the object is missing", i)
			}
			return err
		})
		c.await("a deletion", func() error { return objects.Delete(c.Context(), name) })
		if _, err := objects.GetInfo(c.Context(), name); err == nil {
			t.Fatalf("n%d: the object is still there", i)
		}
	}
}

// A replica can answer without its leader only if the get says what the client has written.
func TestGetForAnotherServerNamesTheLastPublish(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(4))
	c := connect(t, cluster)
	c.create(`"allow_direct":true`)
	c.current()
	gets := make(chan *nats.Msg, 4096)
	var clients []*client
	for _, i := range cluster.All() {
		clients = append(clients, c.via(i))
		_, err := clients[i].nc.ChanSubscribe(c.expand("$JS.API.DIRECT.GET.§.>"), gets)
		c.must(errors.Join(err, clients[i].nc.Flush()))
	}
	c.await("a get with the header", func() error {
		for _, near := range clients {
			ack, err := near.js().Publish(c.Context(), c.expand("§.a"), nil)
			if err != nil {
				return err
			}
			if _, err := near.nc.RequestMsg(c.message("$JS.API.DIRECT.GET.§.§.a", ""), attempt); err != nil {
				return err
			}
			for len(gets) > 0 {
				if strings.HasPrefix((<-gets).Header.Get("Peregrine-Written"), fmt.Sprint(ack.Sequence, " ")) {
					return nil
				}
			}
		}
		return errors.New("no get names its publish")
	})
}
