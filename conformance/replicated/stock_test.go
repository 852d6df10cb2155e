package replicated

import (
	"bytes"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func (c *client) storageType() jetstream.StorageType {
	if c.storage == "memory" {
		return jetstream.MemoryStorage
	}
	return jetstream.FileStorage
}

var stockClients = []behaviour{
	{"bucket with a watcher", func(c *client) {
		var kv jetstream.KeyValue
		c.await("a bucket", func() (err error) {
			kv, err = c.js().CreateKeyValue(c.Context(), jetstream.KeyValueConfig{Bucket: c.name, Replicas: 3, History: 5, Storage: c.storageType()})
			return err
		})
		watcher, err := kv.WatchAll(c.Context())
		c.must(err)
		c.name = "KV_" + c.name
		revision := uint64(0)
		c.onEach(func() {
			revision++
			c.expect(0, c.message("$KV."+kv.Bucket()+".key", "", fmt.Sprint("Nats-Msg-Id: ", revision)))
			c.await("the update at the watcher", func() error {
				select {
				case e := <-watcher.Updates():
					if e != nil {
						c.equal(fmt.Sprint(revision), e.Revision())
						return nil
					}
				case <-time.After(attempt):
				}
				return fmt.Errorf("no revision %d", revision)
			})
		})
		c.await("the last value", func() error {
			e, err := kv.Get(c.Context(), "key")
			if err != nil {
				return err
			}
			return c.differs("3", e.Revision())
		})
	}},
	{"object store", func(c *client) {
		var store jetstream.ObjectStore
		data := bytes.Repeat([]byte("0123456789"), 200_000)
		c.await("an object", func() (err error) {
			store, err = c.js().CreateObjectStore(c.Context(), jetstream.ObjectStoreConfig{Bucket: c.name, Replicas: 3, Storage: c.storageType()})
			if err == nil {
				_, err = store.PutBytes(c.Context(), "large", data)
			}
			return err
		})
		c.name = "OBJ_" + c.name
		c.onEach(func() {
			c.await("the object", func() error {
				got, err := store.GetBytes(c.Context(), "large")
				c.equal("true", err != nil || bytes.Equal(got, data))
				return err
			})
		})
	}},
	{"ordered consumer", func(c *client) {
		c.create("")
		var messages jetstream.MessagesContext
		c.await("a consumer", func() error {
			consumer, err := c.js().OrderedConsumer(c.Context(), c.name, jetstream.OrderedConsumerConfig{})
			if err == nil {
				messages, err = consumer.Messages(jetstream.PullExpiry(2 * time.Second))
			}
			return err
		})
		defer messages.Stop()
		c.onEach(func() {
			c.fill(5, "a")
			for i := range 5 {
				m, err := messages.Next(jetstream.NextMaxWait(*patience))
				c.must(err)
				c.equal(fmt.Sprint(i), string(m.Data()))
			}
		})
	}},
}
