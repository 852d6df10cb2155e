package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// A Cutover moves all accounts behind one endpoint while their clients run.
type Cutover struct {
	// Accounts must have different names. The callbacks of different accounts may run at the same time.
	Accounts []Options
	// System is a user of the source's system account. Its URL may be empty.
	System Endpoint
	// TargetSystem is a user of the target's system account, for a rehearsal. Without a URL, the credentials of System are tried.
	TargetSystem Endpoint
	// State is the path of the state file. The caller ensures that no other run uses it.
	State string
	// MaxPause limits the time from the start of Close to the commit.
	MaxPause time.Duration
	// Close cuts all connections of the endpoint. Open directs the endpoint to the target, and Undo to the source. Each may
	// be repeated, and must have ended when it returns.
	Close, Open, Undo func(context.Context) error
	// Step announces each step.
	Step func(text string)
}

// A Report is the outcome of a cutover or a rehearsal.
type Report struct {
	// Results is empty if an earlier run has made the copies.
	Results []Result
	// Pause is the time for which the endpoint was closed. The estimate of a rehearsal lacks the time of Close and Open.
	Pause time.Duration
	// Obstacles are the reasons, found by a rehearsal, why a cutover would be refused or undone, or would lock clients out.
	Obstacles []string
	// Clients is the number of connections that the source had before a cutover, and Returned the number that the target has after it.
	// Clients is 0 if that is unknown.
	Clients, Returned int
}

// These errors tell where the endpoint leads. After any other error, this run has not changed the endpoint.
var (
	ErrUndone     = errors.New("the move was undone, and the endpoint leads to the source")
	ErrUnfinished = errors.New("the endpoint may be closed; remove the cause and run the command again")
	ErrDiverged   = errors.New("the endpoint was opened to the target, but a client has reached the source since; stop the source now")
)

const (
	switchTime = time.Minute // for Open and Undo
	// recheckTime limits the wait for a side that may be gone, while the endpoint may be closed.
	recheckTime = 10 * time.Second
)

// Run moves the accounts. If an earlier run was killed after it had begun to close the endpoint, Run only finishes or undoes
// that move.
func (c *Cutover) Run(ctx context.Context) (report Report, err error) {
	j, err := openJournal(c.State, c.Accounts)
	if err != nil {
		return report, err
	}
	switch j.Phase {
	case closing:
		return report, c.resumeUndo(j)
	case committed:
		return report, c.resumeOpen(j)
	case done:
		c.Step("an earlier run has finished this move, according to " + c.State)
		return report, c.finish(j)
	}
	g, err := c.prepare(ctx, j, newShownLosses(j.Losses, j.Rehearsed))
	if err != nil {
		return report, err
	}
	defer g.close()
	defer func() {
		if j.Rehearsed && j.Phase == copying { // the next attempt may accept what this one has shown
			j.Losses = g.shown.all()
			err = errors.Join(err, j.save(copying))
		}
	}()
	if err := g.refuseLosses(); err != nil {
		return report, err
	}
	clients := countClients(g.sources)
	if err := g.each((*migration).watchPublishes); err != nil {
		return report, err
	}
	if err := g.catchUp(); err != nil {
		return report, err
	}
	if err := j.save(closing); err != nil {
		return report, err
	}
	closed := time.Now()
	report.Results, err = c.whileClosed(g, j)
	if err != nil {
		return report, c.undo(j, err, g.close)
	}
	c.Step("committing")
	if err := j.save(committed); err != nil {
		if j.save(closing) != nil { // the next run could open the target, so the source must stay closed
			return report, fmt.Errorf("%w: %w", err, ErrUnfinished)
		}
		return report, c.undo(j, err, g.close)
	}
	if err := c.open(); err != nil {
		return report, err
	}
	report.Pause = time.Since(closed)
	if err := c.finish(j); err != nil || clients <= 0 {
		return report, err
	}
	c.Step("waiting for the clients")
	if report.Returned = g.awaitClients(clients); report.Returned >= 0 {
		report.Clients = clients
	}
	return report, nil
}

// prepare does all that precedes the pause. The clients notice nothing.
func (c *Cutover) prepare(ctx context.Context, j *journal, shown *shownLosses) (*group, error) {
	if err := c.dropCopies(ctx, j); err != nil {
		return nil, err
	}
	j.Copies = nil
	c.Step("checking both sides")
	g, err := c.connect(ctx, shown)
	if err == nil {
		err = j.save(copying)
	}
	if err == nil {
		c.Step("copying and verifying")
		err = g.catchUp()
	}
	if err != nil {
		g.close()
		return nil, err
	}
	return g, nil
}

// whileClosed closes the endpoint, and returns no error if the target can take over.
func (c *Cutover) whileClosed(g *group, j *journal) (results []Result, err error) {
	overrun := time.AfterFunc(c.MaxPause, func() {
		g.stop(fmt.Errorf("--max-pause %v has passed while %s", c.MaxPause, g.activity()))
	})
	defer overrun.Stop()
	steps := []struct {
		name string
		run  func() error
	}{
		{"closing the endpoint", func() error { return c.Close(g.ctx) }},
		{"waiting until the source has no clients", g.awaitNoClients},
		{"copying the rest", g.settle},
		{"starting the streams on the target", func() error { return g.complete(j) }},
		{"comparing both sides", func() error {
			results, err = g.compare()
			g.noteDoubts(results)
			return cmp.Or(err, firstDifference(results))
		}},
		{"checking that neither side is in use", g.checkUnused},
	}
	for _, step := range steps {
		g.setActivity(step.name)
		c.Step(step.name)
		err := step.run()
		if err := cmp.Or(context.Cause(g.ctx), err); err != nil {
			return nil, err
		}
	}
	return results, nil
}

