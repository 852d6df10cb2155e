package storebench

import (
	"fmt"
	"slices"
	"time"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/engine"
)

const (
	smallBytes  = 128
	smallWindow = 1000
	largeBytes  = 1 << 20
	largeWindow = 16
)

// measureAppend appends messages of 128 B to one stream, with a window of
// 1,000.
func measureAppend(c *config, r *results) error {
	defer c.drop("append")
	one, err := c.newAppends("append", 1)
	if err != nil {
		return err
	}
	for start := time.Now(); one.n == 0 || time.Since(start).Seconds() < c.seconds; {
		if err := one.round(); err != nil {
			return err
		}
	}
	if err := one.rig.engine.Close(); err != nil {
		return err
	}
	disk, err := c.sameBytes()
	if err != nil {
		return err
	}
	rate := median(one.rates)
	r.add("disk: the same bytes, one after the other", disk, "messages/s", "half a window for each synced write to the log, blocks of 1 MiB")
	r.atLeast("append 128 B, 1 stream, window 1,000, synced", rate, 700_000, "messages/s", "median of rounds")
	r.add("  of what the disk does by itself", rate/disk, "×", "")
	r.atMost("  CPU per message", float64(one.all.cpu.Nanoseconds())/float64(one.n)/1e3, 0.7, "µs", "of the process")
	r.atMost("  heap allocations per message", float64(one.all.mallocs)/float64(one.n), 0.05, "", "amortised; "+one.all.per(one.n))
	return nil
}

// sameBytes returns how many messages of 128 B a second the disk alone could take. It
// writes the bytes that the engine writes for them: those for the log, in synced
// writes of half a window, and those for blocks.
func (c *config) sameBytes() (float64, error) {
	defer c.drop("same")
	disk, err := c.folder("same")
	if err != nil {
		return 0, err
	}
	const record, block = 183, 181 // bytes of a message in the log and in a block
	log, err := newBare(disk, "log", 64<<20)
	if err != nil {
		return 0, err
	}
	defer log.close()
	blocks, err := disk.Open("blocks", vfs.Create|vfs.Direct)
	if err != nil {
		return 0, err
	}
	defer blocks.Close()
	batch := vfs.AlignUp(smallWindow / 2 * record)
	start, n, unwritten, at := time.Now(), 0, 0, int64(0)
	for ; n == 0 || time.Since(start).Seconds() < c.seconds/2; n += smallWindow / 2 {
		if err := log.f.WriteSync(log.pages.Bytes()[:batch], int64(n/(smallWindow/2))*batch%(log.size-batch)&^(vfs.BlockSize-1)); err != nil {
			return 0, err
		}
		if unwritten += smallWindow / 2 * block; unwritten >= largeBytes {
			if _, err := blocks.WriteAt(log.pages.Bytes()[:largeBytes], at); err != nil {
				return 0, err
			}
			unwritten -= largeBytes
			at += largeBytes
		}
	}
	return float64(n) / time.Since(start).Seconds(), nil
}

// measureStreams is like measureAppend for many streams. Its rounds alternate
// with rounds for one stream.
func measureStreams(c *config, r *results) error {
	defer c.drop("one")
	defer c.drop("many")
	one, err := c.newAppends("one", 1)
	if err != nil {
		return err
	}
	defer one.rig.engine.Close()
	many, err := c.newAppends("many", c.streams)
	if err != nil {
		return err
	}
	defer many.rig.engine.Close()
	for start := time.Now(); one.n == 0 || time.Since(start).Seconds() < 2*c.seconds; {
		if err := inTurns(2, one.round, many.round); err != nil {
			return err
		}
	}
	name := fmt.Sprintf("append 128 B, %s streams in turn", number(float64(c.streams)))
	r.add(name, median(many.rates), "messages/s", many.all.per(many.n))
	r.atLeast("  of the rate of one stream", median(many.rates)/median(one.rates), 0.7, "×", number(median(one.rates))+" messages/s in the same run")
	return nil
}

// appends runs rounds of small appends on an engine.
type appends struct {
	rig   *rig
	size  int // messages per round
	rates []float64
	all   cost
	n     int // messages so far
}

// newAppends creates an engine, and appends until the log reuses its segments.
func (c *config) newAppends(folder string, streams int) (*appends, error) {
	disk, err := c.folder(folder)
	if err != nil {
		return nil, err
	}
	rig, err := newRig(disk, streams, engine.StreamOptions{})
	if err != nil {
		return nil, err
	}
	_, err = rig.publish(5*c.sizes.round, 10*smallWindow, smallBytes)
	return &appends{rig: rig, size: c.sizes.round}, err
}

func (a *appends) round() error {
	one, err := a.rig.publish(a.size, smallWindow, smallBytes)
	if err != nil {
		return err
	}
	a.rates = append(a.rates, one.rate(a.size))
	a.all.cpu += one.cpu
	a.all.mallocs += one.mallocs
	a.all.heap += one.heap
	a.n += a.size
	return nil
}

// inTurns runs all functions in turns, rounds times. Each round begins with the
// next function, because the speed of a disk depends on what it did before.
func inTurns(rounds int, turns ...func() error) error {
	for i := range rounds {
		for k := range turns {
			if err := turns[(i+k)%len(turns)](); err != nil {
				return err
			}
		}
	}
	return nil
}

func median(v []float64) float64 {
	v = slices.Clone(v)
	slices.Sort(v)
	if n := len(v); n%2 == 0 {
		return (v[n/2-1] + v[n/2]) / 2
	}
	return v[len(v)/2]
}

