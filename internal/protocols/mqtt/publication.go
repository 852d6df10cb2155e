package mqtt

import (
	"bytes"

	"peregrine/codec"
	"peregrine/internal/base/receipt"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
)

// publication is the message of QoS 1 or 2 that a loop is delivering. It implements delivery.Receipt, and the loop owns it.
//
// Each account that the message enters gets a job for its broker on this server, which knows all stored sessions of the account.
// A mark in the header tells the sessions' owners not to store the message again.
type publication struct {
	d       *delivery.Dispatcher
	runner  *runner     // of the publisher's account; nil: the loop is delivering no such message
	job     *broker.Job // of the publisher
	sizeMax int         // of header and payload; negative: no limit
	pending *pendingReceipt

	arrivals []arrival
	entries  []accountEntry
	marks    []byte // of the arrivals since the last entry
	header   []byte // memory for StoredHeader
	groups   groups
}

// arrival is the message in one account.
type arrival struct {
	runner *runner
	job    *broker.Job
}

// accountEntry is a delivery in the publisher's account, or behind a service import.
type accountEntry struct {
	m   *delivery.Message
	acc *delivery.Account
	end int // the arrivals since the previous entry and before this index are in acc, or behind its stream imports
}

// marksMax bounds the marks of one message, in bytes. Without its mark, a session may get the message twice.
const marksMax = 8 << 10

// deliver publishes the message of j, whose frame is f. from is nil for the will of another process. The result is nil if no
// receiver has taken a share.
func (p *publication) deliver(r *runner, from *delivery.Client, f *codec.Frame, j *broker.Job, sizeMax int) *pendingReceipt {
	p.runner = r
	p.job = j
	p.sizeMax = sizeMax
	if from != nil {
		p.addArrival(r, j)
	}
	p.d.Groups = p.groups.serves
	p.d.PublishWithReceipt(r.account, from, f, p)
	p.d.Groups = nil

	chooses := p.choosesMembers()
	for _, a := range p.arrivals {
		jobs := &a.runner.arriving[p.d.Index]
		clear(*jobs)
		*jobs = (*jobs)[:0]
		if a.job == j {
			j.Chooses = chooses
		} else {
			a.runner.postImported(a.job)
		}
	}
	pending := p.pending
	clear(p.arrivals)
	clear(p.entries)
	p.arrivals = p.arrivals[:0]
	p.entries = p.entries[:0]
	p.runner = nil
	p.job = nil
	p.pending = nil
	return pending
}

// choosesMembers reports whether the shared subscriptions of the publisher's account need groups.serve.
func (p *publication) choosesMembers() bool { return p.job.Chooses || p.entries[0].end > 1 }

func (p *publication) addArrival(r *runner, j *broker.Job) {
	p.arrivals = append(p.arrivals, arrival{r, j})
	r.arriving[p.d.Index] = append(r.arriving[p.d.Index], j)
}

// arrivingJob returns the job with which the runner will get m from the publication of d, or nil.
func (r *runner) arrivingJob(d *delivery.Dispatcher, m *delivery.Message) *broker.Job {
	for _, j := range r.arriving[d.Index] {
		imported := j.Share != nil
		if imported == m.Imported() && (!imported || bytes.Equal(j.Message.Subject, m.Subject)) {
			return j
		}
	}
	return nil
}

// Take implements receipt.Receipt.
func (p *publication) Take(account, stream string) receipt.Share {
	return p.newShare(receiverName{account, stream}, nil)
}

// Resends implements receipt.Receipt.
func (p *publication) Resends(account string) bool {
	return account == p.runner.account.Name && p.job.Answer != 0
}

func (p *publication) newShare(name receiverName, sessions *runner) receipt.Share {
	if p.pending == nil {
		p.pending = &pendingReceipt{runner: p.runner, job: p.job, issued: p.d.Loop.Now()}
	}
	s := &pendingShare{of: p.pending, name: name, sessions: sessions}
	p.pending.shares = append(p.pending.shares, s)
	return s.settle
}

// Imported implements delivery.Receipt.
func (p *publication) Imported(acc *delivery.Account, m *delivery.Message) {
	r := p.runner.service.importer(acc, p.runner)
	if r == nil {
		return
	}
	state := r.imports.Load()
	if !state.Accepts || r.arrivingJob(p.d, m) != nil || r.late(p.d, m) {
		return
	}
	header, _ := m.Content()
	borrowed := message.Message{Subject: m.Subject, Reply: m.Reply, Header: header}
	j := &broker.Job{Message: borrowed.Clone(), QoS: p.job.QoS, Key: p.job.Key, Chooses: true}
	j.Message.Payload = p.job.Message.Payload
	j.Cost = jobCost + j.Message.Size()
	j.Share = p.newShare(receiverName{account: acc.Name}, r)
	p.addArrival(r, j)
	if state.Mark != "" && len(p.marks) < marksMax {
		p.marks = message.AppendImportMark(p.marks, state.Mark, m.Subject)
	}
}

// Entering implements delivery.Receipt.
func (p *publication) Entering(acc *delivery.Account, m *delivery.Message) []byte {
	if m.Imported() {
		p.Imported(acc, m)
	}
	p.entries = append(p.entries, accountEntry{m, acc, len(p.arrivals)})
	if len(p.marks) == 0 {
		return nil
	}
	header := message.WithImportMarks(m.Header(), p.marks)
	p.marks = p.marks[:0]
	if p.job.QoS == 1 && p.sizeMax >= 0 && len(header)+len(m.Body()) > p.sizeMax { // a leaf link would drop it, and a duplicate is allowed
		return nil
	}
	return header
}

// StoredHeader implements delivery.Receipt. It gives a message of QoS 2 an id, so that a stream ignores the client's second attempt.
func (p *publication) StoredHeader(subject, header []byte) []byte {
	if p.job.Key == "" {
		return header
	}
	p.header = codec.AppendHeaderLast(p.header[:0], header, "Nats-Msg-Id", p.job.MessageID(subject))
	return p.header
}

// entryOf returns the account in which m is being delivered, and the arrivals whose subscriptions are in its interest.
func (p *publication) entryOf(m *delivery.Message) (*delivery.Account, []arrival) {
	for i := len(p.entries) - 1; i > 0; i-- {
		if e := p.entries[i]; e.m == m {
			return e.acc, p.arrivals[p.entries[i-1].end:e.end]
		}
	}
	return p.entries[0].acc, p.arrivals[:p.entries[0].end]
}

// postImported passes the message of another account to the broker. While the exporter waits for it, the exporter's own limit
// bounds such messages.
func (r *runner) postImported(j *broker.Job) {
	if r.lagging.Load() && r.overflows() {
		j.Share.Settle(receipt.Failed, "too many messages wait for JetStream")
		return
	}
	r.cost.Add(int64(j.Cost))
	r.post(event{kind: publishEvent, job: j})
}
