package bench

import (
	"bytes"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
)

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

// stall times the acknowledgements of other streams beside costly requests to the large one.
func (f *fleet) stall(r *run) error {
	others, err := r.newBystanders()
	if err != nil {
		return err
	}
	if err := others.beside(r, "wait_calm_ms", func() error { return r.pause(r.shortened(500 * time.Millisecond)) }); err != nil {
		return err
	}
	// The generator counts before the probes and parses after them, so it takes no core from the server.
	consumers, all := f.wildcardConsumers(r), f.count(anyDevice)
	tenth := f.count(func(d device) bool { return d.region() == 3 })
	var pages []subjectPage
	requests := []struct {
		metric string
		work   func() error
	}{
		{"wait_consumers_ms", consumers},
		{"wait_subjects_ms", func() (err error) { pages, err = f.subjectPages(0, all-min(all, subjectsPerPage)/2); return err }},
		{"wait_purge_ms", func() error { return f.purge("S.r3.>", tenth) }},
	}
	err = r.job(func() error {
		return inTurn(len(requests), func(i int) error {
			err := others.beside(r, requests[i].metric, requests[i].work)
			r.values["wait_max_ms"] = max(r.values["wait_max_ms"], r.values[requests[i].metric])
			return err
		})
	})
	if err != nil {
		return err
	}
	if err := f.checkPages(pages, all); err != nil {
		return err
	}
	for i, d := range f.devices {
		if d.region() == 3 {
			f.devices[i] = purgedDevice
		}
	}
	_, err = f.holds(all - tenth)
	return err
}

// wildcardConsumers returns work that creates and deletes consumers with wildcard filters.
func (f *fleet) wildcardConsumers(r *run) func() error {
	var filters []string
	var pending []int
	for i := range r.scaled(15, 2) {
		filters = append(filters, fmt.Sprintf("S.*.*.t%d", i), fmt.Sprintf("S.r%d.>", i%regions))
		pending = append(pending, f.count(func(d device) bool { return d.kind() == i }),
			f.count(func(d device) bool { return d.region() == i%regions }))
	}
	return func() error {
		return inTurn(len(filters), func(i int) error {
			name := fmt.Sprint("W", i)
			a, err := f.createConsumer(name, fmt.Sprintf(`"durable_name":%q,"ack_policy":"explicit","filter_subject":%q`, name, filters[i]))
			if err != nil {
				return err
			}
			if a.Pending != pending[i] {
				return wrong("a consumer of %s has %d pending messages, not %d", filters[i], a.Pending, pending[i])
			}
			return f.deleteConsumer(name)
		})
	}
}

// subjectsPerPage is the most subjects in one answer to STREAM.INFO.
const subjectsPerPage = 100_000

// subjectPage is an answer to STREAM.INFO with the subjects from offset on.
type subjectPage struct {
	offset int
	body   []byte
}

func (f *fleet) subjectPages(offsets ...int) (pages []subjectPage, err error) {
	for _, offset := range offsets {
		m, err := f.request("$JS.API.STREAM.INFO.S", fmt.Sprintf(`{"subjects_filter":">","offset":%d}`, offset))
		if err != nil {
			return nil, err
		}
		pages = append(pages, subjectPage{offset, bytes.Clone(m.body)})
	}
	return pages, nil
}

// checkPages checks the sizes of pages, and that each subject in them has its one message.
func (f *fleet) checkPages(pages []subjectPage, total int) error {
	for _, p := range pages {
		a, err := parseAnswer("STREAM.INFO", message{body: p.body})
		if err != nil {
			return err
		}
		if want := min(subjectsPerPage, total-p.offset); a.Total != total || len(a.State.Subjects) != want {
			return wrong("the page at %d has %d of %d subjects, not %d of %d", p.offset, len(a.State.Subjects), a.Total, want, total)
		}
		for subject, messages := range a.State.Subjects {
			if d := device(numberAfter([]byte(subject), ".d")); messages != 1 || string(d.appendSubject(nil)) != subject {
				return wrong("a page lists %q with %d messages", subject, messages)
			}
		}
	}
	return nil
}

// bystanders are small streams beside the large one. There are more of them than the server
// has cores, so that one shares a thread with the large stream.
type bystanders struct {
	*client
	streams int
	rounds  uint64 // each stream has so many messages
}

// probePause is the time between the last acknowledgement of a round and the next round.
const probePause = 5 * time.Millisecond

func (r *run) newBystanders() (*bystanders, error) {
	c, err := r.client()
	if err != nil {
		return nil, err
	}
	b := &bystanders{client: c, streams: max(4, 2*runtime.NumCPU())}
	if err := c.createNumbered(b.streams); err != nil {
		return nil, err
	}
	return b, b.round()
}

// createNumbered creates the streams N0, N1, … with the subjects n.0, n.1, …, one after the other.
func (c *client) createNumbered(count int) error {
	return inTurn(count, func(i int) error { return c.createStream(fmt.Sprint("N", i), fmt.Sprint("n.", i), "") })
}

// round publishes one message to each stream and waits for all acknowledgements.
func (b *bystanders) round() error {
	b.rounds++
	return b.publish(publishing{count: b.streams, payload: readingBytes, seq: func(int) uint64 { return b.rounds },
		subject: func(dst []byte, i int) []byte { return appendNumbered(dst, "n.", i) }})
}

// beside records the longest round while work runs.
func (b *bystanders) beside(r *run, metric string, work func() error) error {
	var over atomic.Bool
	var longest time.Duration
	probed := make(chan error)
	go func() {
		for {
			start := time.Now()
			err := b.round()
			if longest = max(longest, time.Since(start)); err != nil || over.Load() {
				probed <- err
				return
			}
			time.Sleep(probePause)
		}
	}()
	err := work()
	over.Store(true)
	if errProbe := <-probed; err == nil {
		err = errProbe
	}
	r.values[metric] = milliseconds(longest)
	return err
}
