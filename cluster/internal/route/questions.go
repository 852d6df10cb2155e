package route

import (
	"bytes"
	"encoding/json"
	"slices"

	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
)

// A server's monitor asks the monitors of the other servers for their status. Questions and answers are INFO lines, so they need no
// account and no subscription, and count as no messages. Only servers that announce RouteInfo.Status get a question.

// questionLine is a question, or a piece of the answer with the same number.
type questionLine struct {
	Number uint64 `json:"peregrine_question"`
	Answer bool   `json:"answer,omitempty"`
	More   bool   `json:"more,omitempty"` // another piece follows
	Data   []byte `json:"data,omitempty"`
}

var questionPrefix = []byte(`{"peregrine_question":`)

const (
	// pieceBytes fits into a control line, also in base64.
	pieceBytes = 32 << 10
	// answerBytesMax bounds an answer. A larger one counts as none.
	answerBytesMax = 16 << 20
	// servingMax bounds the questions of one route that this server works on. Further ones get an empty answer.
	servingMax = 16
)

// questions are those of one route. The route's loop owns them.
type questions struct {
	last    uint64
	waiting map[uint64]*openQuestion
	serving int
}

type openQuestion struct {
	answer []byte        // so far
	done   chan<- []byte // has room for the result
}

// Ask passes a short question to Options.Answer of another server, and waits until it has answered or its route has ended. Without an
// answer the result is empty. Ask must not be called on a loop.
func (r *Routes) Ask(server string, question []byte) []byte {
	for l, t := range r.conns.All() {
		if j := t.joined.Load(); j == nil || j.Peer.Name != server || !j.Peer.Status {
			continue
		}
		done := make(chan []byte, 1)
		if !l.Dispatcher.Loop.Post(func() { t.questions.ask(l, question, done) }) {
			return nil
		}
		select {
		case answer := <-done:
			return answer
		case <-r.conns.Life.Done():
			return nil
		}
	}
	return nil
}

func (q *questions) ask(l *link.Link, question []byte, done chan<- []byte) {
	if l.IsClosing() {
		done <- nil
		return
	}
	if q.waiting == nil {
		q.waiting = map[uint64]*openQuestion{}
	}
	q.last++
	q.waiting[q.last] = &openQuestion{done: done}
	l.Send(wire.InfoLine(questionLine{Number: q.last, Data: question}))
}

// take handles the JSON of an INFO line. It returns false if that is no question and no answer.
func (q *questions) take(l *link.Link, arg []byte, answer func(question []byte) []byte) bool {
	var line questionLine
	if !l.IsReady() || !bytes.HasPrefix(arg, questionPrefix) || json.Unmarshal(arg, &line) != nil {
		return false
	}
	switch {
	case line.Answer:
		q.takePiece(&line)
	case answer == nil || q.serving == servingMax:
		l.Send(answerLines(line.Number, nil))
	default:
		q.serving++
		go func() {
			lines := answerLines(line.Number, answer(line.Data))
			l.Dispatcher.Loop.Post(func() {
				q.serving--
				if !l.IsClosing() {
					l.Send(lines)
				}
			})
		}()
	}
	return true
}

func answerLines(number uint64, answer []byte) (lines []byte) {
	if len(answer) <= answerBytesMax {
		for piece := range slices.Chunk(answer, pieceBytes) {
			lines = append(lines, wire.InfoLine(questionLine{Number: number, Answer: true, More: true, Data: piece})...)
		}
	}
	return append(lines, wire.InfoLine(questionLine{Number: number, Answer: true})...)
}

func (q *questions) takePiece(line *questionLine) {
	open := q.waiting[line.Number]
	switch {
	case open == nil:
		return
	case len(open.answer)+len(line.Data) > answerBytesMax:
		open.answer = nil
	case line.More:
		open.answer = append(open.answer, line.Data...)
		return
	}
	delete(q.waiting, line.Number)
	open.done <- open.answer
}

// end is called when the route has ended.
func (q *questions) end() {
	for _, open := range q.waiting {
		open.done <- nil
	}
	q.waiting = nil
}
