package matrix

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// A Result has the violations of each cell, by the name way/entry/stream. A cell that has passed has none.
type Result map[string][]string

// WithoutRefusals leaves out the refusals that the event does not explain. The guarantee allows them, and a lack of CPU causes them.
func (r Result) WithoutRefusals() Result {
	rest := Result{}
	for cell, violations := range r {
		rest[cell] = slices.DeleteFunc(slices.Clone(violations), func(v string) bool { return strings.Contains(v, string(refused)) })
	}
	return rest
}

// Failures returns a line for each cell that has failed.
func (r Result) Failures() (lines []string) {
	for _, cell := range slices.Sorted(maps.Keys(r)) {
		if len(r[cell]) > 0 {
			lines = append(lines, cell+": "+strings.Join(r[cell], "; "))
		}
	}
	return lines
}

func (r Result) String() string {
	failures := r.Failures()
	return fmt.Sprintf("%d of %d cells fail\n%s", len(failures), len(r), strings.Join(failures, "\n"))
}

type run struct {
	World
	operator   operator
	probes     [Servers]Conn // publish until the interest of a new client has arrived
	inboxes    int
	streams    []*stream
	publishers []*publisher

	sending      bool
	steps        int
	surgeEnd     int           // a step
	lastProgress time.Duration // the last answer or stored message was seen
}

// The publishers take turns, so that each stream has publishes in flight at any time.
const (
	stepTime         = 2 * time.Millisecond
	roundSteps       = 151 // between two rounds of a publisher
	surgeRoundSteps  = 17  // the same during a surge
	surgeSteps       = 100
	progressPatience = 10 * time.Second
)

// Run tests all cells of an event on a cluster without streams.
func Run(w World, e Event) Result {
	r := &run{World: w}
	r.prepare()
	r.sending = true
	r.pass(roundSteps * stepTime)
	e.happen(r)
	r.awaitReplicas()
	r.pass(time.Second)
	r.sending = false
	r.awaitRoutes()
	r.sendLastRound()
	return r.verify()
}

func (r *run) prepare() {
	r.connectOperator(Servers / 2)
	r.awaitRoutes()
	r.createStreams()
	r.Dial(Direct, Follower, "in.*.subscribed.*")
	for _, entry := range Entries {
		r.createSources(entry)
		r.connect(entry, false)
	}
	r.transfer(Leader)
	for _, entry := range Entries {
		for _, t := range []Transport{Direct, Leaf, Gateway} {
			if r.Supports(t) {
				r.awaitInterest(t, entry)
			}
		}
	}
}

// step lets a little time pass, and gives some publishers their turn.
func (r *run) step() {
	r.Sleep(stepTime)
	r.steps++
	stride := roundSteps
	if r.steps < r.surgeEnd {
		stride = surgeRoundSteps
	}
	for i := r.steps % stride; i < len(r.publishers); i += stride {
		p := r.publishers[i]
		r.receive(p)
		if r.sending && !p.entryFailed {
			p.way.send(p)
		}
	}
}

func (r *run) pass(d time.Duration) {
	for end := r.Now() + d; r.Now() < end; {
		r.step()
	}
}

// surge puts publishes of all cells in flight, and raises their rate for a while. A fault follows it.
func (r *run) surge() {
	r.surgeEnd = r.steps + surgeSteps
	for _, p := range r.publishers {
		if p.entryFailed {
			continue
		}
		r.receive(p)
		if p.way.surge != nil {
			p.way.surge(p)
		}
		p.way.send(p)
	}
	r.Sleep(stepTime / 2)
}

// sendLastRound sends messages that must be stored, whatever the event was.
func (r *run) sendLastRound() {
	for _, p := range r.publishers {
		r.receive(p)
		before := len(p.sent)
		if !p.entryFailed {
			p.way.send(p)
		}
		if len(p.sent) > before {
			p.sent[len(p.sent)-1].recovered = true
		}
	}
}

// verify waits until all cells pass or nothing arrives any more. It then looks once more, for late duplicates.
func (r *run) verify() Result {
	r.lastProgress = r.Now()
	for len(r.result().WithoutRefusals().Failures()) > 0 && r.Now() < r.lastProgress+progressPatience {
		r.pass(300 * time.Millisecond)
	}
	r.pass(500 * time.Millisecond)
	return r.result()
}

func (r *run) result() Result {
	for _, p := range r.publishers {
		r.receive(p)
	}
	for _, s := range r.streams {
		r.read(s)
	}
	result := Result{}
	for _, p := range r.publishers {
		violations := result[p.cell()]
		for _, f := range check(&p.history) {
			violations = append(violations, fmt.Sprintf("%d %s (publisher %d, %s)", f.count, f.kind, p.id, f.first))
		}
		result[p.cell()] = violations
	}
	return result
}
