package leader

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// Journal is where a stream writes its records. A leader changes its state at once. The change
// survives a crash when the journal's log says that its mark is safe.
type Journal interface {
	// Messages returns the store of the stream. Each change of the store appends a record.
	Messages() *store.Messages
	// Configure appends the configuration of the stream.
	Configure(*replica.StreamEntry)
	// DefineConsumer appends the creation of a consumer, or of the position of a source. Each commit
	// of the result's State appends a record.
	DefineConsumer(*replica.ConsumerEntry) (*engine.ConsumerAsset, error)
	// RedefineConsumer appends the configuration of a consumer.
	RedefineConsumer(*engine.ConsumerAsset, *replica.ConsumerEntry)
	// DeleteConsumer appends the deletion of a consumer, also of one that could not be opened.
	DeleteConsumer(engine.ID)

	// ExpireSome removes a batch of expired messages. It may pause. more means that others are due.
	ExpireSome(now int64) (more bool)

	// Admit returns an error if the stream may store no further message at present.
	Admit() *api.Error

	// Barrier returns the barrier behind which output waits until the journal's records are safe. It is nil
	// if no record has to be waited for.
	Barrier() *output.Barrier
	// ReadMark returns the mark that must be safe before the answer to a direct get leaves.
	ReadMark() output.Mark
	// DeliveryMark returns the mark that must be safe before a delivery of a consumer leaves.
	// lazy means that the record of the delivery may be lost in any case: the consumer takes no
	// acknowledgements, and the stream keeps the message.
	DeliveryMark(lazy bool) output.Mark
}

// Host runs the work of one stream on its shard.
type Host interface {
	// Do runs f as a task, after the stream's earlier work. Any goroutine may call it.
	Do(f func())
	// Run runs w as a task now, or after the pause if the stream is paused. more is the result of
	// w, and false if w has not ended.
	Run(w Work) (more bool)
	// RunLast is like Run, but w also waits for the requests that have arrived for the stream.
	RunLast(w Work) (more bool)
	// Schedule reports that a consumer has become ready. The host then calls Stream.DeliverNext.
	Schedule()
	// Paused reports whether the stream is in the middle of a task that is not running now.
	Paused() bool
	// Offload runs f on another goroutine, and pauses the stream until f has returned.
	Offload(f func())
	// Read reads messages from disk, and runs j.Done as a task. j.Views must not change until then.
	// Without j.Failure, it waits for messages that are unavailable.
	Read(j reads.Job)
	// ReadForGet is like Read within the limits for gets. The messages are borrowed until done returns.
	// An error means that a message exists and could not be read.
	ReadForGet(views []store.View, done func([]store.Message, error))
	// Receiver returns a receiver that passes messages from loops to Source.Receive.
	Receiver(s *Source) port.Receiver
}

// Cluster is the place of a stream in its cluster.
type Cluster interface {
	// Ending reports whether a server is writing its last backup, and this leader or its quorum ends with that server.
	Ending() bool
	// Info describes the replicas.
	Info() *api.ClusterInfo
	// StepDown chooses the next leader. handOver begins the change. p may be nil.
	StepDown(p *api.Placement) (handOver func(), err *api.Error)
	// AnswerFor reports the origin whose direct gets the stream answers as a mirror, or "".
	AnswerFor(origin string)
	// PullCompleted tells the followers that a pull request needs no status from the next leader. The stream must have a group.
	PullCompleted(consumer, reply string)
}

// Activity keeps the times of each consumer's last delivery and last acknowledgement on all replicas.
type Activity interface {
	KeepActivity(c *engine.ConsumerAsset, delivery, ack int64)
	Activity(c *engine.ConsumerAsset) (delivery, ack int64)
}

// Meta is the controller, which counts consumers. Without a cluster it also checks new consumers against
// the existing ones. Any goroutine may call its methods.
type Meta interface {
	// ConsumerChanged reports the configuration that a consumer has now. nil means that there is no
	// such consumer.
	ConsumerChanged(s *directory.Stream, name string, cfg *api.ConsumerConfig)
	// ConsumerDeleted reports the end of the consumer with this configuration.
	ConsumerDeleted(s *directory.Stream, cfg *api.ConsumerConfig)
}

// Shared has the parts of a server that the leaders of all shards use.
type Shared struct {
	Env     *port.Env
	Budget  *budget.Budget
	Health  *health.Registry
	Jobs    *transfer.Jobs
	Meta    Meta
	Streams Streams
	Batches stream.BatchLimits
	State   StateLimits
	Peers   Peers // nil on a server without a cluster
}
