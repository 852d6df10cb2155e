package natsstate

import (
	"math"

	"peregrine/jetstream/api"
)

// Rules returns rules that check and normalize a configuration alone. As in a restart, the limits of server and
// account do not apply to what exists already.
func Rules() *api.Rules {
	return &api.Rules{
		Server:  api.ServerLimits{MaxMemory: math.MaxInt64, MaxStorage: math.MaxInt64, Clustered: true},
		Account: map[string]api.AccountLimits{"": {MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1}},
		Streams: new(api.StreamSet),

		Restoring: true,
	}
}
