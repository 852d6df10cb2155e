package admission

import "peregrine/internal/base/backpressure"

// LacksMemory reports whether NoteGrowth must be called for each stream that grows. a may be nil.
func (a *Announcer) LacksMemory() bool {
	return a != nil && a.config.NearlyFull != nil && a.config.NearlyFull.Load()
}

// NoteGrowth reports that another server has sent messages or entries for a stream while this one is low on memory. Local clients are
// already throttled (see machine.NearlyFull), and the clients of other servers must be too. The server need not lead the stream.
func (a *Announcer) NoteGrowth(account, stream string) { a.Note(growing{a, account, stream}) }

// growing is a Stream whose publishers wait for memory. Room is never called for it, so the next periodic report ends the wait.
type growing struct {
	announcer       *Announcer
	account, stream string
}

func (g growing) Names() (account, stream string) { return g.account, g.stream }

func (g growing) Pressure() backpressure.Distance {
	return backpressure.LocalIf(g.announcer.LacksMemory())
}
