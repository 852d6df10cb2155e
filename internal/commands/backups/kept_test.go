package backups

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/testworld/poll"
	"peregrine/jetstream"
)

// bothWays returns one server on a restore of everything, and one to which the streams were sent.
func (s *site) bothWays(names ...string) []*site {
	s.settle()
	whole, _ := s.restored(Selection{}, nil)
	sent := start(s.T, s.TempDir(), nil)
	for _, name := range names {
		must(s.send(Selection{Stream: name}, sent, ""))
	}
	return []*site{whole, sent}
}

func (s *site) awaitLast(name string, subject string) natsjs.StreamState {
	s.Helper()
	stream := must(s.Stream(s.ctx, name))
	poll.Until(s.T, patience, subject+" in "+name, func() bool {
		_, err := stream.GetLastMsgForSubject(s.ctx, subject)
		return err == nil
	})
	return must(stream.Info(s.ctx)).State
}

func TestSchedulesGoOn(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S", AllowMsgSchedules: true})
	must(s.PublishMsg(s.ctx, &nats.Msg{Subject: "S.plan",
		Header: nats.Header{"Nats-Schedule": {"@every 1s"}, "Nats-Schedule-Target": {"S.tick"}}}))
	for _, other := range s.bothWays("S") {
		must(0, must(other.Stream(s.ctx, "S")).Purge(s.ctx, natsjs.WithPurgeSubject("S.tick")))
		other.awaitLast("S", "S.tick")
	}
}

// No header tells the position of PURGED. WIDER is reading its origin again for a new filter, and must leave out what it has.
func TestSourcesGoOnWhereTheyWere(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "O"})
	for _, subject := range []string{"O.b", "O.a", "O.a"} {
		must(s.Publish(s.ctx, subject, nil))
	}
	purged := s.create(natsjs.StreamConfig{Name: "PURGED", Sources: []*natsjs.StreamSource{{Name: "O"}}})
	wider := natsjs.StreamConfig{Name: "WIDER", MaxMsgs: 2, Discard: natsjs.DiscardNew,
		Sources: []*natsjs.StreamSource{{Name: "O", FilterSubject: "O.a"}}}
	narrow := s.create(wider)
	poll.Until(t, patience, "the copies", func() bool {
		return must(purged.Info(s.ctx)).State.Msgs == 3 && must(narrow.Info(s.ctx)).State.Msgs == 2
	})
	must(0, purged.Purge(s.ctx))
	wider.Sources[0].FilterSubject = ""
	must(s.UpdateStream(s.ctx, wider))
	wider.MaxMsgs = -1
	for i, other := range s.bothWays("O", "PURGED", "WIDER") {
		must(other.UpdateStream(s.ctx, wider))
		must(other.Publish(s.ctx, "O.end", nil))
		other.same(fmt.Sprint("restore ", i), fmt.Sprint(other.awaitLast("PURGED", "O.end").Msgs, other.awaitLast("WIDER", "O.end").Msgs), "1 4")
	}
}

func TestStreamInMemoryComesBackInMemory(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	stream := s.create(natsjs.StreamConfig{Name: "M", Storage: natsjs.MemoryStorage, MaxBytes: 2000})
	s.fill("M", 30, 3, 100)
	s.work(stream, 3)
	must(0, stream.DeleteMsg(s.ctx, 30))
	s.create(natsjs.StreamConfig{Name: "TTL", Storage: natsjs.MemoryStorage, AllowMsgTTL: true})
	must(s.Publish(s.ctx, "TTL.a", nil, natsjs.WithMsgTTL(2*time.Second)))
	s.settle()
	dir := t.TempDir()
	must(s.reader().Into(s.ctx, Selection{Now: time.Now()}, dir, new(jetstream.Options)))
	other := start(t, dir, nil)
	s.same("the stream", other.describe("M"), s.describe("M"))
	if got, want := must(other.Stream(s.ctx, "M")).CachedInfo(), must(stream.Info(s.ctx)); !reflect.DeepEqual(got.Config, want.Config) ||
		got.State.Bytes != want.State.Bytes || !got.Created.Equal(want.Created) {
		t.Errorf("the stream is %+v instead of %+v", got, want)
	}
	other.awaitMessages(must(other.Stream(s.ctx, "TTL")), 0)
	other.server.Shutdown()
	if _, err := start(t, dir, nil).Stream(s.ctx, "M"); !errors.Is(err, natsjs.ErrStreamNotFound) {
		t.Errorf("a restart brings the restored state back: %v", err)
	}
}
