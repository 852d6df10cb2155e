package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// A group has the migrations of all accounts. They take each step together.
type group struct {
	ctx      context.Context
	stop     context.CancelCauseFunc
	maxPause time.Duration
	system   *side // may be nil
	shown    *shownLosses

	mu               sync.Mutex // guards the rest while a step changes it
	accounts         []*migration
	sources, targets []*clientCheck
	doing            string
}

// connect checks all that can be known before the copy. The caller closes the group, also after an error.
func (c *Cutover) connect(ctx context.Context, shown *shownLosses) (*group, error) {
	g := &group{maxPause: c.MaxPause, shown: shown}
	g.ctx, g.stop = context.WithCancelCause(ctx)
	if err := g.open(c.Accounts); err != nil {
		return g, err
	}
	for _, m := range g.accounts {
		m.Waiting = func(what string) { g.setActivity("waiting for " + what) }
		m.mode = cuttingOver
		m.shown = shown
	}
	first := g.accounts[0]
	if urls := first.from.DiscoveredServers(); len(urls) > 0 {
		first.note("the source advertises %s to its clients. These addresses must belong to the endpoint; otherwise set no_advertise",
			some(urls))
	}
	if err := g.each(g.inspect); err != nil {
		return g, err
	}
	if err := g.checkPairs(); err != nil {
		return g, err
	}
	if c.System.URL == "" {
		first.note("without --system, the streams and clients of other accounts go unnoticed, and no user is checked")
	} else if err := g.connectSystem(c.System); err != nil {
		return g, err
	}
	return g, g.each(func(m *migration) error { return m.deleteOnTarget(m.replaced) })
}

// open connects all accounts at once, because detecting the kind of a target can take seconds.
func (g *group) open(accounts []Options) error {
	err := inParallel(accounts, lightWorkers, func(o Options) error {
		m, err := openMigration(g.ctx, o)
		if err != nil {
			return o.describe(err)
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.accounts = append(g.accounts, m)
		return nil
	})
	slices.SortFunc(g.accounts, func(a, b *migration) int { return cmp.Compare(a.Account, b.Account) })
	return err
}

// inspect finds the servers of both sides of an account, and requires an unused target.
func (g *group) inspect(m *migration) error {
	streams, err := m.from.streams(m.wanted)
	if err != nil {
		return err
	}
	source, err := newClientCheck(m.from, accountConnections, streams)
	if err != nil {
		return err
	}
	target, err := newClientCheck(m.to, accountConnections, nil)
	if err != nil {
		return err
	}
	if err := target.check(); err != nil {
		return err
	}
	m.clientCheck = source
	g.mu.Lock()
	g.sources = append(g.sources, source)
	g.targets = append(g.targets, target)
	g.mu.Unlock()
	m.replaced, err = m.obstructing(streams)
	return err
}

// checkPairs fails if an account would get the streams of another moving account. A new name is allowed.
func (g *group) checkPairs() error {
	if len(g.accounts) == 1 {
		return nil
	}
	targets := map[string]string{}
	for _, m := range g.accounts {
		from, err := m.from.account()
		if err == nil {
			targets[from], err = m.to.account()
		}
		if err != nil {
			return m.describe(err)
		}
	}
	for from, to := range targets {
		if from != to && targets[to] != "" {
			return fmt.Errorf("the streams of the account %s would move to the account %s; check the users in --accounts", from, to)
		}
	}
	return nil
}

// connectSystem adds a client check of all accounts, because a client of any account can write through an import.
func (g *group) connectSystem(e Endpoint) (err error) {
	if g.system, err = connect(g.ctx, "source's system account", e); err != nil {
		return err
	}
	f := &clientCheck{side: g.system, subject: serverConnections, servers: map[string]bool{}}
	if f.ignored, err = g.system.account(); err != nil {
		return err
	}
	moving := map[string]bool{}
	for _, source := range g.sources {
		name, err := source.side.account()
		if err != nil {
			return err
		}
		moving[name] = true
		maps.Copy(f.servers, source.servers)
	}
	g.sources = append(g.sources, f)
	return f.checkAccounts(moving)
}

// close may be repeated.
func (g *group) close() {
	for _, m := range g.accounts {
		m.close()
	}
	g.accounts = nil
	if g.system != nil {
		g.system.Close()
	}
	g.stop(nil)
}

// each calls do for all accounts at once. The first error ends all migrations.
func (g *group) each(do func(*migration) error) error {
	var running sync.WaitGroup
	for _, m := range g.accounts {
		running.Go(func() {
			if err := do(m); err != nil {
				g.stop(m.describe(err))
			}
		})
	}
	running.Wait()
	return context.Cause(g.ctx)
}

func (g *group) setActivity(text string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.doing = text
}

func (g *group) activity() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.doing
}

// slowRoundsMax is the number of rounds without a gain after which the copy has come as close as it can.
const slowRoundsMax = 5

// catchUp makes rounds until one takes a small part of the pause. The backlog is then as small.
func (g *group) catchUp() error {
	var shortest time.Duration
	for slow := 0; ; {
		begun := time.Now()
		if err := g.each((*migration).round); err != nil {
			return err
		}
		took := time.Since(begun)
		if slices.ContainsFunc(g.accounts, (*migration).restarting) {
			shortest = 0
			continue
		}
		slow++
		if shortest == 0 || took < shortest*9/10 {
			shortest = took
			slow = 0
		}
		switch {
		case took <= min(g.maxPause/8, 250*time.Millisecond):
			return nil
		case slow >= slowRoundsMax/2 && took <= g.maxPause/2:
			return nil
		case slow >= slowRoundsMax:
			return fmt.Errorf("the source changes too fast for --max-pause %v: copying the latest changes takes %v, and that time does not fall",
				g.maxPause, took.Round(time.Millisecond))
		}
	}
}