// noteDoubts shows the doubts that stop the move. The error names only one stream, but the next run may accept all of them.
func (g *group) noteDoubts(results []Result) {
	var doubts []string
	for _, r := range results {
		if r.Unaccepted {
			doubts = append(doubts, ofStream(r.Name, r.Doubts)...)
		}
	}
	for _, doubt := range Condense(doubts) {
		g.accounts[0].Note(doubt)
	}
}

func firstDifference(results []Result) error {
	for _, r := range results {
		if len(r.Differences) > 0 {
			return fmt.Errorf("stream %q differs: %s", r.Name, some(r.Differences))
		}
		if r.Unaccepted {
			return fmt.Errorf("stream %q may differ: %s. Another run with --accept-loss moves it", r.Name, listLosses(r.Doubts))
		}
	}
	return nil
}

// switchEndpoint runs Open or Undo. An interrupt does not end it, because the endpoint would stay closed.
func switchEndpoint(command func(context.Context) error) error {
	ctx, stop := context.WithTimeout(context.Background(), switchTime)
	defer stop()
	if err := command(ctx); err != nil {
		return fmt.Errorf("%w: %w", err, ErrUnfinished)
	}
	return nil
}

func (c *Cutover) open() error {
	c.Step("opening the endpoint to the target")
	return switchEndpoint(c.Open)
}

// finish follows Open.
func (c *Cutover) finish(j *journal) error {
	if err := j.save(done); err != nil { // another run would only repeat Open
		c.Accounts[0].Note(err.Error())
	}
	c.Step("checking the source once more")
	if err := c.recheck(j, "source"); err != nil {
		return fmt.Errorf("%w: %w", err, ErrDiverged)
	}
	return nil
}

// undo returns the clients to the source, and then calls disconnect and drops the copies.
func (c *Cutover) undo(j *journal, cause error, disconnect func()) error {
	c.Step("opening the endpoint to the source")
	if err := switchEndpoint(c.Undo); err != nil {
		return fmt.Errorf("%w; then %w", cause, err)
	}
	disconnect()
	err := j.save(copying)
	if err == nil {
		err = c.dropCopies(context.Background(), j)
	}
	if err != nil {
		c.Accounts[0].Note("the target may still have copies: " + err.Error())
	}
	return fmt.Errorf("%w: %w", cause, ErrUndone)
}

// resumeUndo and resumeOpen first look at the other side, because an operator may have opened the endpoint by hand.
func (c *Cutover) resumeUndo(j *journal) error {
	if err := c.recheck(j, "target"); err != nil {
		return fmt.Errorf("--undo was not run, because %w (to stay there, delete %s): %w", err, c.State, ErrUnfinished)
	}
	return c.undo(j, errors.New("an earlier run has ended before its commit"), func() {})
}

func (c *Cutover) resumeOpen(j *journal) error {
	if err := c.recheck(j, "source"); err != nil {
		return fmt.Errorf("--open was not run, because %w (to stay there, delete %s): %w", err, c.State, ErrUnfinished)
	}
	if err := c.checkCopiesExist(j); err != nil {
		return fmt.Errorf("--open was not run, because %w (to start over, run your --undo command and delete %s): %w", err, c.State,
			ErrUnfinished)
	}
	if err := j.save(committed); err != nil { // the earlier run may have ended before its fsync
		return fmt.Errorf("%w: %w", err, ErrUnfinished)
	}
	if err := c.open(); err != nil {
		return err
	}
	return c.finish(j)
}

// Rehearse makes the copies under load, and drops them. It does not touch the endpoint.
func (c *Cutover) Rehearse(ctx context.Context) (report Report, err error) {
	j, err := openJournal(c.State, c.Accounts)
	if err != nil {
		return report, err
	}
	if j.Phase != copying {
		return report, fmt.Errorf("%s records a cutover that is %s; run the command without --rehearse", c.State, j.Phase)
	}
	g, err := c.prepare(ctx, j, newShownLosses(j.Losses, false))
	if err != nil {
		return report, err
	}
	defer func() {
		g.close()
		err = cmp.Or(err, c.dropCopies(context.Background(), j))
	}()
	if report.Obstacles, err = g.losses(); err != nil {
		return report, err
	}
	report.Obstacles = append(report.Obstacles, c.refusedClients(g)...)
	if err := g.each((*migration).watchPublishes); err != nil { // shows missing permissions
		return report, err
	}
	if err := g.catchUp(); err != nil {
		return report, err
	}
	c.Step("starting the streams on the target")
	begun := time.Now()
	if err := g.each((*migration).freeze); err != nil {
		return report, err
	}
	if err := g.complete(j); err != nil {
		return report, err
	}
	if report.Results, err = g.compare(); err != nil {
		return report, err
	}
	report.Pause = time.Since(begun)
	if err := firstDifference(report.Results); err != nil {
		report.Obstacles = append(report.Obstacles, err.Error())
	}
	if report.Pause > c.MaxPause {
		report.Obstacles = append(report.Obstacles, fmt.Sprintf("the pause would exceed --max-pause %v", c.MaxPause))
	}
	j.Rehearsed = true
	j.Losses = g.shown.all()
	return report, j.save(copying)
}
