//go:build overload && linux

package overload

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
)

// noise cannot be compressed.
var noise = func() []byte {
	b := make([]byte, 500_000)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

const archiveMessages = 20

// archive is the snapshot of a stream.
var archive = sync.OnceValue(func() []byte {
	var out bytes.Buffer // its writes cannot fail
	now := time.Now().UnixNano()
	w, _ := backup.NewWriter(&out, api.StreamState{Msgs: archiveMessages, FirstSeq: 1, LastSeq: archiveMessages}, nil, now)
	for i := range archiveMessages {
		w.Add(&store.Message{Seq: store.Seq(i + 1), Time: now, Subject: []byte("x"), Payload: noise})
	}
	w.Close()
	return out.Bytes()
})

// restore creates a stream from archive, as the nats command does.
func (a *actor) restore(name string) error {
	var answer struct {
		Subject string `json:"deliver_subject"`
		Error   any
		State   struct{ Messages int }
	}
	ask := func(subject string, body []byte) error {
		m, err := a.admins[a.user].RequestWithContext(a.ctx, subject, body)
		if err == nil && len(m.Data) > 0 && (json.Unmarshal(m.Data, &answer) != nil || answer.Error != nil) {
			return fmt.Errorf("%s", m.Data)
		}
		return err
	}
	config := fmt.Appendf(nil, `{"config":{"name":%q,"storage":"file","num_replicas":%d}}`, name, a.Size)
	if err := ask("$JS.API.STREAM.RESTORE."+name, config); err != nil {
		return err
	}
	for _, chunk := range append(slices.Collect(slices.Chunk(archive(), 128<<10)), nil) {
		if err := ask(answer.Subject, chunk); err != nil {
			return err
		}
	}
	if answer.State.Messages != archiveMessages {
		return fmt.Errorf("the stream has %d messages", answer.State.Messages)
	}
	return nil
}

func parallelRestores(t *testing.T) {
	const restores = 40
	s := startSite(t, layout{servers: 1, mib: 128})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	s.admins["a"].SetDisconnectErrHandler(func(*nats.Conn, error) { cancel() })
	a := &actor{site: s, ctx: ctx, user: "a"}
	var workers sync.WaitGroup
	for i := range restores {
		workers.Go(func() {
			if err := a.restore(streamName(i)); err != nil {
				t.Errorf("%s: %v", streamName(i), err)
			}
		})
	}
	workers.Wait()
	s.requireAlive()
}
