package assembly

import (
	"math"

	"peregrine/internal/config"
	"peregrine/jetstream"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// JetStreamOptions converts the block jetstream into the options of package jetstream.
// It returns nil if JetStream is off.
func JetStreamOptions(o *config.Options) *jetstream.Options {
	if o.JetStream == nil || !o.JetStream.Enabled {
		return nil
	}
	j := o.JetStream.InForce()
	batches := o.JetStream.Limits.Batch
	options := &jetstream.Options{
		Dir: o.StoreDir, MaxMemory: j.MaxMemory, MaxStorage: j.MaxStore, Domain: j.Domain, Strict: j.Strict,
		RequestsMax: int(min(max(j.RequestQueue, j.InfoQueue), math.MaxInt)), BufferedBytes: o.JetStream.MaxBufferedSize,
		BufferedMsgs: int64(j.MaxBufferedMsgs), ReadersMax: j.MaxConcurrentIO, Key: j.EncryptionKey, PreviousKey: j.PrevKey, Cipher: store.ChaCha,
		Limits: api.ServerLimits{
			DuplicateWindow: j.Limits.DuplicateWindow, MaxAckPending: j.Limits.MaxAckPending, MaxRequestBatch: j.Limits.MaxRequestBatch,
			MaxConsumers: j.Limits.DefaultMaxConsumers,
		},
		Batches: jetstream.BatchLimits{
			PerStream: batches.MaxInflightPerStream, Total: batches.MaxInflightTotal, MaxMsgs: batches.MaxMsgs, Timeout: batches.Timeout,
		},
		CatchUpBytes: j.MaxCatchup, UniqueTag: j.UniqueTag, MaxHAAssets: j.Limits.MaxHAAssets, MemoryLimit: o.Peregrine.MemoryLimit,
	}
	if !j.SyncAlways {
		options.SyncInterval = j.SyncInterval
	}
	if j.Cipher == "aes" {
		options.Cipher = store.AES
	}
	if options.Dir == "" {
		options.Dir, options.TemporaryDir = config.DefaultStoreDir()
	}
	return options
}
