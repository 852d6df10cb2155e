package jetstream

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// attempt sends a request to the API. It returns the configuration in the answer, or the reason of the refusal.
func attempt(nc *nats.Conn, endpoint string, request any) (config object, refusal string) {
	m := harness.Value(nc.Request("$JS.API."+endpoint, harness.Value(json.Marshal(request)), harness.Patience))
	var answer struct {
		Config object
		Error  struct{ Description string }
	}
	decoder := json.NewDecoder(bytes.NewReader(m.Data))
	decoder.UseNumber()
	harness.Value(0, decoder.Decode(&answer))
	return answer.Config, answer.Error.Description
}

// pairsOf returns the objects that have base, and the members of any one or two of options.
func pairsOf(base string, options ...string) (all []object) {
	for i, first := range options {
		for _, second := range options[i:] {
			c := object{}
			for _, members := range []string{base, first, second} {
				harness.Value(0, json.Unmarshal([]byte("{"+members+"}"), &c))
			}
			all = append(all, c)
		}
	}
	return all
}

func TestReportedStreamIsAcceptedAsAnUpdate(t *testing.T) {
	t.Parallel()
	nc := harness.Connect(t, harness.Start(t, harness.Peregrine, "-js"))
	api(t, nc, "STREAM.CREATE.O", object{"name": "O", "allow_direct": true}, nil)
	writeBack := func(reported object) {
		t.Helper()
		reported["description"] = fmt.Sprint(reported["description"], "edited")
		want := text(reported)
		for _, pedantic := range []bool{false, true} {
			reported["pedantic"] = pedantic
			if got, refusal := attempt(nc, "STREAM.UPDATE.S", reported); refusal != "" || text(got) != want {
				t.Errorf("%s\nas an update: %s %s", text(reported), refusal, text(got))
			}
		}
		delete(reported, "pedantic")
	}
	created := 0
	for _, c := range pairsOf(`"name":"S","storage":"memory"`, `"subjects":["s.>"]`, `"retention":"interest"`, `"retention":"workqueue"`,
		`"max_age":1000000000`, `"max_msgs_per_subject":1,"discard":"new","discard_new_per_subject":true`, `"max_bytes":1000,"max_msg_size":10`,
		`"no_ack":true`, `"mirror":{"name":"O","opt_start_time":"2020-01-01T00:00:00+02:00"}`, `"sources":[{"name":"O"}]`,
		`"sources":[{"name":"X","external":{"api":"x.API","deliver":"x.to"}}]`, `"compression":"s2"`, `"first_seq":5`,
		`"subject_transform":{"dest":"t.>"}`, `"republish":{"dest":"r.>","src":"s.>"}`, `"republish":{"src":"s.>"}`, `"deny_delete":true`,
		`"deny_purge":true`, `"allow_rollup_hdrs":true`, `"consumer_limits":{"max_ack_pending":5}`, `"allow_msg_ttl":true`,
		`"subject_delete_marker_ttl":1000000000`, `"allow_msg_counter":true`, `"allow_atomic":true,"allow_batched":true`,
		`"allow_msg_schedules":true`, `"metadata":{"peregrine.reads":"strong","peregrine.backup":""}`) {
		reported, refusal := attempt(nc, "STREAM.CREATE.S", c)
		if refusal != "" {
			continue
		}
		created++
		writeBack(reported)
		reported["sealed"] = true
		if sealed, refusal := attempt(nc, "STREAM.UPDATE.S", reported); refusal == "" {
			writeBack(sealed)
		} else {
			t.Errorf("%s\nis refused: %s", text(reported), refusal)
		}
		api(t, nc, "STREAM.DELETE.S", nil, nil)
	}
	if created < 300 {
		t.Errorf("only %d streams were created", created)
	}
}

