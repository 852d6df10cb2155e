package load

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/codec"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// jobs is a stream whose consumer has order by key and dead letters. Each subject is a key. Some jobs fail until an operator
// has asked for their second try. The clients record what they see, and jobs_check.go judges it.
type jobs struct {
	*Load
	config, target api.StreamConfig
	stream, dlq    *asset
	consumer       asset
	limit          int // of each key
	ackWait        time.Duration

	all     []*job // by number - 1
	open    bool   // the last one is in doubt
	letters map[uint64]*letter
	done    bool // the workers may end
}

type job struct {
	number, key int
	seq         uint64
	deliveries  []jobDelivery
	letters     []*letter
	triedAt     int64 // of the first request for a second try; 0: there was none
}

type jobDelivery struct {
	number, count uint64 // the consumer's sequence, and the number of deliveries
	sent, acked   int64  // acked is 0 without an acknowledgement
}

type letter struct {
	job     *job
	first   uint64 // the first delivery of the try that has failed
	triedAt int64
	inDoubt bool // a standalone server has shown it only after a disk failure, so a restart may reuse its sequence
}

func (j *job) poisoned() bool { return j.number%4 == 0 && j.triedAt == 0 }

func newJobs(l *Load, name string) *jobs {
	r := l.s.Random("load jobs " + name)
	k := &jobs{Load: l, config: l.keptStream(name), target: l.keptStream(name + "DLQ"), letters: map[uint64]*letter{},
		limit: virtual.Pick(r, 1, 1, 2), ackWait: r.Duration(200*time.Millisecond, 2*time.Second)}
	if l.clustered() {
		k.config.Retention = virtual.Pick(r, api.RetentionLimits, api.RetentionWorkQueue, api.RetentionInterest)
	} else { // a restart forgets the ids of removed messages, so the stream has to keep them
		k.config.Replicas, k.target.Replicas = 1, 1
	}
	k.target.Subjects = []string{"$DLQ." + name + ".>"}
	k.target.Discard = api.DiscardNew
	k.target.MaxMsgs = virtual.Pick[int64](r, 2, 1000)
	k.stream = l.newStream(&k.config)
	k.dlq = l.newStream(&k.target)
	k.consumer = asset{path: name + ".C", storage: storageOf(&k.config)}
	return k
}

// prepare creates the streams and the consumer. It names the same keys in another way each time, so the consumer assigns them anew.
func (k *jobs) prepare(c *client) error {
	if err := c.ensure(k.stream, "STREAM", &k.config); err != nil {
		return err
	}
	if err := c.ensure(k.dlq, "STREAM", &k.target); err != nil {
		return err
	}
	cfg := api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit, AckWait: k.ackWait, MaxDeliver: 3,
		MaxAckPending: virtual.Pick(c.random, 3, 100),
		Metadata:      map[string]string{"peregrine.dead_letters": "true"}}
	if k.limit == 1 && c.random.Percent(50) {
		cfg.Metadata["peregrine.order_by"] = k.config.Name + ".*"
	} else {
		cfg.MaxAckPendingPerSubject = []api.SubjectLimit{{FilterSubject: virtual.Pick(c.random, "", k.config.Name+".>"), MaxAckPending: k.limit}}
	}
	return c.ensure(&k.consumer, "CONSUMER", &api.CreateConsumerRequest{Stream: k.config.Name, Config: cfg})
}

func (k *jobs) start() {
	k.sender(k.config.Name+" publisher", true, func(c *client) error {
		err := k.prepare(c)
		for err == nil && (k.open || c.nextBurst()) {
			for n := c.random.Between(1, 6); n > 0 && err == nil; n-- {
				err = k.add(c)
			}
		}
		return err
	})
	k.sender(k.config.Name+" operator", true, func(c *client) error {
		err := k.prepare(c)
		for err == nil && c.nextBurst() {
			err = k.tryAgain(c)
		}
		return err
	})
	for i := range 2 {
		name := fmt.Sprintf("%s worker %d", k.config.Name, i)
		k.s.Spawn(name, func() {
			c := k.newClient(name, true)
			c.run(func() error { return k.work(c) })
		})
	}
}

// add publishes a new job, or repeats the one in doubt.
func (k *jobs) add(c *client) error {
	if !k.open {
		k.all = append(k.all, &job{number: len(k.all) + 1, key: c.random.IntN(subjects)})
	}
	j := k.all[len(k.all)-1]
	ack, _, err := c.publish(subjectOf(k.config.Name, j.key), header("Nats-Msg-Id", strconv.Itoa(j.number)),
		k.payload(j.number, 20+j.number*97%900))
	j.seq = ack.Seq
	k.open = err != nil
	return err
}

func (k *jobs) work(c *client) error {
	err := k.prepare(c)
	for wanted := 0; err == nil && !k.done; {
		if wanted == 0 {
			wanted = virtual.Pick(c.random, 1, 5)
			c.send(api.Prefix+".CONSUMER.MSG.NEXT."+k.consumer.path, nil, fmt.Appendf(nil, `{"batch":%d,"expires":3000000000}`, wanted))
		}
		var m node.Message
		switch m, err = c.next(); {
		case err != nil:
		case status(m) == 408 || (status(m) == 409 && string(statusText(m)) == "Leadership Change"):
			wanted = 0
		case status(m) == 409 && string(statusText(m)) == "Server Shutdown":
			return node.ErrClosed
		case status(m) != 0:
			return c.statusError(m)
		default:
			wanted = max(wanted-1, 0)
			k.handle(c, m)
		}
	}
	return err
}

