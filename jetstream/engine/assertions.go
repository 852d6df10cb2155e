package engine

// AssertionFailed is called by a store that a failed assertion has stopped. Shard.settle then reports the stream.
func (a *asset) AssertionFailed(error) {
	a.stream.wrote(0, false)
	a.shard.bell.Ring()
}