func TestReportedConsumerIsAcceptedAsAnUpdate(t *testing.T) {
	t.Parallel()
	nc := harness.Connect(t, harness.Start(t, harness.Peregrine, "-js"))
	limits := object{"inactive_threshold": 3600e9} // a slow machine does not end the ephemeral consumers
	api(t, nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s.>"}, "storage": "memory", "consumer_limits": limits}, nil)
	api(t, nc, "STREAM.CREATE.DLQ", object{"name": "DLQ", "subjects": []string{"$DLQ.>"}, "storage": "memory"}, nil)
	created := 0
	for _, c := range pairsOf(`"name":"C","ack_policy":"explicit"`, `"durable_name":"C"`, `"ack_policy":"none"`, `"ack_policy":"all"`,
		`"ack_policy":"flow_control","deliver_subject":"to"`, `"deliver_subject":"to","deliver_group":"g","rate_limit_bps":1000`,
		`"deliver_subject":"to","flow_control":true,"idle_heartbeat":1000000000`, `"deliver_policy":"new"`,
		`"deliver_policy":"by_start_time","opt_start_time":"2020-01-01T00:00:00+02:00"`,
		`"deliver_policy":"last_per_subject","filter_subject":"s.*"`,
		`"filter_subjects":["s.a","s.b"]`, `"backoff":[1000000000,2000000000],"max_deliver":3`, `"max_ack_pending":-1`, `"sample_freq":"10%"`,
		`"max_batch":5,"max_expires":1000000000,"max_waiting":2`, `"inactive_threshold":60000000000`, `"mem_storage":true,"num_replicas":1`,
		`"pause_until":"2100-01-01T00:00:00Z"`, `"priority_policy":"pinned_client","priority_groups":["g"]`,
		`"max_ack_pending_per_subject":[{"max_ack_pending":1}]`, `"metadata":{"peregrine.order_by":"s.*","peregrine.dead_letters":"true"}`,
		`"metadata":{"peregrine.order_by":"","peregrine.nak_delay":"1s"}`) {
		reported, refusal := attempt(nc, "CONSUMER.CREATE.S.C", object{"stream_name": "S", "config": c})
		if refusal != "" {
			continue
		}
		created++
		reported["description"] = "edited"
		for _, pedantic := range []bool{false, true} {
			request := object{"stream_name": "S", "config": reported, "action": "update", "pedantic": pedantic}
			if got, refusal := attempt(nc, "CONSUMER.CREATE.S.C", request); refusal != "" || text(got) != text(reported) {
				t.Errorf("%s\nas an update: %s %s", text(request), refusal, text(got))
			}
		}
		api(t, nc, "CONSUMER.DELETE.S.C", nil, nil)
	}
	if created < 150 {
		t.Errorf("only %d consumers were created", created)
	}
}

func TestReportedConfigurationOutlastsLowerLimits(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := harness.Start(t, harness.Peregrine, "-js", "-sd", dir)
	nc := harness.Connect(t, s)
	stream, _ := attempt(nc, "STREAM.CREATE.S", object{"name": "S"})
	consumer := object{"durable_name": "C", "ack_policy": "explicit"}
	consumer, _ = attempt(nc, "CONSUMER.CREATE.S.C", object{"stream_name": "S", "config": consumer})
	s.Stop()
	limits := harness.File(t, "limits", "jetstream { limits { duplicate_window: 1s, max_ack_pending: 1 } }")
	nc = harness.Connect(t, harness.Start(t, harness.Peregrine, "-c", limits, "-js", "-sd", dir))
	api(t, nc, "STREAM.UPDATE.S", stream, nil)
	api(t, nc, "CONSUMER.CREATE.S.C", object{"stream_name": "S", "config": consumer}, nil)
	stream["duplicate_window"] = time.Hour
	if _, refusal := attempt(nc, "STREAM.UPDATE.S", stream); refusal == "" {
		t.Error("a longer window is accepted")
	}
}

func TestRetryIsStoredOnceWithSources(t *testing.T) {
	t.Parallel()
	nc := harness.Connect(t, harness.Start(t, harness.Peregrine, "-js"))
	js := harness.Value(jetstream.New(nc))
	sources := []object{{"name": "O"}}
	for name, first := range map[string]object{"NEW": nil, "PLAIN": {}, "MIRROR": {"mirror": sources[0]}} {
		config := object{"name": name, "subjects": []string{name}, "sources": sources, "max_age": time.Minute, "pedantic": true}
		if first == nil {
			api(t, nc, "STREAM.CREATE."+name, config, nil)
		} else {
			api(t, nc, "STREAM.CREATE."+name, object{"name": name, "mirror": first["mirror"]}, nil)
			api(t, nc, "STREAM.UPDATE."+name, config, nil)
		}
		api(t, nc, "STREAM.CREATE."+name, config, nil)
		harness.Value(js.Publish(t.Context(), name, nil, jetstream.WithMsgID("1")))
		if !harness.Value(js.Publish(t.Context(), name, nil, jetstream.WithMsgID("1"))).Duplicate {
			t.Errorf("%s stores the retry", name)
		}
	}
}

// occurrences counts a text in the block files below a directory.
func occurrences(dir, text string) (n int) {
	harness.Value(0, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		if filepath.Ext(name) == ".blk" {
			n += bytes.Count(harness.Value(os.ReadFile(name)), []byte(text))
		}
		return err
	}))
	return n
}

// Compression replaces the repetitions of a word, so their number in the files shows which messages are compressed.
func TestCompressionFollowsAnUpdate(t *testing.T) {
	t.Parallel()
	const messages, words = 8, 40_000 // large enough to be written directly
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3})
	single := t.TempDir()
	alone := harness.Start(t, harness.Peregrine, "-js", "-sd", single)
	for replicas, s := range map[int]*harness.Server{1: alone, 3: c.Servers[0]} {
		js := harness.Value(jetstream.New(harness.Connect(t, s), jetstream.WithDefaultTimeout(harness.Patience)))
		for name, compression := range map[string][2]jetstream.StoreCompression{
			"COMPRESS": {jetstream.NoCompression, jetstream.S2Compression}, "VERBATIM": {jetstream.S2Compression, jetstream.NoCompression},
		} {
			config := jetstream.StreamConfig{Name: name, Replicas: replicas, Compression: compression[0]}
			stream := harness.Value(js.CreateStream(t.Context(), config))
			harness.Value(js.Publish(t.Context(), name, bytes.Repeat([]byte("previous"), words)))
			config.Compression = compression[1]
			harness.Value(js.UpdateStream(t.Context(), config))
			for range messages {
				harness.Value(js.Publish(t.Context(), name, bytes.Repeat([]byte(name), words)))
			}
			for seq := range uint64(1 + messages) {
				if m := harness.Value(stream.GetMsg(t.Context(), seq+1)); len(m.Data) != 8*words {
					t.Errorf("message %d has %d bytes", seq+1, len(m.Data))
				}
			}
		}
	}
	for _, s := range c.Servers {
		harness.Poll(t, "all replicas", func() bool { return harness.Page(t, s, "/jsz")["messages"] == float64(2*(1+messages)) })
	}
	alone.Stop()
	c.Stop(c.All()...)
	for _, dir := range []string{single, c.Dir(0), c.Dir(1), c.Dir(2)} {
		if on, off := occurrences(dir, "COMPRESS"), occurrences(dir, "VERBATIM"); on > words || off < messages*words {
			t.Errorf("%s has %d words after compression was turned on, and %d after it was turned off", dir, on, off)
		}
	}
}
