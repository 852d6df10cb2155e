package engine

import (
	"errors"
	"io/fs"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// openGroup is openStream for a group. A group that cannot be opened is still added to its shard, with an error and perhaps
// without messages, so that the application can report and replace it.
func (p *opening) openGroup(x *entry, logged commitlog.Position) {
	e := p.e
	s := e.shardOfGroup(x.group.Group)
	o := e.options.Stream(x.id, x.meta)
	o.Memory = x.group.memory
	o.Options.Limits = x.group.limits
	o.Options.FirstSeq = x.group.firstSeq
	g := s.groups.newGroup(x.id, x.group.GroupSpec, x.meta, o)
	st := g.stream
	var c *groupContent
	var raftState []byte
	var report *store.Report
	var err error
	there := logged == 0 || !e.missing(s.files(x.id, &g.options).Dir)
	switch {
	case o.Memory:
		c, _ = g.emptyContent()
		err = lostState(errors.New("it was in the memory of an earlier run"))
	case there:
		c, report, raftState, err = g.openContent(true, nil)
	default:
		c, err = g.newContent()
		report = &store.Report{Position: uint64(logged)}
	}
	_, noTail := e.fs.Stat(tailFile(x.id, 0))

	p.mu.Lock()
	defer p.mu.Unlock()
	if errors.Is(err, vfs.ErrCrashed) {
		p.broken(x.id, err)
		return
	}
	if c.messages == nil {
		c.messages = store.NewMemory(store.Options{})
	} else if logged != 0 {
		s.folders.add(st, &unfiled{entry: 1, created: 1, position: logged, visible: there})
	}
	if report != nil {
		st.position = commitlog.Position(report.Position)
		if len(report.Damage)+len(report.Lost)+len(report.Quarantined) > 0 {
			p.report.Stores[x.id] = report
		}
	}
	g.content = c
	st.Messages = c.messages
	c.err = err
	c.tolerant = true
	g.recovery = c.newRecovery(raftState)
	s.join(st)
	p.report.Streams++
	if !errors.Is(noTail, fs.ErrNotExist) {
		p.replayGroupTail(g)
	}
}

// replayGroupTail is replayTail for a group. The caller holds p.mu.
func (p *opening) replayGroupTail(g *Group) {
	st := g.stream
	name := tailFile(st.id, 0)
	r, err := openTail(p.e.fs, name, p.e.catalog.identity, st.id)
	if r != nil {
		defer r.f.Close()
		opener := recordOpener{ring: p.e.ring}
		err = r.each(func(t tailItem) error { return p.applyTail(&st.asset, t, &opener) })
		st.tailName = name
	}
	if errors.Is(err, vfs.ErrCrashed) {
		p.broken(st.id, err)
	}
	if g.content.err == nil {
		g.content.err = err
	}
}

// finishGroups ends the replay of all groups, and marks those in the catalog that have lost state. It
// reports whether there are new ones. The catalog's files must have them before the log forgets its
// damage (G5).
func (p *opening) finishGroups() (lost bool) {
	for _, s := range p.e.shards {
		for _, st := range s.list {
			g := st.group
			if g == nil {
				continue
			}
			x, err := *p.e.catalog.find(st.id), g.recovered()
			if x.lost && !errors.Is(err, raft.ErrLostState) {
				err = lostState(errors.New("an earlier run has noticed that"))
			}
			if !x.lost && !p.e.options.Salvage && g.mayRefetch() {
				g.refetch = &refetch{}
				err = nil
				p.report.Stores[st.id].Lost = nil
			}
			if errors.Is(err, raft.ErrLostState) || p.e.options.Salvage {
				g.content.salvage(g.recovery)
			}
			g.content.reach.Index, g.content.reach.Term = g.recovery.Applied()
			g.content.tolerant = false
			g.content.err = err
			if errors.Is(err, raft.ErrLostState) && !x.lost {
				x.lost, lost = true, true
				p.e.catalog.put(&x)
			}
		}
	}
	return lost
}

// claimGroups makes the replayed contents valid. The numbers of all stored assets are known by now.
func (p *opening) claimGroups() {
	if !p.report.Clustered {
		return
	}
	for _, x := range p.e.catalog.all() {
		if a := p.e.find(x.stream); a != nil && a.groupOf() != nil { // it was in memory
			c := a.groupOf().content
			c.addConsumer(c.nextKey, x.meta).id = x.id
		}
	}
	for _, s := range p.e.shards {
		for _, st := range s.list {
			g := st.group
			if g == nil {
				continue
			}
			g.install(g.content)
			p.report.Consumers += len(g.content.consumers)
			if err := g.content.err; err != nil {
				st.noting = false
				g.close(groupStopped, err)
				if !g.options.Memory { // each restart loses memory
					p.e.options.Logf("engine: replica %v of group %d is not started: %v", g.spec.Replica, g.spec.Group, err)
				}
			}
		}
	}
}

// journalPosition notes the position of a group's record that the opening replays from the log.
func (p *opening) journalPosition(g *Group, at commitlog.Position) {
	g.journal.positions = append(g.journal.positions, at)
}

// journalRecord keeps a group's record that the opening replays from a tail, because a reload needs it again.
func (p *opening) journalRecord(g *Group, kind commitlog.Kind, data []byte) {
	g.journal.hold(kind, data, nil)
}
