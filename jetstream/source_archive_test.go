package jetstream

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/origin"
)

var (
	archivedOrigin = api.StreamConfig{Name: "A"}
	archivedCopy   = api.StreamConfig{Name: "ALL", Subjects: []string{"own"}, Sources: []*api.StreamSource{{Name: "A"}}}
)

func (c *testCore) mustRestore(cfg api.StreamConfig, archive []byte) {
	c.t.Helper()
	if err := c.restore(cfg, archive).Error; err != nil {
		c.t.Fatal(err)
	}
}

// startLaggingSource leaves a stream that has removed its only copy. Its newest message is younger than its source's backlog.
func (c *testCore) startLaggingSource(disk vfs.FS) {
	c.start(disk)
	c.create(archivedOrigin)
	c.create(archivedCopy)
	c.stored("A", "done")
	c.comesToHold("ALL", "done")
	c.must("STREAM.PURGE.ALL", nil)
	c.exit()
	c.mute.Store(true)
	c.start(disk)
	c.stored("A", "backlog")
	c.stored("own", "own")
}

func TestRestoredSourceResumesAtItsPosition(t *testing.T) {
	for _, fate := range []string{"kept", "restored", "recreated"} {
		for _, own := range []string{"own ", ""} {
			t.Run(fmt.Sprintf("origin %s, empty=%t", fate, own == ""), func(t *testing.T) {
				c := newTestCore(t, 2)
				c.startLaggingSource(simfs.NewMem())
				if own == "" {
					c.must("STREAM.PURGE.ALL", nil)
				}
				ofCopy := c.backup("ALL")
				ofOrigin := c.backup("A")
				c.must("STREAM.DELETE.ALL", nil)
				want := own + "backlog new"
				switch fate {
				case "restored":
					c.must("STREAM.DELETE.A", nil)
					c.mustRestore(archivedOrigin, ofOrigin)
				case "recreated":
					c.must("STREAM.DELETE.A", nil)
					c.create(archivedOrigin)
					c.stored("A", "done")
					want = own + "done new"
				}
				c.mute.Store(false)
				c.mustRestore(archivedCopy, ofCopy)
				c.stored("A", "new")
				c.comesToHold("ALL", want)
				c.stop()
			})
		}
	}
}

// With -keep, TestSavedSourceArchives also writes another pair of archives.
func TestSavedSourceArchives(t *testing.T) {
	if *keepFormat != "" {
		c := newTestCore(t, 2)
		c.startLaggingSource(simfs.NewMem())
		for _, name := range []string{"A", "ALL"} {
			if err := os.WriteFile("testdata/archive-"+name+"-"+*keepFormat+".s2", c.backup(name), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		c.stop()
	}
	c := newTestCore(t, 2)
	c.start(simfs.NewMem())
	for _, cfg := range []api.StreamConfig{archivedOrigin, archivedCopy} {
		archive, err := os.ReadFile("testdata/archive-" + cfg.Name + "-v1.s2")
		if err != nil {
			t.Fatal(err)
		}
		c.mustRestore(cfg, archive)
	}
	c.comesToHold("ALL", "own backlog")
	c.stop()
}

func TestSourceWithoutAPositionStartsAtTheFirstMessage(t *testing.T) {
	c := newTestCore(t, 2)
	c.start(simfs.NewMem())
	c.create(archivedOrigin)
	c.stored("A", "backlog")
	c.create(api.StreamConfig{Name: "ALL", Subjects: archivedCopy.Subjects})
	c.stored("own", "removed")
	c.must("STREAM.PURGE.ALL", nil)
	c.stored("own", "own")
	archive := c.backup("ALL")
	c.must("STREAM.DELETE.ALL", nil)
	c.mustRestore(archivedCopy, archive)
	c.comesToHold("ALL", "own backlog")
	c.stop()
}

func TestForgedSourcePositions(t *testing.T) {
	archive := func(position string) []byte {
		var out bytes.Buffer
		sources := fmt.Appendf(nil, `{%q:%s}`, origin.IndexName(archivedCopy.Sources[0]), position)
		w, err := backup.NewWriterWithExtras(&out, api.StreamState{}, nil, backup.Extras{Sources: sources}, 1)
		if err != nil || w.Close() != nil {
			t.Fatal("cannot write the archive:", err)
		}
		return out.Bytes()
	}
	c := newTestCore(t, 2)
	disk := simfs.NewMem()
	c.start(disk)
	c.create(archivedOrigin)
	for _, position := range []string{`"text"`, `{"seq":-1}`, fmt.Sprintf(`{"seq":1,"identity":"%s"}`, bytes.Repeat([]byte("x"), 2<<20))} {
		if c.restore(archivedCopy, archive(position)).Error == nil {
			t.Fatalf("the position %.30s is accepted", position)
		}
	}
	c.mustRestore(archivedCopy, archive(fmt.Sprintf(`{"seq":%d,"bookmark":{"Seq":%[1]d,"Time":-1}}`, uint64(math.MaxUint64))))
	c.stored("own", "before")
	c.reboot(disk)
	c.stored("own", "after")
	c.comesToHold("ALL", "before after")
	c.stop()
}

// The source has copied nothing, so it has no message by which to recognize its restored origin.
func TestRestoredSourceKeepsAStartThatItHasNotReached(t *testing.T) {
	late := api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "A", OptStartSeq: 2}}}
	c := newTestCore(t, 2)
	c.start(simfs.NewMem())
	c.create(archivedOrigin)
	c.stored("A", "old")
	c.create(late)
	c.until("ALL", following)
	ofCopy := c.backup("ALL")
	ofOrigin := c.backup("A")
	c.must("STREAM.DELETE.ALL", nil)
	c.must("STREAM.DELETE.A", nil)
	c.mustRestore(archivedOrigin, ofOrigin)
	c.mustRestore(late, ofCopy)
	c.stored("A", "new")
	c.comesToHold("ALL", "new")
	c.stop()
}
