package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"peregrine/internal/commands/backups"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream"
)

// These drills harm several objects, or one object at a bad time.

func playDrill(t *testing.T, servers int, pruned bool, script func(*damageDrill)) {
	playBackup(t, servers, drillEvery, drillKeep, func(c *scene, repository *node.Repository) {
		d := newDamageDrill(c, repository, pruned)
		d.tempDir = t.TempDir
		repository.Harmed = true
		script(d)
	})
}

func (d *damageDrill) named(prefix string) []string {
	names := slices.Sorted(maps.Keys(d.repository.Bucket.Contents()))
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// added changes a stream, and returns the new object with a prefix.
func (d *damageDrill) added(prefix, stream string) string {
	before := d.named(prefix)
	d.change(stream)
	return slices.DeleteFunc(d.named(prefix), func(name string) bool { return slices.Contains(before, name) })[0]
}

func (d *damageDrill) flip(name string) {
	data := bytes.Clone(d.repository.Bucket.Contents()[name])
	data[len(data)/2] ^= 1
	d.repository.Bucket.Corrupt(name, data)
}

func (d *damageDrill) requireSalvage() {
	reader, err := backups.NewReader(&objects.Backup{Store: d.repository.Bucket, Key: d.repository.Key()})
	d.require(err == nil, "%v", err)
	result, err := reader.Into(context.Background(), backups.Selection{AcceptLoss: true}, d.tempDir(), new(jetstream.Options))
	d.require(err == nil, "a salvage restores nothing: %v", err)
	got := map[string]int{}
	for _, s := range result.Streams {
		got[s.Stream] = int(s.Messages)
	}
	d.require(maps.Equal(got, d.last), "a salvage has %v instead of %v", got, d.last)
}

// requireRecovery demands that the newest points stay whole, and that pruning removes all damage.
func (d *damageDrill) requireRecovery() {
	for range 8 {
		d.require(d.restore(math.MaxInt64, d.last), "the newest restore point is damaged: %v", d.check())
		d.Sleep(drillKeep / 4)
	}
	d.require(len(d.check())+len(d.named("meta/notice")) == 0, "pruning leaves %v %v", d.check(), d.named("meta/notice"))
}

// Servers that start without the newest indexes use the numbers of their points again.
func TestDrillIndexesComeBack(t *testing.T) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			playDrill(t, servers, false, func(d *damageDrill) {
				var indexes []string
				for range 5 {
					indexes = append(indexes, d.added("points/", "IDLE"))
				}
				contents := d.repository.Bucket.Contents()
				for _, name := range indexes {
					d.flip(name)
				}
				d.endAll(node.Stop)
				if servers > 1 { // the returning points would hide those of another leader until the next audit
					d.lead("IDLE", d.nodes[1])
				}
				d.change("IDLE")
				for _, name := range indexes {
					d.repository.Bucket.Corrupt(name, contents[name])
				}
				d.requireRecovery()
			})
		})
	}
}

// The server that writes the notice has never read the index, and cannot heal the stream.
func TestDrillNoticeDoesNotExcuseAnOutdatedStream(t *testing.T) {
	playDrill(t, 1, false, func(d *damageDrill) {
		d.flip(d.added("points/", "IDLE"))
		d.repository.Bucket.SetFault(func(_ context.Context, op, name string, do func() error) error {
			if op == "put" && strings.HasPrefix(name, "packs/") {
				return objects.ErrFull
			}
			return do()
		})
		d.endAll(node.Stop)
		d.Sleep(drillKeep / 4)
		d.require(len(d.named("meta/notice")) > 0 && !d.restore(math.MaxInt64, d.last), "the damage is not known")
		d.requireSalvage()
		d.repository.Bucket.SetFault(nil)
		d.change()
		d.requireRecovery()
	})
}

// A point is older than its index.
func TestDrillRestoreAtTheTimeOfALostPoint(t *testing.T) {
	playDrill(t, 3, false, func(d *damageDrill) {
		index := d.added("points/", "IDLE")
		idle := func(k backuprepo.Key) bool { return k.Name == "IDLE" }
		c, err := d.readRepository().ReadCatalog(context.Background(), backuprepo.ReadOptions{Wanted: idle})
		d.require(err == nil, "%v", err)
		at := c.At(c.Keys()[0], math.MaxInt64).Time
		d.flip(index)
		d.require(!d.restore(at, d.last), "the point is not damaged")
	})
}

func TestDrillFolderMetaIsLost(t *testing.T) {
	playDrill(t, 1, true, func(d *damageDrill) {
		d.Sleep(2 * drillKeep)
		d.endAll(node.Stop)
		d.create("NEW", "file", 1)
		d.change("NEW")
		for _, name := range d.named("meta/") {
			d.repository.Bucket.Replace(name, nil)
		}
		d.require(!d.restore(math.MaxInt64, d.last), "the base is not needed")
		d.requireSalvage()
		d.change("IDLE")
		d.Sleep(2 * drillEvery)
		d.requireSalvage()
		d.requireRecovery()
	})
}

func TestDrillNoticeIsDamaged(t *testing.T) {
	playDrill(t, 1, false, func(d *damageDrill) {
		d.flip(d.added("points/", "IDLE"))
		d.Sleep(drillKeep / 4)
		d.flip(d.named("meta/notice")[0])
		d.Sleep(drillKeep / 4)
		d.requireRecovery()
	})
}

// Release 0.2.0 writes no copies.
func TestDrillIndexesGetCopies(t *testing.T) {
	playDrill(t, 1, false, func(d *damageDrill) {
		for _, name := range d.named("copies/") {
			d.repository.Bucket.Replace(name, nil)
		}
		d.Sleep(drillKeep / 4)
		d.requireCopies()
		d.flip(d.named("points/")[1])
		d.requireSalvage()
	})
}

func TestDrillRefusedPackKeepsFailing(t *testing.T) {
	playDrill(t, 1, true, func(d *damageDrill) {
		d.Sleep(2 * drillKeep)
		pack := d.named("packs/")[0]
		d.flip(pack)
		d.repository.Misread = func(name string, data []byte, err error) ([]byte, error) {
			if name == pack {
				return nil, errors.New("access denied")
			}
			return data, err
		}
		d.Sleep(drillKeep)
		for range 8 {
			d.require(d.nodes[0].BackupFigures().Error != "", "monitoring is green, but %s cannot be read", pack)
			d.Sleep(drillKeep / 8)
		}
		d.repository.Misread = nil
		d.Sleep(drillKeep / 4)
		d.require(d.reports() > 0, "the pack has lost its turn")
	})
}

// With a low max_rate, reading back takes longer than keep.
func TestDrillSlowReadBackDoesNotDelayAudits(t *testing.T) {
	playDrill(t, 1, false, func(d *damageDrill) {
		d.repository.LimitRate(32 << 10)
		d.endAll(node.Stop)
		d.create("LARGE", "file", 1)
		random := d.Random("payloads")
		for range 100 {
			payload := make([]byte, 20<<10)
			for i := range payload {
				payload[i] = byte(random.IntN(256))
			}
			_, problem := d.try(node.Message{To: "LARGE", Payload: payload}, nil)
			d.require(problem == "", "%s", problem)
		}
		d.Sleep(20 * drillKeep)
		for mark := d.named("meta/verified")[0]; d.named("meta/verified")[0] == mark; {
			d.Sleep(drillEvery)
		}
		d.Sleep(drillKeep / 4)
		d.repository.Bucket.Replace(d.named("packs/")[0], nil)
		d.Sleep(drillKeep)
		d.require(d.reports() > 0, "the missing pack is not reported")
	})
}
