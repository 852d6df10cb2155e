package leader

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/queues"
)

// redriver returns dead letters to their consumer, a list at a time. A single record holds the returned messages and the
// request that removes their dead letters. That request is sent when the record is safe, and no further dead letter is taken until
// the target has confirmed it. A later leader repeats it. So no dead letter is lost, and none is taken twice.
//
//	list ─▶ take ─▶ remove, and list further ones ─▶ take ─▶ … ─▶ remove ─▶ count ─▶ answer
type redriver struct {
	c        *Consumer
	exchange exchange
	calls    []*redrive // the first one is being served
	pause    time.Duration
}

// redrive is one call of CONSUMER.REDRIVE.
type redrive struct {
	call       *call.Call
	filter     string // on the subjects of dead letters
	seq        uint64 // of the only dead letter; 0: any
	next, last uint64 // bounds of the dead letters that are still to be listed; next is 0 before the first list
	limit      int
	redriven   int
	listed     bool  // no further dead letter is to be taken
	deadline   int64 // steady time after which it takes no further list
}

const (
	// attrRemoval is the attribute with the queues.RemoveRequest that the target has not confirmed.
	attrRemoval = "R"
	// redrivesMax bounds the calls that wait for one consumer.
	redrivesMax = 16
	// redriveTime ends a call before stock clients time out.
	redriveTime = int64(2 * time.Second)
	// These bound the memory of the returned messages of a consumer, and of all consumers of a stream. One dead letter may exceed them.
	returnedBytesMax, streamReturnedBytesMax = 16 << 20, 64 << 20
)

func (r *redriver) init(c *Consumer) {
	r.c = c
	r.exchange.stream = c.stream
	r.exchange.keep = func(answer []byte) []byte {
		if !bytes.HasPrefix(answer, []byte(`{"type":"`+call.ResponsePrefix)) {
			return nil
		}
		return bytes.Clone(answer)
	}
}

// Redrive answers CONSUMER.REDRIVE.
func Redrive(s *Stream, c *call.Call) {
	s.withConsumer(c, func(consumer *Consumer) {
		var request queues.RedriveRequest
		err := c.Decode(&request)
		switch {
		case err != nil:
		case consumer.queue == nil || !consumer.queue.DeadLetters:
			err = redriveError(400, `the consumer has no dead letters: set its metadata "`+queues.DeadLetters+`": "true"`)
		case len(consumer.queue.redrives.calls) >= redrivesMax:
			err = redriveError(429, "too many requests wait")
		default:
			err = request.Check()
		}
		if err != nil {
			c.Fail(err)
			return
		}
		r := &consumer.queue.redrives
		r.calls = append(r.calls, &redrive{
			call: c, filter: consumer.queue.sender.prefix + cmp.Or(request.Filter, ">"), seq: request.Seq, last: request.Seq,
			limit: cmp.Or(request.Limit, queues.RedriveDefault), deadline: s.set.Now() + redriveTime,
		})
	})
}

func redriveError(status int, reason string) *api.Error {
	return &api.Error{Status: status, Code: api.ErrStreamGeneral, Description: "redrive: " + reason}
}

// proceed begins the next round, unless one is in progress.
func (r *redriver) proceed() {
	defer r.gather()
	if r.exchange.busy() {
		return
	}
	for r.c.cannotStore() && len(r.calls) > 0 {
		r.fail(redriveError(503, "the store of the consumer has stopped"))
	}
	round := &redriveRound{attempts: 2} // a leader of the target may fail with the first attempt
	if round.removal = r.c.asset.State.Attribute(attrRemoval); round.removal != nil {
		var removal struct{ Target string }
		_ = json.Unmarshal(round.removal, &removal) // without a name, the stream counts as gone
		round.remover = cmp.Or(removal.Target, "_")
	}
	switch r.prepareList(round); {
	case r.c.cannotStore() || (round.removal == nil && round.call == nil):
	case len(r.calls) == 0 && r.pause == 0: // a new leader lets its server start first
		r.retryLater()
	case round.removal != nil && (len(r.calls) > 0 || r.pause == pauseLast) &&
		r.c.set.shared.Streams.Stream(r.c.stream.handle.Account, round.remover) == nil:
		r.removed()
	default:
		r.send(round)
	}
}

