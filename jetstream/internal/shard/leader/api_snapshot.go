package leader

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// SnapshotStream answers STREAM.SNAPSHOT, and starts the job that sends the archive.
func SnapshotStream(s *Stream, c *call.Call) {
	r := new(api.StreamSnapshotRequest)
	invalid := c.Decode(r)
	if invalid == nil {
		invalid = r.Check()
	}
	if invalid != nil {
		c.Fail(invalid)
		return
	}
	state, err := s.rules.State()
	if err != nil {
		c.Fail(api.ErrStreamSnapshot.WithError(err))
		return
	}
	var consumers []*backup.Consumer
	if !r.NoConsumers {
		consumers = s.archiveConsumers(state.FirstSeq, state.LastSeq)
	} else {
		warnOfBackup(s)
	}
	extras := backup.Extras{Sources: s.archiveSources(), IDs: RemovedIDs(s)}
	job := s.set.shared.Jobs.NewSnapshot(c, r, snapshotSource{s, r.CheckMsgs}, state, consumers, extras)
	c.Answer(&api.StreamSnapshotResponse{Response: c.Response(), Config: s.rules.Config(), State: &state})
	s.out.Then(job.Start) // the archive follows the answer
}

// archiveSources returns the positions of the sources for an archive, or nil. A mirror's position is its last sequence.
func (s *Stream) archiveSources() []byte {
	if len(s.rules.Config().Sources) == 0 {
		return nil
	}
	positions := map[string]replica.SourcePosition{}
	for _, src := range s.origins.inOrder() {
		p := replica.SourcePosition{Seq: src.link.Seq(),
			Identity: src.link.Identity(),
			Metadata: progress.Metadata(&src.progress.Record)}
		p.Bookmark.Seq, p.Bookmark.Time = src.link.Bookmark()
		if p.Bookmark.Seq == 0 && len(src.progress.Spans) == 0 && p.Seq < src.progress.StartOf(src.config).Seq {
			// Without a copied message, the source would take a restored origin for a new one, and ignore opt_start_seq.
			p.Seq = 0
			p.Identity = ""
		}
		positions[src.index] = p
	}
	text, _ := json.Marshal(positions) // it has only strings and integers
	return text
}

// archiveConsumers returns the consumers for an archive with these bounds, ordered by name.
func (s *Stream) archiveConsumers(first, last uint64) []*backup.Consumer {
	list := s.archivedLost()
	for _, c := range s.listed() {
		cfg := *c.config
		cfg.Name = c.handle.Name
		state := natsstate.Export(c.asset.State.Whole(), last)
		if state.Delivered.Consumer > 0 || state.Delivered.Stream >= first { // otherwise a new consumer is as good
			natsstate.RaiseFloor(state, &cfg, first)
		}
		list = append(list, &backup.Consumer{Config: &cfg, State: state})
	}
	slices.SortFunc(list, func(a, b *backup.Consumer) int { return strings.Compare(a.Config.Name, b.Config.Name) })
	return list
}

// snapshotSource implements transfer.Source. Any goroutine may call its methods.
type snapshotSource struct {
	s      *Stream
	strict bool // a lost message fails the snapshot; otherwise it is left out, as in the state of the stream
}

// errDeleted ends a snapshot because its stream was deleted, or is no longer led here.
var errDeleted = errors.New("stream deleted")

// Views implements transfer.Source.
func (src snapshotSource) Views(from store.Seq, done func([]store.View, store.Seq, error)) {
	src.s.host.Do(func() {
		if src.s.gone {
			done(nil, 0, errDeleted)
			return
		}
		room := make([]store.View, 0, 1024)
		for {
			views, next, err := src.s.rules.Messages().Views(store.Filter{}, from, room)
			lost, isLost := errors.AsType[*store.LostError](err)
			if isLost && !src.strict {
				from = lost.Last + 1
				continue
			}
			if isLost {
				err = fmt.Errorf("messages %d to %d are damaged", lost.First, lost.Last)
			}
			done(views, next, err)
			return
		}
	})
}

// View implements transfer.Source.
func (src snapshotSource) View(seq store.Seq, done func(store.View, error)) {
	src.s.host.Do(func() {
		if src.s.gone {
			done(store.View{}, errDeleted)
			return
		}
		done(src.s.rules.Messages().View(seq))
	})
}
