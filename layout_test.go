// Package peregrine_test checks which packages import which, and the size of types.
package peregrine_test

import (
	"bufio"
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "peregrine"

// order lists the packages from the top of the program to the bottom. A package imports only
// packages after it.
var order = []string{
	// Programs of users.
	"examples/embedded", "examples/worker",
	// The program.
	"cmd/peregrine", "internal/commands/bench", "internal/commands/storebench", "internal/commands/backups", "internal/commands/storeimport", "internal/commands/migrate", ".", "internal/assembly",
	// The simulation of whole servers.
	"internal/testworld/sim", "internal/testworld/sim/edges", "internal/testworld/sim/scarce",
	"internal/testworld/sim/mqtt", "internal/testworld/sim/load", "internal/testworld/sim/node", "internal/testworld/sim/virtual",
	// The server: clients, operators, configuration.
	"server", "server/internal/mqttlistener", "server/internal/listener",
	"internal/protocols/httpapi", "internal/auth/ratelimit", "internal/auth/login", "internal/auth/resolver", "system", "monitor",
	"monitor/internal/metrics", "monitor/internal/dashboard", "monitor/internal/sample", "monitor/internal/gzipped",
	"config", "internal/auth/oidc", "config/grammar", "certs",
	// MQTT.
	"internal/protocols/mqtt", "internal/protocols/mqtt/broker", "internal/protocols/mqtt/message", "internal/protocols/mqtt/topic",
	// Links to other servers.
	"cluster", "cluster/internal/route", "cluster/internal/gateway", "cluster/internal/leaf", "cluster/internal/peer",
	"cluster/internal/link", "cluster/internal/relay", "cluster/internal/dial", "cluster/internal/compress", "cluster/internal/wire",
	"cluster/internal/bundle",
	// Streams: rules, requests, storage.
	"jetstream", "jetstream/inspect",
	"internal/seams/drive",
	"jetstream/internal/uploader", "internal/formats/points", "internal/protocols/objectstore", "internal/testworld/bucket", "internal/seams/objects",
	"jetstream/internal/front", "jetstream/internal/gate", "jetstream/internal/forward", "jetstream/internal/endpoint", "jetstream/internal/meta",
	"jetstream/internal/lifecycle", "jetstream/internal/handover", "jetstream/internal/salvage", "jetstream/internal/repair", "jetstream/internal/growth",
	"jetstream/internal/failover", "jetstream/internal/freshness", "jetstream/internal/slowness",
	"jetstream/internal/scripted/shardtest", "jetstream/internal/scripted", "jetstream/internal/host",
	"jetstream/internal/admission",
	"jetstream/internal/leader", "jetstream/internal/transfer", "jetstream/internal/call",
	"jetstream/internal/written", "jetstream/internal/catchup", "jetstream/internal/metagroup", "jetstream/internal/joining", "jetstream/internal/bootstrap", "jetstream/internal/placement", "jetstream/internal/assignment",
	"jetstream/internal/directory", "jetstream/internal/health", "jetstream/internal/replica", "jetstream/internal/reads",
	"jetstream/internal/output", "jetstream/internal/timers", "jetstream/internal/budget", "jetstream/internal/port",
	"jetstream/internal/standin",
	"jetstream/internal/queues", "internal/formats/catalog", "internal/formats/feed",
	"jetstream/stream", "jetstream/stream/schedule", "jetstream/consumer", "jetstream/origin", "jetstream/backup", "internal/formats/natsstore",
	"jetstream/internal/progress", "jetstream/internal/added", "jetstream/internal/notes", "jetstream/internal/fastpath", "jetstream/api",
	"jetstream/engine", "jetstream/store", "jetstream/store/seqset", "jetstream/store/subjecttree", "jetstream/store/timewheel",
	"jetstream/store/internal/subjectindex",
	"jetstream/commitlog", "jetstream/internal/clock", "jetstream/internal/nanos", "jetstream/internal/bookmark",
	// Messages: from a publisher to its receivers.
	"delivery", "delivery/internal/latency", "delivery/internal/tracing", "account/claimstore", "account/operator", "account",
	"loop/epoll", "loop/uring", "loop/gnet", "loop", "loop/internal/netsock", "loop/internal/gauge", "loop/internal/table", "codec/mqtt", "codec/websocket", "codec/proxyproto", "codec", "sublist/transform", "sublist",
	// Replication.
	"jetstream/internal/fabric", "raft", "internal/seams/peers",
	// Small packages below the server.
	"internal/base/invariant", "internal/base/fair", "internal/base/share", "internal/base/step", "internal/seams/survey", "internal/base/watchdog", "internal/base/logging", "internal/formats/storedir", "internal/base/base62", "internal/base/nonce", "internal/base/version", "internal/base/postquantum", "internal/testworld/outage", "vfs", "internal/base/machine/aio", "internal/base/park", "internal/base/minheap",
	// The system.
	"internal/base/machine/cpus",
	"internal/base/machine", "internal/base/machine/descriptors", "internal/base/machine/poller", "internal/base/machine/probe", "internal/base/machine/rawsock", "internal/base/machine/systemlog",
}

// edges lists all imports between packages of this module, and of other modules, each
// with what it is for, from the top of the program to the bottom. A new import needs a line
// here. A line without an import must be removed.
var edges = map[string]string{
	"vfs → internal/base/machine/descriptors":                      "reads leave descriptors to writes",
	"server → internal/base/machine/descriptors":                   "refuses connections",
	"server/internal/listener → internal/base/machine/descriptors": "refuses connections",
	"monitor → internal/base/machine/descriptors":                  "refuses connections",
	"cluster/internal/route → internal/base/machine/descriptors":   "refuses connections",
	"cluster/internal/gateway → internal/base/machine/descriptors": "refuses connections",
	"cluster/internal/leaf → internal/base/machine/descriptors":    "refuses connections",

	". → config":                "reads the configuration of an embedded server",
	". → internal/assembly":     "makes a server of it",
	". → internal/base/logging": "the log of an embedded server",
	". → monitor":               "answers requests for monitoring pages",
	". → server":                "runs it",

	"examples/embedded → " + natsgo: "a stock client",
	"examples/worker → " + natsgo:   "a stock client",

	"cmd/peregrine → config":                       "reads the configuration file; flags replace its options",
	"cmd/peregrine → internal/base/version":        "--version and the manual page",
	"cmd/peregrine → internal/commands/bench":      "sub-command bench",
	"cmd/peregrine → internal/base/logging":        "opens the server's log",
	"cmd/peregrine → " + xcrypto:                   "sub-command passwd",
	"cmd/peregrine → " + xterm:                     "hides passwords while they are typed",
	"cmd/peregrine → internal/base/watchdog":       "logs the stacks when a stop takes too long",
	"server → internal/base/watchdog":              "finds stuck loops and shards",
	"jetstream → internal/base/watchdog":           "probes shards and the disk",
	"cmd/peregrine → internal/base/machine":        "the memory limit of the container",
	"cmd/peregrine → monitor":                      "starts the monitoring server",
	"cmd/peregrine → server":                       "starts and stops the server",
	"cmd/peregrine → internal/commands/storebench": "sub-command store bench",
	"cmd/peregrine → jetstream/commitlog":          "prints the records of a log",
	"cmd/peregrine → jetstream/inspect":            "sub-command store",
	"cmd/peregrine → jetstream/store":              "keys and messages of a data directory",
	"cmd/peregrine → vfs":                          "opens a data directory for reading",
	"cmd/peregrine → jetstream":                    "the titles of streams in a data directory",
	"cmd/peregrine → internal/assembly":            "makes a server of a configuration",

	"account/claimstore → internal/base/machine":                 "opens files and folders",
	"cmd/peregrine → internal/base/machine/systemlog":            "a service reports why it does not start",
	"config → internal/base/machine":                             "the reason for refusing cert_store",
	"internal/commands/bench → internal/base/machine":            "signals, and the CPU time of the generator",
	"internal/commands/bench → internal/base/machine/probe":      "measures and pins servers",
	"internal/commands/bench → internal/base/machine/rawsock":    "the sockets of the generator",
	"internal/commands/storebench → internal/base/machine":       "its own CPU time",
	"internal/commands/storebench → internal/base/machine/probe": "empties the page cache",
	"internal/commands/storeimport → internal/base/machine":      "owners of files, and full disks",
	"internal/base/logging → internal/base/machine":              "opens a file that can be rotated",
	"internal/base/logging → internal/base/machine/systemlog":    "syslog and the event log",
	"internal/base/park → internal/base/machine/poller":          "the carrier waits for events",
	"internal/assembly → internal/base/version":                  "the version in monitoring",
	"internal/assembly → internal/base/machine":                  "the engines of this system",
	"internal/testworld/sim/node → internal/base/machine":        "errors of the simulated disk",
	"jetstream/engine → internal/base/machine":                   "recognises a failing device",
	"jetstream/internal/health → internal/base/machine":          "recognises a read-only disk",
	"jetstream/internal/lifecycle → internal/base/machine":       "tells failed calls from damage",
	"jetstream/internal/lifecycle → jetstream/internal/budget":   "the shards of tests",
	"jetstream/store → internal/base/machine":                    "recognises a failing device",
	"loop → loop/internal/netsock":                               "the sockets on Windows",
	"loop/gnet → loop/internal/netsock":                          "the poller on Windows",
	"vfs → internal/base/machine":                                "opens files and folders, and classifies errors",

	"cmd/peregrine → " + unix:                   "the service of Windows",
	"internal/base/machine/poller → " + unix:    "epoll, eventfd and timerfd",
	"internal/base/machine/probe → " + unix:     "clocks, affinity and mounts",
	"internal/base/machine/rawsock → " + unix:   "blocking sockets and epoll",
	"internal/base/machine/systemlog → " + unix: "the event log",

	"cmd/peregrine → internal/base/park":              "lets the parts of the server share a thread",
	"jetstream → internal/base/park":                  "the controller and the router wait for work",
	"jetstream/engine → internal/base/park":           "shards wait for work",
	"jetstream/commitlog → internal/base/park":        "the committer waits for work",
	"jetstream/commitlog → internal/base/machine/aio": "submits small batches",
	"jetstream/store → internal/base/park":            "frees the thread's other work before a page fault",
	"loop/epoll → internal/base/park":                 "loops with little work wait for events",
	"loop → internal/base/park":                       "wakes a loop for its timers",
	"internal/base/park → internal/base/minheap":      "orders timers",
	"vfs → internal/base/park":                        "frees the thread's other work before a read",
	"internal/base/machine/aio → internal/base/park":  "waits for the end of a write",
	"internal/base/machine/aio → " + unix:             "asynchronous I/O",

	"internal/commands/bench → codec/websocket":                "clients over WebSocket",
	"internal/commands/bench → " + hdrhistogram:                "latency distributions",
	"internal/commands/bench → " + natsgo:                      "the stock client of the failover scenarios",
	"internal/commands/bench → " + jose:                        "signs the tokens of clients",
	"internal/commands/bench → " + xcrypto:                     "hashes the password of a client",
	"internal/commands/bench → internal/formats/points":        "reads the ages of points, and writes a backup of many intervals",
	"internal/commands/bench → internal/protocols/objectstore": "opens the folder of a backup",
	"internal/commands/bench → internal/seams/objects":         "a folder without syncs",
	"internal/commands/bench → jetstream/store":                "the messages of a backup",
	"internal/commands/bench → vfs":                            "measures the disk beside backups",

	"cmd/peregrine → internal/formats/natsstore":    "prints the findings of an import",
	"cmd/peregrine → internal/formats/storedir":     "finds the data in a store_dir",
	"cmd/peregrine → internal/commands/storeimport": "sub-command store import",
	"jetstream → internal/formats/storedir":         "finds the data in a store_dir",
	"jetstream/backup → internal/formats/natsstore": "archives of old servers contain their files",

	"internal/commands/storeimport → codec":                           "finds rollups",
	"internal/commands/storeimport → internal/protocols/mqtt/broker":  "the layout of MQTT sessions",
	"internal/commands/storeimport → internal/protocols/mqtt/message": "queued MQTT messages",
	"internal/commands/storeimport → internal/protocols/mqtt/topic":   "filters of MQTT sessions",
	"internal/commands/storeimport → sublist":                         "finds the MQTT sessions that wait for a message",
	"internal/commands/storeimport → config":                          "finds the store_dir of a running nats-server",
	"internal/commands/storeimport → internal/formats/natsstore":      "reads the files of nats-server",
	"internal/commands/storeimport → internal/formats/storedir":       "the places of the old and the new data",
	"internal/commands/storeimport → jetstream":                       "the keys of the server",
	"internal/commands/storeimport → jetstream/api":                   "checks configurations",
	"internal/commands/storeimport → jetstream/engine":                "creates streams and consumers",
	"internal/commands/storeimport → jetstream/store":                 "writes the messages",
	"internal/commands/storeimport → jetstream/stream":                "the limits of a stream",
	"internal/commands/storeimport → vfs":                             "all changes to files",

	"cmd/peregrine → internal/commands/backups":                   "sub-command backup",
	"cmd/peregrine → internal/formats/points":                     "tells damage from other failures",
	"internal/assembly → internal/protocols/objectstore":          "opens the place of a backup",
	"internal/assembly → internal/seams/objects":                  "the settings of a backup",
	"internal/commands/backups → internal/formats/points":         "reads points",
	"internal/commands/backups → internal/seams/objects":          "the settings of a place",
	"internal/commands/backups → internal/commands/storeimport":   "fills a data directory",
	"internal/commands/backups → internal/commands/migrate":       "sends a feed",
	"internal/commands/backups → internal/formats/natsstore":      "the findings of a restore",
	"internal/commands/backups → internal/formats/catalog":        "the entries of streams and consumers",
	"internal/commands/backups → internal/formats/feed":           "restores into a running server",
	"internal/commands/backups → jetstream":                       "the keys of a new directory",
	"internal/commands/backups → jetstream/api":                   "configurations",
	"internal/commands/backups → jetstream/backup":                "consumers in a feed",
	"internal/commands/backups → jetstream/origin":                "the positions of sources",
	"internal/commands/backups → jetstream/store":                 "messages",
	"internal/formats/points → internal/seams/objects":            "the place",
	"internal/formats/points → vfs":                               "large buffers that are not cleared",
	"internal/formats/points → jetstream/store":                   "messages and the states of consumers",
	"internal/formats/points → jetstream/store/seqset":            "applies many changes to a set",
	"internal/formats/points → " + xxhash:                         "checksums",
	"internal/formats/points → " + compress:                       "compresses frames",
	"internal/protocols/objectstore → " + minio:                   "speaks S3",
	"internal/protocols/objectstore → internal/seams/objects":     "implements the interface",
	"internal/protocols/objectstore → internal/base/machine":      "opens and syncs files",
	"internal/testworld/bucket → internal/seams/objects":          "implements the interface",
	"jetstream → jetstream/internal/uploader":                     "starts the backup",
	"jetstream → internal/seams/objects":                          "the settings of a backup",
	"jetstream/internal/uploader → " + xxhash:                     "notices changes",
	"jetstream/internal/uploader → internal/formats/catalog":      "the entries of streams and consumers",
	"jetstream/internal/uploader → internal/formats/points":       "writes and prunes points",
	"jetstream/internal/uploader → internal/seams/objects":        "the place",
	"jetstream/internal/uploader → internal/seams/peers":          "the ids of members",
	"jetstream/internal/uploader → internal/seams/survey":         "the age of the backup",
	"jetstream/internal/uploader → jetstream/api":                 "configurations",
	"jetstream/internal/uploader → jetstream/engine":              "the stores of a stream",
	"jetstream/internal/uploader → jetstream/store":               "pins",
	"jetstream/internal/uploader → sublist":                       "finds the targets of letters",
	"jetstream/internal/uploader → jetstream/internal/assignment": "which streams exist",
	"jetstream/internal/uploader → jetstream/internal/directory":  "which streams are served",
	"jetstream/internal/uploader → jetstream/internal/host":       "runs tasks on shards",
	"jetstream/internal/uploader → jetstream/internal/leader":     "recognises a leadership",
	"jetstream/internal/uploader → jetstream/internal/port":       "time, randomness and requests",
	"jetstream/internal/uploader → jetstream/internal/queues":     "the keys of the metadata",
	"jetstream/internal/uploader → jetstream/internal/transfer":   "runs as a job",

	"cmd/peregrine → internal/commands/migrate": "sub-command migrate",
	"internal/commands/migrate → " + natsgo:     "the client of both sides",
	"internal/commands/migrate → " + nuid:       "the name of a probe",

	"internal/commands/migrate → internal/formats/feed":        "fills the streams of the target",
	"internal/commands/migrate → jetstream/api":                "requests and answers",
	"internal/commands/migrate → jetstream/backup":             "reads the pending messages of consumers from a snapshot",
	"internal/commands/migrate → jetstream/origin":             "the names of sources",
	"internal/commands/migrate → jetstream/store":              "the messages of a snapshot",
	"internal/commands/migrate → jetstream/store/seqset":       "the copied and the removed messages",
	"internal/formats/feed → jetstream/api":                    "messages and states",
	"internal/formats/feed → jetstream/backup":                 "positions of consumers",
	"internal/formats/feed → jetstream/store":                  "messages",
	"internal/formats/feed → jetstream/store/seqset":           "removed messages",
	"jetstream/internal/transfer → internal/formats/feed":      "restores that follow a stream",
	"jetstream/internal/transfer → jetstream/store/seqset":     "messages that a feed removes",
	"jetstream/internal/replica → jetstream/internal/progress": "restores the record of a source",
	"jetstream/internal/replica → internal/formats/feed":       "restores that follow a stream",
	"jetstream/internal/replica → jetstream/origin":            "the names of sources",
	"jetstream/internal/replica → internal/formats/catalog":    "the entries of streams and consumers",
	"internal/commands/storeimport → internal/formats/catalog": "the entries of streams and consumers",
	"internal/formats/catalog → jetstream/api":                 "the TTL in a header",
	"internal/formats/catalog → jetstream/consumer":            "the start of a consumer",
	"internal/formats/catalog → jetstream/store":               "the TTL of a message",

	"jetstream/internal/metagroup → internal/formats/storedir":  "what an imported member knew about its cluster",
	"jetstream/internal/metagroup → jetstream/internal/joining": "chooses among imported replicas",
	"jetstream/internal/metagroup → jetstream/internal/replica": "the streams that a server brings into the cluster",
	"jetstream/internal/joining → internal/formats/storedir":    "what an imported member knew about its cluster",
	"jetstream/internal/joining → jetstream/api":                "configurations",
	"jetstream/internal/joining → jetstream/store":              "the states of consumers",
	"internal/formats/storedir → vfs":                           "reads the record of a member",

	"jetstream/consumer → jetstream/store/subjecttree":        "finds the key of a subject",
	"jetstream/internal/endpoint → jetstream/internal/queues": "the header of requests about letters",
	"jetstream/internal/leader → jetstream/internal/queues":   "settings of queues, letters and their targets",
	"jetstream/internal/meta → internal/seams/peers":          "strong reads need a feature level",
	"jetstream/internal/meta → jetstream/internal/queues":     "checks the metadata of streams",
	"jetstream/internal/leader → jetstream/internal/standin":  "whether a mirror answers for its origin",
	"jetstream/internal/standin → jetstream/api":              "configurations of streams",
	"jetstream/internal/standin → jetstream/internal/queues":  "the setting for strong reads",
	"jetstream/internal/queues → codec":                       "the headers of letters",
	"jetstream/internal/queues → jetstream/api":               "configurations and errors",
	"jetstream/internal/queues → jetstream/consumer":          "limits of keys; failed messages",
	"jetstream/internal/queues → jetstream/store":             "messages",
	"jetstream/internal/queues → sublist":                     "checks and compares filters",

	"internal/formats/natsstore → codec":                  "headers of atomic batches",
	"internal/formats/natsstore → jetstream/api":          "the name of a batch's folder",
	"internal/formats/natsstore → jetstream/store":        "messages and positions",
	"internal/formats/natsstore → jetstream/store/seqset": "deleted messages",
	"internal/formats/natsstore → " + compress:            "compressed blocks",
	"internal/formats/natsstore → " + highwayhash:         "the checksums of nats-server",
	"internal/formats/natsstore → " + xcrypto:             "ChaCha20-Poly1305",

	"internal/assembly → internal/auth/oidc":             "converts the issuers of tokens",
	"internal/assembly → internal/auth/ratelimit":        "converts the limits of rate",
	"internal/assembly → internal/seams/survey":          "the figures of the HTTP API and of certificates",
	"server → internal/protocols/httpapi":                "serves the HTTP API",
	"server → internal/auth/oidc":                        "the issuers of tokens are options",
	"server → internal/auth/ratelimit":                   "slows clients down",
	"config → internal/auth/oidc":                        "checks key sets and templates",
	"internal/protocols/httpapi → codec":                 "speaks the client protocol with its sessions",
	"internal/protocols/httpapi → internal/base/logging": "the interface of the log",
	"internal/protocols/httpapi → sublist":               "checks subjects",
	"internal/auth/login → internal/auth/oidc":           "verifies tokens",
	"internal/auth/oidc → account":                       "turns claims into identities",
	"internal/auth/oidc → config/grammar":                "reads files in the encodings of configuration files",
	"internal/auth/oidc → internal/base/logging":         "the interface of the log",
	"internal/auth/oidc → " + jose:                       "parses tokens and keys, verifies signatures",

	"server → server/internal/listener":                             "the interfaces of listeners and protocols",
	"server → server/internal/mqttlistener":                         "a row of the table of listeners",
	"server/internal/listener → account":                            "credentials and kinds of connections",
	"server/internal/listener → codec/websocket":                    "protocols on the WebSocket port",
	"server/internal/listener → delivery":                           "protocols publish and receive",
	"server/internal/listener → internal/base/logging":              "the interface of the log",
	"server/internal/listener → loop":                               "accepts connections",
	"server/internal/mqttlistener → server/internal/listener":       "implements its interfaces",
	"server/internal/mqttlistener → account":                        "credentials, and users after a reload",
	"server/internal/mqttlistener → codec/mqtt":                     "reason codes for closed connections",
	"server/internal/mqttlistener → codec/websocket":                "MQTT over WebSocket",
	"server/internal/mqttlistener → delivery":                       "accounts and subscriptions",
	"server/internal/mqttlistener → internal/base/logging":          "the interface of the log",
	"server/internal/mqttlistener → internal/protocols/mqtt":        "speaks MQTT with the clients",
	"server/internal/mqttlistener → internal/protocols/mqtt/broker": "the settings of sessions",
	"server/internal/mqttlistener → internal/seams/peers":           "the feature levels of the servers",
	"server/internal/mqttlistener → internal/seams/survey":          "the queues of sessions",
	"server/internal/mqttlistener → jetstream/api":                  "the prefix of the API",
	"server/internal/mqttlistener → loop":                           "the bytes of a connection",

	"internal/protocols/mqtt → account":                                "a will needs the present permissions of its user",
	"internal/protocols/mqtt → codec":                                  "a PUBLISH becomes a frame with headers",
	"internal/protocols/mqtt → codec/mqtt":                             "parses and encodes packets",
	"internal/protocols/mqtt → delivery":                               "publishes and subscribes in accounts",
	"internal/protocols/mqtt → internal/base/logging":                  "logs dropped messages",
	"internal/protocols/mqtt → internal/protocols/mqtt/broker":         "runs the sessions of each account",
	"internal/protocols/mqtt → internal/protocols/mqtt/message":        "properties and headers",
	"internal/protocols/mqtt → internal/protocols/mqtt/topic":          "topics and subjects",
	"internal/protocols/mqtt → internal/base/share":                    "the share name of a queue group",
	"internal/protocols/mqtt → internal/seams/survey":                  "reports long queues",
	"internal/protocols/mqtt/topic → internal/base/share":              "the queue group of a shared subscription",
	"delivery → internal/base/share":                                   "a NATS group and a shared subscription of MQTT take turns",
	"account → internal/base/share":                                    "permissions see the share name",
	"internal/protocols/mqtt → loop":                                   "timers and output queues",
	"internal/protocols/mqtt → sublist":                                "counts the tokens of a filter, and matches the topics of the status",
	"internal/protocols/mqtt/broker → account":                         "permissions for queued messages",
	"internal/protocols/mqtt/broker → codec":                           "headers of requests to JetStream",
	"internal/protocols/mqtt/broker → codec/mqtt":                      "encodes acknowledgements",
	"internal/protocols/mqtt/broker → internal/base/base62":            "ids of streams, keys of sessions",
	"internal/protocols/mqtt/broker → internal/base/logging":           "logs failures of JetStream",
	"internal/protocols/mqtt/broker → internal/base/minheap":           "timers of sessions",
	"internal/protocols/mqtt/broker → internal/protocols/mqtt/message": "encodes messages for clients",
	"internal/protocols/mqtt/broker → internal/protocols/mqtt/topic":   "the subjects of filters",
	"internal/protocols/mqtt/broker → jetstream/api":                   "requests and errors of the API",
	"internal/protocols/mqtt/broker → sublist":                         "finds the filters that match a message",
	"internal/protocols/mqtt/message → codec":                          "header blocks",
	"internal/protocols/mqtt/message → codec/mqtt":                     "properties",
	"internal/protocols/mqtt/message → internal/protocols/mqtt/topic":  "topics of subjects",
	"internal/protocols/mqtt/topic → codec/mqtt":                       "checks strings",

	"internal/testworld/sim → internal/seams/peers":                 "tests check the feature levels",
	"internal/testworld/sim → internal/testworld/sim/load":          "the clients of a run",
	"internal/testworld/sim → internal/testworld/sim/mqtt":          "the brokers and clients of MQTT",
	"internal/testworld/sim → internal/testworld/sim/edges":         "a hub with its edges",
	"internal/testworld/sim/edges → internal/testworld/sim/node":    "machines and lines",
	"internal/testworld/sim/edges → internal/testworld/sim/virtual": "clients are tasks",
	"internal/testworld/sim/edges → jetstream/api":                  "requests and answers",
	"internal/testworld/sim/node → internal/seams/survey":           "the metrics of sources",
	"internal/testworld/sim/mqtt → codec/mqtt":                      "packets",
	"internal/testworld/sim/mqtt → internal/protocols/mqtt/broker":  "the broker under test",
	"internal/testworld/sim/mqtt → internal/protocols/mqtt/message": "headers of messages",
	"internal/testworld/sim/mqtt → internal/protocols/mqtt/topic":   "the subjects of filters",
	"internal/testworld/sim/mqtt → internal/seams/peers":            "the feature level of wills",
	"internal/testworld/sim/mqtt → internal/testworld/sim/node":     "a broker lives in a process",
	"internal/testworld/sim/mqtt → internal/testworld/sim/virtual":  "clients are tasks",
	"internal/testworld/sim → internal/testworld/sim/node":          "the machines of a run",
	"internal/testworld/sim → internal/testworld/sim/virtual":       "time and randomness",
	"internal/testworld/sim/load → codec":                           "headers of messages",
	"internal/testworld/sim/load → internal/testworld/sim/node":     "connections",
	"internal/testworld/sim/load → internal/testworld/sim/virtual":  "clients are tasks",
	"internal/testworld/sim/load → jetstream/api":                   "requests and answers",
	"internal/testworld/sim/load → " + porcupine:                    "checks that histories are linearizable",
	"internal/testworld/sim/node → internal/seams/drive":            "drives JetStream",
	"internal/testworld/sim/node → internal/seams/peers":            "the connections between servers",
	"internal/testworld/sim/node → internal/formats/points":         "restores the points of a backup",
	"internal/testworld/sim/node → internal/seams/objects":          "the place of a backup",
	"internal/testworld/sim/node → internal/testworld/bucket":       "the objects in that place",
	"internal/testworld/sim/node → raft":                            "compares replicas at the same index",
	"internal/testworld/sim/node → " + xxhash:                       "hashes of configurations",
	"internal/testworld/sim/node → internal/testworld/sim/virtual":  "time and randomness",
	"internal/testworld/sim/node → internal/base/step":              "loops are actors",
	"internal/testworld/sim/node → jetstream":                       "the server under test",
	"internal/testworld/sim/node → jetstream/commitlog":             "follows the syncs of an interval",
	"internal/testworld/sim/node → jetstream/engine":                "runs it on the scheduler, with small sizes",
	"internal/testworld/sim/node → jetstream/store":                 "ciphers",
	"internal/testworld/sim/node → sublist":                         "matches subjects",
	"internal/testworld/outage → vfs":                               "wraps a disk in memory",
	"internal/testworld/sim/node → vfs":                             "the disk that crashes",
	"internal/testworld/sim/virtual → internal/base/minheap":        "the queue of events",
	"internal/testworld/sim/virtual → internal/base/step":           "runs actors",
	"internal/testworld/sim/virtual → " + xxhash:                    "the digest of a run",

	"internal/testworld/sim → internal/testworld/sim/scarce":         "a flood on servers with limits",
	"internal/testworld/sim/scarce → internal/testworld/sim/node":    "machines and their limits",
	"internal/testworld/sim/scarce → internal/testworld/sim/virtual": "clients are tasks",
	"internal/testworld/sim/scarce → jetstream/api":                  "requests and answers",

	"internal/commands/storebench → jetstream/commitlog": "measures the log alone",
	"internal/commands/storebench → jetstream/engine":    "measures the whole storage engine",
	"internal/commands/storebench → jetstream/store":     "the messages to store",
	"internal/commands/storebench → vfs":                 "measures the disk alone",

	"internal/assembly → account":                   "creates the directory of users and accounts",
	"internal/assembly → internal/base/postquantum": "refuses such credentials of a remote",
	"internal/assembly → account/claimstore":        "the options for deleted accounts",
	"internal/assembly → account/operator":          "the operators whose signatures are trusted",
	"internal/assembly → config":                    "what it converts",
	"internal/assembly → internal/base/logging":     "options of the log",
	"internal/assembly → loop":                      "the type of the chosen engine",
	"internal/assembly → loop/epoll":                "one of the engines to choose from",
	"internal/assembly → loop/gnet":                 "one of the engines to choose from",
	"internal/assembly → loop/uring":                "one of the engines to choose from",
	"internal/assembly → monitor":                   "shows a server to it",
	"internal/assembly → server":                    "options of a server",
	"internal/assembly → certs":                     "the settings of TLS blocks",
	"internal/assembly → cluster":                   "the hubs of a leaf node",
	"internal/assembly → " + jwt:                    "credentials of leaf nodes",
	"internal/assembly → " + nkeys:                  "keys of leaf nodes",
	"internal/assembly → sublist/transform":         "destinations of mappings",
	"internal/assembly → jetstream":                 "the settings of JetStream",
	"internal/assembly → jetstream/api":             "limits for the requests of clients",
	"internal/assembly → jetstream/store":           "keys and messages of a data directory",

	"server → account":            "each session belongs to an account",
	"server → account/operator":   "sessions follow the tokens of their accounts",
	"server → " + jwt:             "shows the claims of accounts",
	"server → codec":              "sessions speak the client protocol",
	"server → delivery":           "sessions publish and receive messages",
	"server → loop":               "each session runs on a loop",
	"server → monitor":            "monitoring data for the system account",
	"server → sublist":            "checks the subjects of requests and events",
	"server → sublist/transform":  "subject mappings for publishers",
	"server → " + nkeys:           "server ids",
	"server → config":             "defaults and limits of options",
	"server → jetstream":          "connects streams with accounts",
	"server → jetstream/api":      "JetStream limits of accounts",
	"server → certs":              "certificates and trusted authorities for TLS",
	"server → codec/websocket":    "clients that speak WebSocket",
	"server → codec/proxyproto":   "reads the headers of proxies",
	"server → system":             "events about sessions, requests of operators",
	"server → internal/base/fair": "TLS handshakes take turns by site",

	"server → cluster": "routes to the other servers of a cluster",

	"server → internal/auth/login":    "decides who may connect",
	"server → internal/auth/resolver": "the accounts of operator mode",
	"server → internal/base/version":  "the log of a start",
	"server → internal/base/nonce":    "texts that clients sign",

	"internal/auth/login → account":                   "directories, identities and denials",
	"internal/auth/login → account/operator":          "checks the tokens of users and the answers of auth callout services",
	"internal/auth/login → internal/auth/resolver":    "finds the account of a token",
	"internal/auth/login → internal/base/postquantum": "says why such a client is refused",
	"internal/auth/login → internal/base/machine":     "many logins at once must not keep a CPU",
	"internal/auth/login → internal/base/fair":        "signatures take turns",
	"internal/auth/login → internal/base/logging":     "the interface of the log",
	"internal/auth/login → loop":                      "answers on the loop of the connection",
	"internal/auth/login → " + jwt:                    "questions to auth callout services",
	"internal/auth/login → " + nkeys:                  "curve keys; signatures of proxies",

	"internal/auth/resolver → account":               "the definitions that tokens become",
	"internal/auth/resolver → account/claimstore":    "stores tokens in folders",
	"internal/auth/resolver → account/operator":      "checks the tokens of accounts",
	"internal/auth/resolver → delivery":              "requests of operators and other servers",
	"internal/auth/resolver → system":                "answers in the system account",
	"internal/auth/resolver → internal/base/logging": "the interface of the log",
	"internal/auth/resolver → " + jwt:                "claims that operators upload",
	"internal/auth/resolver → " + nkeys:              "names of accounts are public keys",

	"cluster → cluster/internal/compress": "links may be compressed",
	"cluster → cluster/internal/dial":     "connects to other servers",
	"cluster → cluster/internal/gateway":  "gateways",
	"cluster → cluster/internal/leaf":     "leaf nodes",
	"cluster → cluster/internal/link":     "the core of all links",
	"cluster → cluster/internal/route":    "routes",
	"cluster → cluster/internal/wire":     "shared parts of INFO and CONNECT",
	"cluster → codec":                     "frames in the exported Dialect",
	"cluster → delivery":                  "interest and messages of other servers",
	"cluster → loop":                      "each link runs on a loop",

	"cluster/internal/route → account":                   "permissions and passwords of links",
	"cluster/internal/route → cluster/internal/bundle":   "the limit of data connections",
	"cluster/internal/route → cluster/internal/compress": "links may be compressed",
	"cluster/internal/route → cluster/internal/dial":     "connects to other servers",
	"cluster/internal/route → cluster/internal/link":     "the core of all links",
	"cluster/internal/route → cluster/internal/wire":     "shared parts of INFO and CONNECT",
	"cluster/internal/route → codec":                     "the lines between servers",
	"cluster/internal/route → delivery":                  "interest and messages of other servers",
	"cluster/internal/route → internal/base/base62":      "nonces under a seed",
	"cluster/internal/route → internal/base/nonce":       "the length of a nonce",
	"cluster/internal/route → loop":                      "each link runs on a loop",

	"cluster/internal/gateway → cluster/internal/dial": "connects to other servers",
	"cluster/internal/gateway → cluster/internal/link": "the core of all links",
	"cluster/internal/gateway → cluster/internal/wire": "shared parts of INFO and CONNECT",
	"cluster/internal/gateway → codec":                 "the lines between servers",
	"cluster/internal/gateway → delivery":              "interest and messages of other servers",
	"cluster/internal/gateway → loop":                  "each link runs on a loop",
	"cluster/internal/gateway → sublist":               "compares subjects of interest",

	"cluster/internal/leaf → " + nkeys:                  "leaf nodes sign nonces of their hub",
	"cluster/internal/leaf → internal/base/postquantum": "says why such a leaf node is refused",
	"cluster/internal/leaf → account":                   "permissions and passwords of links",
	"cluster/internal/leaf → cluster/internal/compress": "links may be compressed",
	"cluster/internal/leaf → cluster/internal/dial":     "connects to other servers",
	"cluster/internal/leaf → cluster/internal/link":     "the core of all links",
	"cluster/internal/leaf → cluster/internal/wire":     "shared parts of INFO and CONNECT",
	"cluster/internal/leaf → codec":                     "the lines between servers",
	"cluster/internal/leaf → codec/websocket":           "leaf nodes may use WebSocket",
	"cluster/internal/leaf → delivery":                  "interest and messages of other servers",
	"cluster/internal/leaf → internal/base/nonce":       "texts that leaf nodes sign; subjects that reveal loops",
	"cluster/internal/leaf → loop":                      "each link runs on a loop",
	"cluster/internal/leaf → sublist":                   "compares subjects of interest",
	"cluster/internal/leaf → sublist/transform":         "functions in the deny lists of leaf nodes",

	"cluster/internal/link → account":                   "permissions and passwords of links",
	"cluster/internal/link → cluster/internal/bundle":   "the order of several connections",
	"cluster/internal/link → cluster/internal/compress": "links may be compressed",
	"cluster/internal/link → cluster/internal/dial":     "connects to other servers",
	"cluster/internal/link → cluster/internal/wire":     "shared parts of INFO and CONNECT",
	"cluster/internal/link → codec":                     "the lines between servers",
	"cluster/internal/link → delivery":                  "interest and messages of other servers",
	"cluster/internal/link → loop":                      "each link runs on a loop",
	"cluster/internal/link → sublist":                   "compares subjects of interest",

	"cluster → cluster/internal/peer":                 "the connections of replicated JetStream",
	"cluster → internal/seams/peers":                  "the interface of these connections",
	"cluster/internal/link → internal/seams/peers":    "counts the servers of a cluster for its founding",
	"cluster/internal/route → internal/seams/peers":   "counts the servers of a cluster for its founding",
	"cluster → cluster/internal/relay":                "the frames of replicated JetStream between clusters",
	"cluster/internal/peer → cluster/internal/relay":  "reaches the servers of other clusters",
	"cluster/internal/link → cluster/internal/relay":  "carries its packets",
	"cluster/internal/relay → internal/seams/peers":   "implements peers.Network",
	"cluster/internal/gateway → internal/seams/peers": "names the other clusters for the founding",
	"cluster/internal/gateway → account":              "the name of the default system account",
	"cluster/internal/leaf → internal/seams/peers":    "a leaf node extends the JetStream of its hub",
	"cluster/internal/peer → cluster/internal/dial":   "connects to other servers",
	"cluster/internal/peer → cluster/internal/link":   "finds other servers through their routes",
	"cluster/internal/peer → cluster/internal/wire":   "the CONNECT of routes",
	"cluster/internal/peer → codec":                   "the lines of the handshake",
	"cluster/internal/peer → internal/seams/peers":    "implements peers.Network",
	"cluster/internal/peer → loop":                    "each lane runs on a loop",
	"server → internal/seams/peers":                   "gives JetStream its connections to other servers",

	"cluster/internal/dial → loop": "passes TLS connections of proxies to a loop",

	"cluster/internal/compress → " + compress: "S2 blocks",

	"cluster/internal/wire → codec": "the lines between servers",

	"system → account":  "adds imports of the system account's services to every account",
	"system → codec":    "headers of requests",
	"system → delivery": "publishes events and answers requests",
	"system → monitor":  "the list of monitoring pages, and their errors",
	"system → sublist":  "checks account names, which are used in subjects",

	"monitor → internal/base/machine": "shows the memory limit",

	"monitor → internal/seams/survey":                   "converts the figures of the source",
	"monitor → monitor/internal/dashboard":              "serves /dashboard/",
	"monitor → monitor/internal/metrics":                "serves /metrics",
	"monitor → monitor/internal/sample":                 "both share their surveys",
	"monitor → " + jwt:                                  "the limits in the claims of accounts",
	"server → internal/seams/survey":                    "adds the names of accounts to a survey of streams",
	"jetstream/internal/leader → internal/seams/survey": "describes a stream for a survey",
	"jetstream → internal/seams/survey":                 "a survey of streams and consumers",

	"monitor/internal/metrics → internal/seams/survey":      "the figures",
	"monitor/internal/metrics → monitor/internal/gzipped":   "compresses the page",
	"monitor/internal/metrics → monitor/internal/sample":    "takes the surveys",
	"monitor/internal/metrics → " + prometheus:              "the formats of Prometheus, and metrics about the process",
	"monitor/internal/metrics → " + prometheusModel:         "the types of metrics",
	"monitor/internal/dashboard → internal/seams/survey":    "the figures",
	"monitor/internal/dashboard → monitor/internal/gzipped": "compresses answers",
	"monitor/internal/dashboard → monitor/internal/sample":  "takes the surveys",
	"monitor/internal/dashboard → sublist":                  "finds the streams that store a subject",
	"monitor/internal/dashboard → " + nkeys:                 "recognises servers that are named by their id",
	"monitor/internal/sample → internal/seams/survey":       "the figures",
	"monitor/internal/gzipped → " + compress:                "fast gzip",

	"config → internal/base/postquantum": "refuses such keys and tokens",
	"config → config/grammar":            "options are read from the parsed tree",
	"config → " + nkeys:                  "checks the public keys of users, accounts and operators",
	"config → sublist/transform":         "evaluates mapping functions while reading a file",

	"certs → " + compress: "stores OCSP answers in the format of the reference server",
	"certs → " + xcrypto:  "OCSP",

	"jetstream → internal/base/machine":        "budgets follow the usable memory",
	"jetstream → internal/seams/drive":         "a simulation may replace goroutines, clock and disk",
	"jetstream → internal/base/logging":        "the interface of the log",
	"jetstream → jetstream/internal/budget":    "limits that follow the free memory",
	"jetstream → jetstream/internal/directory": "handles, limits and usage of accounts and streams",
	"jetstream → jetstream/internal/front":     "takes messages on the loops",
	"jetstream → jetstream/internal/health":    "errors of streams and consumers",
	"jetstream → jetstream/internal/host":      "the streams of a shard",
	"jetstream → jetstream/internal/leader":    "the leaders of streams",
	"jetstream → jetstream/internal/meta":      "the list of streams",
	"jetstream → jetstream/internal/port":      "the messaging core and the runtime",
	"jetstream → jetstream/internal/reads":     "reads of messages from disk",
	"jetstream → jetstream/internal/replica":   "the stored state of streams",
	"jetstream → jetstream/internal/transfer":  "snapshots and restores",
	"jetstream → jetstream/internal/catchup":   "snapshots for replicas that lag",
	"jetstream → jetstream/internal/call":      "requests to the API",
	"jetstream → jetstream/internal/forward":   "brings requests to their leaders",
	"jetstream → jetstream/api":                "requests, answers and their rules",
	"jetstream → jetstream/commitlog":          "the sync interval of the log",
	"jetstream → jetstream/engine":             "runs on the engine's shards",
	"jetstream → jetstream/store":              "reads stored messages",
	"jetstream → jetstream/stream":             "the rules of streams",
	"jetstream → vfs":                          "opens the data directory",

	"jetstream/internal/front → codec":                         "header blocks",
	"jetstream/internal/front → internal/seams/peers":          "ids of servers",
	"jetstream/internal/front → jetstream/internal/assignment": "the wanted members and configuration of a stream",
	"jetstream/internal/front → jetstream/internal/forward":    "brings requests to their leaders",
	"jetstream/internal/front → jetstream/api":                 "requests, answers and their rules",
	"jetstream/internal/front → jetstream/internal/call":       "requests to the API",
	"jetstream/internal/front → jetstream/internal/directory":  "handles, limits and usage of accounts and streams",
	"jetstream/internal/front → jetstream/internal/endpoint":   "the table of the API",
	"jetstream/internal/front → jetstream/internal/host":       "the streams of a shard",
	"jetstream/internal/front → jetstream/internal/leader":     "the leaders of streams",
	"jetstream/internal/front → jetstream/internal/meta":       "the list of streams",
	"jetstream/internal/front → jetstream/internal/port":       "the messaging core and the runtime",

	"jetstream/internal/endpoint → jetstream/api":              "requests, answers and their rules",
	"jetstream/internal/endpoint → jetstream/internal/call":    "requests to the API",
	"jetstream/internal/endpoint → jetstream/internal/leader":  "the leaders of streams",
	"jetstream/internal/endpoint → jetstream/internal/meta":    "the list of streams",
	"jetstream/internal/endpoint → jetstream/internal/replica": "the stored state of streams",

	"jetstream/internal/meta → jetstream/internal/assignment": "the state of the meta group",
	"jetstream/internal/meta → jetstream/internal/metagroup":  "the meta group of a cluster",
	"jetstream/internal/meta → codec":                         "header blocks",
	"jetstream/internal/meta → jetstream/api":                 "requests, answers and their rules",
	"jetstream/internal/meta → jetstream/backup":              "archives of streams",
	"jetstream/internal/meta → jetstream/internal/call":       "requests to the API",
	"jetstream/internal/meta → jetstream/internal/directory":  "handles, limits and usage of accounts and streams",
	"jetstream/internal/meta → jetstream/internal/health":     "errors of streams and consumers",
	"jetstream/internal/meta → jetstream/internal/host":       "the streams of a shard",
	"jetstream/internal/meta → jetstream/internal/leader":     "the leaders of streams",
	"jetstream/internal/meta → jetstream/internal/port":       "the messaging core and the runtime",
	"jetstream/internal/meta → jetstream/internal/replica":    "the stored state of streams",
	"jetstream/internal/meta → jetstream/internal/transfer":   "snapshots and restores",
	"jetstream/internal/meta → sublist":                       "finds subjects that overlap",

	"jetstream/internal/leader → codec":                        "header blocks",
	"jetstream/internal/leader → internal/seams/peers":         "some consumers need a feature level",
	"jetstream/internal/leader → jetstream/api":                "requests, answers and their rules",
	"jetstream/internal/leader → jetstream/backup":             "archives of streams",
	"jetstream/internal/leader → jetstream/consumer":           "the rules of consumers",
	"jetstream/internal/leader → jetstream/engine":             "shards and assets of the engine",
	"jetstream/internal/leader → jetstream/internal/budget":    "limits that follow the free memory",
	"jetstream/internal/leader → jetstream/internal/call":      "requests to the API",
	"jetstream/internal/leader → jetstream/internal/directory": "handles, limits and usage of accounts and streams",
	"jetstream/internal/leader → jetstream/internal/health":    "errors of streams and consumers",
	"jetstream/internal/leader → jetstream/internal/nanos":     "times that do not overflow",
	"jetstream/internal/leader → jetstream/internal/output":    "output waits until its changes are safe",
	"jetstream/internal/leader → jetstream/internal/port":      "the messaging core and the runtime",
	"jetstream/internal/leader → jetstream/internal/reads":     "reads of messages from disk",
	"jetstream/internal/leader → jetstream/internal/replica":   "the stored state of streams",
	"jetstream/internal/leader → jetstream/internal/timers":    "the timers of a shard",
	"jetstream/internal/leader → jetstream/internal/transfer":  "snapshots and restores",
	"jetstream/internal/leader → jetstream/origin":             "mirrors and sources",
	"jetstream/internal/leader → jetstream/store":              "stored messages and the state of consumers",
	"jetstream/internal/leader → jetstream/stream":             "the rules of streams",
	"jetstream/internal/leader → sublist":                      "finds subjects that overlap",
	"jetstream/internal/leader → vfs":                          "buffers for reads from disk",

	"jetstream/internal/transfer → jetstream/api":            "requests, answers and their rules",
	"jetstream/internal/transfer → jetstream/backup":         "archives of streams",
	"jetstream/internal/transfer → jetstream/internal/call":  "requests to the API",
	"jetstream/internal/transfer → jetstream/internal/port":  "the messaging core and the runtime",
	"jetstream/internal/transfer → jetstream/internal/reads": "reads of messages from disk",
	"jetstream/internal/transfer → jetstream/store":          "stored messages and the state of consumers",

	"jetstream/internal/call → codec":                        "header blocks",
	"jetstream/internal/call → jetstream/api":                "requests, answers and their rules",
	"jetstream/internal/call → jetstream/internal/directory": "handles, limits and usage of accounts and streams",
	"jetstream/internal/call → jetstream/internal/health":    "errors of streams and consumers",
	"jetstream/internal/call → jetstream/internal/output":    "output waits until its changes are safe",
	"jetstream/internal/call → jetstream/internal/port":      "the messaging core and the runtime",

	"jetstream/internal/directory → jetstream/api":             "requests, answers and their rules",
	"jetstream/internal/directory → jetstream/internal/budget": "limits that follow the free memory",
	"jetstream/internal/directory → jetstream/internal/port":   "the messaging core and the runtime",

	"jetstream/internal/health → internal/base/logging":      "the interface of the log",
	"jetstream/internal/health → jetstream/engine":           "shards and assets of the engine",
	"jetstream/internal/health → jetstream/internal/replica": "the stored state of streams",
	"jetstream/internal/health → vfs":                        "tests open an engine on a disk in memory",

	"jetstream/internal/replica → jetstream/api":             "requests, answers and their rules",
	"jetstream/internal/replica → jetstream/backup":          "archives of streams",
	"jetstream/internal/replica → jetstream/engine":          "shards and assets of the engine",
	"jetstream/internal/replica → jetstream/internal/nanos":  "times that do not overflow",
	"jetstream/internal/replica → jetstream/internal/output": "output waits until its changes are safe",
	"jetstream/internal/replica → jetstream/internal/port":   "the messaging core and the runtime",
	"jetstream/internal/replica → jetstream/store":           "stored messages and the state of consumers",
	"jetstream/internal/replica → jetstream/stream":          "the rules of streams",

	"jetstream/internal/reads → jetstream/store": "stored messages and the state of consumers",
	"jetstream/internal/reads → vfs":             "buffers for reads from disk",

	"jetstream/internal/output → jetstream/internal/budget": "limits that follow the free memory",

	"jetstream/internal/assignment → jetstream/internal/budget": "the state that other servers refuse",
	"jetstream/internal/metagroup → jetstream/internal/budget":  "tells other servers which state it refuses",

	"jetstream/internal/output → jetstream/internal/port": "the messaging core and the runtime",

	"jetstream/internal/timers → internal/base/logging":    "the interface of the log",
	"jetstream/internal/timers → internal/base/minheap":    "the earliest timer comes first",
	"jetstream/internal/timers → jetstream/internal/nanos": "times that do not overflow",

	"jetstream/internal/port → internal/seams/peers":  "the feature levels of the servers",
	"jetstream/internal/port → internal/base/base62":  "the digits of ids",
	"jetstream/internal/port → internal/base/logging": "the interface of the log",
	"jetstream/internal/port → jetstream/api":         "requests, answers and their rules",

	"jetstream/internal/metagroup → internal/seams/peers":          "ids of servers, and frames to them",
	"jetstream/internal/metagroup → raft":                          "ids and states of groups",
	"jetstream/internal/metagroup → jetstream/api":                 "requests, answers and their rules",
	"jetstream/internal/metagroup → jetstream/internal/assignment": "the state of the meta group",
	"jetstream/internal/metagroup → jetstream/internal/directory":  "handles, limits and usage of accounts and streams",
	"raft → internal/base/invariant":                               "checks the transitions of a replica",
	"jetstream/engine → internal/base/invariant":                   "checks the transitions of a group, and the owner of a shard",
	"jetstream/internal/metagroup → internal/base/invariant":       "checks the transitions of a node",
	"jetstream/internal/metagroup → jetstream/internal/bootstrap":  "the identity and the cluster of this server",
	"jetstream/internal/metagroup → jetstream/internal/placement":  "chooses servers",
	"jetstream/internal/metagroup → jetstream/internal/port":       "the messaging core and the runtime",

	"jetstream/internal/catchup → internal/base/logging":         "the interface of the log",
	"jetstream/internal/catchup → internal/seams/peers":          "ids of servers",
	"jetstream/internal/catchup → raft":                          "ids and state of the replicas of a group",
	"jetstream/internal/catchup → jetstream/engine":              "shards and assets of the engine",
	"jetstream/internal/catchup → jetstream/internal/assignment": "the wanted members and configuration of a stream",
	"jetstream/internal/catchup → jetstream/internal/fabric":     "tells which servers are up",
	"jetstream/internal/catchup → jetstream/internal/health":     "errors of streams and consumers",
	"jetstream/internal/catchup → jetstream/internal/port":       "the messaging core and the runtime",
	"jetstream/internal/catchup → jetstream/internal/replica":    "the stored state of streams",
	"jetstream/internal/catchup → jetstream/store":               "stored messages and the state of consumers",
	"jetstream/internal/forward → internal/seams/peers":          "ids of servers",
	"jetstream/internal/forward → jetstream/api":                 "requests, answers and their rules",
	"jetstream/internal/forward → jetstream/internal/assignment": "the wanted members and configuration of a stream",
	"jetstream/internal/forward → jetstream/internal/call":       "requests to the API",
	"jetstream/internal/forward → jetstream/internal/endpoint":   "the table of the API",
	"jetstream/internal/forward → jetstream/internal/port":       "the messaging core and the runtime",
	"jetstream/internal/forward → sublist":                       "finds subjects that overlap",

	"internal/seams/drive → jetstream/engine": "a simulation opens and steps the engine",
	"internal/seams/drive → vfs":              "a simulation provides the disk",

	"jetstream/inspect → jetstream/commitlog":          "checks log files",
	"jetstream/inspect → jetstream/engine":             "tries to open a directory without changing it",
	"jetstream/inspect → jetstream/internal/bootstrap": "checks the identity of a member",
	"jetstream/inspect → jetstream/store":              "checks the files of streams and consumers",
	"jetstream/inspect → jetstream/store/seqset":       "ranges of lost messages",
	"jetstream/inspect → vfs":                          "reads files, and keeps trial changes in memory",

	"jetstream/stream → codec":                     "headers that the server adds",
	"jetstream/stream → jetstream/api":             "requests, answers and headers",
	"jetstream/stream → jetstream/store":           "stores the messages",
	"jetstream/stream → jetstream/store/seqset":    "sets of messages to remove",
	"jetstream/stream → jetstream/stream/schedule": "times of scheduled messages",
	"jetstream/stream → sublist":                   "filters of consumers",
	"jetstream/stream → sublist/transform":         "subjects of incoming and republished messages",
	"jetstream/stream → " + xxhash:                 "hashes of message ids",

	"jetstream/consumer → jetstream/internal/nanos": "times that do not overflow",
	"jetstream/store → jetstream/internal/nanos":    "times that do not overflow",
	"jetstream/stream → jetstream/internal/nanos":   "times that do not overflow",

	"jetstream → jetstream/internal/clock":                       "steady time and wall time",
	"jetstream/engine → jetstream/internal/clock":                "steady time and wall time",
	"jetstream/internal/port → jetstream/internal/clock":         "steady time and wall time",
	"jetstream/store → jetstream/internal/clock":                 "tells the times of a wrong clock",
	"jetstream/stream → jetstream/internal/clock":                "tells the times of a wrong clock",
	"jetstream/consumer → jetstream/internal/clock":              "tells the times of a wrong clock",
	"jetstream/internal/leader → jetstream/internal/clock":       "tells the times of a wrong clock",
	"jetstream/engine → jetstream/internal/nanos":                "times that do not overflow",
	"jetstream/origin → jetstream/internal/nanos":                "times that do not overflow",
	"jetstream → jetstream/internal/written":                     "the writes that gets have to show",
	"jetstream/internal/written → raft":                          "the witness of a strong get",
	"jetstream/internal/written → codec":                         "writes a header",
	"jetstream/internal/written → jetstream/api":                 "tests write acknowledgements",
	"jetstream/internal/written → internal/seams/peers":          "the seam to the messaging core",
	"jetstream/internal/written → jetstream/internal/assignment": "the streams that exist",

	"jetstream/consumer → jetstream/api":   "reply subjects for acknowledgements",
	"jetstream/consumer → jetstream/store": "reads messages and stores the consumer's state",

	"jetstream/origin → jetstream/internal/bookmark":          "tells the origin the last copied message",
	"jetstream/internal/leader → jetstream/internal/bookmark": "checks the last copied message of a mirror or source",

	"jetstream/origin → jetstream/internal/progress":            "keeps what a source has copied",
	"jetstream/internal/leader → jetstream/internal/progress":   "stores and shows what a source has copied",
	"jetstream/internal/progress → jetstream/api":               "configurations of sources",
	"jetstream/internal/progress → jetstream/internal/bookmark": "the last copied message",
	"jetstream/internal/progress → jetstream/internal/nanos":    "times that do not overflow",
	"jetstream/internal/added → jetstream/api":                  "names of headers",
	"jetstream/stream → jetstream/internal/added":               "limits leave out the headers of servers",
	"jetstream/internal/queues → jetstream/internal/added":      "the marks of a letter",
	"jetstream/internal/transfer → jetstream/internal/added":    "limits leave out the headers of servers",
	"jetstream/internal/progress → sublist":                     "compares filters",

	"jetstream/origin → codec":             "headers of requests and copies",
	"jetstream/origin → jetstream/api":     "requests to the API of the origin",
	"jetstream/origin → sublist/transform": "transforms the subjects of copied messages",

	"jetstream/backup → jetstream/api":          "states and configurations in archives",
	"jetstream/backup → jetstream/store":        "messages in archives",
	"jetstream/backup → jetstream/store/seqset": "deleted messages in archives of old servers",
	"jetstream/backup → " + compress:            "archives are S2 streams",

	"jetstream/api → codec":             "header blocks of statuses",
	"jetstream/api → sublist":           "checks the subjects in configurations",
	"jetstream/api → sublist/transform": "checks the subject transforms in configurations",

	"jetstream/engine → jetstream/commitlog":    "makes the changes of all streams durable",
	"jetstream/engine → raft":                   "replicates the streams of groups",
	"jetstream/engine → " + compress:            "compresses the consumers in the checkpoint of a group",
	"jetstream/engine → internal/base/step":     "runs without goroutines in a simulation",
	"jetstream/engine → jetstream/store":        "the storage of streams and consumers",
	"jetstream/engine → jetstream/store/seqset": "ranges of lost messages",
	"jetstream/engine → vfs":                    "all access to files",
	"jetstream/engine → " + xxhash:              "checksums of the catalog",

	"jetstream/store → internal/base/invariant": "asserts its invariants",
	"jetstream/store → jetstream/store/seqset":  "deleted sequences",

	"jetstream/store → jetstream/store/internal/subjectindex":             "finds messages by subject",
	"jetstream/store/subjecttree → jetstream/store/internal/subjectindex": "holds the subjects",

	"jetstream/store → jetstream/store/timewheel": "finds expired messages",
	"jetstream/store → vfs":                       "all access to files",
	"jetstream/store → " + compress:               "S2 compression of blocks",
	"jetstream/store → " + xcrypto:                "ChaCha20-Poly1305",
	"jetstream/store → " + xxhash:                 "checksums of records",

	"jetstream/commitlog → internal/base/step":    "runs without goroutines in a simulation",
	"jetstream/commitlog → vfs":                   "all access to files",
	"jetstream/commitlog → internal/seams/survey": "histograms of the times of the disk",
	"jetstream/commitlog → " + xxhash:             "checksums of records",

	"jetstream → jetstream/internal/gate":                     "carries publishes over a change of their leader",
	"jetstream → jetstream/internal/slowness":                 "finds out whether the server lacks processor time",
	"jetstream/internal/gate → internal/seams/peers":          "the seam to the messaging core",
	"jetstream/internal/gate → jetstream/internal/assignment": "the subjects and servers of streams",
	"jetstream/internal/gate → jetstream/internal/port":       "timers, random numbers and feature levels",
	"jetstream/internal/gate → sublist":                       "finds the stream of a subject",

	"jetstream/internal/assignment → internal/seams/peers": "ids of servers",
	"jetstream/internal/assignment → raft":                 "ids of groups and replicas",
	"jetstream/internal/assignment → jetstream/api":        "configurations of streams",

	"jetstream/internal/bootstrap → internal/seams/peers":          "ids of servers and clusters",
	"jetstream/internal/bootstrap → raft":                          "ids of replicas, and what is known about peers",
	"jetstream/internal/bootstrap → vfs":                           "the identity file",
	"jetstream/internal/placement → internal/seams/peers":          "ids of servers",
	"jetstream/internal/placement → jetstream/api":                 "the wishes of a stream, and errors",
	"jetstream/internal/placement → jetstream/internal/assignment": "resources of servers, and their streams",

	"jetstream → internal/seams/peers":                             "the connections to the other servers of a cluster",
	"jetstream → raft":                                             "the identity and the budgets of raft",
	"jetstream → jetstream/internal/assignment":                    "the host and the meta group share one view",
	"jetstream → jetstream/internal/metagroup":                     "this server's part in the meta group",
	"jetstream → jetstream/internal/admission":                     "holds the publishers of full streams on their own servers",
	"jetstream/internal/host → jetstream/internal/admission":       "reports full streams",
	"jetstream/internal/admission → internal/seams/peers":          "frames, and the seam to the messaging core",
	"jetstream/internal/admission → jetstream/internal/assignment": "the ids and subjects of streams",
	"jetstream/internal/admission → jetstream/internal/fabric":     "tells which servers are up",
	"jetstream/internal/admission → jetstream/internal/port":       "timers and feature levels",
	"jetstream/internal/admission → sublist":                       "finds the stream of a subject",

	"jetstream → jetstream/internal/fabric":    "connects the parts with those of other servers",
	"jetstream → jetstream/internal/bootstrap": "the identity of a member's data directory",

	"jetstream/internal/fabric → internal/seams/peers": "the connections to other servers",
	"jetstream/internal/fabric → raft":                 "heartbeats, and the groups of each shard",

	"raft → " + etcdraft:           "consensus",
	"raft → " + protobuf:           "the library's encoding of changes of members",
	"raft → internal/base/minheap": "planned campaigns",
	"raft → internal/seams/peers":  "sends frames to other servers",

	"vfs → " + unix: "direct I/O, preallocation and syncs of a disk",

	"delivery → account":              "accounts separate messages; exports and imports connect accounts",
	"delivery → codec":                "encodes the lines for clients",
	"delivery → internal/seams/peers": "a server keeps the JetStream requests of its own clients",
	"delivery → loop":                 "queues messages for connections",
	"delivery → sublist":              "finds the subscriptions that match a subject",

	"delivery → delivery/internal/latency": "measures services",
	"delivery → delivery/internal/tracing": "records what happens to a message",

	"delivery/internal/latency → codec":                     "reads the headers that ask for a measurement",
	"delivery/internal/latency → delivery/internal/tracing": "the traceparent header",
	"delivery/internal/tracing → codec":                     "the header that names the coding",
	"delivery/internal/tracing → internal/base/logging":     "the interface of the log",
	"delivery/internal/tracing → " + compress:               "compresses traces if the receiver asks for it",

	"account/claimstore → account/operator": "reads the issue and expiry times of tokens",
	"account/claimstore → vfs":              "creates a folder that survives a power cut",
	"account/claimstore → " + nkeys:         "file names are public keys",

	"account/operator → internal/base/postquantum": "refuses tokens with such keys",
	"account/operator → account":                   "converts claims into account definitions",
	"account/operator → sublist":                   "checks the subjects that permission templates produce",
	"account/operator → sublist/transform":         "subject mappings in claims",
	"account/operator → " + jwt:                    "claims of accounts and users in operator mode",
	"account/operator → " + nkeys:                  "requests and answers of auth callouts are signed and encrypted",

	"account → sublist":           "the subscriptions of an account are a subject list",
	"account → sublist/transform": "imports and mappings change subjects",
	"account → " + nkeys:          "clients sign nonces with their keys",
	"account → " + xcrypto:        "checks bcrypt hashes of passwords",

	"loop/epoll → " + unix: "epoll and eventfd",
	"loop/epoll → loop":    "implements loop.Engine",

	"loop/uring → " + unix: "io_uring and eventfd",
	"loop/uring → loop":    "implements loop.Engine",

	"loop/gnet → " + gnet: "the engine uses its poller",
	"loop/gnet → loop":    "implements loop.Engine",
	"loop/gnet → " + unix: "a pipe that wakes a loop with work left",

	"loop → " + gnet:                                "socket options and accepting",
	"loop → " + unix:                                "reads and writes sockets",
	"loop → internal/base/machine/cpus":             "pins loops",
	"internal/base/machine/cpus → " + unix:          "the affinity of threads",
	"server → internal/base/machine/cpus":           "chooses and checks the CPUs of loops and shards",
	"jetstream/engine → internal/base/machine/cpus": "pins shards",
	"loop → loop/internal/gauge":                    "counts outbound memory",
	"loop → loop/internal/table":                    "connections by descriptor, staged output by slot",
	"loop/epoll → loop/internal/table":              "the state of descriptors",
	"loop/gnet → loop/internal/table":               "the state of descriptors",
	"loop/uring → loop/internal/table":              "the state of descriptors",

	"loop → internal/base/fair": "TLS handshakes take turns",

	"server → internal/base/machine": "loops and polling follow the CPU quota",
	"loop → internal/base/machine":   "the limits of the machine and the container",

	"internal/base/machine → " + unix: "the memory of the machine",

	"codec/websocket → " + compress: "compresses and decompresses messages",

	"sublist/transform → sublist": "checks the subjects of transforms",

	"server → internal/base/logging":                 "the interface of the log",
	"monitor → internal/base/logging":                "the interface of the log",
	"certs → internal/base/logging":                  "the interface of the log",
	"delivery → internal/base/logging":               "the interface of the log",
	"internal/base/watchdog → internal/base/logging": "the interface of the log",

	"jetstream/origin → internal/base/base62": "names of consumers",
	"jetstream/api → internal/base/base62":    "subjects for flow control",
	"delivery → internal/base/base62":         "reply subjects of service imports",
	"account → internal/base/base62":          "the name of the hidden user",
	"sublist → internal/base/base62":          "hashes of names",

	"jetstream → jetstream/internal/lifecycle":                "the local replicas of a cluster",
	"jetstream/internal/front → jetstream/internal/lifecycle": "followers keep copies of pull requests",
	"jetstream/internal/meta → jetstream/internal/lifecycle":  "consumers of a later version",

	"jetstream/internal/lifecycle → internal/base/invariant":       "checks transitions",
	"jetstream/internal/lifecycle → internal/seams/peers":          "ids of servers and feature levels",
	"jetstream/internal/lifecycle → internal/seams/survey":         "the last checkpoint of the meta group",
	"jetstream/internal/lifecycle → jetstream/api":                 "requests, answers and their rules",
	"jetstream/internal/lifecycle → jetstream/engine":              "shards and assets of the engine",
	"jetstream/internal/lifecycle → jetstream/internal/assignment": "the wanted replicas and configuration of a stream",
	"jetstream/internal/lifecycle → jetstream/internal/directory":  "handles, limits and usage of accounts and streams",
	"jetstream/internal/lifecycle → jetstream/internal/fabric":     "tells which servers are up",
	"jetstream/internal/lifecycle → jetstream/internal/failover":   "the clients of a failed leader",
	"jetstream/internal/lifecycle → jetstream/internal/freshness":  "decides about direct gets",
	"jetstream/internal/lifecycle → jetstream/internal/growth":     "changes of a stream's servers",
	"jetstream/internal/lifecycle → jetstream/internal/handover":   "planned changes of the leader",
	"jetstream/internal/lifecycle → jetstream/internal/host":       "the tasks and timers of a stream",
	"jetstream/internal/lifecycle → jetstream/internal/joining":    "the consumers of imported replicas",
	"jetstream/internal/lifecycle → jetstream/internal/leader":     "the leaders of streams",
	"jetstream/internal/lifecycle → jetstream/internal/nanos":      "times that do not overflow",
	"jetstream/internal/lifecycle → jetstream/internal/output":     "output waits until its changes are safe",
	"jetstream/internal/lifecycle → jetstream/internal/port":       "the messaging core and the runtime",
	"jetstream/internal/lifecycle → jetstream/internal/repair":     "asks other servers for damaged messages",
	"jetstream/internal/lifecycle → jetstream/internal/replica":    "the stored state of streams",
	"jetstream/internal/lifecycle → jetstream/internal/salvage":    "damage on all replicas",
	"jetstream/internal/lifecycle → jetstream/internal/timers":     "the timers of a shard",
	"jetstream/internal/lifecycle → jetstream/internal/transfer":   "snapshots and restores",
	"jetstream/internal/lifecycle → jetstream/internal/written":    "the writes that gets have to show",
	"jetstream/internal/lifecycle → jetstream/store":               "stored messages and the state of consumers",
	"jetstream/internal/lifecycle → raft":                          "ids and state of the replicas of a group",

	"jetstream/internal/handover → internal/base/invariant":   "checks transitions",
	"jetstream/internal/handover → jetstream/internal/host":   "the tasks and timers of a stream",
	"jetstream/internal/handover → jetstream/internal/timers": "the timers of a shard",
	"jetstream/internal/handover → raft":                      "ids and state of the replicas of a group",

	"jetstream/internal/salvage → internal/seams/peers":          "ids of servers and feature levels",
	"jetstream/internal/salvage → jetstream/consumer":            "rewinds the consumers of a salvaged stream",
	"jetstream/internal/salvage → jetstream/engine":              "shards and assets of the engine",
	"jetstream/internal/salvage → jetstream/internal/assignment": "the wanted replicas and configuration of a stream",
	"jetstream/internal/salvage → jetstream/internal/host":       "the tasks and timers of a stream",
	"jetstream/internal/salvage → jetstream/internal/leader":     "the leaders of streams",
	"jetstream/internal/salvage → jetstream/internal/repair":     "asks other servers for damaged messages",
	"jetstream/internal/salvage → jetstream/internal/replica":    "the stored state of streams",
	"jetstream/internal/salvage → jetstream/internal/timers":     "the timers of a shard",
	"jetstream/internal/salvage → internal/base/machine":         "a failing device counts as damage",
	"jetstream/internal/salvage → jetstream/store":               "stored messages and the state of consumers",
	"jetstream/internal/salvage → jetstream/store/seqset":        "lost messages",
	"jetstream/internal/salvage → raft":                          "ids and state of the replicas of a group",

	"jetstream/internal/repair → internal/seams/peers":          "ids of servers and feature levels",
	"jetstream/internal/repair → jetstream/internal/assignment": "the wanted replicas and configuration of a stream",
	"jetstream/internal/repair → jetstream/internal/host":       "the tasks and timers of a stream",
	"jetstream/internal/repair → jetstream/internal/reads":      "reads of messages from disk",
	"jetstream/internal/repair → jetstream/internal/timers":     "the timers of a shard",
	"jetstream/internal/repair → jetstream/store":               "stored messages and the state of consumers",
	"jetstream/internal/repair → raft":                          "ids and state of the replicas of a group",

	"jetstream/internal/growth → jetstream/api":                 "requests, answers and their rules",
	"jetstream/internal/growth → jetstream/internal/assignment": "the wanted replicas and configuration of a stream",
	"jetstream/internal/growth → jetstream/internal/host":       "the tasks and timers of a stream",
	"jetstream/internal/growth → jetstream/internal/timers":     "the timers of a shard",
	"jetstream/internal/growth → raft":                          "ids and state of the replicas of a group",

	"jetstream/internal/failover → internal/seams/peers":      "ids of servers and feature levels",
	"jetstream/internal/failover → jetstream/api":             "requests, answers and their rules",
	"jetstream/internal/failover → jetstream/engine":          "shards and assets of the engine",
	"jetstream/internal/failover → jetstream/internal/fabric": "tells which servers are up",
	"jetstream/internal/failover → jetstream/internal/host":   "the tasks and timers of a stream",
	"jetstream/internal/failover → jetstream/internal/leader": "the leaders of streams",
	"jetstream/internal/failover → jetstream/internal/nanos":  "times that do not overflow",
	"jetstream/internal/failover → jetstream/internal/output": "output waits until its changes are safe",
	"jetstream/internal/failover → jetstream/internal/port":   "the messaging core and the runtime",
	"jetstream/internal/failover → jetstream/internal/timers": "the timers of a shard",
	"jetstream/internal/failover → jetstream/store":           "stored messages and the state of consumers",
	"jetstream/internal/failover → raft":                      "ids and state of the replicas of a group",

	"jetstream/internal/freshness → internal/seams/peers":          "ids of servers and feature levels",
	"jetstream/internal/freshness → jetstream/api":                 "requests, answers and their rules",
	"jetstream/internal/freshness → jetstream/engine":              "shards and assets of the engine",
	"jetstream/internal/freshness → jetstream/internal/assignment": "the wanted replicas and configuration of a stream",
	"jetstream/internal/freshness → jetstream/internal/fabric":     "tells which servers are up",
	"jetstream/internal/freshness → jetstream/internal/host":       "the tasks and timers of a stream",
	"jetstream/internal/freshness → jetstream/internal/port":       "the messaging core and the runtime",
	"jetstream/internal/freshness → jetstream/internal/timers":     "the timers of a shard",
	"jetstream/internal/freshness → jetstream/internal/written":    "the writes that gets have to show",
	"jetstream/internal/freshness → raft":                          "ids and state of the replicas of a group",

	"jetstream/internal/handover → jetstream/internal/notes": "the kinds of notes",
	"jetstream/internal/failover → jetstream/internal/notes": "the kinds of notes",
	"jetstream/internal/gate → jetstream/internal/fastpath":  "which publishes may be sent again",
	"jetstream/stream → jetstream/internal/fastpath":         "the fast paths that a configuration forbids",
	"jetstream/internal/fastpath → jetstream/api":            "the configuration of a stream",

	"jetstream/internal/salvage → jetstream/internal/port":                 "the messaging core and the runtime",
	"jetstream/internal/scripted/shardtest → internal/base/step":           "runs the actors of the engine",
	"jetstream/internal/scripted/shardtest → jetstream/api":                "configurations, requests and answers",
	"jetstream/internal/scripted/shardtest → jetstream/engine":             "the engine of the shard",
	"jetstream/internal/scripted/shardtest → jetstream/internal/budget":    "the memory of the shard",
	"jetstream/internal/scripted/shardtest → jetstream/internal/call":      "requests to the API",
	"jetstream/internal/scripted/shardtest → jetstream/internal/directory": "the account and its limits",
	"jetstream/internal/scripted/shardtest → jetstream/internal/health":    "errors of streams",
	"jetstream/internal/scripted/shardtest → jetstream/internal/host":      "the streams of the shard",
	"jetstream/internal/scripted/shardtest → jetstream/internal/leader":    "the leaders of streams",
	"jetstream/internal/scripted/shardtest → jetstream/internal/output":    "marks of the log",
	"jetstream/internal/scripted/shardtest → jetstream/internal/port":      "the messaging core and the runtime",
	"jetstream/internal/scripted/shardtest → jetstream/internal/reads":     "reads from disk",
	"jetstream/internal/scripted/shardtest → jetstream/internal/replica":   "the stored state of streams",
	"jetstream/internal/scripted/shardtest → jetstream/internal/scripted":  "records effects",
	"jetstream/internal/scripted/shardtest → jetstream/store":              "stored messages",
	"jetstream/internal/scripted/shardtest → sublist":                      "finds the receiver of a subject",
	"jetstream/internal/scripted/shardtest → vfs":                          "a disk in memory",

	"jetstream/internal/scripted → internal/base/logging":     "the interface of the log",
	"jetstream/internal/scripted → jetstream/internal/timers": "the timers of a shard",

	"jetstream/internal/host → codec":                        "the status for a subject without responders",
	"jetstream/internal/host → internal/formats/feed":        "restores that follow a stream",
	"jetstream/internal/host → internal/base/logging":        "the interface of the log",
	"jetstream/internal/host → internal/seams/peers":         "ids of servers",
	"jetstream/internal/host → jetstream/api":                "requests, answers and their rules",
	"jetstream/internal/host → jetstream/backup":             "archives of streams",
	"jetstream/internal/host → jetstream/commitlog":          "a restore waits for a sync",
	"jetstream/internal/host → jetstream/engine":             "shards and assets of the engine",
	"jetstream/internal/host → jetstream/internal/call":      "requests to the API",
	"jetstream/internal/host → jetstream/internal/directory": "handles, limits and usage of accounts and streams",
	"jetstream/internal/host → jetstream/internal/health":    "errors of streams and consumers",
	"jetstream/internal/host → jetstream/internal/leader":    "the leaders of streams",
	"jetstream/internal/host → jetstream/internal/output":    "output waits until its changes are safe",
	"jetstream/internal/host → jetstream/internal/port":      "the messaging core and the runtime",
	"jetstream/internal/host → jetstream/internal/queues":    "which streams have strong reads",
	"jetstream/internal/host → jetstream/internal/reads":     "reads of messages from disk",
	"jetstream/internal/host → jetstream/internal/replica":   "the stored state of streams",
	"jetstream/internal/host → jetstream/internal/timers":    "the timers of a shard",
	"jetstream/internal/host → jetstream/internal/written":   "the writes that gets have to show",
	"jetstream/internal/host → jetstream/origin":             "mirrors and sources",
	"jetstream/internal/host → jetstream/store":              "stored messages and the state of consumers",
	"jetstream/internal/host → jetstream/store/seqset":       "messages that a feed removes",
	"jetstream/internal/host → jetstream/stream":             "the rules of streams",

	"jetstream/stream → internal/base/minheap":   "schedules by their time",
	"jetstream/consumer → internal/base/minheap": "pending messages by their deadline",
	"jetstream/engine → internal/base/minheap":   "streams by their next expiry",

	"server → " + nuid:   "the name of a cluster without one",
	"delivery → " + nuid: "ids of events",
}

// testEdges lists imports that only the tests of a package may have.
var testEdges = map[string]string{
	"internal/commands/backups → " + natsgo:                      "the client",
	"internal/commands/backups → internal/protocols/objectstore": "the saved backup",
	"internal/commands/backups → internal/seams/survey":          "the age of the backup",
	"internal/commands/backups → config":                         "a server in the process",
	"internal/commands/backups → internal/assembly":              "a server in the process",
	"internal/commands/backups → server":                         "a server in the process",
	"internal/commands/backups → internal/testworld/bucket":      "a failing place",
	"internal/formats/points → internal/testworld/bucket":        "a failing place",

	"jetstream → internal/testworld/recorded":     "compares with the answers of nats-server",
	"jetstream/api → internal/testworld/recorded": "compares with the answers of nats-server",

	"internal/base/park → " + unix:                "ids of threads, and pipes",
	"jetstream/commitlog → internal/base/machine": "the CPU time of benchmarks",
	"internal/commands/bench → " + unix:           "raises the peak of memory",

	"internal/commands/migrate → internal/testworld/filled":     "a consumer's state with every piece",
	"internal/commands/storeimport → internal/testworld/filled": "a consumer's state with every piece",
	"jetstream/consumer → internal/testworld/filled":            "a consumer's state with every piece",
	"jetstream/engine → internal/testworld/filled":              "a consumer's state with every piece",
	"jetstream/internal/joining → internal/testworld/filled":    "a consumer's state with every piece",
	"jetstream/internal/replica → internal/testworld/filled":    "a consumer's state with every piece",
	"jetstream → internal/testworld/outage":                     "reads that fail for a while",
	"jetstream/consumer → internal/testworld/outage":            "reads that fail for a while",
	"jetstream/store → internal/testworld/outage":               "reads that fail for a while",
	"jetstream/stream → internal/testworld/outage":              "reads that fail for a while",
	"jetstream/store → internal/testworld/filled":               "a consumer's state with every piece",
	"jetstream/internal/replica → vfs":                          "a disk for restores",

	"jetstream/internal/handover → jetstream/internal/scripted": "scripted tests",
	"jetstream/internal/repair → jetstream/internal/scripted":   "scripted tests",
	"jetstream/internal/growth → jetstream/internal/scripted":   "scripted tests",

	"jetstream/internal/failover → jetstream/internal/scripted/shardtest":  "scripted tests on a real shard",
	"jetstream/internal/freshness → jetstream/internal/queues":             "the setting for strong reads",
	"jetstream/internal/freshness → jetstream/internal/scripted/shardtest": "scripted tests on a real shard",
	"jetstream/internal/host → jetstream/internal/scripted/shardtest":      "scripted tests on a real shard",
	"jetstream/internal/leader → jetstream/internal/host":                  "the streams of the shard",
	"jetstream/internal/leader → jetstream/internal/scripted/shardtest":    "scripted tests on a real shard",
	"jetstream/internal/lifecycle → jetstream/internal/scripted/shardtest": "scripted tests on a real shard",
	"jetstream/internal/meta → jetstream/internal/front":                   "brings requests to the controller",
	"jetstream/internal/meta → jetstream/internal/scripted/shardtest":      "scripted tests on a real shard",
	"jetstream/internal/salvage → jetstream/internal/scripted/shardtest":   "scripted tests on a real shard",

	"internal/testworld/sim → jetstream/api": "scripts read the answers of the API",

	"jetstream/internal/forward → raft":                         "ids of members",
	"jetstream/internal/forward → jetstream/internal/directory": "the account of a request",

	"internal/protocols/mqtt/topic → sublist": "compares the matching of subjects with that of topics",
	"cmd/peregrine → jetstream/engine":        "creates directories for the tests of the sub-command store",

	"account/claimstore → " + jwt: "creates the tokens to store",

	"jetstream/internal/admission → jetstream/api":            "configurations of the streams in the tests",
	"jetstream/internal/host → jetstream/internal/assignment": "the cluster in the tests of limits",
	"jetstream/internal/host → jetstream/internal/fabric":     "the same",
	"jetstream/internal/gate → jetstream/api":                 "configurations of the streams in the tests",

	"jetstream/internal/placement → raft":                     "ids of founders",
	"jetstream/internal/metagroup → internal/testworld/seeds": "repeatable random tests",
	"jetstream/internal/metagroup → vfs":                      "disks for identity files",

	"account/claimstore → internal/testworld/seeds":            "repeatable random tests",
	"account → internal/testworld/seeds":                       "repeatable random tests",
	"codec → internal/testworld/seeds":                         "repeatable random tests",
	"codec/websocket → internal/testworld/seeds":               "repeatable random tests",
	"jetstream → sublist":                                      "the test core matches subjects",
	"jetstream → internal/testworld/seeds":                     "repeatable random tests",
	"jetstream/api → internal/testworld/seeds":                 "repeatable random tests",
	"internal/formats/natsstore → internal/testworld/seeds":    "repeatable random tests",
	"internal/commands/storeimport → internal/testworld/seeds": "repeatable random tests",
	"jetstream/commitlog → internal/testworld/seeds":           "repeatable random tests",
	"jetstream/consumer → internal/testworld/seeds":            "repeatable random tests",
	"jetstream/consumer → vfs":                                 "tests keep messages on a disk in memory",
	"jetstream/engine → internal/testworld/seeds":              "repeatable random tests",
	"jetstream/inspect → internal/testworld/seeds":             "repeatable random tests",
	"jetstream/store → internal/testworld/seeds":               "repeatable random tests",
	"jetstream/stream → internal/testworld/seeds":              "repeatable random tests",
	"jetstream/origin → internal/testworld/seeds":              "repeatable random tests",
	"jetstream/origin → sublist":                               "subject filters in the simulated origin",
	"internal/base/minheap → internal/testworld/seeds":         "repeatable random tests",
	"sublist → internal/testworld/seeds":                       "repeatable random tests",
	"sublist/transform → internal/testworld/seeds":             "repeatable random tests",

	"cluster/internal/route → cluster/internal/gateway":  "the simulation runs all kinds of links",
	"cluster/internal/route → cluster/internal/leaf":     "the simulation runs all kinds of links",
	"cluster/internal/route → loop/gnet":                 "an engine for the loops under test",
	"cluster/internal/route → internal/testworld/seeds":  "repeatable random tests",
	"cluster/internal/bundle → internal/testworld/seeds": "repeatable random tests",
	"cluster/internal/link → internal/testworld/seeds":   "repeatable random tests",

	"raft → internal/testworld/seeds": "repeatable random tests",
	"raft → jetstream/commitlog":      "simulated servers store their records in the real log",
	"raft → vfs":                      "a disk in memory that loses unsynced writes",

	"cluster/internal/peer → account":                "checks passwords",
	"cluster/internal/peer → cluster/internal/route": "lanes use the port and the logins of routes",
	"cluster/internal/peer → delivery":               "routes need a hub",
	"cluster/internal/peer → loop/gnet":              "an engine for the loops under test",
	"cluster/internal/peer → " + xcrypto:             "creates password hashes",

	"internal/testworld/sim → codec":                    "planted faults change headers",
	"internal/testworld/sim → internal/testworld/seeds": "the flag -seed",
	"internal/testworld/sim → jetstream/engine":         "planted faults in the engine",
	"internal/testworld/sim → vfs":                      "planted faults in the disk",

	"delivery → loop/gnet": "an engine for the loops under test",

	"monitor → config":                     "compares /varz with the option table",
	"config → config/corpus":               "the shared corpus of configuration files",
	"server → " + xcrypto:                  "creates password hashes",
	"server → loop/gnet":                   "an engine for the server under test",
	"server → loop/epoll":                  "an engine for the server under test, chosen by ENGINE",
	"server → loop/uring":                  "an engine for the server under test, chosen by ENGINE",
	"loop/enginetest → loop":               "the interface under test",
	"loop/enginetest → internal/base/park": "runs the tests with loops that share a thread",
	"loop/enginetest → loop/epoll":         "one of the engines under test",
	"loop/enginetest → loop/gnet":          "one of the engines under test",
	"loop/enginetest → loop/uring":         "one of the engines under test",
	"loop/enginetest → " + unix:            "creates sockets",
}

// Other modules, by their path in go.mod.
const (
	compress     = "github.com/klauspost/compress"
	etcdraft     = "go.etcd.io/raft/v3"
	porcupine    = "github.com/anishathalye/porcupine"
	protobuf     = "google.golang.org/protobuf"
	gnet         = "github.com/panjf2000/gnet/v2"
	jose         = "github.com/go-jose/go-jose/v4"
	jwt          = "github.com/nats-io/jwt/v2"
	highwayhash  = "github.com/minio/highwayhash"
	hdrhistogram = "github.com/HdrHistogram/hdrhistogram-go"
	minio        = "github.com/minio/minio-go/v7"
	natsgo       = "github.com/nats-io/nats.go"
	nkeys        = "github.com/nats-io/nkeys"
	nuid         = "github.com/nats-io/nuid"
	unix         = "golang.org/x/sys"
	xcrypto      = "golang.org/x/crypto"
	xterm        = "golang.org/x/term"
	xxhash       = "github.com/cespare/xxhash/v2"

	prometheus      = "github.com/prometheus/client_golang"
	prometheusModel = "github.com/prometheus/client_model"
)

// pure lists packages without I/O, and the standard packages that they must not import.
var pure = map[string][]string{
	"codec":   {"net", "os", "os/exec", "syscall", "time"},
	"sublist": {"net", "os", "os/exec", "syscall"},

	"sublist/transform": {"net", "os", "os/exec", "syscall", "time"},
}

// source is one Go file and what it imports.
type source struct {
	folder  string // relative to the root, "." for the root itself
	file    string
	test    bool
	imports []string
	text    string
}

func TestImportsPointDownwards(t *testing.T) {
	modules := requiredModules(t)
	used := map[string]bool{}
	for _, s := range sources(t) {
		for _, imported := range s.imports {
			target, isStandard := node(imported, modules)
			switch {
			case isStandard && !s.test && slices.Contains(pure[s.folder], imported):
				t.Errorf("%s imports %s, but %s/ does no I/O", s.file, imported, s.folder)
			case isStandard || target == s.folder:
			default:
				edge := s.folder + " → " + target
				used[edge] = true
				if !allowed(edge, s.test) {
					t.Errorf("%s: the import %q is not in the list edges of layout_test.go", s.file, edge)
				}
			}
		}
	}
	for _, list := range []map[string]string{edges, testEdges} {
		for edge, reason := range list {
			if reason == "" {
				t.Errorf("%q has no reason", edge)
			}
			if !used[edge] {
				t.Errorf("%q is allowed but nothing imports it: remove the line", edge)
			}
		}
	}
}

func allowed(edge string, test bool) bool {
	if _, ok := edges[edge]; ok {
		return true
	}
	_, ok := testEdges[edge]
	return ok && test
}

func TestImportsFollowTheOrder(t *testing.T) {
	for edge := range edges {
		from, to, _ := strings.Cut(edge, " → ")
		if strings.Contains(to, ".") {
			continue // another module
		}
		above, below := slices.Index(order, from), slices.Index(order, to)
		if above < 0 || below < 0 {
			t.Errorf("%q: one of the packages is not in the list order", edge)
		} else if above >= below {
			t.Errorf("%q points upwards, see the list order", edge)
		}
	}
}

// layers lists the folders of internal/ from the top to the bottom. A package in one of them imports none from an earlier one.
var layers = []string{
	"commands",  // operators' commands: load generators and converters, above the server
	"assembly",  // the options of all parts, made from the configuration
	"testworld", // simulations and seeds; the program contains none of them
	"protocols", // what clients speak besides NATS
	"auth",      // who may connect, and how fast they may publish
	"formats",   // stored and transferred data that the server shares with the commands
	"seams",     // interfaces and plain data between parts that must not import each other
	"base",      // small packages below the server; they import only each other
}

// importers has the folders that may import a layer, if not all may.
var importers = map[string][]string{
	"commands":  {"cmd/", "internal/commands/"},
	"testworld": {"internal/testworld/"},
}

func TestInternalShowsItsLayers(t *testing.T) {
	layerOf := func(folder string) string {
		if parts := strings.Split(folder, "/"); parts[0] == "internal" && len(parts) > 1 {
			return parts[1]
		}
		return ""
	}
	for _, s := range sources(t) {
		if strings.HasPrefix(s.file, "internal/") && !slices.Contains(layers, layerOf(s.folder)) {
			t.Errorf("%s is in none of the folders of the list layers", s.file)
		}
	}
	for edge := range edges {
		from, to, _ := strings.Cut(edge, " → ")
		users := importers[layerOf(to)]
		if len(users) > 0 && !slices.ContainsFunc(users, func(user string) bool { return strings.HasPrefix(from, user) }) {
			t.Errorf("%q: only %q may import internal/%s", edge, users, layerOf(to))
		}
		if layerOf(to) != "" && slices.Index(layers, layerOf(from)) > slices.Index(layers, layerOf(to)) {
			t.Errorf("%q points upwards, see the list layers", edge)
		}
		if layerOf(from) == "base" && layerOf(to) != "base" && slices.Contains(order, to) {
			t.Errorf("%q: internal/base imports only itself", edge)
		}
	}
}

// methodsMax is the number of methods that no type may exceed. From methodsMany on, a type is in the list largeTypes.
const methodsMax, methodsMany = 150, 100

// largeTypes has the number of methods of each large type. A number may only fall: give new methods to a part with state of its own.
var largeTypes = map[string]int{
	"jetstream/consumer.Consumer": 144,
	"raft.Replica":                142,
	"server.Server":               135,
	"jetstream/store.Messages":    128,
	"jetstream/stream.Stream":     125,
	"jetstream/engine.Group":      120,
	"server.session":              113,
	"loop.Loop":                   109,
}

// Promised methods that only forward do not count, because they cannot be removed.
func TestLargeTypesDoNotGrow(t *testing.T) {
	promised, err := os.ReadFile("conformance/promise/names_test.go")
	if err != nil {
		t.Fatal(err)
	}
	methods := map[string]map[string]bool{} // the files of different systems repeat names
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), s.file, s.text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Recv == nil {
				continue
			}
			receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*"), "[")
			if forwards(f) && bytes.Contains(promised, fmt.Appendf(nil, "%s.%s).%s\n", file.Name, receiver, f.Name)) {
				continue
			}
			name := s.folder + "." + receiver
			if methods[name] == nil {
				methods[name] = map[string]bool{}
			}
			methods[name][f.Name.Name] = true
		}
	}
	for name, all := range methods {
		switch n, listed := len(all), largeTypes[name]; {
		case n > methodsMax || n > max(listed, methodsMany):
			t.Errorf("%s has grown to %d methods: move some to a part that owns their state", name, n)
		case n < listed:
			t.Errorf("%s has only %d methods: lower its number in largeTypes, or remove it at %d", name, n, methodsMany)
		}
	}
	for name := range largeTypes {
		if methods[name] == nil {
			t.Errorf("%s is in largeTypes, but has no methods", name)
		}
	}
}

