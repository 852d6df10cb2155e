package drive

// A StateLimiter is a Driver that lowers the limits on the state of a stream's consumers, so that a small load reaches them.
type StateLimiter interface {
	// AdjustStateLimits may change the number of pending messages without and with replicas, and the bytes of configurations.
	AdjustStateLimits(pending, replicatedPending, definitions *int)
}
