package config

import (
	"reflect"
	"testing"
	"time"
)

// completed reads a configuration and completes it.
func completed(t *testing.T, src string) *Options {
	t.Helper()
	o := mustParse(t, src)
	if err := o.Complete(); err != nil {
		t.Fatalf("%s: %v", src, err)
	}
	return o
}

// The numbers are those that nats-server 2.15.4 shows in /varz and /jsz.
func TestJetStreamOptions(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", "/state")
	t.Setenv("STATE_DIRECTORY", "")
	standard := JetStream{
		Enabled: true, Strict: true, StoreDir: "/state/peregrine/jetstream", MaxMemory: -1, MaxStore: -1, SyncAlways: true, Cipher: "chacha",
		Limits: JetStreamLimits{DefaultMaxConsumers: 1000}, RequestQueue: 10000, InfoQueue: 10000, MaxConcurrentIO: 4096,
	}
	check := func(src string, change func(*JetStream)) {
		t.Helper()
		want := standard
		change(&want)
		if have := *completed(t, src).JetStream; !reflect.DeepEqual(have, want) {
			t.Errorf("%s:\nwant %+v\nhave %+v", src, want, have)
		}
	}
	check("jetstream: enabled", func(*JetStream) {})
	check("jetstream: {}", func(*JetStream) {})
	check("jetstream: disabled", func(j *JetStream) { j.Enabled = false })
	check("jetstream { request_queue_limit: 5 }", func(j *JetStream) { j.RequestQueue, j.InfoQueue = 5, 5 })
	check(`jetstream { store_dir: "/d/jetstream", max_mem: 10M, max_file: "1G", domain: hub, strict: false, sync_interval: "3s", `+
		`unique_tag: " AZ:" }`, func(j *JetStream) {
		j.StoreDir, j.MaxMemory, j.MaxStore, j.Domain = "/d/jetstream/jetstream", 10_000_000, 1<<30, "hub"
		j.Strict, j.SyncAlways, j.SyncInterval, j.UniqueTag = false, false, 3*time.Second, "az:"
	})
	check(`jetstream: true
store_dir: relative`, func(j *JetStream) { j.StoreDir = "relative/jetstream" })
	check(`jetstream { limits { max_ack_pending: 5, max_ha_assets: 6, max_request_batch: 7, duplicate_window: "9s", default_max_consumers: 8,
		batch { max_inflight_per_stream: 3, max_inflight_total: 4, max_msgs: 5, timeout: "6s" } } }`, func(j *JetStream) {
		j.Limits = JetStreamLimits{5, 6, 7, 8, 9 * time.Second, BatchLimits{3, 4, 5, 6 * time.Second}}
	})
	check("jetstream { key: a, prev_key: b, cipher: AES }", func(j *JetStream) { j.EncryptionKey, j.PrevKey, j.Cipher = "a", "b", "aes" })
}

// Streams go where the service manager keeps what a service writes, unless a folder is set.
func TestDefaultStoreDir(t *testing.T) {
	check := func(state, src, want string) {
		t.Helper()
		t.Setenv("STATE_DIRECTORY", state)
		if have := completed(t, src).JetStream.StoreDir; have != want {
			t.Errorf("%s with %q: %s, not %s", src, state, have, want)
		}
	}
	t.Setenv("HOME", "/h")
	t.Setenv("XDG_STATE_HOME", "/s")
	check("/var/lib/peregrine", "jetstream: true", "/var/lib/peregrine/jetstream")
	check("/a:/b", "jetstream: true", "/a/jetstream")
	check("/a", "jetstream { store_dir: /c }", "/c/jetstream")
	check("", "jetstream: true", "/s/peregrine/jetstream")
	t.Setenv("XDG_STATE_HOME", "relative")
	check("", "jetstream: true", "/h/.local/state/peregrine/jetstream")
}

func TestJetStreamInForce(t *testing.T) {
	j := completed(t, "jetstream { max_buffered_msgs: 5, limits { batch { max_msgs: 6 } } }").JetStream
	all := j.InForce()
	if all.MaxCatchup != 64<<20 || all.MaxBufferedSize != 128<<20 || all.MaxBufferedMsgs != 5 ||
		all.Limits != (JetStreamLimits{DefaultMaxConsumers: 1000, Batch: BatchLimits{50, 1000, 6, 10 * time.Second}}) {
		t.Errorf("%+v", all)
	}
	if j.MaxBufferedSize != 0 || j.Limits.Batch.MaxInflightTotal != 0 {
		t.Errorf("the original has changed: %+v", j)
	}
}

// Parts that exist are not refused, and JetStream across gateways still is.
func TestMissingJetStream(t *testing.T) {
	check := func(src string, want ...string) {
		t.Helper()
		if have := completed(t, src).Missing(); !reflect.DeepEqual(have, want) {
			t.Errorf("%s:\nwant %q\nhave %q", src, want, have)
		}
	}
	alone := "server_name: s\njetstream { unique_tag: a, meta_compact: 5, limits { max_ha_assets: 5 } }\n"
	cluster := alone + "cluster { name: c, port: -1 }\n"
	gateway := alone + "gateway { name: c, port: -1 }\n"
	withMissing(t, PartJetStream, PartStreamCluster)
	check(alone, "jetstream (test.conf:2:1) needs JetStream, which this version does not have yet")

	withMissing(t, PartStreamCluster)
	check(alone)
	check(cluster)
	check(gateway)
	check("cluster { name: c, port: -1 }\njetstream: false")
	withMissing(t, PartTPM)
	check("jetstream { tpm { keys_file: f, pcr: 5 } }",
		"jetstream.tpm (test.conf:1:12) needs keys in a trusted platform module, which this version does not have yet")
	withMissing(t)
	check(cluster)
}