// restarting reports whether a copy has to begin again.
func (m *migration) restarting() bool {
	for _, c := range m.copies {
		if c.upload == nil && !c.served {
			return true
		}
	}
	return false
}

// losses names the state that a cutover would not copy. Accepted losses only cause notes.
func (g *group) losses() (all []string, err error) {
	err = g.each(func(m *migration) error {
		losses, err := m.cutoverLosses()
		g.mu.Lock()
		defer g.mu.Unlock()
		for _, loss := range m.unaccepted(losses) {
			all = append(all, m.qualify(loss))
		}
		m.noteAll(slices.DeleteFunc(losses, func(loss string) bool { return !m.accepts(loss) }))
		return err
	})
	slices.Sort(all)
	return Condense(all), err
}

func (g *group) refuseLosses() error {
	losses, err := g.losses()
	if len(losses) > 0 {
		return errors.Join(err, fmt.Errorf("%s. %s", listLosses(losses), g.accounts[0].lossAdvice()))
	}
	return err
}

func (m *migration) cutoverLosses() (losses []string, err error) {
	const attempts = 5 // while the clients work, a plan can have false losses
	for attempt := 1; ; attempt++ {
		if losses, err = m.losses(); err != nil {
			return nil, err
		}
		if m.acceptsAll(losses) || attempt == attempts {
			break
		}
		if err := sleep(m.from.alive, retryPause); err != nil {
			return nil, err
		}
		if err := m.round(); err != nil {
			return nil, err
		}
	}
	if m.from.domain != "" && m.from.domain != m.to.domain {
		losses = append(losses, fmt.Sprintf("the target lacks the JetStream domain %q, which clients and leaf nodes may use", m.from.domain))
	}
	for name, c := range m.copies {
		if c.repeating.Len() > 0 {
			losses = append(losses, name+": a repeating schedule fires on both sides until the source stops")
		}
	}
	if !m.convertsMQTT() {
		return losses, nil
	}
	_, sessions, err := m.readMQTT(time.Now(), nil, func(string, ...any) {})
	return append(losses, sessions...), err
}

// pollTime separates the requests of a wait while the endpoint is closed.
const pollTime = 10 * time.Millisecond

func (g *group) awaitNoClients() error {
	return inParallel(g.sources, len(g.sources), func(f *clientCheck) error {
		for {
			clients, err := f.clients()
			if err != nil || len(clients) == 0 {
				return err
			}
			g.setActivity("the source still had clients: " + some(clients))
			if err := sleep(g.ctx, pollTime); err != nil {
				return err
			}
		}
	})
}

func (g *group) settle() error {
	return g.each(func(m *migration) error { return m.settle(min(g.maxPause/2, lossPatience)) })
}

// freeze takes the place of settle in a rehearsal, and makes the same requests. It lists the consumers before the streams, so
// that no consumer is ahead of its copy.
func (m *migration) freeze() error {
	m.mode = rehearsing
	if err := m.endPublishWatch(); err != nil {
		return err
	}
	m.AcceptLoss = true // the losses are known already
	for round := 0; round < 2 || m.restarting(); round++ {
		if err := m.listAllConsumers(); err != nil {
			return err
		}
		earlier := m.sources()
		if err := m.round(); err != nil {
			return err
		}
		for name, c := range m.copies {
			if old := earlier[name]; old != nil {
				c.source.consumers = old.consumers
			}
		}
	}
	losses, err := m.planAll(true)
	m.unaccepted(losses) // the results show them
	return err
}

// complete records the copies, and then makes the target serve them.
func (g *group) complete(j *journal) error {
	j.Copies = map[string]map[string]recordedCopy{}
	for _, m := range g.accounts {
		j.Copies[m.Account] = m.record()
	}
	if err := j.save(j.Phase); err != nil {
		return err
	}
	return g.each(func(m *migration) error {
		if err := m.endFeeds(); err != nil || m.incomplete() {
			return cmp.Or(err, errors.New("the copy of a stream has to begin again"))
		}
		return m.moveMQTT()
	})
}

func (g *group) compare() (all []Result, err error) {
	err = g.each(func(m *migration) error {
		results, err := m.compareAll()
		g.mu.Lock()
		defer g.mu.Unlock()
		all = append(all, m.withMQTT(results)...)
		return err
	})
	slices.SortFunc(all, func(a, b Result) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// checkUnused is the last check before the commit. The streams show a client that has come and gone.
func (g *group) checkUnused() error {
	clientChecks := slices.Concat(g.sources, g.targets)
	if err := inParallel(clientChecks, len(clientChecks), (*clientCheck).check); err != nil {
		return err
	}
	return g.each(func(m *migration) error {
		recorded := m.record()
		if _, err := m.to.unchangedCopies(recorded); err != nil {
			return err
		}
		for name, c := range m.copies {
			if c.drainsQueue() {
				strict := recorded[name]
				strict.ServerWrites = c.serverWrites()
				strict.Leader = ""
				recorded[name] = strict
			}
		}
		return m.from.checkSourceUnchanged(m.wanted, recorded)
	})
}
