package bench

import "fmt"

const (
	backlogMessages = 30_000
	backlogPayload  = 1 << 10
	backlogFetch    = 500
)

// fillBacklog stores the messages for laggingConsumers.
func fillBacklog(r *run) error {
	s, err := r.newStream("S", "s", "")
	if err != nil {
		return err
	}
	return s.add(publishing{count: r.scaled(backlogMessages, 2*backlogFetch), payload: backlogPayload, subject: fixedSubject("s")})
}

// laggingConsumers creates consumers on a server that has just started. Each fetches the
// first messages of the stream and stays behind.
func laggingConsumers(r *run) error {
	c, err := r.client()
	if err != nil {
		return err
	}
	messages := r.scaled(backlogMessages, 2*backlogFetch)
	s := &stream{client: c, name: "S", last: uint64(messages)}
	if _, err := s.holds(messages); err != nil {
		return err
	}
	return r.job(func() error {
		return inTurn(r.scaled(400, 3), func(i int) error {
			name := fmt.Sprint("C", i)
			if err := s.createDurable(name); err != nil {
				return err
			}
			return s.fetch(name, 1, backlogFetch, backlogPayload)
		})
	})
}

// busyLimit is the memory limit of busyStreams.
const busyLimit = 128 * mebibyte

// busyStreams publishes to many streams in turn.
func busyStreams(r *run) error {
	c, err := r.client()
	if err != nil {
		return err
	}
	streams, each := r.scaled(300, 3), r.scaled(150, 10)
	if err := c.createNumbered(streams); err != nil {
		return err
	}
	err = r.job(func() error {
		return c.publish(publishing{count: streams * each, payload: 16_000, window: 100,
			subject: func(dst []byte, i int) []byte { return appendNumbered(dst, "n.", i%streams) },
			seq:     func(i int) uint64 { return uint64(i/streams + 1) }})
	})
	if err != nil {
		return err
	}
	r.values["limit_pct"] = 100 * r.values["rss_peak_mb"] * mebibyte / busyLimit
	return inTurn(streams, func(i int) error {
		_, err := (&stream{client: c, name: fmt.Sprint("N", i), last: uint64(each)}).holds(each)
		return err
	})
}
