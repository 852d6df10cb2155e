package jetstream

import (
	"time"

	"peregrine/internal/seams/objects"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// Options are the settings of the operator.
type Options struct {
	// Dir is the folder for the data. It is created if necessary. If the operator has not chosen it, TemporaryDir is the default of
	// nats-server and of earlier versions, see storedir.Find.
	Dir, TemporaryDir string
	// MaxMemory and MaxStorage bound the bytes that all accounts together may store. A
	// negative value is three quarters of the usable memory, or of the free disk
	// space.
	MaxMemory, MaxStorage int64
	Sized                 bool // both were given; Open sets it
	// MemoryLimit is the configured limit for the memory of the process; 0 is none. The limits
	// of the machine, the container and the Go runtime apply too.
	MemoryLimit int64
	Domain      string
	// ScopedAcks and ScopedReplies put the domain and the account into the subjects of
	// acknowledgements, and of the answers to mirrors and sources.
	ScopedAcks, ScopedReplies bool
	// ShortAcks leaves them out of the subjects of acknowledgements, although there is a Domain.
	ShortAcks bool
	// SyncInterval is the time between syncs of the log; 0 syncs before each
	// answer.
	SyncInterval time.Duration
	Strict       bool // API requests with unknown fields are refused
	// RequestsMax bounds the API requests that wait.
	RequestsMax int
	// BufferedBytes and BufferedMsgs bound the messages that wait for a shard. At the limit,
	// publishers are not read for a while. BufferedBytes also bounds the API requests that wait.
	// Its default follows the usable memory, up to 32 MiB.
	BufferedBytes, BufferedMsgs int64
	// ReadersMax bounds the messages that are being read from disk. The default is
	// 4096.
	ReadersMax int
	Limits     api.ServerLimits
	Batches    BatchLimits

	// UniqueTag and MaxHAAssets limit the placement of streams in a cluster.
	UniqueTag   string
	MaxHAAssets int
	// CatchUpBytes bounds the bytes on their way to replicas that lag. The default is 64 MiB, or a sixteenth of a small heap.
	CatchUpBytes int64

	// Cipher and Key encrypt new data. PreviousKey decrypts data that was written with
	// an older key.
	Cipher           store.Cipher
	Key, PreviousKey string

	// Backup has the settings of the continuous backup. nil turns it off.
	Backup *objects.Backup

	ServerName, ClusterName, ServerID string
	Version                           string // of the API, for answers
	MaxPayload, MaxPending            int
	Shards                            int // default: one for each core

	diskBytes int64 // size of the disk; 0: unknown
	heap      int64 // memory for the Go runtime at the start
	filesMax  int   // open files of one write to many streams; 0 in a simulation
	guessed   bool  // MaxMemory was derived from the usable memory
	measured  bool  // MaxStorage was derived from the free space
}

// BatchLimits are the limits on atomic batches. Zero fields have defaults.
type BatchLimits struct {
	PerStream, Total int // batches open at the same time
	MaxMsgs          int
	Timeout          time.Duration
}

// cipherNames has the names for log lines and monitoring.
var cipherNames = map[store.Cipher]string{store.ChaCha: "ChaCha20-Poly1305", store.AES: "AES-256-GCM"}
