package backups

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/assembly"
	"peregrine/internal/config"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/bucket"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream"
	"peregrine/server"
)

const (
	testEvery = 40 * time.Millisecond
	patience  = time.Minute
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// lines is the log of a server.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Errorf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(&l.text, format+"\n", args...)
}

func (l *lines) Noticef(format string, args ...any) { l.Errorf(format, args...) }
func (l *lines) Warnf(format string, args ...any)   { l.Errorf(format, args...) }
func (l *lines) Fatalf(format string, args ...any)  { l.Errorf(format, args...) }
func (l *lines) Debugf(string, ...any)              {}
func (l *lines) Tracef(string, ...any)              {}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// site is a server in the process of the test, with a client.
type site struct {
	*testing.T
	natsjs.JetStream
	ctx      context.Context
	dir      string
	more     []string
	server   *server.Server
	settings *objects.Backup
	log      lines
}

func newPlace() (*bucket.Bucket, *objects.Backup) {
	b := bucket.New(time.Now)
	return b, &objects.Backup{Repository: "memory", Store: b, Every: testEvery, Keep: time.Hour}
}

func optionsOf(dir string, settings *objects.Backup, more ...string) server.Options {
	text := fmt.Sprintf(`listen: "127.0.0.1:-1", jetstream { store_dir: %q, sync_interval: "1m" }`, dir)
	c, _, err := config.Parse(strings.Join(append(more, text), "\n"), "test", config.Env{})
	must(0, err)
	must(0, c.Complete())
	o := must(assembly.ServerOptions(c))
	o.JetStream.Backup = settings
	return o
}

// start starts a server with more lines in its configuration.
func start(t *testing.T, dir string, settings *objects.Backup, more ...string) *site {
	s := &site{T: t, ctx: t.Context(), dir: dir, settings: settings, more: more}
	s.server = must(server.New(optionsOf(dir, settings, more...), &s.log))
	t.Cleanup(func() {
		s.server.Shutdown()
		if t.Failed() {
			t.Log(s.log.String())
		}
	})
	must(0, s.server.Start())
	conn := must(nats.Connect(s.url(), nats.NoReconnect()))
	t.Cleanup(conn.Close)
	s.JetStream = must(natsjs.New(conn, natsjs.WithDefaultTimeout(patience)))
	return s
}

func (s *site) url() string { return "nats://" + s.server.Addr().String() }

func (s *site) reload(change func(*objects.Backup)) {
	s.settings = new(*s.settings)
	change(s.settings)
	must(0, s.server.Reload(optionsOf(s.dir, s.settings, s.more...)))
}

// stopWithoutBackup leaves the repository as a crash would.
func (s *site) stopWithoutBackup() {
	must(0, s.server.Reload(optionsOf(s.dir, nil, s.more...)))
	s.server.Shutdown()
}

func (s *site) reader() *Reader { return must(NewReader(s.settings)) }

func (s *site) awaitLog(text string) {
	s.Helper()
	poll.Until(s.T, patience, text, func() bool { return strings.Contains(s.log.String(), text) })
}

func (s *site) create(c natsjs.StreamConfig) natsjs.Stream {
	if c.Subjects == nil && c.Sources == nil {
		c.Subjects = []string{c.Name + ".>"}
	}
	return must(s.CreateStream(s.ctx, c))
}

func randomBytes(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return b
}

// fill publishes messages that do not compress, on so many subjects.
func (s *site) fill(stream string, n, subjects, size int) {
	for i := range n {
		must(s.PublishMsgAsync(&nats.Msg{Subject: fmt.Sprint(stream, ".", i%subjects), Data: randomBytes(size), Header: nats.Header{"N": {"1"}}},
			natsjs.WithStallWait(patience)))
	}
	<-s.PublishAsyncComplete()
}

// awaitPoint waits until the newest point of a stream has its present messages, and is not from before the call.
func (s *site) awaitPoint(name string, since time.Time) *backuprepo.Point {
	s.Helper()
	var p *backuprepo.Point
	state := must(s.Stream(s.ctx, name)).CachedInfo().State
	poll.Until(s.T, patience, "a point of "+name, func() bool {
		c, err := s.reader().Repository.ReadCatalog(s.ctx, backuprepo.ReadOptions{})
		if err != nil {
			return false
		}
		p = c.At(backuprepo.Key{Account: "$G", Name: name}, math.MaxInt64)
		return p != nil && !p.Deleted && p.Last == state.LastSeq && p.Msgs == state.Msgs && p.Time >= since.UnixNano()
	})
	return p
}

// settle waits until the backup has all that has happened.
func (s *site) settle() {
	s.Helper()
	begun := time.Now()
	poll.Until(s.T, patience, "a current backup", func() bool {
		elapsed := time.Since(begun)
		return s.survey().Age < elapsed
	})
}

// describe returns the messages and the consumers of a stream as text.
func (s *site) describe(name string) string {
	stream := must(s.Stream(s.ctx, name))
	var b strings.Builder
	state := stream.CachedInfo().State
	fmt.Fprintln(&b, state.Msgs, state.LastSeq)
	for seq, n := state.FirstSeq, uint64(0); n < state.Msgs; n++ {
		m := must(stream.GetMsg(s.ctx, seq, natsjs.WithGetMsgSubject(">")))
		fmt.Fprintf(&b, "%d %d %s %v %x\n", m.Sequence, m.Time.UnixNano(), m.Subject, m.Header, backuprepo.WitnessOf(messageOf(m.Data)).Sum)
		seq = m.Sequence + 1
	}
	for c := range stream.ListConsumers(s.ctx).Info() {
		fmt.Fprintln(&b, c.Name, c.Created.UnixNano(), c.Delivered.Consumer, c.Delivered.Stream, c.AckFloor.Stream, c.NumAckPending, c.NumPending)
	}
	return b.String()
}

// restored starts a server on a restore of everything.
func (s *site) restored(o Selection, settings *objects.Backup) (*site, *Result) {
	dir := s.TempDir()
	o.Now = time.Now()
	result := must(s.reader().Into(s.ctx, o, dir, new(jetstream.Options)))
	return start(s.T, dir, settings), result
}

// demandConsent demands that a restore of everything fails for a reason, and writes nothing.
func (s *site) demandConsent(o Selection, reason string) {
	s.Helper()
	dir := s.TempDir()
	_, err := s.reader().Into(s.ctx, o, dir, new(jetstream.Options))
	if Status(nil, err) != StatusDamaged || !strings.Contains(fmt.Sprint(err), reason) || len(must(os.ReadDir(dir))) > 0 {
		s.Errorf("a restore ends with %v instead of %q", err, reason)
	}
}

func (s *site) send(o Selection, to *site, as string) (*Result, error) {
	o.Now = time.Now()
	return s.reader().Send(s.ctx, o, Target{URL: to.url(), As: as})
}

func (s *site) same(what, got, want string) {
	s.Helper()
	if got != want {
		s.Errorf("%s has\n%.1500s\ninstead of\n%.1500s", what, got, want)
	}
}

// verify demands a sound backup whose newest points are the present state.
func (s *site) verify(names ...string) {
	s.Helper()
	s.settle()
	if l := must(s.reader().Check(s.ctx)); len(l.Damage) > 0 {
		s.Errorf("damage: %q", l.Damage)
	}
	other, _ := s.restored(Selection{}, nil)
	defer other.server.Shutdown()
	for _, name := range names {
		s.same("the restored "+name, other.describe(name), s.describe(name))
	}
}
