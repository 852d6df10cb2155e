package hosting

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

const plain = "jetstream { " + room + " }"

func locked(keys string) string { return "jetstream { " + room + ", " + keys + " }" }

// all notes what stream S has, and its account.
func all(p *player) {
	p.api("", "STREAM.INFO.S", `{"subjects_filter":">","deleted_details":true}`)
	p.api("", "STREAM.MSG.GET.S", `{"last_by_subj":"s.1"}`)
	p.api("", "CONSUMER.LIST.S", "")
	p.api("", "INFO", "")
}

// fill makes stream S, with messages, gaps and a consumer that is in the middle of them.
func fill(p *player) {
	p.make("", "STREAM.CREATE.S", with(stream, `"max_msgs_per_subject":5,"description":"secret words"`))
	p.make("", "CONSUMER.CREATE.S.C", durable("C"))
	p.make("", "CONSUMER.CREATE.S.gone", durable("gone"))
	for range 7 {
		p.publish("", "s.1", 1)
		p.publish("", "s.2", 1)
	}
	p.request("", "s.1", "with an id", "Nats-Msg-Id: one")
	p.request("", p.request("", "$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK")
	p.request("", "$JS.API.CONSUMER.MSG.NEXT.S.C", "")
	p.make("", "CONSUMER.DELETE.S.gone", "")
	p.make("", "STREAM.MSG.DELETE.S", `{"seq":8}`)
}

func TestRestarts(t *testing.T) {
	t.Parallel()
	compare(t, []example{
		{"a restart keeps messages, ids, consumers and what they wait for", func(p *player) {
			p.start(plain)
			fill(p)
			all(p)
			p.stop()
			p.start(plain)
			all(p)
			p.ask("", "s.1", "again", "Nats-Msg-Id: one")
			p.api("", "CONSUMER.INFO.S.gone", "")
		}},
		{"ephemeral consumers return, and push goes on", func(p *player) {
			p.start(plain)
			p.make("", "STREAM.CREATE.S", stream)
			p.subscribe("", "d")
			p.make("", "CONSUMER.CREATE.S.E",
				`{"stream_name":"S","config":{"name":"E","deliver_subject":"d","ack_policy":"explicit","inactive_threshold":60000000000}}`)
			p.publish("", "s.1", 1)
			p.stop()
			p.start(plain)
			sub := p.subscribe("", "d")
			p.publish("", "s.2", 1)
			for {
				m := p.next(sub)
				if m.Subject == "s.2" {
					p.note("%s %s", m.Subject, strings.Split(m.Reply, ".")[2:6])
					break
				}
			}
			p.api("", "CONSUMER.NAMES.S", "")
		}},
		{"encryption comes over data in the clear (ADR-12)", func(p *player) {
			p.start(plain)
			fill(p)
			p.stop()
			p.start(locked("key: one"))
			all(p)
		}},
		{"messages whose time ran out while the server was down are gone", func(p *player) {
			p.start(plain)
			p.make("", "STREAM.CREATE.S", with(stream, `"max_age":100000000,"duplicate_window":100000000`))
			p.publish("", "s.1", 100)
			p.stop()
			p.start(plain)
			p.eventually("", "STREAM.INFO.S", "", `"messages": 0`)
			p.ask("", "s.1", "hello")
		}},
		{"an emptied stream keeps its place", func(p *player) {
			p.start(plain)
			p.make("", "STREAM.CREATE.S", stream)
			p.publish("", "s.1", 4)
			p.make("", "STREAM.PURGE.S", "")
			p.stop()
			p.start(plain)
			p.api("", "STREAM.INFO.S", "")
			p.ask("", "s.1", "hello")
		}},
	})
}

// TestNothingReadable checks that whoever has the disk learns no name, subject or payload.
func TestNothingReadable(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		for _, cipher := range []string{"chacha", "aes"} {
			p := newPlayer(t, seat)
			p.start(`jetstream { ` + room + `, store_dir: "$DIR/data", key: "the key", cipher: ` + cipher + ` }`)
			p.make("", "STREAM.CREATE.S", `{"name":"S","subjects":["hush-hush.>"],"description":"hidden description"}`)
			p.make("", "CONSUMER.CREATE.S.confidential", durable("confidential", `"filter_subject":"hush-hush.filter"`))
			for range 100 {
				p.request("", "hush-hush.1", "a private payload", "Header: a private header")
			}
			p.stop()
			err := filepath.WalkDir(filepath.Join(p.dir, "data"), func(path string, e fs.DirEntry, err error) error {
				if err != nil || e.IsDir() {
					return err
				}
				data, err := os.ReadFile(path)
				for _, secret := range []string{"hush-hush", "hidden description", "a private", "the key", "filter_subject"} {
					if bytes.Contains(data, []byte(secret)) {
						t.Errorf("%s: %q stands in %s", cipher, secret, path)
					}
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
	})
}

// TestKeys changes keys and ciphers on Peregrine alone: nats-server 2.15.3 loses consumers and brings
// deleted messages back when the cipher changes, and starts without a key that it needs.
func TestKeys(t *testing.T) {
	t.Parallel()
	p := newPlayer(t, harness.Peregrine)
	p.start(locked("key: one"))
	fill(p)
	show := func() string {
		p.transcript.Reset()
		p.api("", "STREAM.INFO.S", `{"subjects_filter":">","deleted_details":true}`)
		p.api("", "STREAM.MSG.GET.S", `{"last_by_subj":"s.1"}`)
		p.api("", "CONSUMER.INFO.S.C", "")
		return p.transcript.String()
	}
	p.stop()
	p.start(locked("key: one"))
	want := show()
	for _, keys := range []string{"key: one, cipher: aes", "key: two, prev_key: one, cipher: aes", "key: two, cipher: aes",
		"key: three, prev_key: two", "key: three"} {
		p.stop()
		for _, wrong := range []string{plain, locked("key: wrong")} {
			p.transcript.Reset()
			p.refused(wrong)
			if said := p.transcript.String(); !strings.Contains(said, "exit status 1") || !strings.Contains(said, "wrong encryption key") {
				t.Errorf("before %s, %s: %s", keys, wrong, said)
			}
		}
		p.start(locked(keys))
		if have := show(); have != want {
			t.Fatalf("%s:\n%s\nnot\n%s", keys, have, want)
		}
	}
}
