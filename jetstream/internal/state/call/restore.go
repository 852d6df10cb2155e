package call

import (
	"encoding/json"

	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
)

// Client returns the description of the client for advisories. It may be nil.
func (c *Call) Client() json.RawMessage { return c.client }

// ForRestore returns the stand-in for a STREAM.RESTORE that another server answers. It serves for the transfer and its
// advisories, and must not be answered.
func ForRestore(env *port.Env, account *directory.Account, stream string, client json.RawMessage) *Call {
	return &Call{Account: account, Args: []string{stream}, env: env, client: client}
}
