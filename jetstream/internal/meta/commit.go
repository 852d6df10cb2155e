package meta

import "peregrine/jetstream/api"

// Op is the kind of a Change.
type Op uint8

// These are the changes to the list of streams.
const (
	OpCreate  Op = iota + 1
	OpRestore    // like OpCreate, but the content comes from an archive
	OpUpdate
	OpDelete
)

// Change is a decision about one stream that has passed the rules.
type Change struct {
	Op              Op
	Account, Stream string
	Config          *api.StreamConfig // complete and immutable; nil for OpDelete
}

// Commit makes a change binding. It calls done once, on the controller, perhaps before it returns.
// With an error, the controller takes the change back and passes the error to the client. Other
// changes of the same stream wait until then.
type Commit func(change Change, done func(*api.Error))

// CommitLocally is the Commit of a server without a cluster, whose decisions need no consent. The
// catalog of the engine makes the change durable before the client gets the answer.
func CommitLocally(_ Change, done func(*api.Error)) { done(nil) }
