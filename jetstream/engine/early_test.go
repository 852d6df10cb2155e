package engine

import (
	"bytes"
	"math/rand/v2"
	"path"
	"sync"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// roomyDisk has enough free space for direct writes.
type roomyDisk struct{ vfs.FS }

func (roomyDisk) Space() (vfs.Space, error) { return vfs.Space{Total: 1 << 40, Free: 1 << 40}, nil }

// While the file of a large message is not synced, another shard's messages become durable, and this shard's do not.
func TestLargeMessageHoldsUpNoOtherShard(t *testing.T) {
	t.Parallel()
	disk, syncing, goOn := simfs.NewMem(), make(chan struct{}), make(chan struct{})
	begin, release := sync.OnceFunc(func() { close(syncing) }), sync.OnceFunc(func() { close(goOn) })
	e, _, err := Open(roomyDisk{simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if c.Op == simfs.OpSyncData && path.Ext(c.Name) == ".blk" {
			begin()
			<-goOn
		}
		return simfs.Fault{}
	})}, Options{Shards: 2})
	must(t, err)
	var apps [2]*marks
	e.Start(func(s *Shard) App {
		apps[s.Index()] = newMarks(s)
		return apps[s.Index()]
	})
	defer e.Close()
	defer release()
	defer time.AfterFunc(time.Minute, func() { t.Error("the other shard waits for the file"); release() }).Stop()
	var streams [2]*StreamAsset
	for i, s := range e.Shards() {
		made := make(chan error)
		s.Do(func(s *Shard) {
			s.CreateStream(nil, StreamOptions{DirectBytes: directAlways}, func(st *StreamAsset, err error) { streams[i] = st; made <- err })
		})
		must(t, <-made)
	}
	put := func(shard, size int) (mark Mark) {
		on(e.Shards()[shard], func(s *Shard) {
			if _, err := streams[shard].Messages.Append(&store.Message{Subject: []byte("a"), Payload: bytes.Repeat([]byte{'x'}, size)}); err != nil {
				t.Error(err)
			}
			mark = s.Mark()
		})
		return mark
	}
	for filed := false; !filed; time.Sleep(time.Millisecond) { // only a stream with a folder writes directly
		on(e.Shards()[0], func(s *Shard) {
			if u := streams[0].unfiled; u != nil {
				u.due = true
				s.enqueue(&streams[0].asset)
			} else {
				filed = true
			}
		})
	}
	apps[1].wait(t, put(1, 10))
	large := put(0, directAlways)
	<-syncing
	put(0, directAlways)
	last := put(0, 10)
	apps[1].wait(t, put(1, 10))
	on(e.Shards()[0], func(s *Shard) {
		if s.Durable() >= large {
			t.Error("the large message is durable before its file")
		}
	})
	release()
	apps[0].wait(t, last)

	after, _, err := Open(disk.Clone().Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{}), Options{Shards: 2})
	must(t, err)
	defer after.Close()
	for i, size := range []int{directAlways, directAlways, 10} {
		var m store.Message
		if err := after.Shards()[0].Stream(streams[0].ID()).Messages.Load(store.Seq(i+1), &m); err != nil || len(m.Payload) != size {
			t.Errorf("message %d after a power cut: %d bytes, %v", i+1, len(m.Payload), err)
		}
	}
}
