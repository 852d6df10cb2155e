package bench

import "fmt"

const (
	chunkBytes = 128 << 10 // the default of stock clients
	// objectConfig is the configuration that stock clients give an object store.
	objectConfig = `,"discard":"new","allow_direct":true,"allow_rollup_hdrs":true`
)

// objectStore is an object store as stock clients use it: an object is a subject with chunks,
// and a description on another subject.
type objectStore struct {
	*stream
	chunks int // of the large object; 0: it is not stored yet
}

func newObjectStore(r *run) (*objectStore, error) {
	s, err := r.newStream("OBJ_real", "$O.real.>", objectConfig)
	return &objectStore{stream: s}, err
}

func chunkSubject(object string) string { return "$O.real.C." + object }

func (s *stream) putObject(name string, chunks int) error {
	if err := s.add(publishing{count: chunks, payload: chunkBytes, subject: fixedSubject(chunkSubject(name))}); err != nil {
		return err
	}
	return s.describeObject(name)
}

func (s *stream) describeObject(name string) error {
	return s.add(publishing{count: 1, payload: 256, header: "Nats-Rollup: sub\r\n", subject: fixedSubject("$O.real.M." + name)})
}

func (o *objectStore) putLarge(r *run) error {
	o.chunks = r.scaled(1<<30/chunkBytes, 4)
	return o.putObject("large", o.chunks)
}

func (o *objectStore) put(r *run) error {
	if err := r.job(func() error { return o.putLarge(r) }); err != nil {
		return err
	}
	_, err := o.holds(o.chunks + 1)
	return err
}

func (o *objectStore) get(r *run) error {
	if o.chunks == 0 {
		if err := o.putLarge(r); err != nil {
			return err
		}
		if err := r.awaitCalm(); err != nil {
			return err
		}
	}
	return r.job(func() error {
		subject := chunkSubject("large")
		f, err := r.follow(o.stream, subject, "all", chunkBytes)
		if err != nil {
			return err
		}
		if err := inTurn(o.chunks, func(i int) error { return f.expect(uint64(i+1), []byte(subject)) }); err != nil {
			return err
		}
		return f.end(o.chunks)
	})
}

// createStreams creates empty streams, one after the other.
func createStreams(r *run) error {
	c, err := r.client()
	if err != nil {
		return err
	}
	streams := r.scaled(300, 3)
	if err := r.job(func() error { return c.createNumbered(streams) }); err != nil {
		return err
	}
	a, err := c.api("STREAM.NAMES", "")
	if err == nil && a.Total != streams {
		err = wrong("there are %d streams, not %d", a.Total, streams)
	}
	return err
}

// throughSmallDisk publishes four times the size of the small disk to a stream that keeps half
// of that size. It counts refusals and does not repeat a refused message.
func throughSmallDisk(payload int) func(*run) error {
	return func(r *run) error {
		const keep = smallDiskBytes / 2
		s, err := r.newStream("S", "s", fmt.Sprintf(`,"max_bytes":%d`, keep))
		if err != nil {
			return err
		}
		refused := 0
		err = r.job(func() error {
			return s.publish(publishing{count: r.scaled(4*smallDiskBytes/payload, 4), payload: payload, subject: fixedSubject("s"),
				seq: func(i int) uint64 { return uint64(i + 1) },
				answered: func(seq uint64) error {
					if seq == 0 {
						refused++
					} else if s.last++; seq != s.last {
						return wrong("a message got the sequence %d, not %d", seq, s.last)
					}
					return nil
				}})
		})
		if err != nil {
			return err
		}
		r.values["refused"] = float64(refused)
		live, err := s.holds(min(int(s.last), keep/storedBytes("s", payload)))
		r.values["live_mb"] = float64(live) / mebibyte
		return err
	}
}

// storedBytes returns what a message without headers counts against max_bytes of a file stream.
func storedBytes(subject string, payload int) int { return 30 + len(subject) + payload }
