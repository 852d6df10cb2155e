package shardtest

import (
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/replica"
)

// NewStream returns a stream in files that allows direct gets and has no limits. It does not exist before Create. change may be nil.
func (s *Shard) NewStream(name string, change func(*api.StreamConfig)) *host.Stream {
	c := &api.StreamConfig{
		Name: name, Subjects: []string{">"}, Storage: api.StorageFile, Replicas: 1, DuplicateWindow: time.Minute, AllowDirect: true,
		MaxConsumers: -1, MaxMsgs: -1, MaxBytes: -1, MaxMsgsPerSubject: -1, MaxMsgSize: -1,
	}
	if change != nil {
		change(c)
	}
	return s.Host.NewStream(s.Account, c)
}

// Create creates and serves a stream, and returns it.
func (s *Shard) Create(st *host.Stream) *host.Stream {
	s.T.Helper()
	st.Create(func(_ time.Time, err error) { s.Record("created: %v", err) })
	s.Want("created: <nil>")
	st.SetLeads(true) // in a cluster, package lifecycle does that
	return st
}

// Recover serves a result of Restart, and returns its stream.
func (s *Shard) Recover(stored *replica.Stored) *host.Stream {
	s.T.Helper()
	st := s.Host.NewStream(s.Account, &stored.Entry.Config)
	st.Recover(stored, func(_ host.Recovered, err error) { s.Record("recovered: %v", err) })
	s.Want("recovered: <nil>")
	return st
}

// Incoming returns a message of a client on loop 0.
func Incoming(subject, reply, payload string, headerLines ...string) *port.Incoming {
	in := &port.Incoming{Subject: []byte(subject), Reply: []byte(reply), Payload: []byte(payload)}
	if len(headerLines) > 0 {
		in.Header = []byte("NATS/1.0\r\n" + strings.Join(headerLines, "\r\n") + "\r\n\r\n")
	}
	return in
}

// Post sends a batch to the shard, as a loop does. The result is that of add.
func (s *Shard) Post(add func(*host.Batch) port.Verdict) port.Verdict {
	b := s.Host.NewBatch()
	defer b.Post()
	return add(b)
}

// Publish publishes on the subject k. The answer goes to reply, if that is not empty.
func (s *Shard) Publish(st *host.Stream, reply, payload string, headerLines ...string) port.Verdict {
	return s.Post(func(b *host.Batch) port.Verdict {
		return b.AddPublish(st, Incoming("k", reply, payload, headerLines...))
	})
}

// GetSubject is the subject of Get for the stream S.
const GetSubject = "$JS.API.DIRECT.GET.S.k"

// Get sends a direct get for the newest message of the subject k.
func (s *Shard) Get(st *host.Stream, reply string) port.Verdict {
	return s.Post(func(b *host.Batch) port.Verdict { return b.AddDirectGet(st, Incoming(GetSubject, reply, "")) })
}

// Pull sends a pull request to the consumer C.
func (s *Shard) Pull(st *host.Stream, reply, body string) port.Verdict {
	c := st.Handle().Consumer([]byte("C"))
	return s.Post(func(b *host.Batch) port.Verdict {
		return b.AddPull(st, c, Incoming(host.PullPrefix+"S.C", reply, body))
	})
}

// Ack acknowledges the last delivery to an inbox. The confirmation goes to reply, if that is not empty.
func (s *Shard) Ack(st *host.Stream, inbox, reply string) port.Verdict {
	s.T.Helper()
	in := Incoming(s.Last[inbox].Reply, reply, "+ACK")
	ack, ok := api.ParseAck(in.Subject)
	if !ok {
		s.T.Fatalf("%s has had no delivery", inbox)
	}
	return s.Post(func(b *host.Batch) port.Verdict { return b.AddAck(st, st.Handle().Consumer(ack.Consumer), &ack, in) })
}

type parser = func(*call.Call) (any, *api.Error)

// Call sends a request to the API that a leader answers. The answer goes to the subject api. The arguments of the request are the
// stream and the consumer C. parse may be nil.
func (s *Shard) Call(st *host.Stream, h leader.Handler, parse parser, body string) port.Verdict {
	return s.CallFor(st, "C", h, parse, body)
}

// CallFor is Call with another consumer.
func (s *Shard) CallFor(st *host.Stream, consumer string, h leader.Handler, parse parser, body string) port.Verdict {
	kind := &call.Kind{Parse: parse, Empty: func(r api.Response) any { return &r }}
	name := st.Handle().Name
	c := call.New(s.Env, kind, s.Account, Incoming("$JS.API.CONSUMER.CREATE."+name+"."+consumer, "api", body), []string{name, consumer})
	return s.Post(func(b *host.Batch) port.Verdict { return b.AddCall(st, c, h) })
}

// AddConsumer creates the pull consumer C with explicit acknowledgements. settings are further members of its JSON, each after a comma.
func (s *Shard) AddConsumer(st *host.Stream, settings string) {
	s.T.Helper()
	config := `{"durable_name":"C","ack_policy":"explicit"` + settings + `}`
	s.Call(st, leader.CreateConsumer, nil, `{"stream_name":"`+st.Handle().Name+`","config":`+config+`}`)
	s.Want("api: ok")
}