// forwards reports whether f is exported, and does nothing but call a method or a function of another package.
func forwards(f *ast.FuncDecl) bool {
	if !f.Name.IsExported() || f.Body == nil || len(f.Body.List) != 1 {
		return false
	}
	var only ast.Expr
	switch statement := f.Body.List[0].(type) {
	case *ast.ExprStmt:
		only = statement.X
	case *ast.ReturnStmt:
		if len(statement.Results) == 1 {
			only = statement.Results[0]
		}
	}
	call, isCall := only.(*ast.CallExpr)
	return isCall && strings.Contains(types.ExprString(call.Fun), ".")
}

// systemFolders may have code that differs by system, and use the system's own interfaces.
var systemFolders = []string{"loop/", "vfs/", "internal/base/machine/", "cmd/"}

const systems = `(unix|linux|darwin|freebsd|windows|amd64|arm64|arm)`

var (
	systemName    = regexp.MustCompile(`_` + systems + `\.go$`)
	systemTag     = regexp.MustCompile(`(?m)^//go:build .*\b` + systems + `\b`)
	systemBranch  = regexp.MustCompile(`runtime\.GO(OS|ARCH) [=!]=|switch runtime\.GO(OS|ARCH)`)
	systemPackage = regexp.MustCompile(`^(syscall|log/syslog|golang.org/x/sys/.*)$`)
)

