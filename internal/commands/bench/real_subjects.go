package bench

import "fmt"

const (
	readingBytes = 100
	regions      = 10
	kinds        = 100
)

// device is the number in a subject S.r<region>.d<device>.t<kind>. It determines the other tokens.
type device int32

const purgedDevice device = -1

func (d device) region() int { return int(d) % regions }

func (d device) kind() int { return int(d) / regions % kinds }

func (d device) appendSubject(dst []byte) []byte {
	return appendNumbered(appendNumbered(appendNumbered(dst, "S.r", d.region()), ".d", int(d)), ".t", d.kind())
}

// fleet is a stream with one message for each of many devices, and what it must contain.
type fleet struct {
	*stream
	devices []device // by sequence, from 1
}

func fillFleet(r *run) (*fleet, error) {
	s, err := r.newStream("S", "S.>", "")
	if err != nil {
		return nil, err
	}
	f := &fleet{stream: s, devices: make([]device, r.scaled(1_000_000, regions*kinds))}
	for i := range f.devices {
		f.devices[i] = device(i)
	}
	return f, f.add(publishing{count: len(f.devices), payload: readingBytes, subject: func(dst []byte, i int) []byte {
		return f.devices[i].appendSubject(dst)
	}})
}

// count returns the number of messages whose device matches.
func (f *fleet) count(matches func(device) bool) (n int) {
	for _, d := range f.devices {
		if d != purgedDevice && matches(d) {
			n++
		}
	}
	return n
}

func anyDevice(device) bool { return true }

// readKind reads one subject in a hundred through a filter whose only literal is the last token.
func (f *fleet) readKind(r *run) error {
	return r.job(func() error {
		c, err := r.follow(f.stream, "S.*.*.t7", "all", readingBytes)
		if err != nil {
			return err
		}
		read := 0
		for i, d := range f.devices {
			if d != purgedDevice && d.kind() == 7 {
				if err := c.expect(uint64(i+1), d.appendSubject(nil)); err != nil {
					return err
				}
				read++
			}
		}
		return c.end(read)
	})
}

// tail publishes single messages of new devices to a consumer of their region that is at the
// end of the stream. The start of the consumer is not measured.
func (f *fleet) tail(r *run) error {
	c, err := r.follow(f.stream, "S.r1.>", "new", readingBytes)
	if err != nil {
		return err
	}
	one := func() error {
		d := device(len(f.devices)*regions + 1)
		f.devices = append(f.devices, d)
		subject := d.appendSubject(nil)
		if err := f.add(publishing{count: 1, payload: readingBytes, subject: fixedSubject(string(subject))}); err != nil {
			return err
		}
		return c.expect(f.last, subject)
	}
	if err := one(); err != nil {
		return err
	}
	messages := r.scaled(500, 10)
	if err := r.job(func() error { return inTurn(messages, func(int) error { return one() }) }); err != nil {
		return err
	}
	return c.end(1 + messages)
}

// inTurn calls step with 0 to count-1, until one call fails.
func inTurn(count int, step func(i int) error) error {
	for i := range count {
		if err := step(i); err != nil {
			return err
		}
	}
	return nil
}

// purgeDevices purges random devices by a wildcard filter, one after the other.
func (f *fleet) purgeDevices(r *run) error {
	chosen := r.random().Perm(len(f.devices))
	err := r.job(func() error {
		return inTurn(r.scaled(100, 10), func(i int) error {
			d := f.devices[chosen[i]]
			f.devices[chosen[i]] = purgedDevice
			return f.purge(fmt.Sprintf("S.r%d.d%d.>", d.region(), d), 1)
		})
	})
	if err == nil {
		_, err = f.holds(f.count(anyDevice))
	}
	return err
}
