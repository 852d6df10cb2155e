package jetstream

import (
	"encoding/json"
	"testing"

	"peregrine/conformance/harness"
)

// TestEqualCreates checks that many clients that make the same stream and consumer at once all
// succeed, and there is one of each.
func TestEqualCreates(t *testing.T) {
	t.Parallel()
	const clients = 1000
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		nc := begin(t, seat)
		for endpoint, body := range map[string]string{
			"STREAM.CREATE.S":     `{"name":"S","subjects":["s"]}`,
			"CONSUMER.CREATE.S.C": `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`,
		} {
			if endpoint != "STREAM.CREATE.S" {
				api(t, nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s"}}, nil)
			}
			inbox := nc.NewInbox()
			answers, err := nc.SubscribeSync(inbox)
			if err != nil {
				t.Fatal(err)
			}
			for range clients {
				if err := nc.PublishRequest("$JS.API."+endpoint, inbox, []byte(body)); err != nil {
					t.Fatal(err)
				}
			}
			for range clients {
				m, err := answers.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(endpoint, err)
				}
				decode(t, endpoint, m.Data, nil)
			}
		}
		for _, list := range []string{"STREAM.NAMES", "CONSUMER.NAMES.S"} {
			var names struct{ Total json.Number }
			api(t, nc, list, nil, &names)
			if names.Total != "1" {
				t.Errorf("%s: %s", list, names.Total)
			}
		}
	})
}
