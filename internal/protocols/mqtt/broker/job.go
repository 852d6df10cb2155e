package broker

import (
	"errors"
	"fmt"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/receipt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// Job is a packet of a client, or a message from elsewhere. The broker owns it until Host.Finished.
type Job struct {
	// Conn has sent the packet. It is nil for a message that is not from an MQTT client of this server and account.
	Conn *Conn

	QoS uint8
	// Chooses makes the broker serve each queue group that Routed does not name.
	Chooses   bool
	Retains   bool // is for the host
	begun     bool
	answered  bool
	moved     bool // the message comes from another member of a shared subscription, see transfers
	retaining bool // the write of its retained message has no answer yet

	// Answer is the packet that the client gets when the job is done; 0: none. The next three fields are its content.
	Answer mqtt.Type
	Code   mqtt.Code
	ID     uint16
	Codes  []mqtt.Code

	Message message.Message // owned and immutable
	// Picks are the queue groups that have chosen a session for the message. Without a Conn or a Share, they are all of its targets.
	Picks []Pick
	// Routed names the queue groups that have taken the message from the messaging core.
	Routed []string
	// Reserved names the queue groups that also have members in the messaging core, but whose turn is left to the broker.
	Reserved []string
	// Key is the result of Keys.Of for a message of QoS 2 from a persistent session, and otherwise empty.
	Key string
	// Share is set for a message that a client of this server has published in another account. The broker finds its targets
	// as for a job with a Conn, and settles the share.
	Share receipt.Share
	// Unstored says why the message is acknowledged although it is not stored. The host reports that.
	Unstored error
	// Cost is for the host.
	Cost int

	waits   int    // writes and other work that the answer waits for
	holders int    // entries in memory that refer to Message
	lease   *lease // of a fenced message, see Conn.NeedsFencing; nil: none
	err     error
	done    func(error) // of a job that the broker has made itself, in place of Host.Finished
}

// begin reserves the place of the job's answer (I2). The caller must call finish.
func (b *Broker) begin(j *Job) {
	if j.begun {
		return
	}
	j.begun = true
	j.waits++
	if j.Answer != 0 {
		j.Conn.jobs = append(j.Conn.jobs, j)
	} else if j.Conn != nil {
		j.Conn.unanswered++
	}
}

// local reports whether a client of this server has published the message, in whichever account.
func (j *Job) local() bool { return j.Conn != nil || j.Share != nil }

// Reserve reserves the place of the job's answer (I2). The caller passes the job to another method later.
func (b *Broker) Reserve(j *Job) { b.begin(j) }

// Await is Reserve for a job whose answer also waits for a call of Settle.
func (b *Broker) Await(j *Job) {
	b.begin(j)
	j.waits++
}

// Settle reports that the receivers outside of the broker are done with a message. An error fails the job.
func (b *Broker) Settle(j *Job, err error) { b.finish(j, err) }

func (j *Job) settleShare() {
	switch {
	case j.err == nil:
		j.Share.Settle(receipt.Stored, "")
	case refused(j.err) || j.err == errTooLarge:
		j.Share.Settle(receipt.Refused, j.err.Error())
	default:
		j.Share.Settle(receipt.Failed, j.err.Error())
	}
}

// Answer sends the answer of j after those of the connection's earlier packets.
func (b *Broker) Answer(j *Job) {
	b.begin(j)
	b.finish(j, nil)
}

// finish ends one thing that j waits for, and sends the answers that have become due.
func (b *Broker) finish(j *Job, err error) {
	if j.err == nil {
		j.err = err
	}
	if j.err != nil && j.QoS > 0 && j.Answer != 0 && j.closes() {
		j.Conn.failed = true
	}
	if _, rejected := err.(*Rejection); err != nil && !rejected && !refused(err) {
		j.lease.markInDoubt()
	}
	if j.waits--; j.waits > 0 {
		return
	}
	if j.done != nil {
		j.done(j.err)
		return
	}
	if j.Answer == 0 {
		j.settleShare()
		b.host.Finished(j)
		if j.Conn != nil {
			j.Conn.unanswered--
			b.wills.jobFinished(j.Conn, j.err)
			b.leases.release(j.Conn.lease)
		}
		return
	}
	c := j.Conn
	n := 0
	for ; n < len(c.jobs) && c.jobs[n].waits == 0; n++ {
		b.answer(c, c.jobs[n])
		b.host.Finished(c.jobs[n])
		c.jobs[n] = nil
	}
	if c.jobs = c.jobs[n:]; len(c.jobs) == 0 {
		c.jobs = nil
		b.leases.release(c.lease)
	}
}

// Rejection is the error for Settle if a capturing stream has refused the message.
type Rejection struct{ Stream, Reason string }

func (r *Rejection) Error() string {
	return fmt.Sprintf("stream %q has rejected a message: %.200s", r.Stream, r.Reason)
}

func (j *Job) rejected() bool {
	_, is := j.err.(*Rejection)
	return is
}

// TakesReasonCodes reports whether the PUBACK or PUBREC of c can report a Rejection.
func (c *Conn) TakesReasonCodes() bool { return c.Version == mqtt.V5 && c.onPubRec == nil }

// closes reports whether the client has to send the packet of a failed job again on a new connection.
func (j *Job) closes() bool {
	if j.rejected() {
		return !j.Conn.TakesReasonCodes()
	}
	_, refused := errors.AsType[*api.Error](j.err)
	return j.Conn.Version != mqtt.V5 || j.Answer != mqtt.PubAck || (!refused && j.err != errTooLarge)
}

// refuseTooLarge handles a message that no attempt can store. A closed connection would only make the client send it again.
func (j *Job) refuseTooLarge() {
	if j.Answer == mqtt.PubRec || (j.Answer == mqtt.PubAck && j.Conn.Version != mqtt.V5) {
		j.Unstored = errTooLarge
	} else {
		j.err = errTooLarge
	}
}

const notStored = "JetStream has not stored a message or a change of the session"

func (b *Broker) answer(c *Conn, j *Job) {
	j.answered = true
	if j.err != nil {
		j.Code = mqtt.QuotaExceeded
		switch {
		case !j.closes():
		case j.rejected():
			c.close(mqtt.UnspecifiedError, j.err.Error())
		default:
			c.close(mqtt.UnspecifiedError, notStored)
		}
	}
	if c.closed {
		return
	}
	if j.Answer == mqtt.PubRec && c.onPubRec != nil {
		c.onPubRec()
		return
	}
	switch j.Answer {
	case mqtt.PingResp:
		b.send(c, mqtt.AppendPingResp(b.packet))
	case mqtt.SubAck, mqtt.UnsubAck:
		b.send(c, mqtt.AppendSubAck(b.packet, c.Version, j.Answer, j.ID, j.Codes))
		if s := c.session; s != nil {
			b.scheduler.touch(s)
		}
	default:
		b.sendAck(c, j.Answer, j.ID, j.Code)
	}
}
