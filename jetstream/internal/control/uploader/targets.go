package uploader

import (
	"maps"
	"slices"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/sublist"
)

// A stream hands a message over if it forgets the message once another stream has it: as a dead letter, as a dead letter that goes
// back, or as a job that a source or mirror has copied. Its point records how far these targets were. A restore then does not combine
// the point with an earlier state of a target, see backuprepo.Choose. The order of a round only makes such steps back rare.

// routes finds the targets of streams, among the streams that exist at one moment.
type routes struct {
	*session
	existing *inventory
	accounts map[string]*accountRoutes
	named    map[[2]string][]backuprepo.Key      // the streams of all accounts that copy through a named consumer, by origin and consumer
	senders  map[backuprepo.Key][]backuprepo.Key // the streams that have each stream as a target
}

// accountRoutes has the possible targets in one account.
type accountRoutes struct {
	exists         map[string]bool
	followers      map[string][]string // by origin
	forDeadLetters []*api.StreamConfig
}

func (s *session) readRoutes() (*routes, error) {
	existing, err := s.readInventory()
	if err != nil {
		return nil, err
	}
	return &routes{session: s, existing: existing, accounts: map[string]*accountRoutes{}}, nil
}

func originsOf(c *api.StreamConfig) []*api.StreamSource {
	if c.Mirror != nil {
		return []*api.StreamSource{c.Mirror}
	}
	return c.Sources
}

func (r *routes) in(account string) *accountRoutes {
	if a := r.accounts[account]; a != nil {
		return a
	}
	a := &accountRoutes{exists: map[string]bool{}, followers: map[string][]string{}}
	for _, c := range r.existing.configs[account] {
		if c.Metadata[queues.Backup] == "false" {
			continue
		}
		a.exists[c.Name] = true
		for _, source := range originsOf(c) {
			if source != nil && source.External == nil {
				a.followers[source.Name] = append(a.followers[source.Name], c.Name)
			}
		}
		if takes(c, queues.Space+">") {
			a.forDeadLetters = append(a.forDeadLetters, c)
		}
	}
	r.accounts[account] = a
	return a
}

// through returns the streams that may copy from an origin of another account through a named consumer.
func (r *routes) through(origin, consumer string) []backuprepo.Key {
	if r.named != nil {
		return r.named[[2]string{origin, consumer}]
	}
	r.named = map[[2]string][]backuprepo.Key{}
	add := func(account string, c *api.StreamConfig) {
		for _, source := range originsOf(c) {
			if source != nil && source.External != nil && source.Consumer != nil {
				name := [2]string{source.Name, source.Consumer.Name}
				r.named[name] = append(r.named[name], backuprepo.Key{Account: account, Name: c.Name})
			}
		}
	}
	for _, account := range slices.Sorted(maps.Keys(r.existing.configs)) {
		for _, c := range r.existing.configs[account] {
			add(account, c)
		}
	}
	return r.through(origin, consumer)
}

func takes(c *api.StreamConfig, filter string) bool {
	return slices.ContainsFunc(c.Subjects, func(subject string) bool { return sublist.SubjectsCollide(subject, filter) })
}

// These values of Time mark the targets that only a former leader may have used.
const (
	guessed       = 0  // it may have taken dead letters
	guessedOrigin = -1 // it may have redriven dead letters; that needs no position, but a warning if the stream is unavailable
)

// targetsOf returns the streams that take messages of a capture, without their positions.
func (r *routes) targetsOf(c *capture, trail *leader.Trail) (list []backuprepo.Target) {
	now := r.wall()
	account := c.key.Account
	listed := map[backuprepo.Key]bool{}
	add := func(k backuprepo.Key, at int64) {
		if !listed[k] && k != c.key && r.in(k.Account).exists[k.Name] {
			list = append(list, backuprepo.Target{Key: k, Time: at})
			listed[k] = true
		}
	}
	addDeadLetters := func(at int64) {
		for _, target := range r.in(account).forDeadLetters {
			if takes(target, queues.Space+c.key.Name+".>") {
				add(backuprepo.Key{Account: account, Name: target.Name}, at)
			}
		}
	}
	if c.removesOnAck() {
		for _, name := range r.in(account).followers[c.key.Name] {
			add(backuprepo.Key{Account: account, Name: name}, now)
		}
		for _, copier := range trail.Copiers {
			if copier.Consumer == "" {
				add(backuprepo.Key{Account: copier.Account, Name: copier.Stream}, now)
				continue
			}
			for _, k := range r.through(c.key.Name, copier.Consumer) {
				add(k, now)
			}
		}
	}
	if trail.DeadLetters {
		addDeadLetters(now)
	}
	if c.parent == nil || c.parent.Deleted {
		return list
	}
	for _, t := range c.parent.Targets { // a message may be only in a later point of its target when the route is gone
		if !t.Returned && (r.recent(t.Time) || isUnanswered(t) || r.awaitsUpload(c, t)) {
			add(t.Key, t.Time)
		}
	}
	if c.parent.ID != c.head { // a consumer may have come and gone under the former leader
		addDeadLetters(guessed)
	}
	if r.View != nil && c.mayHideRedrives() {
		for _, origin := range r.sendersTo(c.key) {
			add(origin, guessedOrigin)
		}
	}
	return list
}