func TestSystemsDifferInFewPlaces(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || slices.ContainsFunc(systemFolders, func(folder string) bool { return strings.HasPrefix(s.file, folder) }) {
			continue
		}
		if systemName.MatchString(s.file) || systemTag.MatchString(s.text) || systemBranch.MatchString(s.text) ||
			slices.ContainsFunc(s.imports, systemPackage.MatchString) {
			t.Errorf("%s depends on the system; move that part to one of %q", s.file, systemFolders)
		}
	}
}

// Templates call methods by name. With them the linker keeps all exported methods, and the program is an eighth larger.
func TestProgramUsesNoTemplates(t *testing.T) {
	for _, s := range sources(t) {
		if !s.test && (slices.Contains(s.imports, "text/template") || slices.Contains(s.imports, "html/template")) {
			t.Errorf("%s imports a template package", s.file)
		}
	}
}

// Packages must not import each other in a circle.
func TestLatticeHasNoCircles(t *testing.T) {
	next := map[string][]string{}
	for edge := range edges {
		from, to, _ := strings.Cut(edge, " → ")
		next[from] = append(next[from], to)
	}
	cleared := map[string]bool{}
	var walk func(at string, trail []string)
	walk = func(at string, trail []string) {
		if slices.Contains(trail, at) {
			t.Fatalf("circle: %s → %s", strings.Join(trail, " → "), at)
		}
		for _, to := range next[at] {
			if !cleared[to] {
				walk(to, append(slices.Clone(trail), at))
			}
		}
		cleared[at] = true
	}
	for from := range next {
		walk(from, nil)
	}
}

