package gate

import (
	"sync"

	"peregrine/jetstream/internal/base/fastpath"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/sublist"
)

// stream is a replicated stream in the index. It is immutable.
type stream struct {
	*assignment.Stream
	pattern   string // only a leader subscribes to it, after the subjects of the stream
	forbidden fastpath.Paths
}

// index finds the replicated stream of a subject. The controller changes it, and any goroutine may read it.
type index struct {
	accounts sync.Map                  // *sublist.List[stream] by name
	streams  map[assignment.ID]*stream // owned by the controller
}

// change replaces the assignment of a stream. next is nil after a deletion. The subjects that stay are in the index at all times.
func (x *index) change(id assignment.ID, next *assignment.Stream) {
	old := x.streams[id]
	delete(x.streams, id)
	if next != nil && len(next.Assigned)+len(next.Leaving) > 1 && !next.Restoring && len(next.Config.Subjects) > 0 {
		s := &stream{next, "$JS.FC." + next.Name() + ".*.*", fastpath.Forbidden(next.Config)}
		list := listOf(x, next.Account)
		x.streams[id] = s
		if list == nil {
			list = sublist.New[stream](sublist.Options{Shards: 1})
			x.accounts.Store(next.Account, list)
		}
		for _, subject := range next.Config.Subjects {
			_ = list.Insert(subject, "", 0, 1, s) // no leader subscribes to an invalid subject either
		}
	}
	if old == nil {
		return
	}
	list := listOf(x, old.Account)
	for _, subject := range old.Config.Subjects {
		list.Remove(subject, "", old)
	}
}

func listOf(x *index, account string) *sublist.List[stream] {
	value, _ := x.accounts.Load(account)
	list, _ := value.(*sublist.List[stream])
	return list
}

// find returns nil if no replicated stream has the subject. scratch is the caller's memory.
func (x *index) find(account string, subject []byte, scratch *sublist.Result[stream]) *stream {
	list := listOf(x, account)
	if list == nil {
		return nil
	}
	list.Match(subject, scratch)
	if len(scratch.Plain) == 0 {
		return nil
	}
	return scratch.Plain[0]
}
