package replica

import (
	"bytes"
	"math"
	"reflect"
	"testing"
	"time"

	"peregrine/internal/formats/feed"
	"peregrine/internal/formats/natsstate"
	"peregrine/internal/testworld/filled"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// restored runs restore on a new stream, and returns the states of the stream's consumers.
func restored(t *testing.T, restore func(*Journal) error) (states []store.ConsumerChange) {
	t.Helper()
	e, _, err := engine.Open(simfs.NewMem(), engine.Options{RoomBytes: new(int64(1 << 20))})
	must(t, err)
	e.Start(nil)
	defer e.Close()
	entry, done := new(StreamEntry), make(chan error)
	e.Shards()[0].Do(func(s *engine.Shard) {
		Create(s, entry, nil, func(asset *engine.StreamAsset, err error) {
			if err == nil {
				err = restore(NewJournal(e, asset, &entry.Config, nil))
				asset.Consumers(func(c *engine.ConsumerAsset) { states = append(states, c.State.Whole()) })
			}
			done <- err
		})
	})
	must(t, <-done)
	return states
}

func throughArchive(t *testing.T, c backup.Consumer) []store.ConsumerChange {
	var archive bytes.Buffer
	w, err := backup.NewWriter(&archive, api.StreamState{}, []*backup.Consumer{&c}, 1)
	must(t, err)
	must(t, w.Close())
	r, err := backup.NewReader(&archive)
	must(t, err)
	return restored(t, func(j *Journal) error {
		return j.RestoreConsumer(new(api.StreamConfig), r.Consumers[0], time.Unix(1, 0))
	})
}

func throughFeed(t *testing.T, c backup.Consumer) []store.ConsumerChange {
	records, err := feed.AppendJSON([]byte(feed.Hello), feed.KindConsumer, &feed.Consumer{Consumer: c})
	must(t, err)
	r, err := feed.NewReader(bytes.NewReader(records))
	must(t, err)
	_, err = r.Next()
	must(t, err)
	return restored(t, func(j *Journal) error {
		return j.EndFeed(new(api.StreamConfig), new(feed.End), []*feed.Consumer{r.Consumer})
	})
}

func TestWholeStateSurvivesArchiveAndFeed(t *testing.T) {
	for _, except := range [][]string{{"Settled"}, {"Settled", "Attributes"}} {
		want := filled.Struct[store.ConsumerChange](except...)
		c := backup.Consumer{Config: &api.ConsumerConfig{Name: "C"}, State: natsstate.Export(want, math.MaxUint64)}
		for way, got := range map[string][]store.ConsumerChange{"archive": throughArchive(t, c), "feed": throughFeed(t, c)} {
			if len(got) != 1 || !reflect.DeepEqual(got[0], want) {
				t.Errorf("%s:\ngot  %+v\nwant %+v", way, got, want)
			}
		}
	}
}

// nats-server can restore a consumer without further pieces exactly, also if the consumer once had some.
func TestPlainStateHasTheFormOfNATSServer(t *testing.T) {
	c := store.NewMemoryConsumer(nil)
	c.SetAttribute("k", []byte{1})
	must(t, c.Replace(&store.ConsumerChange{Delivered: store.Position{Delivery: 5, Stream: 9}, Pending: []store.PendingMessage{
		{Stream: 7, Delivery: 4, Time: 1, Deliveries: 3}, {Stream: 9, Delivery: 5, Time: 2, Deliveries: 1},
	}}))
	want := &backup.ConsumerState{Delivered: backup.Position{Consumer: 5, Stream: 8},
		Pending: map[uint64]backup.Pending{7: {Sequence: 4, Timestamp: 1}}, Redelivered: map[uint64]uint64{7: 2}}
	if got := natsstate.Export(c.Whole(), 8); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
