package engine

// State is memory that the engine cannot give back while its streams have their content, in bytes. Every replica has it.
type State struct {
	Subjects  int64 // of streams in files; store.Messages.Resident includes those of a stream in memory
	Deadlines int64 // of messages with a TTL
	IDs       int64 // message ids of the duplicate window
	Consumers int64
	Pending   int64 // messages of the consumers of followers, under a hard limit
}

const (
	// consumerBytes is about the memory of a consumer that this server does not lead.
	consumerBytes = 1 << 10
	// streamBytes is about the memory of a stream with few messages, in all parts of the server.
	streamBytes = 24 << 10
	// stateStep is the precision of a stream's State. It keeps most messages from changing the totals.
	stateStep = 1 << 10
)

// weigh reports the changes of the stream's State. Its cost is constant.
func (st *StreamAsset) weigh() {
	if st.removed || st.paused() {
		return
	}
	var now State
	subjects, deadlines := st.Messages.Indexes()
	if st.owner != nil {
		now.Subjects = int64(subjects) &^ (stateStep - 1)
	}
	now.Deadlines = int64(deadlines) &^ (stateStep - 1)
	now.IDs = keptIDBytes(st.group)
	st.setState(now)
}

func (st *StreamAsset) setState(now State) {
	if old := st.memory.state; now != old {
		st.memory.state = now
		st.shard.engine.options.StateChanged(State{
			Subjects: now.Subjects - old.Subjects, Deadlines: now.Deadlines - old.Deadlines, IDs: now.IDs - old.IDs,
		})
	}
}

// countConsumers reports a change of the number of the shard's consumers.
func (m *memoryBalancer) countConsumers() {
	if more := len(m.shard.consumers) - m.consumers; more != 0 {
		m.consumers += more
		m.shard.engine.options.StateChanged(State{Consumers: int64(more) * consumerBytes})
	}
}

// countFollowed reports the changes of the consumers that another server leads. A leader counts its own.
func (m *memoryBalancer) countFollowed() {
	const pendingBytes, metaCopies = 48, 2
	options := &m.shard.engine.options
	if !options.Budget.Hard() {
		return
	}
	var now State
	for _, c := range m.shard.consumers {
		if st := c.stream; st.group != nil && !st.group.Leads() && !st.paused() && c.State != nil {
			c.State.Shrink() // the budget counts no spare capacity
			now.Pending += int64(c.State.NumPending()) * pendingBytes
			now.Consumers += int64(len(c.meta)) * metaCopies
		}
	}
	options.StateChanged(State{Pending: now.Pending - m.followed.Pending, Consumers: now.Consumers - m.followed.Consumers})
	m.followed = now
}
