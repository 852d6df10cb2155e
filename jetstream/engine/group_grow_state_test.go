//go:build unix

package engine

import (
	"reflect"
	"testing"

	"peregrine/internal/testworld/filled"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

// A growth moves a consumer's state from its own files to the checkpoint of the group.
func TestWholeStateSurvivesAGrowth(t *testing.T) {
	want := filled.Struct[store.ConsumerChange]("Settled")
	c, n := alone(t, simfs.NewMem())
	n.do(func() {
		n.s.CreateStream([]byte("stream"), c.stream, func(st *StreamAsset, err error) {
			must(t, err)
			x, err := n.s.CreateConsumer(st, []byte("consumer"))
			must(t, err)
			must(t, x.State.Replace(&want))
		})
	})
	c.until("the stream", func() bool { return len(n.s.list) > 0 })
	n.close()
	n.open()
	n.grow(n.s.list[0])
	c.until("a leader", func() bool { return n.replicas[1] != nil && n.replicas[1].g.Leads() })
	n.close()
	n.open()
	var got []store.ConsumerChange
	n.s.list[0].Consumers(func(x *ConsumerAsset) { got = append(got, x.State.Whole()) })
	if len(got) != 1 || !reflect.DeepEqual(got[0], want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