// jobOf returns the job of a delivery or a dead letter.
func (k *jobs) jobOf(c *client, subject string, payload []byte) *job {
	n := k.numberOf(payload)
	if n == 0 || n > len(k.all) || subject != subjectOf(k.config.Name, k.all[n-1].key) {
		c.fail(virtual.Altered, "a job on %s has the payload %.40q", subject, payload)
	}
	return k.all[n-1]
}

func (k *jobs) handle(c *client, m node.Message) {
	j := k.jobOf(c, m.Subject, m.Payload)
	ack, _ := api.ParseAck([]byte(m.Reply))
	if id := string(codec.HeaderGet(m.Header, "Nats-Msg-Id")); id != strconv.Itoa(j.number) {
		c.fail(virtual.Altered, "job %d has the header %q", j.number, m.Header)
	}
	k.s.Count("delivery by key")
	d := jobDelivery{number: ack.ConsumerSeq, count: ack.Deliveries, sent: m.Sent}
	verb := "+ACK"
	if !k.calm {
		c.s.Sleep(c.random.Duration(time.Microsecond, 20*time.Millisecond))
	}
	switch {
	case j.poisoned():
		verb = virtual.Pick(c.random, "-NAK", "-NAK", "+TERM poison", "+WPI")
	case !k.calm && c.random.Percent(10):
		verb = virtual.Pick(c.random, "-NAK", "+WPI")
	default:
		d.acked = k.s.Now()
	}
	j.deliveries = append(j.deliveries, d)
	c.conn.Publish(node.Message{To: m.Reply, Payload: []byte(verb)})
}

// tryAgain records each dead letter, and then asks for its redrive, perhaps twice at the same time.
func (k *jobs) tryAgain(c *client) error {
	for seq := uint64(1); ; seq++ {
		var r api.MsgGetResponse
		at, err := c.call("STREAM.MSG.GET."+k.target.Name, &api.MsgGetRequest{Seq: seq, NextFor: ">"}, &r)
		if is(err, api.ErrNoMessageFound) {
			return nil
		} else if err != nil {
			return err
		}
		seq = r.Message.Sequence
		k.record(c, r.Message, at)
		request := map[string]uint64{"seq": seq}
		if c.random.Percent(30) {
			c.send(api.Prefix+".CONSUMER.REDRIVE."+k.consumer.path, nil, encode(request))
		}
		var answer struct{ Redriven, Remaining int }
		if _, err := c.call("CONSUMER.REDRIVE."+k.consumer.path, request, &answer); err != nil {
			return err
		}
		k.s.Counts["second try"] += answer.Redriven
		if answer.Remaining != 0 {
			c.fail(virtual.Remains, "letter %d stays after its second try", seq)
		}
	}
}

// record notes a dead letter that a get has returned at a time.
func (k *jobs) record(c *client, m *api.StoredMsg, at int64) {
	j := k.jobOf(c, strings.TrimPrefix(m.Subject, "$DLQ."+k.consumer.path+"."), m.Data)
	id := strings.Split(string(codec.HeaderGet(m.Header, "Nats-Msg-Id")), ".") // stream, consumer, sequence, delivery, time
	if len(id) != 5 {
		c.fail(virtual.Altered, "letter %d has the header %q", m.Sequence, m.Header)
	}
	first, _ := strconv.ParseUint(id[3], 10, 64)
	l := &letter{job: j, first: first, triedAt: k.s.Now(), inDoubt: !c.clustered() && k.servers.Failing(at)}
	switch earlier := k.letters[m.Sequence]; {
	case earlier == nil:
	case earlier.job == j && earlier.first == first:
		earlier.inDoubt = earlier.inDoubt && l.inDoubt
		return
	case earlier.inDoubt:
		earlier.job.letters = slices.DeleteFunc(earlier.job.letters, func(other *letter) bool { return other == earlier })
	default:
		c.fail(virtual.Altered, "letter %d belonged to job %d, and now belongs to job %d", m.Sequence, earlier.job.number, j.number)
	}
	k.letters[m.Sequence] = l
	j.letters = append(j.letters, l)
	k.s.Count("dead letter")
	if j.triedAt == 0 {
		j.triedAt = l.triedAt
	}
}

// unfinished describes the work that is left, or returns "".
func (k *jobs) unfinished(c *client) (string, error) {
	var r api.ConsumerInfoResponse
	if _, err := c.call("CONSUMER.INFO."+k.consumer.path, nil, &r); err != nil {
		return "", err
	}
	letters, err := c.streamState(k.target.Name)
	if r.NumPending+uint64(r.NumAckPending)+letters.Msgs > 0 || r.AckFloor.Stream != r.Delivered.Stream {
		return fmt.Sprintf("%s has %d messages to deliver, %d of them deferred, %d pending, the ack floor %d of %d, and %d letters",
			k.consumer.path, r.NumPending, r.NumDeferred, r.NumAckPending, r.AckFloor.Stream, r.Delivered.Stream, letters.Msgs), err
	}
	return "", err
}

func (k *jobs) drain() {
	k.direct(k.config.Name+" drain", func(c *client) error {
		for progress := -1; progress < k.s.Counts["delivery by key"]; { // one key may have many jobs that wait for their timeouts
			progress = k.s.Counts["delivery by key"]
			if err := k.tryAgain(c); err != nil {
				return err
			}
			c.s.Sleep(2 * k.ackWait)
		}
		return c.eventually(virtual.Stalled, func() (string, error) {
			if err := k.tryAgain(c); err != nil {
				return "", err
			}
			return k.unfinished(c)
		})
	})
	k.done = true
}
