package preview

import "sync/atomic"

// Replication lets a server run JetStream in a cluster. It must not change while a server runs.
var Replication atomic.Bool
