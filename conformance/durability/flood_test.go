package durability

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// TestFloodBesideOthers has clients flood one stream while others use streams of their own in every
// way: publish, get messages, read with a consumer, create and delete consumers. Everybody is served,
// every message of the flood is stored, and memory stays bounded.
func TestFloodBesideOthers(t *testing.T) {
	const publishers, window = 4, 4000
	messages := scaled(20_000)
	s := start(t, t.TempDir())
	w := newWitness(t, s)
	nc := open(t, s)
	harness.Must(t, api(nc, "STREAM.CREATE.FLOOD", object{"name": "FLOOD", "subjects": []string{"flood.*"}}, nil))
	harness.Must(t, api(nc, "STREAM.CREATE.QUIET",
		object{"name": "QUIET", "subjects": []string{"quiet"}, "retention": "workqueue", "allow_direct": true}, nil))
	harness.Must(t, api(nc, "CONSUMER.CREATE.QUIET.C",
		object{"stream_name": "QUIET", "config": object{"durable_name": "C", "ack_policy": "explicit"}}, nil))

	stop := make(chan struct{})
	var quiet, floods sync.WaitGroup
	turns, most := 0, time.Duration(0)
	quiet.Go(func() {
		for ; ; turns++ {
			select {
			case <-stop:
				return
			default:
			}
			begun := time.Now()
			if err := quietTurn(nc, turns); err != nil {
				t.Errorf("a quiet client, turn %d: %v", turns, err)
				return
			}
			most = max(most, time.Since(begun))
		}
	})
	payload := make([]byte, 1000)
	for k := range publishers {
		floods.Go(func() {
			nc, err := connect(s.URL())
			if err == nil {
				defer nc.Close()
				err = flood(nc, messages, window, func(int) (string, []byte) { return fmt.Sprint("flood.", k), payload }, noError)
			}
			if err != nil {
				t.Errorf("publisher %d: %v", k, err)
			}
		})
	}
	floods.Wait()
	close(stop)
	quiet.Wait()
	w.end(t)
	var info streamInfo
	harness.Must(t, api(nc, "STREAM.INFO.FLOOD", nil, &info))
	if info.State.Messages != uint64(publishers*messages) || turns == 0 {
		t.Errorf("%d messages of %d are stored, %d quiet turns", info.State.Messages, publishers*messages, turns)
	}
	if peak := s.PeakRSS(); peak > 600<<20 {
		t.Errorf("the server took %d MiB", peak>>20)
	}
	t.Logf("%d quiet turns, the longest took %v; the server took %d MiB", turns, most, s.PeakRSS()>>20)
}

// quietTurn uses the stream QUIET and its consumer once.
func quietTurn(nc *nats.Conn, turn int) error {
	if err := ask(nc, "quiet", fmt.Append(nil, turn), nil); err != nil {
		return err
	}
	m, err := nc.Request("$JS.API.DIRECT.GET.QUIET.quiet", nil, patience)
	if err != nil || string(m.Data) != fmt.Sprint(turn) {
		return fmt.Errorf("direct get: %v, %+v", err, m)
	}
	list, err := pull(nc, "QUIET", "C", 1, 0)
	if err != nil || len(list) != 1 || string(list[0].Data) != fmt.Sprint(turn) {
		return fmt.Errorf("pull: %v, %v", err, list)
	}
	if _, err := nc.Request(list[0].Reply, []byte("+ACK"), patience); err != nil {
		return err
	}
	name := fmt.Sprint("E", turn)
	return errors.Join(
		api(nc, "CONSUMER.CREATE.WITNESS."+name, object{"stream_name": "WITNESS", "config": object{"name": name, "ack_policy": "explicit"}}, nil),
		api(nc, "CONSUMER.DELETE.WITNESS."+name, nil, nil))
}