// gather tells the consumer whether the first call will bring further messages.
func (r *redriver) gather() {
	more := len(r.calls) > 0 && r.calls[0].redriven > 0 && !r.calls[0].listed
	if deadLetters := r.c.rules.DeadLetters(); deadLetters != nil && deadLetters.Gather(more) {
		r.c.afterEvent()
	}
}

// redriveRound has the requests of one round. One of them may be missing.
type redriveRound struct {
	removal []byte // the encoded queues.RemoveRequest that the target has not confirmed
	remover string // the stream for the removal
	call    *redrive
	list    queues.ListRequest // for the call
	target  string

	attempts int
}

// prepareList adds the request for the next dead letters of the first call, or for their number at its end.
func (r *redriver) prepareList(round *redriveRound) {
	for len(r.calls) > 0 && round.call == nil {
		switch target, reason := r.c.findTarget(); {
		case target == nil:
			r.fail(redriveError(404, reason))
		case target.DenyDelete || target.Sealed:
			r.fail(redriveError(400, fmt.Sprintf("stream %q allows no removal of its letters", target.Name)))
		case queues.Outlives(target, r.c.stream.rules.Config(), r.c.config):
			r.fail(redriveError(400, fmt.Sprintf("the consumer is in memory, so a restart would lose messages that stream %q keeps. "+
				"Read the letters there instead", target.Name)))
		default:
			round.call = r.calls[0]
			round.target = target.Name
		}
	}
	switch d := round.call; {
	case d == nil:
	case round.removal != nil && d.next == 0: // the list must not have the dead letters of another call's removal
		round.call = nil
	case d.listed || r.room() <= 0 || (d.redriven > 0 && r.c.set.Now() > d.deadline):
		round.list = (queues.ListRequest{Filter: d.filter, First: d.seq, Last: d.seq})
		if round.removal != nil {
			round.call = nil // the count follows the removal
		}
	default:
		round.list = queues.ListRequest{Filter: d.filter, First: max(d.seq, d.next), Last: d.last, Limit: d.limit - d.redriven,
			MaxBytes: r.room()}
	}
}

// room returns the bytes that further returned messages may have.
func (r *redriver) room() int {
	deadLetters := r.c.rules.DeadLetters()
	if deadLetters == nil {
		return 0
	}
	return min(returnedBytesMax-deadLetters.Bytes(), streamReturnedBytesMax-r.c.stream.size.returned)
}

func (r *redriver) send(round *redriveRound) {
	var subjects []string
	var bodies [][]byte
	if round.removal != nil {
		subjects = append(subjects, "DELETE."+round.remover)
		bodies = append(bodies, round.removal)
	}
	if round.call != nil {
		body, _ := json.Marshal(&round.list) // it has only strings and numbers
		subjects = append(subjects, "GET."+round.target)
		bodies = append(bodies, body)
	}
	waiting := len(r.calls)
	r.exchange.begin(len(subjects), func(answers [][]byte) {
		if round.attempts--; round.attempts > 0 && slices.ContainsFunc(answers, func(a []byte) bool { return a == nil }) {
			r.send(round)
			return
		}
		r.finish(round, answers, waiting)
		r.c.afterEvent()
	})
	header := codec.AppendHeaderAdd(nil, nil, queues.Header, "1")
	for i, subject := range subjects {
		r.exchange.send(i, &port.Outgoing{To: []byte("$JS.API.STREAM.MSG." + subject), Header: header, Payload: bodies[i]}, false)
	}
}

