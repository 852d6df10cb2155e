package uploader

import (
	"encoding/json"
	"slices"
	"sync/atomic"

	"peregrine/internal/formats/points"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/queues"
	"peregrine/jetstream/internal/replica"
	"peregrine/sublist"
)

// A stream hands a message over if it forgets the message once another stream has it: as a dead letter, or as a job that a
// source or mirror has copied. Its point records how far these targets were after the point. A restore then
// does not combine the point with an earlier state of a target.

// routes has the possible targets in one account.
type routes struct {
	followers map[string][]string // by origin
	letters   []*api.StreamConfig
}

func (s *session) routesOf(account string) *routes {
	var configs []*api.StreamConfig
	if s.View != nil {
		for _, a := range s.View.Streams(account) {
			configs = append(configs, a.Config)
		}
	} else {
		for _, handle := range s.Directory.Account(account).Streams() {
			configs = append(configs, handle.Config())
		}
	}
	r := &routes{followers: map[string][]string{}}
	for _, c := range configs {
		if c.Metadata[queues.Backup] == "false" {
			continue
		}
		for _, source := range append([]*api.StreamSource{c.Mirror}, c.Sources...) {
			if source != nil && source.External == nil && !slices.Contains(r.followers[source.Name], c.Name) {
				r.followers[source.Name] = append(r.followers[source.Name], c.Name)
			}
		}
		if takes(c, queues.Space+">") {
			r.letters = append(r.letters, c)
		}
	}
	return r
}

func takes(c *api.StreamConfig, filter string) bool {
	return slices.ContainsFunc(c.Subjects, func(subject string) bool { return sublist.SubjectsCollide(subject, filter) })
}

func (r *routes) targetsOf(t *tracked) (list []points.Target) {
	if t.host.Handle().Config().Retention != api.RetentionLimits {
		for _, name := range r.followers[t.key.Name] {
			list = append(list, points.Target{Name: name})
		}
	}
	for _, c := range r.letters {
		if t.letters && c.Name != t.key.Name && takes(c, queues.Space+t.key.Name+".>") {
			list = append(list, points.Target{Name: c.Name, Letters: true})
		}
	}
	return list
}

// stagesMax bounds the length of a chain of targets that one round takes in order.
const stagesMax = 6

// plan returns the captures of a round in stages. A target comes after its origin, also if it has not changed yet.
func (s *session) plan(changed, answered []*tracked) [][]*capture {
	usable, accounts := map[points.Key]*tracked{}, map[string]*routes{}
	var all []*capture
	byKey, stage := map[points.Key]*capture{}, map[*capture]int{}
	add := func(t *tracked) *capture {
		if byKey[t.key] == nil {
			c := &capture{tracked: t, parent: s.table.Head(t.key)}
			if c.parent != nil { // a letter may be on its way, or only in a later point of its target, when the setting is gone
				t.letters = t.letters || slices.ContainsFunc(c.parent.Targets, func(t points.Target) bool { return t.Letters })
			}
			if t.letters || t.host.Handle().Config().Retention != api.RetentionLimits {
				if accounts[t.key.Account] == nil {
					accounts[t.key.Account] = s.routesOf(t.key.Account)
				}
				c.targets = accounts[t.key.Account].targetsOf(t)
			}
			byKey[t.key], all = c, append(all, c)
		}
		return byKey[t.key]
	}
	for _, t := range changed {
		add(t)
	}
	for _, t := range answered {
		if len(accounts) > 0 && !t.uploading && !t.excluded() {
			usable[t.key] = t
		}
	}
	for range stagesMax - 1 {
		for _, c := range all {
			for _, target := range c.targets {
				if t := usable[points.Key{Account: c.key.Account, Name: target.Name}]; t != nil {
					next := add(t)
					stage[next] = min(max(stage[next], stage[c]+1), stagesMax-1)
				}
			}
		}
	}
	stages := make([][]*capture, stagesMax)
	for _, c := range all {
		stages[stage[c]] = append(stages[stage[c]], c)
	}
	return slices.DeleteFunc(stages, func(list []*capture) bool { return len(list) == 0 })
}

// question asks how far a target is.
type question struct {
	answers *countdown
	answer  atomic.Pointer[points.Target]
}

func (q *question) set(created int64, last uint64) {
	if q.answer.CompareAndSwap(nil, &points.Target{Created: created, Last: last}) {
		q.answers.done()
	}
}

// Take implements port.Receiver. A refusal counts as an answer, with LastUnknown.
func (q *question) Take(in *port.Incoming) port.Verdict {
	var info struct {
		api.Response
		*api.StreamInfo
	}
	if json.Unmarshal(in.Payload, &info) == nil && info.Error == nil && info.StreamInfo != nil {
		q.set(info.Created.UnixNano(), info.State.LastSeq)
	} else {
		q.set(0, points.LastUnknown)
	}
	return port.Taken
}

// askTargets completes the targets of captures that are committed.
func (s *session) askTargets(list []*capture) error {
	questions, answers := map[points.Key]*question{}, s.expect(1)
	for _, c := range list {
		for _, target := range c.targets {
			if key := (points.Key{Account: c.key.Account, Name: target.Name}); questions[key] == nil {
				questions[key] = &question{answers: answers}
				answers.left.Add(1)
				defer s.ask(key, questions[key])()
			}
		}
	}
	answers.left.Add(-1)
	if err := s.await(answers); err != nil {
		return err
	}
	for _, c := range list {
		for i := range c.targets {
			t := &c.targets[i]
			if a := questions[points.Key{Account: c.key.Account, Name: t.Name}].answer.Load(); a != nil && a.Last != points.LastUnknown {
				t.Created, t.Last = a.Created, a.Last
				delete(c.silent, t.Name)
			} else {
				t.Created, t.Last = c.unanswered(t.Name, s.table.Head(points.Key{Account: c.key.Account, Name: t.Name}))
			}
		}
	}
	return nil
}

// unanswered returns the position of a target that does not answer. At first it is unknown, so that a restore skips the
// point. A target that stays silent takes no messages, and its own last point is the best state that exists.
func (c *capture) unanswered(name string, head *points.Head) (created int64, last uint64) {
	if head != nil {
		created, last = head.Created, head.Last
	}
	if c.silent[name] {
		return created, last
	}
	if c.silent == nil {
		c.silent = map[string]bool{}
	}
	c.silent[name] = true
	return created, points.LastUnknown
}

func (s *session) ask(key points.Key, q *question) (end func()) {
	if t := s.streams[key]; t != nil {
		st := t.host
		st.Do(func() {
			if !st.Leads() {
				q.set(0, points.LastUnknown)
				return
			}
			entry, _, err := replica.ReadStream(st.Asset().Meta())
			if _, last := st.Asset().Messages.Bounds(); err == nil {
				st.Out().Then(func() { q.set(entry.Created.UnixNano(), uint64(last)) })
			}
		})
		return func() {}
	}
	place, inbox := s.Directory.Account(key.Account).Place, "$JSC.R."+s.Env.NewID()
	leave, err := place.Join(inbox, q)
	if err != nil {
		return func() {}
	}
	s.Env.Send(0, &port.Outgoing{Place: place, To: []byte("$JS.API.STREAM.INFO." + key.Name), Reply: []byte(inbox), Asks: true})
	return leave
}