// awaitsUpload reports whether a capture may have removed messages that a target has not uploaded yet. For a target on another
// server, that lasts until the table is read again.
func (s *session) awaitsUpload(c *capture, t backuprepo.Target) bool {
	if !c.removesOnAck() {
		return false
	}
	head := s.table.Head(t.Key)
	return head == nil || head.Created < t.Created || (head.Created == t.Created && head.Last < t.Last)
}

func (s *session) recent(at int64) bool { return at > s.wall()-int64(s.settings.Load().Keep) }

func (t *tracked) removesOnAck() bool {
	return t.host.Handle().Config().Retention != api.RetentionLimits
}

func (t *tracked) takesDeadLetters() bool { return takes(t.host.Handle().Config(), queues.Space+">") }

// stagesMax bounds the length of a chain of targets that one round takes in order.
const stagesMax = 6

// plan returns the captures of a round in stages. A target comes after its origin, also if it has not changed yet. A stream for
// dead letters is never in the first stage.
func (r *routes) plan(changed, answered []*tracked) [][]*capture {
	add := func(t *tracked) *capture {
		c := &capture{tracked: t, parent: r.table.Head(t.key)}
		c.targets = r.targetsOf(c, &t.trail)
		if t.takesDeadLetters() {
			c.stage = 1
		}
		return c
	}
	all := make([]*capture, len(changed))
	for i, t := range changed {
		all[i] = add(t)
	}
	if slices.ContainsFunc(all, func(c *capture) bool { return len(c.targets) > 0 }) {
		all = addTargets(all, answered, add)
	}
	stages := make([][]*capture, stagesMax)
	for _, c := range all {
		stages[c.stage] = append(stages[c.stage], c)
	}
	return stages
}

// addTargets adds the captures of targets, and puts them into later stages than their origins.
func addTargets(all []*capture, answered []*tracked, add func(*tracked) *capture) []*capture {
	usable := map[backuprepo.Key]*tracked{}
	captures := map[*tracked]*capture{}
	for _, t := range answered {
		if !t.uploading && !t.excluded() {
			usable[t.key] = t
		}
	}
	for _, c := range all {
		captures[c.tracked] = c
	}
	for range stagesMax - 1 {
		for _, c := range all {
			for _, target := range c.targets {
				t := usable[target.Key]
				if t == nil || target.Time == guessedOrigin {
					continue
				}
				if captures[t] == nil {
					captures[t] = add(t)
					all = append(all, captures[t])
				}
				captures[t].stage = min(max(captures[t].stage, c.stage+1), stagesMax-1)
			}
		}
	}
	return all
}

// holdMax bounds the time for which a capture keeps dead letters from going back.
const holdMax = time.Second

// captureInOrder captures the changed streams and their targets. Each capture must be released, also after an error.
//
// Dead letters move both ways, so a stream and its target fit together only if the target is captured later, and no dead letter goes back
// in between. In a cluster, the streams for dead letters wait a moment for the captures of other servers.
func (s *session) captureInOrder(changed, answered []*tracked) (all []*capture, err error) {
	var moment time.Duration
	if s.View != nil {
		moment = min(s.settings.Load().Every/10, holdMax/4)
	}
	defer func() {
		for _, c := range all {
			if c.ready.Load() && c.taken.DeadLetters {
				st := c.host
				led := c.leader
				st.Do(func() { leader.HoldRedrives(led, 2*moment) })
			}
		}
	}()
	r, err := s.readRoutes()
	if err != nil {
		return nil, err
	}
	late := s.Env.Now() + int64(moment)
	for _, stage := range r.plan(changed, answered) {
		if slices.ContainsFunc(stage, func(c *capture) bool { return c.takesDeadLetters() }) {
			if err := s.pause(time.Duration(late - s.Env.Now())); err != nil {
				return all, err
			}
		}
		all = append(all, stage...)
		if err := s.captureAll(stage); err != nil {
			return all, err
		}
		stage = slices.DeleteFunc(stage, func(c *capture) bool { return !c.ready.Load() })
		if len(stage) == 0 {
			continue
		}
		if r, err = s.readRoutes(); err != nil { // a stream that is newer than the plan may have taken messages
			return all, err
		}
		for _, c := range stage {
			c.answered = true
			c.targets = r.targetsOf(c, &c.taken)
		}
		if err := s.askTargets(stage, r.existing); err != nil {
			return all, err
		}
		for _, c := range stage {
			c.targets = append(c.targets, r.returnsOf(c)...)
			c.retargeted = r.targetsOutdated(c)
		}
	}
	return all, nil
}