// finish ends a round. A failed removal ends the calls that have waited for it; later ones get an attempt of their own.
func (r *redriver) finish(round *redriveRound, answers [][]byte, waiting int) {
	if round.removal != nil {
		if err := readAnswer(round.remover, answers[0]).Error; err != nil {
			for range waiting {
				r.fail(err)
			}
			r.retryLater()
			return
		}
		r.removed()
	}
	d := round.call
	if d == nil {
		return
	}
	switch answer := readAnswer(round.target, answers[len(answers)-1]); {
	case answer.Error != nil:
		r.fail(answer.Error)
	case round.list.Limit == 0:
		r.calls = r.calls[1:]
		d.call.Answer(&queues.RedriveResponse{Response: d.call.Response(), Redriven: d.redriven, Remaining: answer.Count})
	case r.c.stream.env.Now() < r.c.stream.trail.heldUntil: // the next round lists these dead letters again
		r.exchange.wait(pauseFirst, r.c.afterEvent)
	default:
		r.take(round.target, d, answer)
	}
}

// readAnswer decodes an answer of a target, which may be missing. An error in the result is for the client of a call.
func readAnswer(target string, text []byte) *queues.ListResponse {
	answer, err := queues.DecodeList(text)
	if err != nil {
		answer.Error = redriveError(503, fmt.Sprintf("stream %q does not answer; the request may be repeated", target))
	} else if e := answer.Error; e != nil {
		answer.Error = redriveError(e.Status, fmt.Sprintf("stream %q: %s", target, e.Description))
	}
	return answer
}

// take returns the listed dead letters to the consumer, and records that they must leave the target.
func (r *redriver) take(target string, d *redrive, answer *queues.ListResponse) {
	c := r.c
	sender := &r.c.queue.sender
	deadLetters := c.rules.DeadLetters()
	removal := queues.RemoveRequest{Target: target, Identity: answer.Identity}
	buffer := make([]byte, 0, 1024)
	for rest := answer.DeadLetters; deadLetters != nil && d.redriven < d.limit && len(removal.Seqs) < queues.ListMax; d.redriven++ {
		deadLetter, after, ok := queues.CutDeadLetter(rest)
		if !ok || len(deadLetter.Subject) <= len(sender.prefix) || !bytes.HasPrefix(deadLetter.Subject, []byte(sender.prefix)) {
			break
		}
		m, failure := queues.Open(&deadLetter, sender.prefix, buffer)
		if deadLetters.Stored(&failure, c.set.now) { // the ack of the target has not come yet
			sender.count(1, 0)
		}
		deadLetters.Return(&m)
		rest = after
		removal.Seqs = append(removal.Seqs, uint64(deadLetter.Seq))
		removal.Newest = max(removal.Newest, deadLetter.Time)
		d.next = uint64(deadLetter.Seq) + 1
	}
	d.last = cmp.Or(d.last, answer.Last) // a message that fails again does not return in the same call
	d.listed = !answer.More || d.redriven == d.limit || len(removal.Seqs) == 0
	if len(removal.Seqs) > 0 {
		removal.Taken = c.stream.env.Time().UnixNano()
		removal.Leadership = leadershipOf(c)
		body, _ := json.Marshal(&removal)
		c.asset.State.SetAttribute(attrRemoval, body)
	}
	r.gather()
}

func (r *redriver) retryLater() {
	r.pause = min(max(2*r.pause, pauseFirst), pauseLast)
	r.exchange.wait(r.pause, r.c.afterEvent)
}

func (r *redriver) removed() {
	r.c.asset.State.SetAttribute(attrRemoval, nil)
	r.pause = 0
	r.c.afterEvent()
}

// fail ends the first call.
func (r *redriver) fail(err *api.Error) {
	r.calls[0].call.Fail(err)
	r.calls = r.calls[1:]
}

// end answers the waiting calls of a consumer that ends. text is the status text for its pull requests.
func (r *redriver) end(text string) {
	r.exchange.close()
	for len(r.calls) > 0 {
		r.calls[0].call.AnswerThrough(r.c.stream.out)
		if text == textDeleted {
			r.fail(api.ErrConsumerNotFound.Err())
		} else {
			r.fail(redriveError(503, "the leader of the consumer has changed; the request may be repeated"))
		}
	}
}
