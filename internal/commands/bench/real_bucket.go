package bench

import (
	"math/rand/v2"
	"slices"
	"time"
)

const (
	bucketName   = "KV_real"
	bucketPrefix = "$KV.real."
	// bucketConfig is the configuration that stock clients give a bucket with a history of one.
	bucketConfig = `,"max_msgs_per_subject":1,"discard":"new","allow_direct":true,"allow_rollup_hdrs":true,"deny_delete":true`
	valueBytes   = 200
)

// bucket is a key-value bucket, and what it must contain.
type bucket struct {
	*stream
	revision []uint64 // by key
	random   *rand.Rand
}

// bucketOf returns the filling of a bucket: each key is put once, then random keys are overwritten.
func bucketOf(keys, overwrites int) func(*run) (*bucket, error) {
	return func(r *run) (*bucket, error) {
		s, err := r.newStream(bucketName, bucketPrefix+">", bucketConfig)
		if err != nil {
			return nil, err
		}
		b := &bucket{stream: s, revision: make([]uint64, r.scaled(keys, 10)), random: r.random()}
		if err := b.put(len(b.revision), func(i int) int { return i }); err != nil {
			return nil, err
		}
		if err := b.put(r.scaled(overwrites, 0), func(int) int { return b.anyKey() }); err != nil {
			return nil, err
		}
		if _, err = b.holds(len(b.revision)); err == nil && overwrites > 0 {
			err = r.pause(r.shortened(compactionDelay))
		}
		return b, err
	}
}

// compactionDelay is the pause after overwrites. A server may compact its files a few seconds after
// the load; that work belongs to the filling and not to the next scenario.
const compactionDelay = 5 * time.Second

func appendKey(dst []byte, key int) []byte { return appendNumbered(dst, bucketPrefix+"key", key) }

func (b *bucket) anyKey() int { return b.random.IntN(len(b.revision)) }

// put stores count values. It calls key once for each, in order.
func (b *bucket) put(count int, key func(i int) int) error {
	first := b.last + 1
	return b.add(publishing{count: count, payload: valueBytes, subject: func(dst []byte, i int) []byte {
		k := key(i)
		b.revision[k] = first + uint64(i)
		return appendKey(dst, k)
	}})
}

// gets reads random keys, one after the other.
func (b *bucket) gets(r *run) error {
	return r.job(func() error {
		for range r.scaled(5000, 20) {
			key := b.anyKey()
			m, err := b.request(string(appendKey([]byte("$JS.API.DIRECT.GET."+bucketName+"."), key)), "")
			if err != nil {
				return err
			}
			if numberAfter(m.header, "Nats-Sequence:") != b.revision[key] {
				return wrong("key %d has the revision %d, but its get returned %.200q", key, b.revision[key], m.header)
			}
			if err := checkPayload(m.body, b.revision[key], valueBytes); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *bucket) watchAll(r *run) error { return b.readAll(r, valueBytes) }

func (b *bucket) listKeys(r *run) error { return b.readAll(r, 0) }

// readAll reads the last message of each key. With a payload of 0 it asks only for headers.
func (b *bucket) readAll(r *run, payload int) error {
	keyAt := slices.Repeat([]int32{-1}, int(b.last)+1) // by sequence
	for key, seq := range b.revision {
		keyAt[seq] = int32(key)
	}
	return r.job(func() error {
		f, err := r.follow(b.stream, bucketPrefix+">", "last_per_subject", payload)
		if err != nil {
			return err
		}
		var subject []byte
		for seq, key := range keyAt {
			if key < 0 {
				continue
			}
			subject = appendKey(subject[:0], int(key))
			if err := f.expect(uint64(seq), subject); err != nil {
				return err
			}
		}
		return f.end(len(b.revision))
	})
}

// watchedPuts compares single puts beside a watcher of all keys with single puts without one.
// Half of the latter come before the watcher and half after it, so a drift affects both alike.
func (b *bucket) watchedPuts(r *run) error {
	half, warmup := r.scaled(250, 10), r.scaled(50, 1)
	if err := b.putEach(warmup, nil); err != nil {
		return err
	}
	var alone time.Duration
	putAlone := func() error {
		s, err := r.across(func() error { return b.putEach(half, nil) })
		alone += s.exact
		return err
	}
	if err := putAlone(); err != nil {
		return err
	}
	watcher, err := r.follow(b.stream, bucketPrefix+">", "new", valueBytes)
	if err != nil {
		return err
	}
	if err := b.putEach(1, watcher); err != nil { // the watcher has started
		return err
	}
	watched, err := r.phase(func() error { return b.putEach(2*half, watcher) })
	if err != nil {
		return err
	}
	if err := watcher.end(1 + 2*half); err != nil {
		return err
	}
	if err := putAlone(); err != nil {
		return err
	}
	r.values["put_alone_us"] = 1e3 * milliseconds(alone) / float64(2*half)
	r.values["put_watched_us"] = 1e3 * milliseconds(watched.exact) / float64(2*half)
	r.values["watcher_factor"] = float64(watched.exact) / float64(max(alone, 1))
	return nil
}

// putEach overwrites count random keys. Each put waits for its acknowledgement, and for its
// update if there is a watcher.
func (b *bucket) putEach(count int, watcher *follower) error {
	for range count {
		key := b.anyKey()
		err := b.put(1, func(int) int { return key })
		if err == nil && watcher != nil {
			err = watcher.expect(b.last, appendKey(nil, key))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
