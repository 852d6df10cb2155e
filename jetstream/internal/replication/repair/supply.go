package repair

import (
	"errors"
	"io/fs"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// supply is the answer to a question while its messages are read.
type supply struct {
	stream  *host.Stream
	replica Replica
	epoch   host.Epoch
	to      peers.ServerID
	source  *store.Messages
	views   []store.View

	// The reader writes these before answer runs.
	frame   []byte
	missed  []store.Seq
	failure error
}

// Supply answers a frame of the kind Question with committed messages. It runs as a task.
func Supply(st *host.Stream, replica Replica, to peers.ServerID, asked []store.Seq) {
	source := replica.Committed()
	if source == nil {
		return
	}
	views, damaged := find(source, asked)
	_, last := source.Bounds()
	s := &supply{stream: st, replica: replica, epoch: st.Epoch(), to: to, source: source, views: views}
	s.frame = replica.Encode(Frame{Kind: Answer, Last: last, Seqs: damaged})
	st.Shard().Config().Read(reads.Job{Views: views, Failure: &s.failure, Done: s.read})
}

// find returns the messages for one answer, and the sequences that are damaged here, too.
func find(source *store.Messages, asked []store.Seq) (views []store.View, damaged []store.Seq) {
	for _, seq := range asked {
		if first, _, lost := source.Run(seq); source.Repairer().Wants(seq) || (lost && first == seq) {
			damaged = append(damaged, seq)
		} else if v, err := source.Stored(seq); err == nil && v.Size() <= SuppliedMax {
			views = append(views, v)
			if store.Size(views) >= AnswerBytes {
				break
			}
		}
	}
	return views, damaged
}

// read runs on a reader.
func (s *supply) read(msgs []store.Message) {
	for i := range msgs {
		if msgs[i].Seq == 0 {
			s.missed = append(s.missed, s.views[i].Seq())
		} else {
			s.frame = store.AppendPatch(s.frame, &msgs[i])
		}
	}
	s.stream.Do(s.answer)
}

// answer sends the frame when its messages are committed. It runs as a task.
func (s *supply) answer() {
	if s.stream.Epoch() != s.epoch || s.replica.Committed() != s.source || len(s.frame) > peers.FrameBytesMax {
		return
	}
	damaged := errors.Is(s.failure, store.ErrCorrupt) || errors.Is(s.failure, fs.ErrNotExist)
	if i := slices.IndexFunc(s.missed, s.exists); i >= 0 && damaged && s.source == s.stream.Asset().Messages {
		s.replica.Group().Examine(s.missed[i])
	}
	s.stream.Out().Then(func() { s.replica.Send(s.to, s.frame) })
}

func (s *supply) exists(seq store.Seq) bool {
	first, _, _ := s.source.Run(seq)
	return first == seq
}
