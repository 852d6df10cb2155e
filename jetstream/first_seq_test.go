package jetstream

import (
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

func TestFirstSeqBeyondTheLastSequenceIsRejected(t *testing.T) {
	c := newTestCore(t, 2)
	c.start(simfs.NewMem())
	config := api.StreamConfig{Name: "S", FirstSeq: 1 << 63}
	c.refuses("STREAM.CREATE.S", config, api.ErrStreamInvalidConfig, "first sequence must be less than 2^63")
	c.stop()
}

// An update of first_seq does not remove the messages below it.
func TestArchiveWithMessagesBelowFirstSeqIsRestored(t *testing.T) {
	c := newTestCore(t, 2)
	disk := simfs.NewMem()
	c.start(disk)
	c.create(api.StreamConfig{Name: "S"})
	c.stored("S", "old")
	raised := api.StreamConfig{Name: "S", FirstSeq: 100}
	c.must("STREAM.UPDATE.S", raised)
	archive := c.backup("S")
	c.must("STREAM.DELETE.S", nil)
	c.mustRestore(raised, archive)
	c.reboot(disk)
	c.stored("S", "new")
	c.comesToHold("S", "old new")
	c.stop()
}
