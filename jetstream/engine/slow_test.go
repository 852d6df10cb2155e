package engine

import (
	"strings"
	"sync/atomic"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

// A disk that does not answer holds up who waits for it and nobody else: with a stream's
// files stuck, others of the same shard are stored, checkpointed and read, and so is what
// that stream has in memory; with the log stuck, nothing is told to be durable.
func TestSlowDisk(t *testing.T) {
	var stuck atomic.Pointer[string]
	release, waiting := make(chan struct{}), make(chan string, 100)
	disk := simfs.NewMem()
	e, _, err := Open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if where := stuck.Load(); where != nil && strings.HasPrefix(c.Name, *where) && c.Op.Changes() && c.Op != simfs.OpOpen {
			waiting <- c.Name
			<-release
		}
		return simfs.Fault{}
	}), Options{Workers: 4, ScrubRate: -1})
	must(t, err)
	var app *marks
	e.Start(func(s *Shard) App { app = newMarks(s); return app })
	s := e.Shards()[0]
	var streams [2]*StreamAsset
	for i := range streams {
		made := make(chan *StreamAsset, 1)
		s.Do(func(s *Shard) {
			s.CreateStream(nil, StreamOptions{FlushBytes: 16 << 10}, func(st *StreamAsset, err error) {
				if err != nil {
					t.Error(err)
				}
				made <- st
			})
		})
		streams[i] = <-made
	}
	const n = 400
	add := func(st *StreamAsset) (mark Mark) {
		on(s, func(s *Shard) {
			for range n {
				if _, err := st.Messages.Append(&store.Message{Subject: []byte("a"), Payload: make([]byte, 500)}); err != nil {
					t.Error(err)
				}
			}
			mark = s.Mark()
		})
		return mark
	}
	dir := streamDir(streams[0].id)
	stuck.Store(&dir)
	app.wait(t, add(streams[0])) // the log has it
	<-waiting
	app.wait(t, add(streams[1]))
	on(s, func(*Shard) {
		var m store.Message
		for _, st := range streams {
			for seq := range store.Seq(n) {
				if err := st.Messages.Load(seq+1, &m); err != nil {
					t.Errorf("stream %d, %d: %v", st.id, seq+1, err)
				}
			}
		}
	})
	log := logDir
	stuck.Store(&log)
	mark := add(streams[1])
	for name := range waiting {
		if strings.HasPrefix(name, logDir) {
			break
		}
	}
	on(s, func(s *Shard) {
		if s.Durable() >= mark {
			t.Error("durable, while the log does not answer")
		}
	})
	stuck.Store(nil)
	close(release)
	app.wait(t, mark)
	must(t, e.Close())
	e, report, err := Open(disk, Options{})
	must(t, err)
	defer e.Close()
	for i, was := range streams {
		state, err := e.Shards()[0].Stream(was.id).Messages.State()
		if err != nil || state.Msgs != uint64(n*(i+1)) {
			t.Errorf("%+v, %v, %+v", state, err, report)
		}
	}
}
