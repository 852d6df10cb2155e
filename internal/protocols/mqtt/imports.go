package mqtt

import (
	"bytes"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/sublist"
)

// Only the owner of a session subscribes to its subjects, and that server may be down. So the publisher's server stores a message
// for the kept sessions of importing accounts, as it does for those of its own account. A mark in the header tells the owner.

// copiesMax bounds the imports that get a copy of one message, and so its header. Further ones are left to the sessions' owners.
const copiesMax = 64

// importers lists the stream imports from one account whose accounts have a runner. It is immutable.
type importers struct {
	version uint64
	all     []importer
}

type importer struct {
	runner *runner
	im     *account.StreamImport
}

// importedCopy is a message for the broker of an importing account.
type importedCopy struct {
	runner  *runner
	subject []byte
}

func streamImports(acc *delivery.Account) []*account.StreamImport {
	if links := delivery.ExchangeOf(acc).Links(); links != nil {
		return links.Streams
	}
	return nil
}

// presentImporters returns the importers of the runner's account. Any goroutine.
func (r *runner) presentImporters() []importer {
	version := r.service.Hub.ImportsVersion() + r.service.changes.Load()
	if known := r.importers.Load(); known != nil && known.version == version {
		return known.all
	}
	found := &importers{version: version}
	for _, other := range r.service.all() {
		for _, im := range streamImports(other.account) {
			if im.Account == r.account.Name {
				found.all = append(found.all, importer{other, im})
			}
		}
	}
	r.importers.Store(found)
	return found.all
}

// copiesOf returns the copies that this server stores of a message on subject, and their marks. It runs on the loop of d.
func (r *runner) copiesOf(d *delivery.Dispatcher, subject []byte) (copies []importedCopy, marks []byte) {
	if d.TellsSenders() { // the header would tell an importer who has published
		return nil, nil
	}
	for _, to := range r.presentImporters() {
		recovering := to.runner.recovering.Load() // before the mark, as the runner stores them in the other order
		mark := *to.runner.mark.Load()
		if mark == "" && !recovering || len(copies) == copiesMax || !sublist.SubsetMatch(subject, to.im.Subject) {
			continue
		}
		local := to.im.AppendLocal(nil, subject)
		copies = append(copies, importedCopy{to.runner, local})
		if mark != "" { // otherwise the owner may store the message, too
			marks = message.AppendImportMark(marks, mark, local)
		}
	}
	return copies, marks
}

// markImports returns the copies that this server stores of a message, and the message with their marks.
func (c *Conn) markImports(f *codec.Frame) (*codec.Frame, []importedCopy) {
	copies, marks := c.runner.copiesOf(c.client.Dispatcher, f.Subject)
	if marks == nil {
		return f, copies
	}
	content := message.WithImportMarks(bytes.Clone(f.Header()), marks)
	marked := *f
	marked.HeaderLen, marked.Payload = len(content), append(content, f.Body()...)
	marked.Size = len(marked.Payload)
	marked.HdrToken, marked.SizeToken = appendSize(nil, uint(marked.HeaderLen)), appendSize(nil, uint(marked.Size))
	if c.tooLarge(&marked) {
		return f, nil
	}
	return &marked, copies
}

func (h host) CopyWill(j *broker.Job) {
	m := j.Message
	copies, marks := h.copiesOf(h.d, m.Subject)
	if marks != nil {
		m.Header = message.WithImportMarks(bytes.Clone(m.Header), marks)
		if limit := h.settings.Load().StoredMax; limit > 0 && len(m.Header)+len(m.Payload) > limit {
			return
		}
	}
	j.Message, j.Copies = m, len(copies)
	h.postCopies(copies, j, m, j.QoS)
}

// postCopies gives the importers' brokers their copies of m. The broker of r gets j first, and j waits for them.
func (r *runner) postCopies(copies []importedCopy, j *broker.Job, m message.Message, qos uint8) {
	if len(copies) == 0 {
		return
	}
	copied := func() { r.run(func(b *broker.Broker) { b.CopyStored(j) }) }
	for _, to := range copies {
		m.Subject = to.subject
		cost := jobCost + m.Size()
		to.runner.cost.Add(int64(cost))
		to.runner.post(event{kind: publishEvent, job: &broker.Job{Message: m, QoS: qos, Copied: copied, Cost: cost}})
	}
}