// Every package has a doc.go, which explains the package.
func TestPackagesHaveDocFiles(t *testing.T) {
	has, folders := map[string]bool{}, map[string]bool{}
	for _, s := range sources(t) {
		folders[s.folder] = folders[s.folder] || !s.test
		has[s.folder] = has[s.folder] || path.Base(s.file) == "doc.go"
	}
	for folder, counts := range folders {
		if counts && !has[folder] {
			t.Errorf("%s has no doc.go", folder)
		}
	}
}

// node returns the folder of this module or the required module that an import path
// belongs to. For the standard library, isStandard is true.
func node(imported string, modules []string) (name string, isStandard bool) {
	if rest, ok := strings.CutPrefix(imported, module+"/"); ok {
		return rest, false
	}
	for _, m := range modules {
		if imported == m || strings.HasPrefix(imported, m+"/") {
			return m, false
		}
	}
	return "", true
}

// requiredModules reads the requirements of go.mod.
func requiredModules(t *testing.T) (modules []string) {
	t.Helper()
	f, err := os.Open("go.mod")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Fields(strings.TrimPrefix(lines.Text(), "require "))
		if len(fields) >= 2 && strings.Contains(fields[0], ".") && strings.HasPrefix(fields[1], "v") {
			modules = append(modules, fields[0])
		}
	}
	if len(modules) == 0 {
		t.Fatal("go.mod requires nothing, or is written in a way this test does not read")
	}
	return modules
}

// sources parses the imports of every Go file of the root module, whatever its
// build constraints are.
func sources(t *testing.T) (all []source) {
	t.Helper()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return skipFolder(name)
		case filepath.Ext(name) != ".go":
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
		if err != nil {
			return err
		}
		s := source{folder: filepath.ToSlash(filepath.Dir(name)), file: filepath.ToSlash(name), test: strings.HasSuffix(name, "_test.go"), text: string(text)}
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			s.imports = append(s.imports, imported)
		}
		all = append(all, s)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// skipFolder skips folders that the go command ignores, and other modules.
func skipFolder(name string) error {
	if name == "." {
		return nil
	}
	base := filepath.Base(name)
	if strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata" || base == "bin" {
		return fs.SkipDir
	}
	if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil {
		return fs.SkipDir
	}
	return nil
}
