package storebench

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"peregrine/internal/base/machine/probe"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// measureTail reads the newest messages, which are still in memory.
func measureTail(c *config, r *results) error {
	defer c.drop("tail")
	disk, err := c.folder("tail")
	if err != nil {
		return err
	}
	rig, err := newRig(disk, 1, engine.StreamOptions{})
	if err != nil {
		return err
	}
	defer rig.engine.Close()
	const n = 20_000
	rounds := c.sizes.tail
	if _, err := rig.publish(n, smallWindow, smallBytes); err != nil {
		return err
	}
	var took cost
	rig.on(func() {
		st := rig.p.streams[0].Messages
		before := measureCost()
		var m store.Message
		for range rounds {
			for seq := store.Seq(1); seq <= n && err == nil; seq++ {
				err = st.LoadNext(store.Filter{}, seq, &m)
			}
		}
		took = measureCost().since(before)
	})
	if err != nil {
		return err
	}
	r.atLeast("tail read of 128 B, 1 stream", took.rate(n*rounds), 3e6, "messages/s", took.per(n*rounds))
	return nil
}

// measureCold reads a stream that is only on disk, from its start. It works
// like a server: the shard supplies views, and a worker reads them.
func measureCold(c *config, r *results) error {
	for _, size := range []int{1024, 128} {
		if err := c.coldRead(r, size); err != nil {
			return err
		}
	}
	return nil
}

func (c *config) coldRead(r *results, size int) error {
	defer c.drop("cold")
	disk, err := c.folder("cold")
	if err != nil {
		return err
	}
	total := c.sizes.cold
	n := int(total) / (size + 53)
	rig, err := newRig(disk, 1, engine.StreamOptions{})
	if err != nil {
		return err
	}
	if _, err = rig.publish(n, 10*smallWindow, size); err != nil {
		return err
	}
	if err := rig.engine.Close(); err != nil {
		return err
	}
	e, _, err := engine.Open(disk, options())
	if err != nil {
		return err
	}
	defer e.Close()
	e.Start(nil)
	files, err := filepath.Glob(filepath.Join(disk.Root(), "streams", "*", "messages", "*.blk"))
	if err != nil {
		return err
	}
	// The slices are small, because shared disks sometimes allow short bursts; small
	// slices spread those over both sides.
	var ours, bare volume
	for i := range c.sizes.rounds * coldSlices {
		slice := i % coldSlices
		part := func(n int) (from, to int) { return n * slice / coldSlices, n * (slice + 1) / coldSlices }
		turns := []func() error{func() error {
			from, to := part(len(files))
			return bare.add(readBlocks(disk, files[from:to]))
		}, func() error {
			from, to := part(n)
			return ours.add(readCold(e.Shards()[0], from, to-from))
		}}
		if err := probe.Forget(filepath.Join(c.dir, "cold")); err != nil {
			return err
		}
		first := (i + i/coldSlices) % 2
		if err := errors.Join(turns[first](), turns[1-first]()); err != nil {
			return err
		}
	}
	name := fmt.Sprintf("cold sequential read of %s B messages", number(float64(size)))
	r.add(name, ours.rate()/1e6, "MB/s", fmt.Sprintf("%s messages/s; the disk's own: %s MB/s in direct reads of the same files",
		number(ours.rate()/float64(size+53)), number(bare.rate()/1e6)))
	r.atLeast("  of the disk's own rate", ours.rate()/bare.rate(), 0.7, "×", "")
	return nil
}

// coldSlices is the number of parts in which a stream is read, in turns with
// bare reads.
const coldSlices = 16

// volume is a number of bytes with the time that they took.
type volume struct {
	bytes int64
	took  time.Duration
}

func (v *volume) add(bytes int64, took time.Duration, err error) error {
	v.bytes += bytes
	v.took += took
	return err
}

func (v *volume) rate() float64 { return float64(v.bytes) / v.took.Seconds() }

// readBlocks reads block files in pieces of 1 MiB. These are the same bytes that the
// engine reads, because layers below this machine have caches too.
func readBlocks(disk *vfs.Disk, files []string) (bytes int64, took time.Duration, err error) {
	buf := vfs.Buffer(largeBytes)
	start := time.Now()
	for _, name := range files {
		n, err := readAll(disk, name[len(disk.Root())+1:], buf)
		if bytes += n; err != nil {
			return bytes, 0, err
		}
	}
	return bytes, time.Since(start), nil
}

// readAll reads a file, each piece into the same buffer buf.
func readAll(disk *vfs.Disk, name string, buf []byte) (bytes int64, err error) {
	f, err := disk.Open(name, vfs.Direct)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for {
		n, err := f.ReadAt(buf, bytes)
		if bytes += int64(n); err == io.EOF {
			return bytes, nil
		} else if err != nil {
			return bytes, err
		}
	}
}

// readCold skips the first messages of a stream, reads the next n, and returns
// the size of their records in bytes.
func readCold(shard *engine.Shard, first, n int) (bytes int64, took time.Duration, err error) {
	const batch = 4096
	start := time.Now()
	spare := make(chan []store.View, 9) // one view is being read while the others are requested
	for range cap(spare) {
		spare <- make([]store.View, 0, batch)
	}
	type found struct {
		views []store.View
		err   error
	}
	views := make(chan found, cap(spare))
	next := store.Seq(first + 1)
	ask := func(s *engine.Shard) {
		s.Streams(func(st *engine.StreamAsset) {
			var f found
			f.views, next, f.err = st.Messages.Views(store.Filter{}, next, (<-spare)[:0])
			views <- f
		})
	}
	for range cap(spare) - 1 {
		shard.Do(ask)
	}
	var reader store.Reader
	var m store.Message
	for got := 0; got < n; {
		f := <-views
		if f.err == nil && len(f.views) == 0 {
			f.err = fmt.Errorf("storebench: %d messages of %d are there", got, n)
		}
		if f.err != nil {
			return 0, 0, f.err
		}
		list := f.views
		if got += len(list); got < n {
			shard.Do(ask)
		}
		for i := range list[:len(list)-max(got-n, 0)] {
			if err := reader.Load(&list[i], &m); err != nil {
				return 0, 0, err
			}
			bytes += int64(40 + len(m.Subject) + len(m.Payload))
		}
		spare <- list
	}
	return bytes, time.Since(start), nil
}