// measureLarge compares messages of 1 MiB with bare sequential writes, in
// turns. It measures the engine with log and blocks, and the log alone.
func measureLarge(c *config, r *results) error {
	defer c.drop("large")
	disk, err := c.folder("large")
	if err != nil {
		return err
	}
	rig, err := newRig(disk, 1, engine.StreamOptions{})
	if err != nil {
		return err
	}
	defer rig.engine.Close()
	round := c.sizes.large
	bare, err := newBare(disk, "bare", int64(round)*largeBytes)
	if err != nil {
		return err
	}
	defer bare.close()
	if _, err := rig.publish(2*round, largeWindow, largeBytes); err != nil { // until segments are reused
		return err
	}
	var disks, grown, paged, engines []float64
	rate := func(d time.Duration) float64 { return float64(round*largeBytes) / d.Seconds() }
	err = inTurns(c.sizes.rounds, func() error {
		d, err := bare.writeAll()
		disks = append(disks, rate(d))
		return err
	}, func() error {
		d, err := bare.writeNew(disk, bare.buf)
		grown = append(grown, rate(d))
		return err
	}, func() error {
		d, err := bare.writeNew(disk, bare.pages.Bytes()[:largeBytes])
		paged = append(paged, rate(d))
		return err
	}, func() error {
		one, err := rig.publish(round, largeWindow, largeBytes)
		engines = append(engines, rate(one.wall))
		return err
	})
	if err != nil {
		return err
	}
	r.add("disk: sequential direct writes of 1 MiB", median(grown)/1e6, "MB/s", "to new files, as a stream that grows has to; one fdatasync at the end")
	r.add("append 1 MiB, 1 stream, window 16, synced", median(engines)/1e6, "MB/s", "put directly, with a reference in the log")
	r.atLeast("  of the disk's own rate", median(engines)/median(grown), 0.7, "×", "")
	r.add("  of its rate from huge pages", median(engines)/median(paged), "×", number(median(paged)/1e6)+" MB/s")
	r.add("  of its rate where a file is rewritten", median(engines)/median(disks), "×", number(median(disks)/1e6)+" MB/s")
	return c.measureLargeLog(r)
}

// measureLargeLog is like measureLarge for the commit log alone.
func (c *config) measureLargeLog(r *results) error {
	defer c.drop("largelog")
	disk, err := c.folder("largelog")
	if err != nil {
		return err
	}
	round := c.sizes.largeLogs
	bare, err := newBare(disk, "bare", int64(round)*largeBytes)
	if err != nil {
		return err
	}
	defer bare.close()
	w, err := newLogWriter(disk, commitlog.Options{PressureBytes: 64 << 20})
	if err != nil {
		return err
	}
	defer w.log.Close()
	payload := noise(largeBytes)
	run := func() (time.Duration, error) {
		start := time.Now()
		for range round {
			if err := w.append(payload, largeWindow); err != nil {
				return 0, err
			}
		}
		err := w.wait(w.last)
		w.owner.Need(w.last)
		return time.Since(start), err
	}
	var disks, logs []float64
	for i := range c.sizes.rounds + 2 {
		d, err := bare.writeAll()
		if err != nil {
			return err
		}
		l, err := run()
		if err != nil {
			return err
		}
		if i > 1 { // segments are reused from here on
			disks = append(disks, float64(round*largeBytes)/d.Seconds())
			logs = append(logs, float64(round*largeBytes)/l.Seconds())
		}
	}
	r.atLeast("  the log alone, of the disk's own rate", median(logs)/median(disks), 0.7, "×", fmt.Sprintf("%s MB/s of %s", number(median(logs)/1e6), number(median(disks)/1e6)))
	return nil
}

// measureSingle compares synchronous appends, one after the other, with bare
// writes followed by fdatasync, in turns. It measures an engine's shard, and the
// log alone.
func measureSingle(c *config, r *results) error {
	defer c.drop("single")
	disk, err := c.folder("single")
	if err != nil {
		return err
	}
	rig, err := newRig(disk, 1, engine.StreamOptions{})
	if err != nil {
		return err
	}
	defer rig.engine.Close()
	w, err := newLogWriter(disk, commitlog.Options{})
	if err != nil {
		return err
	}
	defer w.log.Close()
	bare, err := newBare(disk, "bare", 16<<20)
	if err != nil {
		return err
	}
	defer bare.close()
	if _, err := rig.publish(100, 1, smallBytes); err != nil {
		return err
	}
	payload := noise(smallBytes)
	block := vfs.Buffer(vfs.BlockSize)
	var disks, engines, logs []float64
	for i := range c.sizes.singles {
		start := time.Now()
		if err := bare.f.WriteSync(block, int64(i)*vfs.BlockSize%bare.size); err != nil {
			return err
		}
		disks = append(disks, micros(time.Since(start)))
		start = time.Now()
		if err := w.append(payload, 1); err != nil {
			return err
		}
		if err := w.wait(w.last); err != nil {
			return err
		}
		logs = append(logs, micros(time.Since(start)))
		d, err := rig.one()
		if err != nil {
			return err
		}
		engines = append(engines, micros(d))
	}
	r.add("disk: aligned write of 4 KiB with fdatasync", median(disks), "µs", "on pre-written space")
	r.add("single synchronous append of 128 B", median(engines), "µs", "on the shard, until durable")
	r.atMost("  of the disk's own time", median(engines)/median(disks), 1.3, "×", "")
	r.atMost("  the log alone", median(logs)/median(disks), 1.3, "×", "two goroutines")
	return nil
}

func micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }
